#!/bin/sh
# etcdctl 3.5.16. Guess: `make-mirror` can copy every write between two clusters with the same settings. It turns one delete
# of a prefix into a transaction with one operation for each key. The target rejects more than 128.
# Hurts: standby clusters. One ordinary clean-up ends their updates.
. "$(dirname "$0")/lib.sh"
debian_13_packages etcd-server=3.5.16-4 etcd-client=3.5.16-4
start_etcd
target=$address
start_etcd
copied() { ETCDCTL_ENDPOINTS=$target etcdctl get --prefix job/ --keys-only | wc -w; }

for number in $(seq 129); do etcdctl put "job/$number" done >/dev/null; done
timeout 30 etcdctl make-mirror "$target" >"$work/mirror.log" 2>&1 &
mirror=$!
pids="$mirror $pids"
for _ in $(seq 100); do [ "$(copied)" = 129 ] && break; sleep 0.1; done
expect "keys deleted in the source" 129 "$(etcdctl del --prefix job/)"
wait "$mirror" || true
expect "the mirror ends with" "Error: etcdserver: too many operations in txn request" "$(tail -n 1 "$work/mirror.log")"
expect "keys in the target" 129 "$(copied)"
