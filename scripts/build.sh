#!/usr/bin/env bash
# Builds the release and leaves it in bin/.
#
# The Swift runtime is linked in, so that the two files can be copied to a machine without Swift. Exclusivity is
# checked in debug builds only; together these save a tenth to a quarter of the server's CPU time.
#
# There is no debug information, which made up 45 of the server's 145 MB. The names of functions stay, so a debugger or a
# profile still shows them. For line numbers: scripts/build.sh -debug-info-format dwarf
set -euo pipefail
cd "$(dirname "$0")/.."

# Only a small target is compiled again when this changes.
MOONRAFT_COMMIT="$(git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null || echo unknown)"
export MOONRAFT_COMMIT

SWIFT_EXEC_MANIFEST="$(command -v swiftc)"
export SWIFT_EXEC="$PWD/scripts/swiftc.sh" SWIFT_EXEC_MANIFEST
# The compiler spends an eighth of its time on allocations. The programs that it builds do not use jemalloc.
jemalloc="$(clang -print-file-name=libjemalloc.so.2)"
if [ -f "$jemalloc" ]; then export LD_PRELOAD="$jemalloc" MALLOC_CONF=thp:always,dirty_decay_ms:-1; fi

options=(
    --configuration release --scratch-path .build-release
    --static-swift-stdlib -Xswiftc -enforce-exclusivity=unchecked -debug-info-format none "$@"
)
for product in moonraft moonctl; do
    swift build "${options[@]}" --product "$product"
done
mkdir -p bin
# Replaced by name, so that a running node keeps the file it was started from.
for product in moonraft moonctl; do
    cp ".build-release/release/$product" "bin/.$product.new"
    mv -f "bin/.$product.new" "bin/$product"
done
ls -l bin/moonraft bin/moonctl
