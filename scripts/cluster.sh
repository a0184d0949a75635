#!/usr/bin/env bash
# Runs every member that a file lists, in the foreground, on this machine. Ctrl-C stops them all; their data stay.
#
#   CONFIG   the file (default config/cluster.toml beside this script's directory)
#   DATA     directory for data and logs (default .cluster in the working directory)
#   SERVER   the program (default bin/moonraft beside this script's directory, or else moonraft in the PATH)
#
# Arguments go to every member: scripts/cluster.sh --log-level debug
set -euo pipefail

# The repository, the unpacked archive, or /usr/share/moonraft.
root="$(dirname "$(dirname "$(realpath "$0")")")"
config="$(realpath "${CONFIG:-$root/config/cluster.toml}")"
server="${SERVER:-$(PATH="$root/bin:$PATH" command -v moonraft)}" || { echo "there is no moonraft; run make build" >&2; exit 1; }
server="$(realpath "$server")"
data="${DATA:-.cluster}"
mkdir -p "$data"
# Another user could have put links there, and the members would write to their targets.
[ "$(stat -c %u "$data")" = "$EUID" ] && [ -O "$data" ] || { echo "$data belongs to another user; name another directory with DATA" >&2; exit 1; }
cd "$data"

# Each line: NAME and its client URLs, joined by commas. The server reads the file; nothing here guesses at TOML.
members="$("$server" config --members --config "$config")"
# The running members, by process.
declare -A names=()
stop() {
    # A second Ctrl-C does not wait.
    trap - INT TERM
    # A member that asked to hand over leadership needs its peers for a moment; all of them are told at once all the same.
    kill -TERM "${!names[@]}" 2>/dev/null || true
    wait
}
trap stop EXIT
# Ctrl-C also ends the running command, which begins the exit. A trap that exits would then cut `stop` short.
signal_status=
trap 'signal_status=130' INT
trap 'signal_status=143' TERM

endpoints=
while read -r name urls; do
    "$server" --config "$config" --member "$name" "$@" >>"$name.log" 2>&1 &
    names[$!]="$name"
    endpoints+="${endpoints:+,}$urls"
    echo "$name  clients $urls  log $data/$name.log  process $!"
done <<<"$members"
echo "endpoints: $endpoints"
# In a clone or an unpacked archive, moonctl is not on the PATH.
moonctl=moonctl
[ "$root/bin" != "$(dirname "$server")" ] || moonctl="$(realpath --relative-base="$OLDPWD" "$root/bin/moonctl")"
echo "try: $moonctl --endpoints $endpoints endpoint status -w table"
echo "Ctrl-C stops all members."

# A member that ends is reported, and the others go on, as a cluster should. `wait -n` would miss the second of two that a
# signal ends at the same time.
status=0
while ((${#names[@]})); do
    # Otherwise bash would report a killed member too, with its whole command line.
    { sleep 0.2; } 2>/dev/null
    [ -z "$signal_status" ] || { echo "Stopping the members. Their data stay in $data." && exit "$signal_status"; }
    for pid in "${!names[@]}"; do
        ! kill -0 "$pid" 2>/dev/null || continue
        code=0
        wait "$pid" || { code=$? && status=1; }
        [ $code -ne 137 ] || echo "${names[$pid]} was killed. The other members keep running."
        echo "${names[$pid]} ended with code $code; the end of $data/${names[$pid]}.log:"
        tail -n 3 "${names[$pid]}.log" | sed 's/^/    /'
        unset "names[$pid]"
    done
done
exit $status
