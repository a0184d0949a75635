#!/usr/bin/env bash
# Builds the release and copies the programs to bin/. Arguments name the programs; by default all three.
#
# The Swift runtime is linked statically, so the programs also run on a machine without Swift.
set -euo pipefail
cd "$(dirname "$0")/.."

# `moonraft version` prints it.
MOONRAFT_COMMIT="$(git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null || echo unknown)"
export MOONRAFT_COMMIT

[ $# -gt 0 ] || set -- moonraft moonctl moonraft-sim
mkdir -p bin
[ -d .build-release ] || echo "The first build takes about 20 minutes on two cores, and 10 more with moonctl. Later builds compile only what has changed."

# The optimiser works on a whole module at a time, and SwiftPM prints nothing meanwhile.
report_progress() {
    local modules
    while sleep 30 && kill -0 $$ 2>/dev/null; do
        modules="$(grep -lzFs -- "$PWD/.build-release" /proc/[0-9]*/cmdline | xargs -r cat 2>/dev/null | tr '\0' '\n' |
            sed -n '/^-module-name$/{n;p}' | sort -u | paste -sd ' ')" || true
        printf '\n%d:%02d elapsed%s\n' $((SECONDS / 60)) $((SECONDS % 60)) "${modules:+; compiling $modules}"
    done
}
if [ -t 1 ]; then
    report_progress &
    trap 'kill $!' EXIT
fi

number=0
for program in "$@"; do
    echo "Building $program ($((++number)) of $#)"
    scripts/swift-build.sh --configuration release --static-swift-stdlib --scratch-path .build-release --product "$program"
    # A new file replaces the old one, so a running member keeps the file from which it started.
    cp --remove-destination ".build-release/release/$program" bin/
done
