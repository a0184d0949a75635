#!/usr/bin/env bash
# Makes .build-venv hold the Python packages of the end-to-end tests, and prints its python.
#
#   venv.sh smoke     installs only the part that `make test` needs, Tests/EndToEnd/smoke-requirements.txt
#   venv.sh release   does the same for the tools of a release and of the site, in .build-venv-release
set -euo pipefail
cd "$(dirname "$0")/.."

case "${1:-}" in
    "") venv=.build-venv requirements=(Tests/EndToEnd/{smoke-,}requirements.txt) ;;
    smoke) venv=.build-venv requirements=(Tests/EndToEnd/smoke-requirements.txt) ;;
    *) venv=.build-venv-$1 requirements=("scripts/$1-requirements.txt") ;;
esac
stamp="$venv/${1:-all}.installed"
if ! cat "${requirements[@]}" | cmp -s - "$stamp"; then
    [ -x "$venv/bin/python" ] || python3 -m venv "$venv" >&2
    "$venv/bin/python" -m pip install --quiet --disable-pip-version-check "${requirements[@]/#/--requirement=}" >&2
    cat "${requirements[@]}" >"$stamp"
fi
echo "$PWD/$venv/bin/python"
