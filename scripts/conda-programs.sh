#!/usr/bin/env bash
# Prints a directory with programs from conda-forge, for the long tests. The first call needs micromamba.
#
#   conda-programs.sh NAME PACKAGE==VERSION...   installs them in .build-NAME
set -euo pipefail
cd "$(dirname "$0")/.."

prefix="$PWD/.build-$1"
packages=("${@:2}")
# Several workers of the tests may call this at once.
exec 9>"$prefix.lock"
flock 9
if [ "$(cat "$prefix/fetched" 2>/dev/null)" != "${packages[*]}" ]; then
    rm -rf "$prefix"
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "${packages[@]}" >&2
    echo "${packages[*]}" >"$prefix/fetched"
fi
echo "$prefix/bin"
