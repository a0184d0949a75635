#!/usr/bin/env bash
# Builds the fuzzers and runs them, one for each core at a time (Tests/Long/fuzz/README.md).
#
#     scripts/fuzz.sh [--skip-build] [SECONDS [FUZZER...]]
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "${1:-}" = --skip-build ]; then
    shift
else
    # Whole modules without the optimiser build fastest, and keep all assertions and bounds checks.
    MOONRAFT_FUZZ=1 scripts/swift-build.sh --configuration release --scratch-path .build-fuzz --product moonraft-fuzz \
        -debug-info-format none -Xswiftc -Onone -Xswiftc -enable-testing -Xswiftc -no-emit-module-separately-wmo \
        -Xswiftc -enforce-exclusivity=unchecked
    cp --remove-destination .build-fuzz/release/moonraft-fuzz .build-fuzz/moonraft-fuzz
fi

scripts/install-deps.sh procps
seconds="${1:-600}"
fuzzers="${*:2}"
# In memory, because some parsers sync their files.
TMPDIR="$(mktemp -d -p /dev/shm)"
trap 'rm -rf "$TMPDIR"' EXIT
# The leak checker cannot tell leaks from the threads of a running member. The limit on memory finds large ones.
export TMPDIR ASAN_OPTIONS=detect_leaks=0:quarantine_size_mb=32:malloc_context_size=5 UBSAN_OPTIONS=print_stacktrace=1
export SWIFT_BACKTRACE=enable=no TIMEFORMAT='%0U s user, %0S s system'

run_for_cpu_time() {
    "$@" &
    local process=$!
    while used="$(ps -o cputimes= -p $process)" && [ "$used" -lt "$seconds" ]; do sleep 1; done
    kill -USR1 $process 2>/dev/null
    wait $process
}

fuzz() {
    local name="$1" log=".build-fuzz/$1.log"
    mkdir -p ".build-fuzz/corpus/$name" .build-fuzz/finds
    # The limit is CPU time, so a busy machine does not shorten the run. libFuzzer ends in good order at SIGUSR1.
    if { time run_for_cpu_time .build-fuzz/moonraft-fuzz "$name" ".build-fuzz/corpus/$name/" -timeout=30 \
        -dict=Tests/Long/fuzz/extremes.dict -print_funcs=0 -artifact_prefix=".build-fuzz/finds/$name-"; } > "$log" 2>&1; then
        echo "$name: nothing found; $(awk '$3 == "cov:" { found = substr($1, 2) " inputs, " $4 " edges" } END { print found }' "$log"), $(tail -1 "$log")"
    else
        echo "$name: FAILED, see $log"
        grep -E 'Fatal error|Precondition|runtime error|^SUMMARY|rejects seed|Test unit written' "$log" || true
        return 1
    fi
}

export seconds
export -f fuzz run_for_cpu_time
printf '%s\n' ${fuzzers:-$(.build-fuzz/moonraft-fuzz)} | xargs --max-procs "$(nproc)" --max-args 1 bash -c 'fuzz "$1"' -
