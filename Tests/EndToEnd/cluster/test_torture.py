"""Processes are killed, frozen and cut off under concurrent clients, and everything the clients saw must add up.

The quick version of Tests/Long/torture: a few schedules and trials with fixed seeds. `make torture` runs as long as asked,
`make failover` measures more trials.
"""

import random

import pytest

import failover
import faultfs
import judge
from cluster import ELECTION, Cluster
from harness import IS_ETCD, M
from history import OK
from torture import torture

#: etcd 3.5.1 has known bugs that some schedules find by chance: early lease loss (15247, 20418), progress (15220).
LOSES = pytest.mark.etcd_differs("it ends leases early and overtakes events", before="3.5.28", run=False)
SEED = 20261126
SCHEDULES = {
    "kills": ["kill_leader", "kill_all", "kill_again_and_again"],
    "network": ["isolate_leader", "deafen_follower", "flap", "lossy_links"],
    "freezes": ["freeze_leader", "lag_until_snapshot"],
}
if not IS_ETCD:
    SCHEDULES["disks"] = ["replace_disk", "kill_leader"]


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    """Each schedule's run, made when it is first asked for: name to (violations, run)."""
    made = {}

    def run(name):
        if name not in made:
            made[name] = torture(tmp_path_factory.mktemp(name), SEED, actions=SCHEDULES[name], workers=6, holders=4,
                                 ttls=(2, 2, 3))
        return made[name]
    return run


@pytest.mark.timeout(180)
@pytest.mark.parametrize("name", [
    pytest.param(name, marks={"kills": [], "freezes": [LOSES, pytest.mark.long]}.get(name, [pytest.mark.long]))
    for name in SCHEDULES])
def test_everything_clients_saw_adds_up(runs, binary, name):
    violations, run = runs(name)
    assert not violations, "\n".join(violations[:judge.SHOWN])
    writes = sum(o.outcome == "ok" and o.method in judge.WRITES for o in run.history.operations)
    assert writes > 100, "the clients hardly wrote: %d" % writes


#: A leader makes offers only while a commit takes less than 1.5 round trips, so the delay must outweigh a sync.
DELAY = 0.02
CRASHES = ["kill_leader", "lose_power", "kill_again_and_again", "lose_power", "kill_majority", "kill_follower"]


@pytest.mark.moonraft
@pytest.mark.timeout(300)
@pytest.mark.parametrize("actions, size, commit_offers", [
    pytest.param(CRASHES[:2], 3, True, id="short"),
    pytest.param(CRASHES * 3, 3, True, id="offers", marks=pytest.mark.long),
    pytest.param(CRASHES * 3, 3, False, id="no_offers", marks=pytest.mark.long),
    pytest.param(CRASHES, 5, True, id="five_with_offers", marks=pytest.mark.long)])
def test_distant_members_survive_kills_and_power_cuts(tmp_path, binary, actions, size, commit_offers):
    if faultfs.library() is None:
        pytest.skip("no C compiler to build the disk shim with")
    violations, run = torture(tmp_path, SEED, actions=actions, size=size, disks=True, workers=6, holders=3, ttls=(2, 2, 3),
                              delay=DELAY, commit_offers=commit_offers)
    assert not violations, "\n".join(violations[:judge.SHOWN])
    times = [o.end - o.start for o in run.history.operations if o.outcome == OK and o.method in judge.WRITES]
    assert len(times) > 30, "the clients hardly wrote: %d" % len(times)
    assert min(times) >= 2 * DELAY, "a write took less than a round trip, so the delay has not lasted"


@pytest.mark.moonraft
def test_what_was_acknowledged_outlives_a_power_failure(tmp_path, binary):
    """etcd 14370: a kill leaves the page cache; here unsynced operations are taken back too. With syncs that lie, writes are lost."""
    if faultfs.library() is None:
        pytest.skip("no C compiler to build the disk shim with")
    chance = random.Random(SEED)
    with Cluster(tmp_path, 1, ["--storage.wal-segment-size", "2MiB"], faulty_disks=True) as cluster:
        member, written = cluster.start().list()[0], {}
        for round_ in range(4):
            # Large enough that segments end and are given up.
            for n in range(150):
                key = b"power/%d/%d" % (round_, n)
                written[key] = member.client.put(key, b"v" * 5000).header.revision
            assert member.lose_power(chance) is not None
            member.spawn()
            cluster.wait_leader()
            assert {kv.key: kv.mod_revision for kv in member.client.prefix(b"power/", keys_only=True).kvs} == written
        member.disk.lie()
        written = [member.client.put(b"lied/%d" % n).header.revision for n in range(20)]
        # By chance, all twenty writes could stay.
        assert member.lose_power(chance=None) > 0
        member.spawn()
        cluster.wait_leader()
        assert member.client.revision() < written[-1], "the shim takes nothing back, so it proves nothing"


@pytest.mark.moonraft
@pytest.mark.timeout(120)
@pytest.mark.long
def test_faulty_disks_and_clocks(tmp_path, binary):
    if faultfs.library() is None:
        pytest.skip("no C compiler to build the disk shim with")
    # A failed write ends the process, a slow disk ends the leadership, lost power and a wrong clock cost nothing.
    violations, _ = torture(tmp_path, SEED, actions=["disk_fails", "disk_slow", "lose_power", "clock_jumps"],
                            workers=6, holders=3, ttls=(2, 2, 3), disks=True)
    assert not violations, "\n".join(violations[:judge.SHOWN])


@pytest.mark.moonraft
@pytest.mark.timeout(120)
@pytest.mark.long
def test_writes_are_accepted_soon_after_the_leader_was_killed(tmp_path, binary):
    """etcd waits for the election timeout."""
    times = failover.failover(tmp_path, trials=5)
    print("\nelection timeouts of %d ms: %s" % (ELECTION, " ".join("%.2f" % t for t in times)))
    # Five trials show no distribution; a busy machine may delay some of them.
    assert times[2] <= 0.5 and times[-1] <= 5, times


# ------------------------------------------------------------------------------------------------- the checker is
# checked


@pytest.mark.timeout(180)
def test_the_checker_finds_what_is_wrong(runs, binary):
    """Each of these changes to what a run recorded must be found."""
    _, run = runs("kills")
    operations = run.history.operations

    def first(wanted):
        return next(o for o in operations if o.outcome == OK and wanted(o))

    def judged(change):
        """The violations after a change that is taken back afterwards."""
        kept = {o: (o.reply, o.floor, o.outcome) for o in operations}
        events = [list(w.events) for w in run.watchers]
        leases = [(list(lease.renewals), lease.revoked) for lease in run.leases]
        for operation in operations:
            operation.found = None
            if operation.reply is not None:
                operation.reply = type(operation.reply).FromString(operation.reply.SerializeToString())
        change()
        found = judge.Judge(run).verdict()
        for operation, (reply, floor, outcome) in kept.items():
            operation.reply, operation.floor, operation.outcome, operation.found = reply, floor, outcome, None
        for watcher, before in zip(run.watchers, events):
            watcher.events = before
        for lease, before in zip(run.leases, leases):
            lease.renewals, lease.revoked = before
        return found

    baseline = judged(lambda: None)
    last = max(e.kv.mod_revision for e in run.watchers[0].events)
    put = first(lambda o: o.method == "KV.Put")
    read = first(lambda o: o.method == "KV.Range" and o.request.range_end and o.reply.kvs
                 and not o.serializable and not o.request.revision)
    swap = first(lambda o: o.method == "KV.Txn" and o.request.compare and o.reply.succeeded)
    refused = first(lambda o: o.method == "KV.Txn" and len(o.request.success) == 1 and o.request.compare)
    delete = first(lambda o: o.method == "KV.DeleteRange" and o.reply.deleted)

    def forget_event(revision, everywhere):
        for watcher in run.watchers if everywhere else run.watchers[:1]:
            watcher.events = [e for e in watcher.events if e.kv.mod_revision != revision]

    def double_event():
        watcher = run.watchers[0]
        again = M.Event()
        # A second delete could pass for one whose client got no response.
        again.CopyFrom(next(e for e in watcher.events[5:] if e.type == 0))
        again.kv.mod_revision = watcher.events[-1].kv.mod_revision + 1
        for watcher in run.watchers:
            watcher.events.append(again)

    def other_value(operation):
        operation.reply.kvs[0].value = b"never"

    def early_end():
        ended = {e.kv.key for e in run.watchers[0].events if e.type == 1}
        lease = next(lease for lease in run.leases if lease.key in ended)
        lease.revoked = None
        at = max(run.seen_at[e.kv.mod_revision] for e in run.watchers[0].events if e.type == 1 and e.kv.key == lease.key)
        lease.renewals.append((at - 0.1, at, "m1", 2))

    changes = {
        "an acknowledged write is lost": lambda: forget_event(put.revision, True),
        "one watcher misses an event": lambda: forget_event(put.revision, False),
        "a write is applied twice": double_event,
        "a stale read": lambda: setattr(read, "floor", read.revision + 1),
        "a read of what never was": lambda: other_value(read),
        "a read of another revision's state": lambda: setattr(read.reply.header, "revision", last),
        "a write before what was known": lambda: setattr(put, "floor", put.revision),
        "a write acknowledged at another's revision": lambda: setattr(put.reply.header, "revision", swap.revision),
        "a refused write that happened": lambda: setattr(put, "outcome", "failed"),
        "a swap on a false compare": lambda: setattr(swap.reply, "succeeded", False),
        "a wrong count of deleted keys": lambda: setattr(delete.reply, "deleted", delete.reply.deleted + 1),
        "a lease that ends after a promise": early_end,
    }
    if not refused.reply.succeeded:
        changes["a swap refused and yet said to be done"] = lambda: setattr(refused.reply, "succeeded", True)
    for what, change in changes.items():
        assert len(judged(change)) > len(baseline), "the judge overlooks: " + what


@pytest.mark.timeout(180)
def test_a_slow_watcher_does_not_make_a_lease_late(runs, binary, monkeypatch):
    """A lease is late only if no client at all learned of its end in time."""
    _, run = runs("kills")

    def late_leases():
        for operation in run.history.operations:
            operation.found = None
        return [text for text in judge.Judge(run).verdict() if "should have ended" in text]

    monkeypatch.setattr(run, "seen_at", {revision: at + 100 for revision, at in run.seen_at.items()})
    assert not late_leases()
    monkeypatch.setattr(run.history, "rises", [(revision, at + 100) for revision, at in run.history.rises])
    assert late_leases()


def test_a_power_failure_takes_back_an_allocation(tmp_path):
    """The driver used to seek to the offset of an allocation, which no file can have."""
    segment = tmp_path / "next.tmp"
    segment.write_bytes(bytes(4096))
    faultfs._undo_content((faultfs.RESIZED, (1 << 63) - 1, 0, b"", 0), segment, 0.5)
    assert segment.stat().st_size == 0
