#!/usr/bin/env bash
# Runs many seeds of the simulator, one process for each core: SEEDS of them (2000), from FROM on (1).
# The first process takes at least 2000 of them, and fails if they miss a rare branch. Arguments go to the simulator,
# which is SIMULATOR or bin/moonraft-sim.
set -uo pipefail
cd "$(dirname "$0")/.."
seeds="${SEEDS:-2000}"
from="${FROM:-1}"
cores="$(nproc)"
share=$(((seeds + cores - 1) / cores))
seeds_for_marks=2000

pids=()
for ((first = from; first < from + seeds; first = last + 1)); do
    count=$share
    flags=()
    if ((first == from && seeds >= seeds_for_marks)); then
        ((count < seeds_for_marks)) && count=$seeds_for_marks
        flags=(--require-marks)
    fi
    last=$((first + count - 1))
    [ "$last" -ge $((from + seeds)) ] && last=$((from + seeds - 1))
    "${SIMULATOR:-bin/moonraft-sim}" --seeds "$first..$last" "${flags[@]}" "$@" &
    pids+=($!)
done
status=0
for pid in "${pids[@]}"; do wait "$pid" || status=1; done
exit $status
