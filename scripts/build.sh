#!/usr/bin/env bash
# Builds the release and copies the programs to bin/. Arguments go to `swift build`.
#
# The Swift runtime is linked statically, so the programs also run on a machine without Swift.
set -euo pipefail
cd "$(dirname "$0")/.."

# `moonraft version` prints it.
MOONRAFT_COMMIT="$(git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null || echo unknown)"
export MOONRAFT_COMMIT

swift build --configuration release --static-swift-stdlib --scratch-path .build-release "$@"

mkdir -p bin
# A new file replaces the old one, so a running member keeps the file from which it started.
for program in moonraft moonctl moonraft-sim; do
    cp --remove-destination ".build-release/release/$program" bin/
done
