#!/usr/bin/env bash
# Builds the previous release from this repository's history, and upgrades a cluster from it to the programs in bin/.
set -euo pipefail
cd "$(dirname "$0")/.."

# The last commit of 0.4.0.
commit=3f5b8668f4d2d8937c0828bc169b9f8d127e7811
previous="$PWD/.build-previous/$commit"

if [ ! -x "$previous/bin/moonraft" ]; then
    mkdir -p "$previous"
    git archive "$commit" | tar --extract --directory "$previous"
    "$previous/scripts/build.sh"
fi
MOONRAFT_PREVIOUS="$previous" exec Tests/e2e/run.sh test_versions.py "$@"
