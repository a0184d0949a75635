#!/usr/bin/env bash
# Builds the server of the previous release from this repository's history, and upgrades a cluster from it to the programs in bin/.
set -euo pipefail
cd "$(dirname "$0")/.."

# The last commit of 0.6.0.
commit=0c48a880cdfe7af3bc950f8dc5965bedabe7e9ad
previous="$PWD/.build-previous/$commit"

if [ ! -x "$previous/bin/moonraft" ]; then
    mkdir -p "$previous"
    git archive "$commit" | tar --extract --directory "$previous"
    "$previous/scripts/build.sh" moonraft
fi
# The previous client would double the time of the build. Ours lets the server beside it read and check plugins.
cp --remove-destination bin/moonctl "$previous/bin/"
MOONRAFT_PREVIOUS="$previous" exec Tests/e2e/run.sh test_versions.py "$@"
