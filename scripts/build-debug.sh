#!/usr/bin/env bash
# The debug build that `make run`, `make cluster`, `make check` and `make test` share. Arguments go to `swift build`, for
# example --build-tests.
#
# It has its own directory, so it does not invalidate that of a plain `swift build`. It is made for a fresh clone: it has no
# debug information, and one compiler takes a whole module, so that it reads the module's imports only once. C code is
# optimised, because that is cheap, and plugins spend most of their time in it.
set -euo pipefail
cd "$(dirname "$0")/.."

flags=(-debug-info-format none -Xcc -O2 -Xswiftc -use-ld=lld -Xswiftc -index-ignore-system-modules)
for flag in -whole-module-optimization -num-threads 2 -disable-batch-mode -no-emit-module-separately-wmo; do
    flags+=(-Xswiftc "$flag")
done
exec scripts/swift-build.sh --scratch-path "${SWIFT_BUILD_SCRATCH_PATH:-.build-debug}" "${flags[@]}" "$@"
