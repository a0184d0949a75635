#!/usr/bin/env bash
# Checks the models in Tests/Long/model with Spin: each must hold in all of its states, and each planted bug must violate the
# property that the model names for it.
#
#   test-model.sh             all models and bugs
#   test-model.sh MODEL BUG   prints the steps with which one bug violates its property
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/install-deps.sh spin gcc

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
cp Tests/Long/model/*.pml "$work"
cd "$work"

# $1: the model, $2: the bug or 0, $3: the optimisation, which pays only for a whole search. All steps use shared
# variables, so a partial order reduction would save nothing.
search() {
    spin "-DBUG=$2" -a "$1"
    gcc "$3" -w -DSAFETY -DNOREDUCE -DMEMLIM=2048 -o pan pan.c
    ./pan -n -w22 >report || true
}

fail() {
    cat report
    echo "FAILED: $1"
    exit 1
}

if [ $# -gt 0 ]; then
    search "$1.pml" "${2:?name a bug}" -O0
    spin "-DBUG=$2" -t -p -g "$1.pml"
    exit
fi

for model in *.pml; do
    search "$model" 0 -O2
    grep -q 'errors: 0$' report || fail "$model does not hold"
    # Spin also reports no errors if it has reached its limit of depth or memory.
    if grep -qiE 'too small|not completed|out of memory|MEMLIM' report; then fail "the search of $model is incomplete"; fi
    echo "$model holds in all $(awk '/states, stored/ { print $1 }' report) states"

    bugs="$(sed -nE 's|^#define (\w+) .*/\* violates (\w+) \*/$|\1 \2|p' "$model")"
    [ -n "$bugs" ] || fail "$model has no planted bugs"
    while read -r bug property; do
        search "$model" "$bug" -O0
        grep -q "assertion violated $property " report || fail "$bug does not violate $property"
        echo "    $bug violates $property"
    done <<<"$bugs"
done
