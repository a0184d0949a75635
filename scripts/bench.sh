#!/usr/bin/env bash
# Measures bin/moonraft beside another server (Benchmarks/README.md). Arguments go to Benchmarks/ratios.py.
#
#   AGAINST  the other server: an etcd, or an earlier Moonraft (default: the newest etcd that Debian has)
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/install-deps.sh openssl python3 python3-venv
python="$(scripts/venv.sh)"
"$python" -m pip install --quiet --disable-pip-version-check --requirement Benchmarks/requirements.txt
against="${AGAINST:-$(scripts/debian-etcd.sh)}"
mkdir -p dist
PYTHONDONTWRITEBYTECODE=1 exec "$python" Benchmarks/ratios.py "$against" bin/moonraft --chart dist/ratios.svg "$@"
