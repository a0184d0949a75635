#!/usr/bin/env bash
# `swift build` with the same arguments for the compiler each time, so that it compiles only what has changed. It reports
# its progress in one line every few seconds, and passes warnings and errors on.
#
#   SWIFT_BUILD_TRAITS   the traits of the package. By default, moonctl uses the system's OpenSSL, as the server does
set -uo pipefail

# SwiftPM passes the package's traits in the order of a hash table, which differs from run to run, and it adds a
# flag for colours in a terminal. Either difference would compile every module again.
export SWIFT_DETERMINISTIC_HASHING=1

# The compiler needs less time in a virtual machine if its heap has transparent huge pages.
export GLIBC_TUNABLES="${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864:glibc.malloc.tcache_count=1000}"

# After any change of the environment, SwiftPM compiles all manifests and plans the build again, which takes about a
# minute. These variables differ between our commands, and mean nothing to a build.
ignored=(_ OLDPWD SHLVL ARGS SUITE MAKEFLAGS MAKELEVEL MAKEOVERRIDES MAKE_TERMERR MAKE_TERMOUT MFLAGS TEST_FAILURES
    PREFIX DESTDIR MOONRAFT_LONG_TESTS UPDATE_REFERENCE ${!E2E_@} ${!ETCD@} ${!MOONCTL_@})

report_seconds=15
routine='^(\[[0-9]+/[0-9]+\] |(Fetch|Comput|Updat)(ing|ed) |(Creating w|W)orking copy |Building for |remark: Incremental compilation|$)'
# Warnings about stray files in other packages, and the linker's about a function of Foundation.
routine+="|libFoundationEssentials.*mktemp' is dangerous|^warning: 'swift-.* are unhandled;|^ +/.*/checkouts/[^ ]*$"
# A few suites do not need all packages.
[ -z "${MOONRAFT_SUITES:-}" ] || routine+="|^warning: .* is not used by any target$"

# The compiler works on a whole module at a time, and SwiftPM prints nothing meanwhile.
running_modules() {
    grep -lzFs -- "$PWD/.build" /proc/[0-9]*/cmdline | xargs -r cat 2>/dev/null | tr '\0' '\n' |
        sed -n '/^-module-name$/{n;/^main$/!p}' | sort -u | paste -sd ' '
}

show_progress() {
    local line= part status modules step="resolving the Swift packages, and planning the build" reported=$SECONDS
    while IFS= read -r -t 1 part; status=$?; line+=$part; ((status != 1)); do
        if ((status == 0)); then
            [[ "$line" =~ $routine ]] || echo "$line"
            [[ "$line" =~ ^\[([0-9]+)/([0-9]+)\] ]] && step="step ${BASH_REMATCH[1]} of ${BASH_REMATCH[2]}"
            line=
        fi
        ((SECONDS - reported >= report_seconds)) || continue
        reported=$SECONDS
        modules="$(running_modules)"
        printf '%3d:%02d  %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$step${modules:+, compiling $modules}"
    done
    [ -z "$line" ] || echo "$line"
}

env "${ignored[@]/#/--unset=}" swift build --no-color-diagnostics --traits "${SWIFT_BUILD_TRAITS:-Metrics,OpenSSL,Tracing}" "$@" 2>&1 |
    show_progress
