#!/bin/sh
# etcd 3.5.16. Guess: with --limit 1, a sorted list gives the key that is first without the limit. Without --order, etcd
# takes one key more than the limit in the order of the names, and sorts only those.
# Hurts: queues and clean-ups that ask for the oldest key. They get another one.
. "$(dirname "$0")/lib.sh"
debian_13_packages etcd-server=3.5.16-4 etcd-client=3.5.16-4
oldest() { etcdctl get --prefix job/ --keys-only --sort-by CREATE "$@" | xargs; }

start_etcd
for name in e d c b a; do etcdctl put "job/$name" waiting >/dev/null; done
expect "all keys, the oldest first" "job/e job/d job/c job/b job/a" "$(oldest)"
expect "with --limit 1" "job/b" "$(oldest --limit 1)"
expect "with --limit 1 --order ASCEND" "job/e" "$(oldest --limit 1 --order ASCEND)"
