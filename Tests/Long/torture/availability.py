"""Runs the same scenarios against etcd and Moonraft, and compares their shares of successful calls.

    python availability.py                       all scenarios
    python availability.py leader_killed '*disk*'

It prints a Markdown table, and fails if Moonraft serves less (Tests/Long/torture/README.md). ETCD_BIN names an etcd with
an etcdutl beside it; the default is the newest one of Debian.
"""

import argparse
import dataclasses
import fnmatch
import json
import os
import queue
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
SUPPORT = HERE.parents[1] / "EndToEnd/support"
sys.path[:0] = [str(HERE), str(SUPPORT)]

import harness  # noqa: E402
from member_process import refuse_debug_build  # noqa: E402
from probes import KINDS, Call  # noqa: E402
from scenarios import SCENARIOS, disks, faults, heavy, mistakes  # noqa: E402, F401
from trial import WORK, Trial  # noqa: E402
from verdict import complaints, shares, wrong_responses  # noqa: E402

SERVERS = "etcd", "moonraft"
COLUMNS = *KINDS, WORK
PORTS_OF_A_TRIAL = 30
MAX_TRIAL_SECONDS = 300
OWN_MOUNTS = ["unshare", "--map-root-user", "--mount"]


def play(name, directory):
    """Runs in a process of its own, whose environment selects the server and the ports."""
    scenario = SCENARIOS[name]
    with Trial(directory, scenario.volume_mib) as trial:
        scenario.play(trial)
    failures = defaultdict(list)
    for call in trial.calls:
        if call.error:
            failures[call.kind, call.address, call.error].append(call.begun)
    for (kind, address, error), times in sorted(failures.items()):
        print("%s %s, %d times from %.2f to %.2f s: %s" % (kind, address, len(times), min(times), max(times), error))
    (directory / "calls.json").write_text(json.dumps([dataclasses.astuple(call) for call in trial.calls]))


class Comparison:
    def __init__(self, etcd, directory):
        self.directory = directory
        self.environment = dict(os.environ, ETCD_BIN=etcd, PYTHONWARNINGS="ignore:MessageFactory",
                                PYTHONPATH=output_of(sys.executable, SUPPORT / "native_protobuf.py"))
        self.can_mount = subprocess.run([*OWN_MOUNTS, "true"], capture_output=True).returncode == 0
        self.first_ports = queue.SimpleQueue()
        for port in harness.PORTS[:-PORTS_OF_A_TRIAL:PORTS_OF_A_TRIAL]:
            self.first_ports.put(port)

    def run_trial(self, name, server):
        """Returns the calls, or None if the scenario did not reach its end."""
        directory = self.directory / name / server
        directory.mkdir(parents=True)
        command = [*(OWN_MOUNTS if SCENARIOS[name].volume_mib else []), sys.executable, __file__, name, "--play", directory]
        port = self.first_ports.get()
        environment = dict(self.environment, E2E_TARGET=server, E2E_FIRST_PORT=str(port),
                           E2E_LAST_PORT=str(port + PORTS_OF_A_TRIAL - 1))
        try:
            with open(directory / "trial.log", "w") as log:
                subprocess.run(command, env=environment, stdout=log, stderr=log, timeout=MAX_TRIAL_SECONDS, check=True)
            return [Call(*fields) for fields in json.loads((directory / "calls.json").read_text())]
        except subprocess.SubprocessError:
            return None
        finally:
            self.first_ports.put(port)
            for data in directory.glob("*/data"):
                shutil.rmtree(data, ignore_errors=True)

    def compare(self, name):
        """Returns the cells with the shares, the result in words, and whether it is a failure."""
        scenario, no_shares = SCENARIOS[name], [""] * len(COLUMNS)
        if scenario.volume_mib and not self.can_mount:
            return no_shares, "skipped: this user cannot create a mount namespace", False
        # Both run at the same time, so a busy machine slows both.
        with ThreadPoolExecutor() as pool:
            etcd_calls, our_calls = both = list(pool.map(lambda server: self.run_trial(name, server), SERVERS))
        if broken := [server for server, calls in zip(SERVERS, both) if calls is None]:
            return no_shares, "**broke off with %s**" % " and ".join(broken), True

        theirs, ours = shares(etcd_calls), shares(our_calls)
        cells = ["%d / %d" % (theirs[kind], ours.get(kind, 0)) if kind in theirs else "" for kind in COLUMNS]
        found = complaints(scenario, etcd_calls, our_calls)
        passed = "exception" if scenario.exception else "known issue" if scenario.known_issue else "ok"
        result = "**%s**" % "; ".join(found) if found else passed
        return cells, "; etcd ".join([result, *wrong_responses(etcd_calls)]), bool(found)


def output_of(*command):
    return subprocess.check_output(command, text=True).strip()


def print_row(*cells):
    print("| %s |" % " | ".join(cells), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*", default=["*"], metavar="SCENARIO", help="a name, or a pattern with *")
    parser.add_argument("--jobs", type=int, default=3, help="how many scenarios run at a time")
    parser.add_argument("--keep", action="store_true", help="keep the logs also if all scenarios pass")
    parser.add_argument("--play", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.play:
        return play(*options.patterns, options.play)
    for pattern in options.patterns:
        if not fnmatch.filter(SCENARIOS, pattern):
            parser.error("%s matches none of %s" % (pattern, ", ".join(SCENARIOS)))
    names = [name for name in SCENARIOS if any(fnmatch.fnmatch(name, pattern) for pattern in options.patterns)]

    refuse_debug_build(harness.SERVER_BINARY)
    etcd = os.path.abspath(os.environ.get("ETCD_BIN") or output_of(harness.ROOT / "scripts/debian-etcd.sh"))
    comparison = Comparison(etcd, Path(tempfile.mkdtemp(prefix="availability-")))
    print("Successful calls in percent: etcd %s / Moonraft\n" % output_of(etcd, "--version").split()[2])
    print_row("Scenario", *COLUMNS, "Result")
    print_row(*["---"] * (len(COLUMNS) + 2))
    begun, failed = time.monotonic(), []
    with ThreadPoolExecutor(options.jobs) as pool:
        for name, (cells, result, has_failed) in zip(names, pool.map(comparison.compare, names)):
            print_row("`%s`" % name, *cells, result)
            if has_failed:
                failed.append(name)
    print("\n%d of %d scenarios failed, in %d s." % (len(failed), len(names), time.monotonic() - begun), flush=True)

    for name in failed:
        for server in SERVERS:
            print("\n--- %s, %s\n%s" % (name, server, (comparison.directory / name / server / "trial.log").read_text()), file=sys.stderr)
    if failed or options.keep:
        print("The logs are in %s" % comparison.directory, file=sys.stderr)
    else:
        shutil.rmtree(comparison.directory)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
