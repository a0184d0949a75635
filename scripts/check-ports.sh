#!/usr/bin/env bash
# Fails if something listens on a port that the members of a file will need. It runs before the build, when there is no
# server yet to read the file, so it only knows the one-line form of the files in config/. The server checks again.
#
#   check-ports.sh FILE [ARGUMENT...]   the arguments are those of the server
set -euo pipefail
file="$1"
shift

if [[ "$* ${!MOONRAFT_@} ${!ETCD_@}" =~ listen|LISTEN|config|CONFIG ]]; then
    # They may replace the addresses of the file.
    settings="$({ echo "$*" && env; } | grep -ioE '(--|^MOONRAFT_|^ETCD_)[a-z._-]*listen[a-z_-]*[= ][^ ]+' || true)"
else
    settings="$(sed -nE 's/#.*//; /^(listen|peer-urls|client-urls) *=/p' "$file")"
fi

used=()
for address in $(grep -oP 'https?://\K[\w.-]+:\d+' <<<"$settings" | sort -u); do
    if timeout 1 bash -c ': </dev/tcp/${0%:*}/${0#*:}' "$address" 2>/dev/null; then used+=("$address"); fi
done
[ ${#used[@]} -gt 0 ] || exit 0

echo "Another program already listens on ${used[*]}, perhaps etcd or an earlier Moonraft." >&2
echo "Stop it (\`ss -ltnp\` shows which one it is), or choose other ports in $file." >&2
exit 1
