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
pids=()
declare -A names
stop() {
    trap - INT TERM EXIT
    # A member that asked to hand over leadership needs its peers for a moment; all of them are told at once all the same.
    ((${#pids[@]})) && kill -TERM "${pids[@]}" 2>/dev/null
    wait
}
trap stop EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

endpoints=
while read -r name urls; do
    "$server" --config "$config" --member "$name" "$@" >>"$name.log" 2>&1 &
    pids+=($!)
    names[$!]="$name"
    endpoints+="${endpoints:+,}$urls"
    echo "$name  clients $urls  log $data/$name.log  process $!"
done <<<"$members"
echo "endpoints: $endpoints"
echo "try: moonctl --endpoints $endpoints endpoint status -w table"
echo "Ctrl-C stops all members."

# The first member that ends by itself is worth a word; the others go on, as a cluster should.
status=0
while ((${#pids[@]})); do
    code=0
    wait -n -p ended "${pids[@]}" || code=$?
    rest=()
    for pid in "${pids[@]}"; do [ "$pid" = "$ended" ] || rest+=("$pid"); done
    pids=("${rest[@]}")
    name="${names[$ended]}"
    echo "$name ended with code $code; the end of $data/$name.log:"
    tail -n 3 "$name.log" | sed 's/^/    /'
    [ "$code" -eq 0 ] || status=1
done
exit $status
