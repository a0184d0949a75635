#!/usr/bin/env bash
# `swift build` with the same arguments for the compiler each time, so that it compiles only what has changed.
#
# SwiftPM passes the package's traits in the order of a hash table (findings/traits-rebuild-everything.sh), and it adds a
# flag for colours in a terminal. Either difference would compile every module again.
SWIFT_DETERMINISTIC_HASHING=1 exec swift build --no-color-diagnostics "$@"
