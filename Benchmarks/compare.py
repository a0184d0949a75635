#!/usr/bin/env python3
"""Runs the same loads against several servers in turn, and prints the medians as a table.

    Benchmarks/compare.py etcd bin/moonraft --only put-100 range-100

A server is a command that takes etcd's flags. The ratio compares the last server with the first.
"""

import argparse
import functools
import statistics

from scenarios import ON_REQUEST, SCENARIOS
from servers import Cluster


def row(*cells):
    print("| " + " | ".join(cells) + " |", flush=True)


def number(value):
    return format(value, ",.0f" if value >= 100 else "#.3g")


def main():
    known = SCENARIOS | ON_REQUEST
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", nargs="+")
    parser.add_argument("--only", nargs="+", choices=known, default=list(SCENARIOS), metavar="NAME", help=", ".join(known))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=3, help="duration of one load")
    parser.add_argument("--port", type=int, default=24790, help="first of six ports on 127.0.0.1")
    options = parser.parse_args()

    row("Scenario", "Figure", *options.servers, "Ratio")
    row(*["---"] * (len(options.servers) + 3))
    for name in options.only:
        rounds = [[known[name](functools.partial(Cluster, server, options.port), options.seconds) for server in options.servers]
                  for _ in range(options.rounds)]
        for figure in rounds[0][0]:
            medians = [statistics.median(run[figure] for run in runs) for runs in zip(*rounds)]
            row(name, figure, *map(number, medians), "%.2f" % (medians[-1] / medians[0]) if medians[0] else "")


if __name__ == "__main__":
    main()
