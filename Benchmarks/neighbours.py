#!/usr/bin/env python3
"""Measures what one noisy user costs a steady one, on three members with TLS and users.

    Benchmarks/neighbours.py bin/moonraft [--memory 256] [--only large-puts lists]

The steady user makes 500 small calls a second and renews a lease of 2 s. The neighbour sends one kind of load over 100
connections (neighbours.go). Each load gets a new cluster with 50,000 keys. --memory puts each member into a cgroup with that
limit in MiB, which needs root and cgroup v1. The exit status is 1 if the steady user's p99 reaches 100 ms, one of its calls
fails, its lease expires, there is an election, or a member dies.
"""

import argparse
import json
import subprocess
import tempfile
import time

from servers import LimitedCluster, build_go

GOAL_MILLISECONDS = 100
LOADS = ["none", "small-puts", "medium-puts", "large-puts", "deletes", "pages", "lists", "sorted-lists", "list-txns", "compares",
         "watchers", "unread", "json-puts", "json-lists"]


def elections_seen(cluster):
    return sum(cluster.metric("etcd_server_leader_changes_seen_total", port) for port in cluster.ports)


def measure(cluster, program, load, seconds):
    """Prints one row. Returns whether the steady user was served well."""
    def client(role, token, seconds, niceness=0):
        return subprocess.Popen(
            ["nice", "-n", str(niceness), program, "--role", role, "--token", token, "--duration", "%fs" % seconds,
             "--certificate", cluster.folder / "certificate", "--endpoints", ",".join("127.0.0.1:%d" % port for port in cluster.ports)],
            stdout=subprocess.PIPE)

    cluster.log_in()
    root = cluster.post("auth/authenticate", name="root", password="root")["token"]
    client("fill", root, 0).communicate()
    elections = elections_seen(cluster)
    # The load must not take the processors from the members and the steady user.
    neighbour = client(load, cluster.token, seconds + 1, niceness=10)
    steady, memory = client("steady", root, seconds), 0
    while steady.poll() is None:
        memory = max(memory, cluster.most_memory())
        time.sleep(0.05)
    noisy, quiet = (json.loads(process.communicate()[0]) for process in (neighbour, steady))
    is_alive = all(process.poll() is None for process in cluster.processes.values())
    harm = ["a member died"] if not is_alive else ["election"] * (elections_seen(cluster) > elections)
    harm += ["lease expired"] * quiet["expired"] + ["failed: %s" % quiet["failure"]] * bool(quiet["failures"])
    print("| %s | %.0f | %.0f | %d | %.0f | %d %s | %s |" % (
        load, quiet["p99"], quiet["max"], memory, noisy["done"] / (seconds + 1), noisy["failures"], noisy["failure"] or "",
        ", ".join(harm)), flush=True)
    return quiet["p99"] < GOAL_MILLISECONDS and not harm


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--memory", type=int, default=0)
    parser.add_argument("--loops", type=int, default=1, help="event loops of each member")
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--port", type=int, default=23790)
    parser.add_argument("--only", nargs="+", choices=LOADS, default=LOADS)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        program = build_go("neighbours", directory)
        print("| Load | p99, ms | Slowest, ms | Memory, MiB | Neighbour's calls a second | Its failures | Harm |\n" + "|---" * 7 + "|")
        results = []
        for load in options.only:
            with LimitedCluster(options.binary, options.port, options.memory, members=3, tls=True,
                                moonraft_flags=["--transport.event-loops", str(options.loops)]) as cluster:
                results.append(measure(cluster, program, load, options.seconds))
    raise SystemExit(not all(results))


if __name__ == "__main__":
    main()
