"""kill -9 at any moment loses no acknowledged write, applies nothing twice and never moves the revision back.

Some of these tests rightly fail on etcd 3.5.1, by chance: a single member acknowledged before its log was written (etcd issue
14370). They run on etcd 3.5.5 and later, which have the correction.

Method: writers that remember every response run while the server is killed and restarted in a loop; a watcher resumes over
all restarts; in the end the whole history is compared with what the writers were told (accounting.py). Small log segments
and frequent snapshots make the kills hit rotation and truncation too.
"""

import random
import threading
import time

import grpc
import pytest

from accounting import Follower, Writer, judge
from harness import IS_ETCD, Server, eventually, prefix_end

ROUNDS, SECONDS, WRITERS = 8, 1.0, 6
FLAGS = ["--snapshot-count", "700"] + ([] if IS_ETCD else [
    "--snapshot-catchup-entries", "100", "--storage.wal-segment-size", "2MiB", "--backend-batch-limit", "500"])
LOSES_WRITES = pytest.mark.etcd_differs("it may lose acknowledged writes of a single member, etcd issue 14370",
                                        before="3.5.5", run=False)


@pytest.mark.timeout(120)
@LOSES_WRITES
def test_kill_loop_accounts_for_every_acknowledged_write(tmp_path, binary):
    """etcd 13766, 14370: under load, over compactions, at any moment."""
    chance = random.Random(20261122)
    prefix = b"crash/"
    member = Server(tmp_path, flags=FLAGS).start()
    follower = Follower(member.address, prefix, prefix_end(prefix))
    follower.start()
    operations, highest, leases = [], 0, []
    try:
        for round_ in range(ROUNDS):
            with member.client() as client:
                revision = client.revision()
                assert revision >= highest, "the revision moved back from %d to %d" % (highest, revision)
                assert set(leases) <= set(client.leases()), "a lease was lost"
                lease = client.grant(3600).ID
                leases.append(lease)
            writers = [Writer(member.address, prefix + b"%d/" % (round_ % 3), round_ * WRITERS + n, seed=round_ * 100 + n)
                       for n in range(WRITERS)]
            for n, writer in enumerate(writers):
                # Each writer owns its keys: they are named after its place, and earlier owners have stopped.
                writer.prefix = prefix + b"%d/%d/" % (round_ % 3, n)
                writer.lease = lease if n == 0 else 0
                writer.start()
            compactor = threading.Thread(target=compact_behind, args=(member.address, follower, writers[0].stopping),
                                         daemon=True)
            if round_ >= 4:
                compactor.start()
            time.sleep(SECONDS * chance.uniform(0.5, 1.2))
            member.kill()
            for writer in writers:
                writer.stopping.set()
            for writer in writers:
                writer.join(10)
                assert writer.unexpected is None, writer.unexpected
                operations += writer.operations
            highest = max([highest] + [o.revision for o in operations if o.revision])
            member.start(timeout=30)
        acknowledged = [o for o in operations if o.revision]
        assert len(acknowledged) > 50 * ROUNDS, "the writers hardly wrote: %d" % len(acknowledged)
        with member.client() as client:
            current = client.revision()
            eventually(lambda: follower.problem or follower.next_revision > current or client.revision() > current, 15)
            assert follower.problem is None
            pairs = {kv.key: kv for kv in client.prefix(prefix).kvs}
            attached = set(client.time_to_live(leases[-1], keys=True).keys)
        state = judge(operations, follower.events)
        assert pairs == state, "the last state is not what its history says"
        assert follower.next_revision - 1 == current, "the history ends before the revision"
        # Every write was ours, so no revision may be missing or have come from nowhere.
        assert sorted({e.kv.mod_revision for e in follower.events}) == list(range(2, current + 1))
        assert attached == {k for k, kv in pairs.items() if kv.lease == leases[-1]}
        assert follower.resumed >= ROUNDS
        print("\n%d writes acknowledged, %d of unknown fate, %d revisions, %d restarts" % (
            len(acknowledged), len(operations) - len(acknowledged), current, ROUNDS))
    finally:
        follower.stop()
        member.stop()


def compact_behind(address, follower, stopping):
    """Compacts history that the follower has already seen, so that kills hit compactions as well."""
    from harness import Client
    with Client(address) as client:
        while not stopping.wait(0.1):
            try:
                client.compact(follower.next_revision - 1, physical=True, timeout=5)
            except grpc.RpcError as error:
                if error.code().name != "OUT_OF_RANGE":
                    return


@LOSES_WRITES
def test_every_write_before_a_kill_is_there_at_its_revision(tmp_path, binary):
    """Eight quick rounds of one write and a kill right after its acknowledgement."""
    member = Server(tmp_path).start()
    known = {}
    try:
        for round_ in range(8):
            with member.client() as client:
                for key, revision in known.items():
                    kv = client.get(key)
                    assert kv and (kv.mod_revision, kv.version) == (revision, 1)
                before = client.revision()
                key = b"once/%d" % round_
                known[key] = client.put(key, b"v").header.revision
                assert known[key] == before + 1
                member.kill()
            member.start()
    finally:
        member.stop()


@LOSES_WRITES
def test_revision_survives_when_the_newest_keys_are_deleted_and_compacted(tmp_path, binary):
    """etcd 17780: after a compaction over tombstones nothing but the counter itself knows the revision."""
    member = Server(tmp_path).start()
    try:
        with member.client() as client:
            for number in range(20):
                client.put(b"gone/%d" % number, b"v")
            now = client.delete(b"gone/", prefix_end(b"gone/")).header.revision
            client.compact(now, physical=True)
            time.sleep(0.3)
        member.kill()
        member.start()
        with member.client() as client:
            assert client.revision() == now
            assert client.put(b"next", b"").header.revision == now + 1
            with pytest.raises(grpc.RpcError):
                client.range(b"next", revision=now - 1)
        member.kill()
        member.start()
        with member.client() as client:
            assert client.revision() == now + 1 and client.get(b"next").mod_revision == now + 1
            with client.watch() as stream:
                stream.open(b"\x00", b"\x00", start_revision=now - 1)
                assert stream.next().compact_revision == now
    finally:
        member.stop()


@LOSES_WRITES
def test_alarms_and_leases_survive(tmp_path, binary):
    member = Server(tmp_path).start()
    try:
        with member.client() as client:
            me = client.call("Maintenance.Status").header.member_id
            cluster = client.call("Maintenance.Status").header.cluster_id
            lease = client.grant(500, ID=77).ID
            client.put(b"leased", b"v", lease=lease)
            client.call("Maintenance.Alarm", action=1, memberID=me, alarm=1)
        member.kill()
        member.start()
        with member.client() as client:
            header = client.call("Maintenance.Status").header
            assert (header.member_id, header.cluster_id) == (me, cluster)
            assert [(a.memberID, a.alarm) for a in client.call("Maintenance.Alarm").alarms] == [(me, 1)]
            reply = client.time_to_live(77, keys=True)
            assert 0 < reply.TTL <= 500 and list(reply.keys) == [b"leased"]
            client.call("Maintenance.Alarm", action=2, memberID=me, alarm=1)
            client.revoke(77)
        member.kill()
        member.start()
        with member.client() as client:
            assert client.get(b"leased") is None and client.leases() == []
            assert not client.call("Maintenance.Alarm").alarms
            term = client.call("Maintenance.Status").raftTerm
        member.kill()
        member.start()
        with member.client() as client:
            assert client.call("Maintenance.Status").raftTerm >= term
    finally:
        member.stop()


@LOSES_WRITES
def test_history_is_readable_after_restart(tmp_path, binary):
    """Old revisions, watches from the past and hashes are the same before and after."""
    member = Server(tmp_path).start()
    try:
        with member.client() as client:
            revisions = []
            for number in range(50):
                revisions.append(client.put(b"h/%d" % (number % 7), b"%d" % number).header.revision)
            client.delete(b"h/3")
            before = [client.prefix(b"h/", revision=r).kvs for r in revisions]
            digest = client.call("Maintenance.HashKV").hash
            with client.watch() as stream:
                stream.open(b"h/", b"h0", start_revision=revisions[0], prev_kv=True)
                events = stream.events(51)
        member.kill()
        member.start()
        with member.client() as client:
            assert [client.prefix(b"h/", revision=r).kvs for r in revisions] == before
            assert client.call("Maintenance.HashKV").hash == digest
            with client.watch() as stream:
                stream.open(b"h/", b"h0", start_revision=revisions[0], prev_kv=True)
                assert stream.events(51) == events
    finally:
        member.stop()


@pytest.mark.moonraft
def test_sigterm_drains_and_exits_with_zero(tmp_path, binary):
    """Under load: calls in flight complete or are rejected as unavailable, streams are ended, the status is zero, and
    everything acknowledged is there afterwards."""
    member = Server(tmp_path).start()
    writers = [Writer(member.address, b"drain/%d/" % n, n, seed=n) for n in range(4)]
    with member.client() as client:
        stream = client.watch()
        stream.open(b"nothing")
        for writer in writers:
            writer.start()
        eventually(lambda: sum(o.revision is not None for writer in writers for o in writer.operations) > 50, 20)
        started = time.monotonic()
        assert member.terminate(timeout=10) == 0
        assert time.monotonic() - started < 7
        ended = stream.ended()
        assert ended is None or ended[0] in ("UNAVAILABLE", "CANCELLED"), ended
    operations = []
    for writer in writers:
        writer.join(10)
        assert writer.unexpected is None
        assert set(writer.failures) <= {"UNAVAILABLE", "CANCELLED"}, writer.failures
        operations += writer.operations
    member.start()
    try:
        with member.client() as client, client.watch() as stream:
            current = client.revision()
            stream.open(b"drain/", b"drain0", start_revision=1)
            events = []
            while not events or events[-1].kv.mod_revision < current:
                events += stream.next().events
        judge(operations, events)
        assert sum(o.revision is not None for o in operations) > 50
    finally:
        member.stop()


@LOSES_WRITES
@pytest.mark.long
def test_restart_keeps_a_large_history_quickly(tmp_path, binary):
    """Ten thousand writes over a thousand keys are back after a kill, each at its version."""
    member = Server(tmp_path).start()
    try:
        with member.client() as client:
            calls = []
            for number in range(10_000):
                calls.append(client.future("KV.Put", key=b"big/%d" % (number % 1000), value=b"v" * 100, timeout=60))
                if len(calls) == 500:
                    for call in calls:
                        call.result()
                    calls = []
            revision = client.revision()
        member.kill()
        member.start()
        with member.client() as client:
            assert client.revision() == revision
            kvs = client.prefix(b"big/").kvs
            assert len(kvs) == 1000 and all(kv.version == 10 for kv in kvs)
    finally:
        member.stop()
