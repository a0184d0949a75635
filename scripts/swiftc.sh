#!/usr/bin/env bash
# Stands in for swiftc in scripts/build.sh, and chooses how much each module is optimised.
#
# The optimiser takes three quarters of a module's build time. The package manager cannot change its level for a module
# of another package, so this script does. All modules that it does not name get -O.
#
# The package manager does not notice a change to this file. Remove .build-release after one.
set -euo pipefail

level() {
    case "$1" in
        # Commands, settings, and the generated messages of rare calls.
        moonctl | moonraft | Progress | Configuration | Logging | Wire | SwiftProtobuf) echo -Onone ;;
        # A parser in C does the work, and the gateway reads simple requests itself.
        NIOHTTP1) echo -Onone ;;
        # Unused code, and generic code that is optimised in the modules that use it.
        NIO | NIOEmbedded | _NIOBase64 | Atomics | DequeModule) echo -Onone ;;
        # These work once per batch of requests or less often, or spend their time in C libraries and the kernel.
        NIOCore | NIOPosix | Storage | Bolt | Node | Peering | Outbound | Plugins | TLS | JWT) echo -Osize ;;
        *) echo -O ;;
    esac
}

# Without the first option, an unoptimised module is type-checked twice. The second skips a check of the compiler's own
# output, as clang does in releases.
options=(-no-emit-module-separately-wmo -Xfrontend -disable-llvm-verify)

previous=
for argument in "$@"; do
    if [ "$previous" = -module-name ]; then
        # Otherwise the optimiser duplicates the code that handles requests for each method: a quarter more code.
        if [ "$argument" = API ]; then options+=(-Xllvm -sil-disable-pass=closure-specialize); fi
        exec swiftc "$@" "$(level "$argument")" "${options[@]}"
    fi
    previous="$argument"
done
exec swiftc "$@"
