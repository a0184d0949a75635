#!/usr/bin/env bash
# Links server and client into one program, whose name decides what it is (deploy/program.c). They share most of their
# code, the Swift runtime and Foundation, so this nearly halves the size. It links the last optimised build.
#
#   link-program.sh FILE
set -euo pipefail
program="$(realpath --canonicalize-missing "${1:?name the file to write}")"
cd "$(dirname "$0")/.."

products=.build-release/release
[ -x "$products/moonctl" ] || { echo "there is no optimised build; run scripts/build.sh" >&2; exit 1; }
work="$(mktemp --directory)"
trap 'rm -rf "$work"' EXIT

sort --unique "$products/moonraft.product/Objects.LinkFileList" "$products/moonctl.product/Objects.LinkFileList" \
    >"$work/objects"
clang -O2 -c deploy/program.c -o "$work/program.o"
# The program contains LMDB, because the system's may have another file format. The linker finds this copy first.
cp "$(clang -print-file-name=liblmdb.a)" "$work/"
swiftc -L "$work" -static-stdlib -emit-executable -o "$program" -Xlinker --gc-sections "@$work/objects" "$work/program.o" \
    -lcrypt -lcrypto -lcurl -lexpat -llmdb -llua5.4 -llz4 -lnghttp2 -lpcre2-8 -lresolv -lssl -lyaml -lz -lzstd \
    2>"$work/linker.log" ||
    { cat "$work/linker.log"; exit 1; }
if [[ "$(ldd "$program")" == *liblmdb* ]]; then
    echo "$program needs the system's LMDB" >&2
    exit 1
fi
