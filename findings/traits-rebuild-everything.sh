#!/usr/bin/env bash
# Swift 6.3.1 (the installed toolchain): a package with two enabled traits is compiled again although nothing has changed.
# Each new build plan passes the traits as -D flags in a random order. Any change of the environment causes a new plan.
# Seen: "-DMetrics -DTracing" and "-DTracing -DMetrics" alternate, and each change compiles the module. With
# SWIFT_DETERMINISTIC_HASHING=1 nothing is compiled again.
. "$(dirname "$0")/lib.sh"

swift --version 2>&1 | grep -q 'Swift version 6.3.1'
cd "$work"
mkdir -p Sources/A
echo 'public let a = 1' >Sources/A/a.swift
cat >Package.swift <<'SWIFT'
// swift-tools-version:6.1
import PackageDescription
let package = Package(
    name: "a",
    traits: [.trait(name: "Metrics"), .trait(name: "Tracing"), .default(enabledTraits: ["Metrics", "Tracing"])],
    targets: [.target(name: "A")])
SWIFT

# Builds once, and then prints how many of 15 further builds compile the module.
rebuilds() {
    env "$@" swift build --configuration release >/dev/null 2>&1
    for run in $(seq 15); do env "$@" RUN="$run" swift build --configuration release 2>&1; done | grep -c 'Compiling A' || true
}
usual="$(rebuilds)"
deterministic="$(rebuilds SWIFT_DETERMINISTIC_HASHING=1)"
echo "compiled again: $usual of 15 times; with deterministic hashing: $deterministic"
[ "$usual" -gt 0 ] && [ "$deterministic" -eq 0 ]
