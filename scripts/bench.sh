#!/usr/bin/env bash
# Measures bin/moonraft beside another server (Benchmarks/README.md). Arguments go to Benchmarks/ratios.py.
# Without arguments, script_peers.py, sites.py, control_plane.py and provider_cost.py run too.
#
#   AGAINST  the other server: an etcd, or an earlier Moonraft (default: the newest etcd that Debian has)
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/install-deps.sh openssl python3 python3-venv
python="$(scripts/venv.sh)"
"$python" -m pip install --quiet --disable-pip-version-check --requirement Benchmarks/requirements.txt
against="${AGAINST:-$(scripts/debian-etcd.sh)}"
mkdir -p dist
export PYTHONDONTWRITEBYTECODE=1
"$python" Benchmarks/ratios.py "$against" bin/moonraft --chart dist/ratios.svg "$@"
[ $# -eq 0 ] || exit 0

scripts/install-deps.sh redis-server lua5.4 lua-cjson
"$python" Benchmarks/script_peers.py bin/moonraft
"$python" Benchmarks/sites.py "$against" bin/moonraft

scripts/install-deps.sh golang-go golang-etcd-server-dev
rows=dist/control-plane.jsonl
rm -f "$rows"
status=0
# Only bin/moonraft has to hold. The chart tells servers apart by name, so it leaves out an earlier Moonraft.
other_rows="$rows"
if $against --version | grep -i moonraft >/dev/null; then other_rows=/dev/null; fi
"$python" Benchmarks/control_plane.py "$against" --nodes 2000 --json "$other_rows" || true
"$python" Benchmarks/control_plane.py bin/moonraft --nodes 2000 --json "$rows" || status=$?
"$python" Benchmarks/chart.py "$rows" --output dist/control-plane.svg
"$python" Benchmarks/provider_cost.py bin/moonraft || status=$?
exit $status
