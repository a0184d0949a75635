#!/usr/bin/env python3
"""How long the clients of three members wait with distant sites, network disks, and leaders that fail.

    $(scripts/venv.sh) Benchmarks/sites.py PATH/etcd bin/moonraft --groups failover

A server is a command that takes etcd's flags. The floor is what the delays alone cost, without trusting clocks. Times are
in milliseconds. The members, their slow links and their slow disks are those of Tests/Long/torture.
"""

import argparse
import functools
import itertools
import shlex
import shutil
import signal
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1] / "Tests"
sys.path += [str(TESTS / "Long/torture"), str(TESTS / "EndToEnd/support")]

from compare import number, row  # noqa: E402
from member_process import refuse_debug_build  # noqa: E402
from trial import LEASE_TTL, Trial  # noqa: E402

LOCK_CALLERS = 6
KEYS = map(b"/registry/pods/%09d".__mod__, itertools.count())


@contextmanager
def members_of(server, **options):
    """The members of a new cluster, the leader first."""
    program, *flags = shlex.split(server)
    with tempfile.TemporaryDirectory(prefix="moonraft-bench-") as directory, Trial(Path(directory)) as trial:
        yield trial.start(*flags, binary=Path(shutil.which(program) or program).absolute(), **options)


def set_round_trip(some, others, milliseconds):
    some[0].cluster.separate(some, others, delay=[milliseconds / 2000] * 2)


def median_time(call, seconds, callers=1):
    """Each caller repeats `call` with its own number."""
    end = time.monotonic() + seconds

    def repeat(caller):
        # Callers that begin together would share all their rounds.
        time.sleep(0.003 * caller)
        times = []
        while (begun := time.monotonic()) < end:
            call(caller)
            times.append(time.monotonic() - begun)
        return times

    with ThreadPoolExecutor(callers) as pool:
        return 1000 * statistics.median(itertools.chain(*pool.map(repeat, range(callers))))


def put_at(member):
    return lambda _: member.client.put(next(KEYS), b"x" * 256)


def get_at(member):
    return lambda _: member.client.range(b"key")


def writes(members, seconds, floor):
    leader, follower, _ = members
    leases = [leader.client.grant(LEASE_TTL).ID for _ in range(LOCK_CALLERS)]

    def lock_and_unlock(caller):
        client = members[caller % len(members)].client
        client.call("Lock.Unlock", key=client.call("Lock.Lock", name=b"job", lease=leases[caller]).key)

    yield "put at the leader", median_time(put_at(leader), seconds), floor
    yield "put at a follower", median_time(put_at(follower), seconds), floor
    yield "put at a follower, 8 callers", median_time(put_at(follower), seconds, 8), floor
    yield "a lock changes hands", median_time(lock_and_unlock, 2 * seconds, LOCK_CALLERS) / LOCK_CALLERS, floor


def reads(members, seconds, floor):
    leader, follower, _ = members
    lease = leader.client.grant(LEASE_TTL).ID
    yield "get at the leader", median_time(get_at(leader), seconds), floor
    yield "get at a follower", median_time(get_at(follower), seconds), floor
    yield "get at a follower, 8 callers", median_time(get_at(follower), seconds, 8), floor
    yield "lease renewal at a follower", median_time(lambda _: follower.client.keep_alive(lease), seconds), floor


def distance(start, options):
    """Three regions, 40 ms apart, and disks that sync in 2 ms."""
    with start(slow_disks=True) as members:
        set_round_trip(members, members, 40)
        for member in members:
            member.syncs.delay(0.002)
        yield from writes(members, options.seconds, floor=42)
        yield from reads(members, options.seconds, floor=40)


def cloud_disk(start, options):
    """One site, and network disks that sync in 5 ms."""
    with start(slow_disks=True, proxied=False) as members:
        for member in members:
            member.syncs.delay(0.005)
        yield from writes(members, options.seconds, floor=5)


def interrupt_leader(start, signal_number):
    """A follower gets a put every 10 ms, and none is repeated. Returns the longest pause and the number of failed puts."""
    with start(proxied=False) as (leader, follower, _):
        successes, puts = [], []
        for count in range(400):
            if count == 50:
                leader.signal(signal_number)
            puts.append(follower.client.future("KV.Put", key=next(KEYS)))
            puts[-1].add_done_callback(lambda put: put.exception() or successes.append(time.monotonic()))
            time.sleep(0.01)
        failures = sum(put.exception() is not None for put in puts)
        times = sorted([*successes, time.monotonic()] if puts[-1].exception() else successes)
    return 1000 * max(later - earlier for earlier, later in itertools.pairwise(times)), failures


def failover(start, options):
    for fate, signal_number in ("is killed", signal.SIGKILL), ("freezes", signal.SIGSTOP), ("is stopped", signal.SIGTERM):
        pauses, failures = zip(*(interrupt_leader(start, signal_number) for _ in range(options.trials)))
        yield "pause when the leader " + fate, statistics.median(pauses), ""
        yield "failed puts when the leader " + fate, sum(failures), 0


def limping(start, options):
    """Only the leader has become slow, and has had time to hand over. The client uses another member."""
    def settled_put(member):
        median_time(put_at(member), options.settle_seconds)
        return median_time(put_at(member), options.seconds)

    with start(slow_disks=True, proxied=False) as (leader, follower, _):
        leader.syncs.delay(0.2)
        yield "put while its disk syncs in 200 ms", settled_put(follower), 0
    with start() as (leader, *followers):
        set_round_trip([leader], followers, 100)
        yield "put while it is 100 ms away", settled_put(followers[0]), 0


GROUPS = {group.__name__: group for group in (distance, cloud_disk, failover, limping)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", nargs="+")
    parser.add_argument("--groups", nargs="+", choices=GROUPS, default=list(GROUPS))
    parser.add_argument("--seconds", type=float, default=3, help="duration of one measurement")
    parser.add_argument("--settle-seconds", type=float, default=60, help="how long a leader limps before the measurement")
    parser.add_argument("--trials", type=int, default=5, help="failovers of each kind")
    options = parser.parse_args()
    for server in options.servers:
        refuse_debug_build(server)

    row("Group", "Figure", *options.servers, "Ratio", "Floor")
    row(*["---"] * (len(options.servers) + 4))
    for group in options.groups:
        columns = [list(GROUPS[group](functools.partial(members_of, server), options)) for server in options.servers]
        for cells in zip(*columns):
            names, values, floors = zip(*cells)
            row(group, names[0], *map(number, values), "%.2f" % (values[-1] / values[0]) if values[0] else "", str(floors[0]))


if __name__ == "__main__":
    main()
