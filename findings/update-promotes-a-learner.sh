#!/bin/sh
# etcd 3.5.16. Guess: `member update` changes the peer URLs of a learner, and nothing else. It also makes the learner a
# voter in the member list, without a promotion.
# Hurts: operators who correct the URL of a learner that has never started, and tools that promote what is listed as one.
. "$(dirname "$0")/lib.sh"
debian_13_packages etcd-server=3.5.16-4 etcd-client=3.5.16-4
free_url() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print("http://%s:%d" % s.getsockname())'; }
peer=$(free_url) ETCDCTL_ENDPOINTS=$(free_url)
export ETCDCTL_ENDPOINTS
etcd --name a --data-dir "$work/a" --initial-cluster "a=$peer" --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
    --listen-client-urls "$ETCDCTL_ENDPOINTS" --advertise-client-urls "$ETCDCTL_ENDPOINTS" >"$work/a.log" 2>&1 &
pids="$! $pids"
etcdctl --command-timeout 30s put ready yes >/dev/null
is_learner() { etcdctl member list | sed -n '/unstarted/s/.*, //p'; }

etcdctl member add b --learner --peer-urls "$(free_url)" >/dev/null
id=$(etcdctl member list | sed -n '/unstarted/s/,.*//p')
expect "listed as a learner before the update" true "$(is_learner)"
etcdctl member update "$id" --peer-urls "$(free_url)" >/dev/null
expect "listed as a learner after the update" false "$(is_learner)"
expect "exit status of member promote" 1 "$(status etcdctl member promote "$id")"
