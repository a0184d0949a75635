#!/usr/bin/env python3
"""Runs every kind of work against two servers in turn, prints the medians, and draws their ratios.

    ratios.py etcd bin/moonraft --members 3 --groups small_calls

A server is a command that takes etcd's flags. A ratio below 1 means that the second server needs less.
"""

import argparse
import collections
import contextlib
import functools
import re
import shlex
import statistics
import subprocess
import threading
import time

import grpc

from compare import number, row
from servers import Cluster
from workloads import GROUPS

CPU, WALL, OTHER = "CPU time", "wall time", "other"


class Meter:
    """The samples of one server, by kind of work and measure."""

    def __init__(self):
        self.samples = collections.defaultdict(list)

    def record(self, name, value, measure=OTHER):
        self.samples[name, measure].append(value)

    def on(self, cluster):
        @contextlib.contextmanager
        def measure(name):
            """CPU time includes the work that the members finish in the background."""
            cluster.settle()
            cpu = cluster.cpu()
            with self.duration(name, WALL):
                yield
            cluster.settle()
            self.record(name, (cluster.cpu() - cpu) / 1e6, CPU)
        return measure

    @contextlib.contextmanager
    def duration(self, name, measure=OTHER):
        start = time.monotonic()
        yield
        self.record(name, time.monotonic() - start, measure)

    @contextlib.contextmanager
    def memory_rise(self, cluster, name):
        samples, done = [cluster.memory()], threading.Event()

        def sample():
            while not done.wait(0.02):
                samples.append(cluster.memory())

        threading.Thread(target=sample, daemon=True).start()
        try:
            yield
        finally:
            done.set()
        self.record(name, (max(samples) - samples[0]) / 2**20)


def version(command):
    """For example "etcd 3.5.30"."""
    program = shlex.split(command)[0]
    text = subprocess.check_output([program, "--version"], text=True)
    name = "Moonraft" if "moonraft" in text.lower() else "etcd"
    return "%s %s" % (name, re.search(r"(?i)%s\D*(\d+\.\d+\.\d+)" % name, text)[1])


@contextlib.contextmanager
def started(*arguments, at_leader, **options):
    """A cluster whose first member, which gets the calls, is the leader or a follower."""
    with Cluster(*arguments, **options) as cluster:
        cluster.ports.sort(key=lambda port: cluster.metric("etcd_server_is_leader", port), reverse=at_leader)
        yield cluster


def compare(servers, members, options):
    """Prints a table. Returns the ratios of the medians by kind of work and measure."""
    meters = [Meter() for _ in servers]
    for number_of_round in range(options.rounds):
        for group in options.groups:
            for server, meter in list(zip(servers, meters))[::-1 if number_of_round % 2 else 1]:
                make = functools.partial(started, server, options.port, members, at_leader=number_of_round % 3 == 0)
                GROUPS[group](make, meter)
    medians = {key: [statistics.median(meter.samples[key]) for meter in meters] for key in meters[0].samples}
    ratios = {key: second / max(first, 1e-3) for key, (first, second) in medians.items()}
    print("\n%d member(s); times in seconds\n" % members)
    row("Kind of work", "Measure", *map(version, servers), "Ratio")
    row(*["---"] * 5)
    for key, values in medians.items():
        row(*key, *map(number, values), "%.2f" % ratios[key])
    for measure in (CPU, WALL):
        found = sorted((ratio, name) for (name, each), ratio in ratios.items() if each == measure)
        if found:
            print("%s: median %.2f, worst %.2f (%s)" % (measure, statistics.median(ratio for ratio, _ in found), *found[-1]))
    return ratios


def draw(results, title, path):
    """One row for each kind of work, the worst first, and one panel for each size of cluster."""
    import matplotlib
    from matplotlib.figure import Figure

    worst = collections.defaultdict(float)
    for ratios in results.values():
        for (name, _), ratio in ratios.items():
            worst[name] = max(worst[name], ratio)
    names = sorted(worst, key=worst.get)
    limit = max(1.2, *(ratio + 0.1 for ratios in results.values() for ratio in ratios.values()))
    figure = Figure(figsize=(9.5, 1.4 + 0.21 * len(names)), layout="constrained")
    panels = figure.subplots(1, len(results), sharey=True, squeeze=False)[0]
    for panel, (members, ratios) in zip(panels, results.items()):
        def series(measure):
            return [ratios.get((name, measure), float("nan")) for name in names]

        panel.barh(names, series(CPU), color="#3b6fb6", label="CPU time of the servers")
        panel.barh(names, series(OTHER), color="#9aa5b1", label="the measure that the row names")
        panel.scatter(series(WALL), names, s=12, color="#d9730d", zorder=3, label="wall time, with the client's")
        panel.axvline(1, color="black", linewidth=0.8)
        panel.set(title="%d member%s" % (members, "s"[:members - 1]), xlim=(0, limit), ylim=(-1, len(names)))
        panel.tick_params(labelsize=8)
    figure.suptitle(title, fontsize=10)
    figure.legend(*panels[0].get_legend_handles_labels(), loc="outside lower center", ncols=3, fontsize=8, frameon=False)
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "ratios"}):
        figure.savefig(path, metadata={"Date": None, "Creator": None})


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", nargs=2)
    parser.add_argument("--groups", nargs="+", choices=GROUPS, default=list(GROUPS))
    parser.add_argument("--members", nargs="+", type=int, default=[1, 3])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=24790, help="first of six ports on 127.0.0.1")
    parser.add_argument("--chart", metavar="FILE.svg")
    options = parser.parse_args()

    title = "{1} divided by {0}: lower is better. Client: Python grpcio {2}; medians of {3} round(s)".format(
        *map(version, options.servers), grpc.__version__, options.rounds)
    print(title)
    results = {members: compare(options.servers, members, options) for members in options.members}
    if options.chart:
        draw(results, title, options.chart)
        print("\nThe chart is in", options.chart)


if __name__ == "__main__":
    main()
