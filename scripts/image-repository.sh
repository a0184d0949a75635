#!/usr/bin/env bash
# Prints where a release has its image: in GitHub's registry, at the address of the repository.
# While that address is a placeholder, the image has only the name that its archive gives it.
set -euo pipefail
cd "$(dirname "$0")/.."

url="$(scripts/repository-url.sh)"
address="${url#https://github.com/}"
case "$address" in
    "$url" | OWNER/*) echo localhost/moonraft ;;
    *) echo "ghcr.io/${address,,}" ;;
esac
