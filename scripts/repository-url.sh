#!/usr/bin/env bash
# Prints the address of the repository. It stands only in the `.package` line of README.md, where the users of the library need it.
set -euo pipefail
cd "$(dirname "$0")/.."

url="$(sed -n 's|.*\.package(url: "\([^"]*\)".*|\1|p' README.md)"
[ -n "$url" ] || { echo "README.md has no .package line" >&2; exit 1; }
echo "${url%.git}"
