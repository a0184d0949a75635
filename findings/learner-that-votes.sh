#!/bin/sh
# etcdctl 3.5.16 with etcd 3.3.15. Guess: `member add --learner` adds a learner, or fails where there are none. The older
# server passes over the field that it does not know, and adds a member that votes. etcdctl reports success.
# Hurts: operators who prepare the upgrade of an old cluster with new tools. The quorum changes before the member runs.
. "$(dirname "$0")/lib.sh"
conda_packages etcd=3.3.15
debian_13_packages etcd-client=3.5.16-4
free_url() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print("http://%s:%d" % s.getsockname())'; }
a=$(free_url) b=$(free_url) ETCDCTL_ENDPOINTS=$(free_url)
export ETCDCTL_ENDPOINTS
member() {
    etcd --name "$1" --data-dir "$work/$1" --initial-cluster "a=$a,b=$b" --listen-peer-urls "$2" \
        --initial-advertise-peer-urls "$2" --listen-client-urls "$3" --advertise-client-urls "$3" >"$work/$1.log" 2>&1 &
    pids="$! $pids"
}

# Two members, so that the cluster keeps its quorum. They accept a third after five seconds together.
member a "$a" "$ETCDCTL_ENDPOINTS"
member b "$b" "$(free_url)"
sleep 10
expect "exit status of member add --learner" 0 "$(status etcdctl member add c --learner --peer-urls "$(free_url)")"
expect "the new member is a learner" false "$(etcdctl member list | sed -n '/unstarted/s/.*, //p')"
