#!/bin/sh
# etcdctl 3.5.16. Guess: the locks "jobs" and "jobs/backup" have different names, so they are independent. "jobs" waits
# for "jobs/backup", because it takes every older key below "jobs/" for a rival. The other way round, nobody waits.
# Hurts: programs that name locks like paths. The outer name waits for unrelated work, yet it does not keep that work out.
. "$(dirname "$0")/lib.sh"
debian_13_packages etcd-server=3.5.16-4 etcd-client=3.5.16-4
start_etcd

# order HELD WANTED: holds one lock for 3 s, and asks for the other meanwhile.
order() {
    : >"$work/out"
    etcdctl lock "$1" -- sh -c "echo first starts; sleep 3; echo first ends" >>"$work/out" &
    first=$!
    for _ in $(seq 100); do [ -s "$work/out" ] && break; sleep 0.1; done
    etcdctl lock "$2" -- echo second runs >>"$work/out"
    wait $first
    xargs <"$work/out"
}
expect "jobs-backup is held, jobs is wanted" "first starts second runs first ends" "$(order jobs-backup jobs)"
expect "jobs/backup is held, jobs is wanted" "first starts first ends second runs" "$(order jobs/backup jobs)"
expect "jobs is held, jobs/backup is wanted" "first starts second runs first ends" "$(order jobs jobs/backup)"
