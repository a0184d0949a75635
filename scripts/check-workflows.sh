#!/usr/bin/env bash
# Checks the workflows for GitHub with actionlint. Unless the PATH has it, it comes from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/.."

prefix="$PWD/.build-actionlint"
export PATH="$PATH:$prefix/bin"
command -v actionlint >/dev/null || micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge actionlint
actionlint .github/workflows/*.yml
