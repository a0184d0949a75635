#!/usr/bin/env bash
# Runs the Swift tests that `scripts/build-debug.sh --build-tests` has built.
#
#   test-unit.sh [FILTER]   all of them, or those whose module, suite or name matches the regular expression
set -euo pipefail
cd "$(dirname "$0")/.."

# The runner's exit code if it has found no test (EX_UNAVAILABLE). `swift test` would turn it into a success.
no_tests=69

status=0
scripts/watch-tests.py --brief .build-debug/debug/moonraftPackageTests.xctest --testing-library swift-testing ${1:+--filter "$1"} || status=$?
[ $status -ne $no_tests ] || echo "no test matches \"${1:-}\"" >&2
exit $status
