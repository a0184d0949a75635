#!/usr/bin/env bash
# Makes .build-venv hold what Tests/e2e/requirements.txt asks for, and prints its python.
#
#   venv.sh release   does the same for the tools of a release and of the site, in .build-venv-release
#   venv.sh provider  does the same for an OpenID provider, in .build-venv-provider
set -euo pipefail
cd "$(dirname "$0")/.."

venv=.build-venv
requirements=Tests/e2e/requirements.txt
if [ $# -gt 0 ]; then
    venv=.build-venv-$1
    requirements=scripts/$1-requirements.txt
fi
stamp="$venv/requirements.installed"
if ! cmp -s "$requirements" "$stamp"; then
    [ -x "$venv/bin/python" ] || python3 -m venv "$venv" >&2
    "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --requirement "$requirements" >&2
    cp "$requirements" "$stamp"
fi
echo "$PWD/$venv/bin/python"
