#!/usr/bin/env bash
# Installs the programs and the bundled plugins. The server finds the plugins from its own path, so the directory can be moved.
#
#   install.sh PROGRAMS PREFIX [DESTDIR]   PROGRAMS is the directory that has moonraft and moonctl
set -euo pipefail
[ $# = 2 ] || [ $# = 3 ] || { echo "usage: install.sh PROGRAMS PREFIX [DESTDIR]" >&2; exit 2; }

# Not every shell expands the tilde in PREFIX=~/.local.
expand_tilde() {
    case "$1" in
        \~ | \~/*) echo "$HOME${1:1}" ;;
        \~*) echo "write $1 as a full path" >&2; return 1 ;;
        *) echo "$1" ;;
    esac
}
programs="$(expand_tilde "$1")"
prefix="$(expand_tilde "$2")"
stage="$(expand_tilde "${3:-}")"
[ -z "$stage" ] || prefix="$stage/${prefix#/}"
bundled="$(dirname "$0")/../plugins"
plugins="$prefix/share/moonraft/plugins"
umask 022

for program in moonraft moonctl; do
    [ -x "$programs/$program" ] || { echo "there is no program $programs/$program; run make build" >&2; exit 1; }
done
if [ "$plugins" -ef "$bundled" ]; then
    echo "$plugins leads to the plugins of this checkout, which the installation would delete; remove that link" >&2
    exit 1
fi
install -D "$programs/moonraft" "$prefix/bin/moonraft"
# In a package, both are one program (link-program.sh).
if [ "$programs/moonctl" -ef "$programs/moonraft" ]; then
    ln --symbolic --force moonraft "$prefix/bin/moonctl"
else
    install "$programs/moonctl" "$prefix/bin/moonctl"
fi

# A bundled plugin keeps no file of its earlier version. Other plugins in that directory stay.
mkdir -p "$plugins"
for plugin in "$bundled"/*; do
    rm -rf "${plugins:?}/${plugin##*/}"
    cp --recursive --no-preserve=mode "$plugin" "$plugins/"
done
