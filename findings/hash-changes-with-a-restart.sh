#!/bin/sh
# etcd 3.5.16. Guess: the hash of one revision stays the same as long as nobody writes or compacts. A compaction leaves the
# hash of the history before it in memory. The member answers with that one until it restarts.
# Hurts: operators who compare members or copies by their hashes. Equal data looks damaged.
. "$(dirname "$0")/lib.sh"
debian_13_packages etcd-server=3.5.16-4 etcd-client=3.5.16-4
hash_of() { etcdctl endpoint hashkv --rev "$1" | cut -d ' ' -f 2; }

start_etcd --data-dir "$work/data"
for value in 1 2 3; do etcdctl put a "$value" >/dev/null; done
etcdctl compact 3 --physical >/dev/null
expect "hash of revision 3 after the compaction" 535221974 "$(hash_of 3)"
newest=$(hash_of 4)
kill $pids
wait
pids=
start_etcd --data-dir "$work/data"
expect "hash of revision 3 after a restart" 1483641527 "$(hash_of 3)"
expect "hash of revision 4, as before" "$newest" "$(hash_of 4)"
