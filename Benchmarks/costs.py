#!/usr/bin/env python3
"""Fails if a put, a range, a watch event or a scripted put needs a tenth more instructions or allocations than costs.json records.

    costs.py bin/moonraft [--record]

Callgrind counts both for the whole server, except for the work that follows the clock: the monitor, the scrubber, and doctor's samples
of requests. Other timers still add to the counts when the run takes longer, so use an idle machine. The results also depend on the
processor's architecture and on the compiler.
"""

import argparse
import json
import platform
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import scripted
from calls import get, put, watch
from compare import row
from provider_cost import provider_url
from servers import Cluster

RECORDED = Path(__file__).with_name("costs.json")
TOLERANCE = 0.1
CALLS, WATCHERS, VALUE = 2000, 10, b"x" * 256
ALLOCATORS = ("malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc")
#: Work that follows the clock would count more often on a slow machine.
FLAGS = ["--heartbeat-interval", "5000", "--election-timeout", "50000", "--backend-batch-interval", "10s",
         "--backend-batch-limit", "500", "--transport.event-loops", "1", "--quota-backend-bytes", str(64 << 20),
         "--storage.map-size", "1GiB", "--log-level", "error"]
#: The same holds for the threads that sample the member and scrub its database. Only their profiles have these symbols.
TIMED_THREADS = ("MoonraftDoctor7MonitorC3run", "MoonraftNode8ScrubberC3run")
#: Doctor examines a fixed number of requests each second, which is a larger share of them on a slow machine.
SAMPLING = "*MoonraftDoctor14OutcomeCounterC7examine*"


def totals(text):
    """The instructions in the profile of a thread, and its calls of the allocator from other functions."""
    allocations, caller, callee = 0, None, None
    for kind, value in re.findall(r"^(fn|cfn|calls)=([^ @\n]+)", text, re.MULTILINE):
        if kind == "fn":
            caller = value
        elif kind == "cfn":
            callee = value
        elif callee in ALLOCATORS and caller not in ALLOCATORS:
            allocations += int(value)
    return {"instructions": int(re.search(r"^(?:summary|totals): (\d+)", text, re.MULTILINE)[1]), "allocations": allocations}


def count(cluster, connection, folder, method, messages):
    """One call at a time, so that no batch depends on timing. Those before the last CALLS only warm up."""
    control = ["callgrind_control", str(cluster.processes[cluster.ports[0]].pid)]
    for number, message in enumerate(messages):
        if number == len(messages) - CALLS:
            subprocess.run([*control, "--zero"], check=True, capture_output=True)
        connection.call(method, message)
    subprocess.run([*control, "--dump"], check=True, capture_output=True)
    threads = []
    for profile in folder.glob("profile.*"):
        text = profile.read_text()
        if not any(symbol in text for symbol in TIMED_THREADS):
            threads.append(totals(text))
        profile.unlink()
    return {name: sum(thread[name] for thread in threads) / CALLS for name in threads[0]}


def keys(first):
    return [b"/k/%08d" % number for number in range(first, first + CALLS + 100)]


def measure(server, port, folder):
    # Valgrind 3.19 cannot read the debug information of Swift's compiler.
    subprocess.run(["strip", "--strip-debug", "-o", folder / "moonraft", server], check=True)
    command = ("valgrind --quiet --tool=callgrind --compress-strings=no --separate-threads=yes --callgrind-out-file={0}/profile "
               "--toggle-collect={1} --collect-atstart=yes {0}/moonraft").format(folder, SAMPLING)
    with Cluster(command, port, flags=FLAGS) as cluster:
        connection = cluster.connect()
        costs = {"put": count(cluster, connection, folder, "KV/Put", [put(key, VALUE) for key in keys(0)]),
                 "range": count(cluster, connection, folder, "KV/Range", [get(key) for key in keys(0)])}
        # The watchers share the connection, so the client reads their events while it waits for its puts.
        connection.start("Watch/Watch", *[watch(b"/k/")] * WATCHERS, ends=False)
        connection.open -= 1
        watched = count(cluster, connection, folder, "KV/Put", [put(key, VALUE) for key in keys(10 * CALLS)])
        assert cluster.metric("etcd_debugging_mvcc_events_total") >= CALLS * WATCHERS
        costs["watch event"] = {name: (total - costs["put"][name]) / WATCHERS for name, total in watched.items()}
    puts = [put(key, value) for key, value in scripted.writes(scripted.KEYS + CALLS)]
    with Cluster(command, port, flags=FLAGS + scripted.flags(folder, ["policy-rule"])) as cluster:
        costs["put beside a rule"] = count(cluster, cluster.connect(), folder, "KV/Put", [put(key, VALUE) for key in keys(0)])
    for plugin in ("policy", "policy-rule", "json-schema", "index"):
        with Cluster(command, port, flags=FLAGS + scripted.flags(folder, [plugin])) as cluster:
            costs["put with " + plugin] = count(cluster, cluster.connect(), folder, "KV/Put", puts)
    with provider_url() as url, Cluster(command, port, flags=FLAGS + scripted.flags_with_provider(folder, scripted.LOOK_UP, url)) as cluster:
        costs["put with policy and a cached response"] = count(cluster, cluster.connect(), folder, "KV/Put", puts)
    return {"%s, %s" % (kind, name): round(cost, 1) for kind, each in costs.items() for name, cost in each.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server")
    parser.add_argument("--record", action="store_true", help="write the results to costs.json")
    parser.add_argument("--port", type=int, default=24790, help="first of two ports on 127.0.0.1")
    options = parser.parse_args()

    with tempfile.TemporaryDirectory() as folder:
        found = measure(options.server, options.port, Path(folder))
    everything = json.loads(RECORDED.read_text())
    if options.record:
        everything[platform.machine()] = found
        RECORDED.write_text(json.dumps(everything, indent=2) + "\n")
    recorded = everything.get(platform.machine()) or sys.exit("no costs are recorded for %s; use --record" % platform.machine())
    row("Cost", "Recorded", "Now", "Change")
    row(*["---"] * 4)
    for name, cost in found.items():
        row(name, str(recorded[name]), str(cost), "%+.1f %%" % (100 * (cost / recorded[name] - 1)))
    # A count near zero means that the profile was not understood.
    wrong = [name for name, cost in found.items() if not recorded[name] / 2 < cost <= recorded[name] * (1 + TOLERANCE)]
    if wrong:
        sys.exit("More than a tenth above the recorded costs, or below half of them: %s. If that is intended, run again with --record." % "; ".join(wrong))


if __name__ == "__main__":
    main()
