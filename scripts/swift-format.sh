#!/usr/bin/env bash
# Runs `swift format` with these arguments on all Swift files of the project.
set -euo pipefail
cd "$(dirname "$0")/.."

# Batches bound the resources that one run of the formatter needs.
max_files=250
find Sources Tests Examples/Sources Examples/Tests Examples/Package.swift Package.swift -name '*.swift' -print0 |
    xargs -0 -n "$max_files" swift format "$@" --parallel
