#!/usr/bin/env bash
# The debug build of the programs and their tests, as `make test` needs it. Arguments go to `swift build`.
#
# It has its own directory, so it does not invalidate that of a plain `swift build`. It is made for a fresh clone: it has no
# debug information, and one compiler takes a whole module, so that it reads the module's imports only once.
set -euo pipefail
cd "$(dirname "$0")/.."

flags=(-Xswiftc -use-ld=lld)
for flag in -whole-module-optimization -num-threads 2 -disable-batch-mode -no-emit-module-separately-wmo; do
    flags+=(-Xswiftc "$flag")
done
scripts/swift-build.sh --build-tests --scratch-path "${SCRATCH_PATH:-.build-debug}" -debug-info-format none "${flags[@]}" "$@" 2>&1 |
    sed --unbuffered '/^remark: Incremental compilation has been disabled/d'
