#!/usr/bin/env bash
# Runs real programs against three members of $MOONRAFT_BIN or bin/moonraft (README.md).
#
#   run.sh [PYTEST ARGUMENT...]
set -euo pipefail
cd "$(dirname "$0")/../../.."
export PYTHONDONTWRITEBYTECODE=1
work="$PWD/.build-programs"

# Makes $work/NAME hold the packages of packages/NAME.txt.
fetch() {
    local list="Tests/Long/programs/packages/$1.txt" directory="$work/$1"
    cmp -s "$list" "$directory/fetched" && return
    echo "fetching the packages of $list"
    rm -rf "$directory"
    if [ "$1" = conda ]; then
        command -v micromamba >/dev/null || { echo "the tests with programs need micromamba" >&2; exit 1; }
        micromamba create --yes --quiet --prefix "$directory" --channel conda-forge --file "$list"
    else
        python3 -m venv "$directory"
        "$directory/bin/pip" install --quiet --disable-pip-version-check --requirement "$list"
    fi
    cp "$list" "$directory/fetched"
}

scripts/install-deps.sh openssl postgresql python3 python3-venv
fetch conda
fetch python
fetch salt
[ -x .build-etcd-newest/usr/bin/etcd ] || scripts/debian-etcd.sh >/dev/null

export PATH="$work/python/bin:$work/conda/bin:$PATH" E2E_FIRST_PORT="${E2E_FIRST_PORT:-26100}" E2E_LAST_PORT="${E2E_LAST_PORT:-26999}"
cd Tests/Long/programs
exec python -m pytest --verbose "$@"
