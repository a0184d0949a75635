#!/usr/bin/env bash
# Fails if something listens on a port that the members of a file will need. It runs before the build, when there is no
# server yet to read the file, so it only knows the one-line form of the files in config/. The server checks again.
#
#   check-ports.sh FILE [ARGUMENT...]   the arguments are those of the server
set -euo pipefail
file="$1"
shift

# The arguments and the variables of the server, one on each line.
given="$(sed -E 's/(^| )-/\n-/g' <<<"$*" && { env | grep -E '^(MOONRAFT|ETCD)_' || true; })"
! grep -qE '^(--?(help|h|version|config|config-file)\b|(MOONRAFT|ETCD)_CONFIG)' <<<"$given" || exit 0

# $1: client or peer. Its listeners are those that are given, or else those of the file.
listeners() {
    grep -iE "^[^= ]*(listen.$1|$1s.listen)(.urls)?[= ]" <<<"$given" ||
        sed -nE "s/#.*//; /^$1-urls *=/p; /^\[$1s\]/,/^\[/{/^listen *=/p}" "$file"
}

used=()
for address in $({ listeners client && listeners peer; } | grep -oP 'https?://\K[\w.-]+:\d+' | sort -u); do
    if timeout 1 bash -c ': </dev/tcp/${0%:*}/${0#*:}' "$address" 2>/dev/null; then used+=("$address"); fi
done
[ ${#used[@]} -gt 0 ] || exit 0

echo "Another program already listens on ${used[*]}, perhaps etcd or an earlier Moonraft." >&2
echo "Stop it (\`ss -ltnp\` shows which one it is), or choose other ports in $file." >&2
exit 1
