#!/usr/bin/env python3
"""Measures a store under the load of a large Kubernetes control plane. It models that load, and starts no Kubernetes.

    Benchmarks/control_plane.py bin/moonraft [--nodes 10000] [--members 3] [--memory 512] [--only backup killed-leader]
    Benchmarks/control_plane.py PATH/etcd --soak 60 --rate-factor 4 --json rows.jsonl

Each node has 110 kB of objects and causes 0.15 writes a second. Three API servers watch them all (control_plane.go). A latency
counts from the time when its write was due. A phase holds if no call fails, the p99 of writes is at most 100 ms, and the p99 of
the events' lag is at most 1 s. After a killed leader, calls may be slow and may be repeated, but no write or event may be lost.
The exit status is 1 if a phase does not hold. The data is in TMPDIR, which should be on a real disk.
"""

import argparse
import json
import math
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import contextmanager

from servers import LimitedCluster, build_go

GOAL_MILLISECONDS = 100
LAG_GOAL_MILLISECONDS = 1000
KEPT_REVISIONS = 5000
AFTERMATH_SECONDS = 2
# The killed leader is last, so the audit at the end of a run follows it at once.
PHASES = ["steady", "compaction", "api-server-start", "backup", "defragmentation", "slow-reader", "killed-leader"]
HEADING = ("| Phase | Took, s | p50, ms | p99, ms | Slowest, ms | Event lag p99, ms | CPU, cores | Memory, MiB | Database, MB | Holds |\n"
           + "|---" * 10 + "|")
ROW = "| {phase} | {took:.1f} | {p50:.1f} | {p99:.1f} | {max:.0f} | {lag:.1f} | {cores:.2f} | {anonymous} | {database:.0f} | {verdict} |"


class Run:
    """One cluster under load. The method of a phase may return further fields of its row."""

    def __init__(self, cluster, client, options):
        self.cluster, self.client, self.options = cluster, client, options
        self.cpu_of_killed = 0

    def answer(self):
        line = self.client.stdout.readline()
        if not line:
            raise SystemExit("the client has stopped")
        return json.loads(line)

    def ask(self, command):
        print(command, file=self.client.stdin, flush=True)
        return self.answer()

    def revision(self):
        return int(self.cluster.post("kv/range", key="AA==")["header"]["revision"])

    def compact(self, revision):
        self.cluster.post("kv/compaction", revision=revision, physical=True)

    def steady(self):
        time.sleep(self.options.seconds)

    def compaction(self):
        revision = self.revision()
        self.compact(max(revision - KEPT_REVISIONS, revision // 2))

    def api_server_start(self):
        self.ask("list")

    def backup(self):
        self.ask("snapshot")

    def defragmentation(self):
        self.cluster.post("maintenance/defragment")

    def slow_reader(self):
        return self.ask("trickle %fs" % self.options.seconds)

    def killed_leader(self):
        cluster = self.cluster
        leader = max(cluster.ports, key=lambda port: cluster.metric("etcd_server_is_leader", port))
        cpu, start = cluster.cpu(), time.monotonic()
        cluster.kill(leader)
        self.cpu_of_killed += cpu - cluster.cpu()
        cluster.start(leader)
        cluster.wait(leader)
        return {"restart": time.monotonic() - start}

    def phases(self):
        """Yields the name, the action and the least duration of each phase."""
        for name in PHASES:
            if name in self.options.only:
                yield name, getattr(self, name.replace("-", "_")), self.options.seconds

    def intervals(self):
        """Like `phases`. Each interval but the first begins with a compaction to the revision at the start of the previous one."""
        length, revisions = self.options.compact_every, []

        def compact():
            revisions.append(self.revision())
            if len(revisions) > 1:
                self.compact(revisions[-2])
            return {"soak": True}

        for number in range(math.ceil(round(self.options.soak * 60 / length, 6))):
            yield "until %g s" % ((number + 1) * length), compact, length

    def measure(self, action, seconds):
        cluster = self.cluster
        self.ask("begin")
        cpu, start = cluster.cpu() + self.cpu_of_killed, time.monotonic()
        with memory_samples(cluster) as samples:
            row = action() or {}
            row["took"] = time.monotonic() - start
            if "skipped" not in row:
                # The effects of an action can outlast it.
                time.sleep(max(seconds - row["took"], AFTERMATH_SECONDS))
            row |= self.ask("end")
        row["cores"] = (cluster.cpu() + self.cpu_of_killed - cpu) / 1e6 / (time.monotonic() - start)
        row["anonymous"] = max(samples)
        row["database"] = max(int(cluster.post("maintenance/status", port)["dbSize"]) for port in cluster.ports) / 1e6
        return row

    def rows(self):
        self.answer()
        # This measurement only warms up. Its errors still count.
        warm_up = self.measure(self.steady, 0)
        if warm_up["errors"]:
            raise SystemExit("the warm-up failed: " + warm_up["problem"])
        plan = list(self.intervals() if self.options.soak else self.phases())
        for number, (name, action, seconds) in enumerate(plan, 1):
            row = {"phase": name, **self.measure(action, seconds)}
            if number == len(plan) and (audit := self.ask("audit"))["errors"]:
                row.pop("skipped", None)
                row |= {"errors": row["errors"] + audit["errors"], "problem": audit["problem"]}
            yield row


@contextmanager
def memory_samples(cluster):
    samples, done = [cluster.most_memory()], threading.Event()

    def sample():
        while not done.wait(0.1):
            samples.append(cluster.most_memory())

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield samples
    finally:
        done.set()
        thread.join()


def faults(row):
    if row["errors"]:
        yield "%d errors (%s)" % (row["errors"], row["problem"])
    if not row["writes"] or not row["events"]:
        yield "no writes or no events"
    if "restart" in row:
        return
    if row["retries"]:
        yield "%d repeated calls (%s)" % (row["retries"], row["problem"])
    if row["p99"] > GOAL_MILLISECONDS:
        yield "slow writes"
    if row["lag"] > LAG_GOAL_MILLISECONDS:
        yield "late events"


def report(run):
    """Prints the table. Returns whether all phases hold."""
    options, notes, all_hold = run.options, [], True
    setup = {"server": "Moonraft" if run.cluster.is_moonraft else "etcd", "nodes": options.nodes, "members": options.members,
             "memory": options.memory, "rate_factor": options.rate_factor}
    print("{server}: nodes {nodes}, members {members}, rate factor {rate_factor:g}, memory limit".format(**setup),
          "%d MiB\n" % options.memory if options.memory else "none\n")
    print(HEADING, flush=True)
    for row in run.rows():
        if "skipped" in row:
            notes.append("Skipped {phase}: {skipped}.".format(**row))
            continue
        if "restart" in row:
            notes.append("After the kill, the longest pause of writes was {pause:.0f} ms. "
                         "The member served again after {restart:.2f} s.".format(**row))
        found = ", ".join(faults(row))
        all_hold &= not found
        print(ROW.format(**row, verdict="no: " + found if found else "yes"), flush=True)
        if options.json:
            with open(options.json, "a") as file:
                print(json.dumps({**setup, **row, "holds": not found}), file=file)
    print("", *notes, sep="\n")
    return all_hold


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="Moonraft or etcd, with any further flags")
    parser.add_argument("--nodes", type=int, default=10_000)
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--memory", type=int, default=0, metavar="MIB", help="limit of each member; needs root and cgroup v1")
    parser.add_argument("--seconds", type=float, default=10, help="least duration of a phase")
    parser.add_argument("--only", nargs="+", choices=PHASES, default=PHASES)
    parser.add_argument("--soak", type=float, metavar="MINUTES", help="steady load with compactions, instead of the phases")
    parser.add_argument("--compact-every", type=float, default=300, metavar="SECONDS")
    parser.add_argument("--rate-factor", type=float, default=1, metavar="N", help="multiplies the rates of writes")
    parser.add_argument("--json", metavar="FILE", help="appends each row as a line, for chart.py")
    parser.add_argument("--port", type=int, default=24690, help="first of two ports for each member")
    options = parser.parse_args()
    # The members and their data must also go away after a SIGTERM.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory() as directory:
        program = build_go("control_plane", directory)
        with LimitedCluster(options.binary, options.port, options.memory, members=options.members, quota=64 << 30) as cluster:
            client = subprocess.Popen(
                [program, "--nodes", str(options.nodes), "--rate-factor", str(options.rate_factor), "--endpoints",
                 ",".join("127.0.0.1:%d" % port for port in cluster.ports)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            try:
                all_hold = report(Run(cluster, client, options))
            except OSError as error:
                statuses = [process.poll() for process in cluster.processes.values()]
                raise SystemExit("the run broke off: %s; exit statuses of the members: %s" % (error, statuses))
            finally:
                client.kill()
                client.wait()
    raise SystemExit(not all_hold)


if __name__ == "__main__":
    main()
