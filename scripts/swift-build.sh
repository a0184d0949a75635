#!/usr/bin/env bash
# `swift build` with the same arguments for the compiler each time, so that it compiles only what has changed.
#
# SwiftPM passes the package's traits in the order of a hash table (findings/traits-rebuild-everything.sh), and it adds a
# flag for colours in a terminal. Either difference would compile every module again.
export SWIFT_DETERMINISTIC_HASHING=1

# The compiler needs less time in a virtual machine if its heap has transparent huge pages.
export GLIBC_TUNABLES="${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864:glibc.malloc.tcache_count=1000}"

# After any change of the environment, SwiftPM compiles all manifests and plans the build again, which takes about a
# minute. These variables differ between our commands, and mean nothing to a build.
ignored=(_ OLDPWD SHLVL ARGS SUITE MAKEFLAGS MAKELEVEL MAKEOVERRIDES MAKE_TERMERR MAKE_TERMOUT MFLAGS TEST_FAILURES
    MOONRAFT_LONG_TESTS UPDATE_REFERENCE ${!E2E_@})

exec env "${ignored[@]/#/--unset=}" swift build --no-color-diagnostics "$@"
