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
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path

from servers import Cluster

GOAL_MILLISECONDS = 100
LOADS = ["none", "small-puts", "medium-puts", "large-puts", "deletes", "pages", "lists", "sorted-lists", "list-txns", "compares",
         "watchers", "unread", "json-puts", "json-lists"]


class LimitedCluster(Cluster):
    def __init__(self, options):
        super().__init__(options.binary, options.port, members=3, tls=True)
        self.limit, self.groups, self.loops = options.memory << 20, [], options.loops

    def start(self, port, *flags):
        own = Path("/sys/fs/cgroup/memory" + re.search(r":memory:(.*)", Path("/proc/self/cgroup").read_text())[1]) if self.limit else None
        if own:
            group = own / ("neighbours-%d-%d" % (os.getpid(), port))
            group.mkdir()
            self.groups.append(group)
            (group / "memory.limit_in_bytes").write_text(str(self.limit))
            # A process begins in the cgroup of its parent.
            (group / "cgroup.procs").write_text(str(os.getpid()))
        super().start(port, *flags, "--transport.event-loops", str(self.loops))
        if own:
            (own / "cgroup.procs").write_text(str(os.getpid()))

    def __exit__(self, *_):
        super().__exit__()
        for group in self.groups:
            group.rmdir()

    def most_memory(self):
        """The anonymous memory of the largest member, in MiB."""
        found = [re.search(r"RssAnon:\s+(\d+)", Path("/proc/%d/status" % process.pid).read_text())
                 for process in self.processes.values() if process.poll() is None]
        return max((int(match[1]) >> 10 for match in found if match), default=0)

    def elections(self):
        return sum(self.metric("etcd_server_leader_changes_seen_total", port) for port in self.ports)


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
    elections = cluster.elections()
    # The load must not take the processors from the members and the steady user.
    neighbour = client(load, cluster.token, seconds + 1, niceness=10)
    steady, memory = client("steady", root, seconds), 0
    while steady.poll() is None:
        memory = max(memory, cluster.most_memory())
        time.sleep(0.05)
    noisy, quiet = (json.loads(process.communicate()[0]) for process in (neighbour, steady))
    is_alive = all(process.poll() is None for process in cluster.processes.values())
    harm = ["a member died"] if not is_alive else ["election"] * (cluster.elections() > elections)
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
        program = directory + "/neighbours"
        subprocess.run(["go", "build", "-o", program, Path(__file__).with_suffix(".go")], check=True,
                       env={**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "CGO_ENABLED": "0"})
        print("| Load | p99, ms | Slowest, ms | Memory, MiB | Neighbour's calls a second | Its failures | Harm |\n" + "|---" * 7 + "|")
        results = []
        for load in options.only:
            with LimitedCluster(options) as cluster:
                results.append(measure(cluster, program, load, options.seconds))
    raise SystemExit(not all(results))


if __name__ == "__main__":
    main()
