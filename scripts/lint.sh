#!/usr/bin/env bash
# Checks form: the formatter's rules (generated files opt out by themselves), and a few rules it does not know.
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
forbid "spaces at the end of a line" '[[:blank:]]+$' '*.swift' '*.lua' '*.py' '*.sh' '*.md' '*.toml' Makefile

for script in scripts/*.sh .ci/run Tests/EndToEnd/*.sh Tests/Long/kubernetes/*.sh Tests/Long/programs/*.sh; do
    if [ -e "$script" ]; then bash -n "$script" || status=1; fi
done

"$(scripts/venv.sh smoke)" -m ruff check --quiet --no-cache || status=1

# The layers of the targets, and their imports.
scripts/check-targets.py || status=1

# Large cycles of files, and directories that use a higher one.
scripts/check-structure.py || status=1

# Sizes, thread ownership, hand-written protobuf and names.
scripts/check-rules.py || status=1

# Declarations that nothing uses.
scripts/check-unused.py || status=1

# Planted bugs quote the code that they change.
scripts/planted-bugs.py --check || status=1

[ $status -eq 0 ] && echo "lint: no complaint"
exit $status
