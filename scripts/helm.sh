#!/usr/bin/env bash
# Prints the path of a Helm with this major version. Unless the PATH has one, it comes from conda-forge. Fails without micromamba.
#
#   helm.sh 3|4
set -euo pipefail
cd "$(dirname "$0")/.."

if [[ "$(helm version --short 2>/dev/null)" == "v$1."* ]]; then
    command -v helm
    exit
fi
prefix="$PWD/.build-helm$1"
[ -x "$prefix/bin/helm" ] || micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "kubernetes-helm=$1" >&2
echo "$prefix/bin/helm"
