#!/usr/bin/env bash
# Runs `swift format` with these arguments on all Swift files of the project.
#
#   swift-format.sh --changed ARGUMENT...   only on those that differ from the last commit
set -euo pipefail
cd "$(dirname "$0")/.."

places=(Sources Tests Examples/Sources Examples/Tests Examples/Package.swift Package.swift)
all_files() { find "${places[@]}" -type f -print0; }
changed_files() {
    git diff -z --name-only --diff-filter=d HEAD -- "${places[@]}"
    git ls-files -z --others --exclude-standard -- "${places[@]}"
}
files=all_files
if [ "$1" = --changed ]; then
    files=changed_files
    shift
fi

# Batches bound the resources that one run of the formatter needs.
max_files=250
"$files" | sed -zn '/\.swift$/p' | xargs -0 --no-run-if-empty -n "$max_files" swift format "$@" --parallel
