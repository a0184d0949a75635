#!/usr/bin/env bash
# Prints where a release has its image: in GitHub's registry, at the address in the `.package` line of README.md.
# While that address is a placeholder, the image has only the name that its archive gives it.
set -euo pipefail
cd "$(dirname "$0")/.."

address="$(sed -n 's|.*\.package(url: "https://github.com/\([^"]*\)".*|\1|p' README.md)"
address="${address%.git}"
case "$address" in
    "" | OWNER/*) echo localhost/moonraft ;;
    *) echo "ghcr.io/${address,,}" ;;
esac
