#!/usr/bin/env python3
"""Two good members and a poor one, beside three good ones.

    $(scripts/venv.sh) Benchmarks/poor_member.py bin/moonraft --seconds 1800

The poor member has a memory budget of 128 MiB, syncs in 500 ms, and is a round trip of 100 ms away. The good ones sync in 2 ms. All
have the default timeouts and 200,000 keys. Clients overwrite these keys through the two good members, 400 times a second. Then each
good member is killed in turn. The run fails if there is an election under load, or if a write is lost.
"""

import argparse
import itertools
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1] / "Tests"
sys.path += [str(TESTS / "Long/torture"), str(TESTS / "EndToEnd/support")]

from cluster import Member
from harness import eventually, put_op
from member_process import refuse_debug_build
from trial import Trial, succeeds, wait_until_serving

KEYS = 200_000
VALUE = b"x" * 256
CALLERS, PUTS_PER_SECOND = 8, 400
GOOD_SYNC, POOR_SYNC, ROUND_TRIP = 0.002, 0.5, 0.1
POOR_MEMORY_MIB = 128
PATIENCE = 120


def key(number: int) -> bytes:
    return b"/registry/pods/%09d" % (number % KEYS)


def leads(member: Member) -> bool:
    status = member.status()
    return bool(status and status.leader == status.header.member_id)


@contextmanager
def filled_cluster(binary: Path, is_poor: bool) -> Iterator[list[Member]]:
    """Three members with all keys. The last one is the poor one."""
    with tempfile.TemporaryDirectory(prefix="moonraft-bench-") as directory, Trial(Path(directory)) as trial:
        *good, third = members = trial.prepare(binary=binary, slow_disks=True)
        for member in members:
            member.env["MOONRAFT_STORAGE_WAL_SEGMENT_SIZE"] = "64MiB"
        if is_poor:
            third.own_flags = ("--limits.memory", f"{POOR_MEMORY_MIB}MiB")
        trial.cluster.start()
        wait_until_serving(*members)
        for member in good:
            member.syncs.delay(GOOD_SYNC)
        third.syncs.delay(POOR_SYNC if is_poor else GOOD_SYNC)
        if is_poor:
            trial.cluster.separate([third], good, delay=[ROUND_TRIP / 2] * 2)
            eventually(lambda: any(map(leads, good)), PATIENCE)
        for first in range(0, KEYS, 100):
            good[0].client.txn(success=[put_op(key(number), VALUE) for number in range(first, first + 100)])
        eventually(lambda: third.status().header.revision == good[0].status().header.revision, PATIENCE)
        yield members


def p99_under_load(members: list[Member], seconds: float) -> float:
    """In milliseconds. A put that is late counts from the time at which it was due."""
    begun, term = time.monotonic(), members[0].status().raftTerm

    def write(caller: int) -> list[float]:
        times = []
        for number in range(caller, int(seconds * PUTS_PER_SECOND), CALLERS):
            due = begun + number / PUTS_PER_SECOND
            time.sleep(max(0, due - time.monotonic()))
            members[caller % 2].client.put(key(number * 7919), VALUE)
            times.append(time.monotonic() - due)
        return times

    with ThreadPoolExecutor(CALLERS) as pool:
        times = list(itertools.chain(*pool.map(write, range(CALLERS))))
    assert [member.status().raftTerm for member in members] == [term] * 3, "there was an election"
    return 1000 * statistics.quantiles(times, n=100)[-1]


def lose(victim: Member, survivor: Member) -> None:
    """Kills a good member directly after a write. The other one must have that write, serve, and lead."""
    role, prefix = "leader" if leads(victim) else "follower", b"/loss/" + victim.name.encode()
    victim.client.put(prefix + b"/before")
    victim.kill()
    killed = time.monotonic()
    eventually(lambda: succeeds(survivor.client.put, prefix + b"/after"), PATIENCE)
    serves = time.monotonic() - killed
    eventually(lambda: leads(survivor), PATIENCE)
    print(f"the {role} is lost: a put succeeds after {serves:.1f} s, and a good member leads after {time.monotonic() - killed:.1f} s")
    victim.spawn()
    victim.syncs.delay(GOOD_SYNC)
    eventually(lambda: succeeds(victim.client.range, prefix), PATIENCE)
    assert len(victim.client.prefix(prefix).kvs) == 2, "a write is lost"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server", type=Path)
    parser.add_argument("--seconds", type=float, default=60, help="duration of the load with the poor member")
    options = parser.parse_args()
    refuse_debug_build(str(options.server))

    with filled_cluster(options.server.absolute(), is_poor=False) as members:
        usual = p99_under_load(members, min(options.seconds, 120))
    with filled_cluster(options.server.absolute(), is_poor=True) as members:
        p99 = p99_under_load(members, options.seconds)
        print(f"p99 of a put: {p99:.1f} ms, and {usual:.1f} ms with three good members; ratio {p99 / usual:.2f}")
        status = Path(f"/proc/{members[2].process.pid}/status").read_text()
        own_mib = int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) >> 10
        print(f"the poor member has {own_mib} MiB that the kernel cannot take back")
        assert own_mib < POOR_MEMORY_MIB
        leader, follower = sorted(members[:2], key=leads, reverse=True)
        lose(follower, leader)
        lose(leader, follower)


if __name__ == "__main__":
    main()
