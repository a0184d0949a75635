#!/usr/bin/env bash
# Installs the programs and the bundled plugins. The server finds the plugins from its own path, so the directory can be moved.
#
#   install.sh PROGRAMS PREFIX   PROGRAMS is the directory that has moonraft and moonctl
set -euo pipefail
[ $# = 2 ] || { echo "usage: install.sh PROGRAMS PREFIX" >&2; exit 2; }
programs="$1"
# Not every shell expands the tilde in PREFIX=~/.local.
prefix="${2/#\~\//$HOME/}"
umask 022

for program in moonraft moonctl; do
    [ -x "$programs/$program" ] || { echo "there is no program $programs/$program; run make build" >&2; exit 1; }
done
install -D "$programs/moonraft" "$prefix/bin/moonraft"
# In a package, both are one program (link-program.sh).
if [ "$programs/moonctl" -ef "$programs/moonraft" ]; then
    ln --symbolic --force moonraft "$prefix/bin/moonctl"
else
    install "$programs/moonctl" "$prefix/bin/moonctl"
fi

# A bundled plugin keeps no file of its earlier version. Other plugins in that directory stay.
plugins="$prefix/share/moonraft/plugins"
mkdir -p "$plugins"
for plugin in "$(dirname "$0")"/../plugins/*; do
    rm -rf "${plugins:?}/${plugin##*/}"
    cp --recursive --no-preserve=mode "$plugin" "$plugins/"
done
