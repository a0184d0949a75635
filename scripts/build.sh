#!/usr/bin/env bash
# Builds the release and copies the programs to bin/. Arguments name the programs; by default all three.
#
# The Swift runtime is linked statically, so the programs also run on a machine without Swift.
set -euo pipefail
cd "$(dirname "$0")/.."

# `moonraft version` prints it.
MOONRAFT_COMMIT="$(git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null || echo unknown)"
export MOONRAFT_COMMIT

[ $# -gt 0 ] || set -- moonraft moonctl moonraft-sim
mkdir -p bin
for program in "$@"; do
    swift build --configuration release --static-swift-stdlib --scratch-path .build-release --product "$program"
    # A new file replaces the old one, so a running member keeps the file from which it started.
    cp --remove-destination ".build-release/release/$program" bin/
done
