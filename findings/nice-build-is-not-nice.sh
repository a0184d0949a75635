#!/usr/bin/env bash
# Swift 6.3.1 (the installed toolchain): as root, `nice swift build` runs the compiler at normal priority. The scheduling
# policy does reach it.
# Seen: under `nice -n 19` the compiler has the nice value 0; under `chrt --idle 0` it has the policy IDL.
# The script needs root with CAP_SYS_NICE, as on many CI machines.
. "$(dirname "$0")/lib.sh"

swift --version 2>&1 | grep -q 'Swift version 6.3.1'
cd "$work"
mkdir -p Sources/A/include
cat >Package.swift <<'SWIFT'
// swift-tools-version:6.1
import PackageDescription
let package = Package(name: "a", targets: [.target(name: "A")])
SWIFT
cat >compiler <<SH
#!/bin/sh
case "\$*" in *a.c*) echo \$(ps -o cls=,ni= -p \$\$) >"$work/priority" ;; esac
exec clang "\$@"
SH
chmod +x compiler

# Prints the policy and the nice value of the compiler.
priority_under() {
    echo "int built_under_$1;" >Sources/A/a.c
    CC="$work/compiler" "$@" swift build >/dev/null
    cat priority
}
nice="$(priority_under nice -n 19)"
idle="$(priority_under chrt --idle 0)"
echo "under nice -n 19: $nice; under chrt --idle: $idle"
[ "$nice" = "TS 0" ] && [ "${idle% *}" = IDL ]
