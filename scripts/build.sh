#!/usr/bin/env bash
# Makes a release build, and copies the programs to bin/.
#
#   build.sh           moonraft and moonctl
#   build.sh PROGRAM   only moonraft, moonctl or moonraft-sim
#   build.sh --full    moonraft and moonctl as packages and images have them
#
# Only a full build has debug information, and optimises the code that no frequent request passes (Package.swift).
#
# The Swift runtime is linked statically, so the programs also run on a machine without Swift.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "${1:-}" = --full ]; then
    shift
    scratch=.build-full
    flags=()
    unset MOONRAFT_QUICK_BUILD
else
    scratch=.build-release
    flags=(-debug-info-format none)
    export MOONRAFT_QUICK_BUILD=1
    [ -d "$scratch" ] ||
        echo "The first build takes about 18 minutes on two cores, and 9 more with moonctl. Later builds compile only what has changed."
fi
case "$*" in
    "" | "moonraft moonctl") programs=(moonraft moonctl) flags+=(--target MoonraftPrograms) ;;
    moonraft | moonctl | moonraft-sim) programs=("$1") flags+=(--product "$1") ;;
    *) echo "usage: build.sh [--full] [moonraft | moonctl | moonraft-sim]" >&2 && exit 2 ;;
esac
mkdir -p bin "$scratch"

# `moonraft version` prints the commit. It is in a file, because SwiftPM plans the build again when a variable changes.
export MOONRAFT_COMMIT_HEADER="$PWD/$scratch/commit.h"
definition="#define MOONRAFT_COMMIT \"$(git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null || echo unknown)\""
grep -qsFx "$definition" "$MOONRAFT_COMMIT_HEADER" || echo "$definition" >"$MOONRAFT_COMMIT_HEADER"

# The optimiser works on a whole module at a time, and SwiftPM prints nothing meanwhile.
report_progress() {
    local modules
    while sleep 30 && kill -0 $$ 2>/dev/null; do
        modules="$(grep -lzFs -- "$PWD/$scratch" /proc/[0-9]*/cmdline | xargs -r cat 2>/dev/null | tr '\0' '\n' |
            sed -n '/^-module-name$/{n;p}' | sort -u | paste -sd ' ')" || true
        printf '\n%d:%02d elapsed%s\n' $((SECONDS / 60)) $((SECONDS % 60)) "${modules:+; compiling $modules}"
    done
}
if [ -t 1 ]; then
    report_progress &
    trap 'kill $!' EXIT
fi

scripts/swift-build.sh --configuration release --static-swift-stdlib --scratch-path "$scratch" "${flags[@]}"
for program in "${programs[@]}"; do
    # A new file replaces the old one, so a running member keeps the file from which it started. The rename is
    # atomic, so a test that runs beside this build never starts half a program.
    cp "$scratch/release/$program" "bin/.$program.$$"
    mv "bin/.$program.$$" "bin/$program"
done
