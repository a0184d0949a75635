#!/usr/bin/env python3
"""Shows how a start, a catch-up, a compaction and a backup grow with the data.

    scaling.py bin/moonraft --gigabytes 0.1 1 8

Values have 1 KiB. The disk needs room for three times the largest size.
"""

import argparse
import os
import random
import time

from client import Client
from compare import number, row
from scenarios import add_learner, fill
from servers import Cluster
from workloads import pod

#: Incompressible, so that the database has the size that was asked for.
VALUE = os.urandom(1024)
#: Three records fill a page of the database.
KEYS_PER_GIGABYTE = 730_000


def seconds(work):
    start = time.monotonic()
    work()
    return time.monotonic() - start


def measure(server, port, keys):
    with Cluster(server, port) as cluster:
        def start():
            cluster.start(port)
            cluster.wait(port)

        fill(cluster, pod, range(keys), VALUE)
        cluster.settle()
        figures = {"Keys": keys, "Database, GB": cluster.metric("etcd_mvcc_db_total_size_in_bytes") / 1e9}
        cluster.kill(port)
        figures["Start after kill -9, s"] = seconds(start)
        figures["Anonymous memory, MiB"] = cluster.memory() / 2**20
        cluster.processes[port].terminate()
        cluster.processes[port].wait()
        figures["Start after a stop, s"] = seconds(start)
        cluster.settle()
        figures["Backup, s"] = seconds(Client(cluster).snapshot)
        fill(cluster, pod, random.Random(1).sample(range(keys), keys // 10), VALUE)
        cluster.settle()
        figures["Compaction after a tenth was rewritten, s"] = seconds(Client(cluster).compact)
        figures["Catch-up of a new member, s"] = seconds(lambda: add_learner(cluster, keys))
        return figures


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server")
    parser.add_argument("--gigabytes", nargs="+", type=float, default=[0.1, 1, 2, 8])
    parser.add_argument("--port", type=int, default=24790, help="first of four ports on 127.0.0.1")
    options = parser.parse_args()

    for position, size in enumerate(options.gigabytes):
        figures = measure(options.server, options.port, int(size * KEYS_PER_GIGABYTE))
        if position == 0:
            row(*figures)
            row(*["---"] * len(figures))
        row(*map(number, figures.values()))


if __name__ == "__main__":
    main()
