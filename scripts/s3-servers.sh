#!/usr/bin/env bash
# Prints a directory with the programs of MinIO, SeaweedFS and rclone, for the long tests. They come from conda-forge, so the first
# call needs micromamba.
set -euo pipefail
cd "$(dirname "$0")/.."

packages=(minio-server==2025.01.20.14.49.07 seaweedfs==4.18 rclone==1.73.3)
prefix="$PWD/.build-s3-servers"
# Several workers of the tests may call this at once.
exec 9>"$prefix.lock"
flock 9
if [ "$(cat "$prefix/fetched" 2>/dev/null)" != "${packages[*]}" ]; then
    rm -rf "$prefix"
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "${packages[@]}" >&2
    echo "${packages[*]}" >"$prefix/fetched"
fi
echo "$prefix/bin"
