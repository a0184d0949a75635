#!/usr/bin/env bash
# Builds the server in a package that depends on this repository by its git URL, and checks that it finds the bundled plugins.
# It tests the last commit. Arguments go to `swift build`, for example --jobs 1.
set -euo pipefail
cd "$(dirname "$0")/.."

package="$PWD/.build-dependent"
mkdir -p "$package"
cat >"$package/Package.swift" <<SWIFT
// swift-tools-version: 6.2
import PackageDescription

let package = Package(name: "dependent", dependencies: [.package(url: "file://$PWD", revision: "$(git rev-parse HEAD)")])
SWIFT
swift build --package-path "$package" --product moonraft -debug-info-format none "$@"

# Neither this directory nor the one above it has plugins.
work="$(mktemp --directory)"
trap 'rm -rf "$work"' EXIT
mkdir "$work/empty"
cd "$work/empty"
printf '[[plugin]]\nname = "audit-log"\n' >moonraft.toml
"$package/.build/debug/moonraft" check --config moonraft.toml
