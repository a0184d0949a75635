#!/usr/bin/env bash
# Builds the Swift library alone, which also works on macOS, and fails if its API has broken since the last release.
# A minor release may break it. Copy each such message of this script into scripts/allowed-api-breakage.txt.
set -euo pipefail
cd "$(dirname "$0")/.."

swift build --target Moonraft
if release="$(git describe --tags --abbrev=0 --match '[0-9]*.[0-9]*.[0-9]*' 2>/dev/null)"; then
    swift package diagnose-api-breaking-changes "$release" --targets Moonraft --breakage-allowlist-path scripts/allowed-api-breakage.txt
else
    echo "the API was NOT compared, because no release has a tag yet"
fi
