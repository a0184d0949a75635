"""Kills, freezes and cuts off members while the Swift library watches, locks and writes (Tests/LibraryTests/FaultRun.swift).

The arguments after -- are the command that runs that test. scripts/test-library.sh passes them.
"""

import argparse
import os
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "e2e/support")]

from cluster import SETTLE, Cluster  # noqa: E402

#: Seconds that a fault lasts: from less than an election to more than the TTL of the locks.
SHORTEST, LONGEST = 0.3, 6.0


def disturb(cluster, chance):
    """One fault of one member or of a majority, and its repair. Returns its name."""
    leader = cluster.wait_leader(SETTLE)
    victims = chance.choice([[leader], [leader], chance.sample(cluster.list(), 1), chance.sample(cluster.list(), 2)])
    fault = chance.choice(["kill", "freeze", "hold", "cut"])
    for victim in victims:
        if fault in ("kill", "freeze"):
            getattr(victim, fault)()
        else:
            cluster.separate([victim], [other for other in cluster.list() if other is not victim], **{fault: True})
    time.sleep(chance.uniform(SHORTEST, LONGEST))
    cluster.heal()
    for victim in victims:
        if victim.frozen:
            victim.wake()
        if not victim.alive:
            victim.spawn()
    cluster.wait_leader(SETTLE)
    return fault


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    chance, faults = random.Random(options.seed), []
    with tempfile.TemporaryDirectory(prefix="library-") as directory, Cluster(directory) as cluster:
        cluster.start()
        end = Path(directory) / "end"
        endpoints = ",".join(member.address for member in cluster.list())
        test = subprocess.Popen(options.command, env=dict(os.environ, FAULT_RUN_ENDPOINTS=endpoints, FAULT_RUN_END=str(end)))
        try:
            deadline = time.monotonic() + options.seconds
            while time.monotonic() < deadline and test.poll() is None:
                time.sleep(chance.uniform(1, 3))
                faults.append(disturb(cluster, chance))
            end.touch()
            print("seed %d: %s" % (options.seed, ", ".join("%d %s" % (faults.count(f), f) for f in sorted(set(faults)))), flush=True)
            return test.wait(timeout=120)
        finally:
            test.kill()


if __name__ == "__main__":
    sys.exit(main())
