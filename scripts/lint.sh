#!/usr/bin/env bash
# Checks form: the formatter's rules (generated files opt out by themselves), the usual linter of each other language, and our layers.
#
#   lint.sh --changed   the formatter, which is the slow part, reads only the files that differ from the last commit
set -uo pipefail
cd "$(dirname "$0")/.."
status=0

scripts/swift-format.sh "$@" lint --strict || status=1

# $1: what is wrong, $2: pattern, the rest: where to look.
forbid() {
    local reason="$1" pattern="$2"
    shift 2
    local hits
    hits="$(git grep -nE "$pattern" -- "$@" ':!*.pb.swift')" || return 0
    printf '%s:\n%s\n' "$reason" "$hits"
    status=1
}
forbid "unfinished work belongs in an issue" '\b(TODO|FIXME|XXX)\b' Sources Tests plugins
forbid "a failed cast or call must not stop the node" '\b(try!|as!)' Sources
forbid "Foundation's Process can crash; use swift-subprocess, or Shell in a synchronous test" \
    '\b(executableURL|launchPath|Process\.run)\b' '*.swift'
forbid "targets share by package access" '^ *public ' Sources ':!Sources/Client'
forbid "move what tests share to Tests/EndToEnd/support" '^(from|import) test_' 'Tests/*.py'
forbid "spaces at the end of a line" '[[:blank:]]+$' '*.swift' '*.lua' '*.py' '*.sh' '*.md' '*.toml' Makefile

# The files that match these patterns, and are not exempt.
checked() { git ls-files --cached --others --exclude-standard "$@" | grep -vxFf scripts/lint-exempt.txt; }

python="$(scripts/venv.sh smoke)"
checked '*.py' | xargs "$python" -m ruff check --quiet --no-cache || status=1
checked '*.py' ':!Tests' | xargs "$python" -m mypy --no-error-summary || status=1
checked '*.sh' | xargs shellcheck || status=1
checked '*.lua' | xargs luacheck --quiet --formatter plain || status=1
git ls-files '*.sh' .ci/run | xargs -n 1 bash -n || status=1

# The layers of the targets and their imports, and the layers of the directories in a large target.
scripts/check-targets.py || status=1
scripts/check-structure.py || status=1

# Which thread owns what.
scripts/check-threads.py || status=1

# Planted bugs quote the code that they change.
scripts/planted-bugs.py --check || status=1

[ $status -eq 0 ] && echo "lint: no complaint"
exit $status
