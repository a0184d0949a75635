"""A member that is behind is caught up by a snapshot while somebody is killed: the receiver while the file arrives, while it
takes the file over and right after, the leader while it sends.

Method: three real members, and a rate at which a transfer takes about two seconds.
"""

import random
import re
import threading
import time
from contextlib import contextmanager, suppress

import grpc
import pytest

from cluster import Cluster
from clusters import ELECTION_SECONDS, FLAGS, accepts, leader_and_followers
from harness import Client, eventually
from member_state import equal_hashes, metric

pytestmark = [pytest.mark.timeout(180), pytest.mark.moonraft]


def big(number):
    """Incompressible, because the size of the database decides how long a transfer takes."""
    return random.Random(number).randbytes(8200)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with Cluster(tmp_path_factory.mktemp("cluster"), 3, FLAGS + ["--peers.snapshot-rate", "2MiB"], token="e2e") as made:
        made.start()
        made.list()[0].client.put_all((b"big/%d" % n, big(n)) for n in range(400))
        yield made


@contextmanager
def writing(member, prefix):
    """A client that writes a little all the while."""
    stopping = threading.Event()

    def write():
        with Client(member.address) as client:
            while not stopping.wait(0.01):
                try:
                    client.put(prefix + b"meanwhile", b"x", timeout=3)
                except grpc.RpcError:
                    pass
    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join(10)


def fall_behind(cluster, prefix):
    """Kills a follower and writes until the others' logs begin behind its end; returns it and the leader."""
    leader, (victim, other) = leader_and_followers(cluster)
    victim.kill()
    time.sleep(1.5 * ELECTION_SECONDS)
    for n in range(12):
        futures = [other.client.future("KV.Put", key=prefix + b"%d" % (i % 50), value=b"%d" % n) for i in range(100)]
        [f.result() for f in futures]
    return victim, leader


def installed(member):
    """How many snapshots it took over since it started; None while it does not respond."""
    try:
        return metric(member, "moonraft_snapshots_installed_total")
    except OSError:
        return None


def arriving(member, size=1 << 20):
    """Whether so much of a file has arrived. It can be renamed or removed at any moment."""
    with suppress(FileNotFoundError):
        return any(p.stat().st_size > size for p in (member.data / "member" / "snap").glob("*.part"))


def caught_up(cluster, member, prefix):
    # The member that is asked may have to find a leader first.
    def write():
        try:
            return member.client.put(prefix + b"last", b"x", timeout=3).header.revision
        except grpc.RpcError:
            return None
    revision = eventually(write, 60)
    eventually(lambda: member.client.range(b"x", serializable=True).header.revision >= revision, 20)
    assert not list((member.data / "member" / "snap").iterdir())
    assert member.client.get(b"big/399").value == big(399)
    equal_hashes(cluster)


def reused(leader, since):
    """How many bytes the leader's last transfer took over from interrupted ones."""
    return int(eventually(lambda: re.findall(r"reused (\d+) of", leader.log_text()[since:]))[-1])


def test_receiver_killed_while_the_file_arrives(cluster, prefix):
    victim, leader = fall_behind(cluster, prefix)
    logged = len(leader.log_text())
    with writing(leader, prefix):
        for size in (1 << 20, 2 << 20):
            victim.spawn()
            eventually(lambda: arriving(victim, size), 30, 0.02)
            victim.kill()
        victim.spawn()
        caught_up(cluster, victim, prefix)
    assert installed(victim) == 1
    assert reused(leader, logged) >= 1 << 20


def test_a_transfer_continues_after_its_connection_was_reset(cluster, whole, prefix):
    victim, leader = fall_behind(cluster, prefix)
    logged = len(leader.log_text())
    victim.spawn()
    eventually(lambda: arriving(victim, 2 << 20), 30, 0.02)
    cluster.separate([leader], [victim], cut=True)
    cluster.heal()
    caught_up(cluster, victim, prefix)
    assert reused(leader, logged) >= 1 << 20


@pytest.mark.long
def test_the_rate_does_not_apply_while_the_quorum_waits(cluster, whole, prefix):
    victim, leader = fall_behind(cluster, prefix)
    other = next(member for member in cluster.serving() if member is not leader)
    logged = len(leader.log_text())
    victim.spawn()
    eventually(lambda: arriving(victim, 0), 30, 0.02)
    other.kill()
    eventually(lambda: accepts(leader), 25)
    assert "without a bound on its rate: the quorum waits for it" in leader.log_text()[logged:]
    other.spawn()
    caught_up(cluster, victim, prefix)


@pytest.mark.parametrize("delay", [0, 0.004, 0.02, 0.1])
@pytest.mark.long
def test_receiver_killed_while_it_takes_the_file_over(cluster, prefix, delay):
    victim, leader = fall_behind(cluster, prefix)
    with writing(leader, prefix):
        before = victim.log_text().count("snapshot received")
        victim.spawn()
        eventually(lambda: victim.log_text().count("snapshot received") > before, 30, 0.001)
        time.sleep(delay)
        victim.kill()
        victim.spawn()
        caught_up(cluster, victim, prefix)


def test_leader_killed_while_it_sends(cluster, prefix):
    victim, leader = fall_behind(cluster, prefix)
    victim.spawn()
    eventually(lambda: arriving(victim), 30, 0.02)
    leader.kill()
    # Both others are needed now: the new leader's snapshot must come through.
    try:
        caught = eventually(lambda: installed(victim) == 1, 40)
    finally:
        leader.spawn()
    assert caught
    caught_up(cluster, victim, prefix)


@pytest.mark.parametrize("fault", ["frozen", "cut off"])
@pytest.mark.long
def test_a_leader_that_falls_silent_while_it_sends_does_not_stop_all_writes(cluster, whole, prefix, fault):
    """The receiver used to wait for it for 30 s, and rejected the new leader's snapshot."""
    victim, leader = fall_behind(cluster, prefix)
    other = next(member for member in cluster.serving() if member is not leader)
    logged = len(victim.log_text())
    victim.spawn()
    eventually(lambda: arriving(victim), 30, 0.02)
    if fault == "frozen":
        leader.freeze()
    else:
        cluster.separate([leader], [victim, other], hold=True)
    eventually(lambda: accepts(other), 25)
    assert "no progress" not in victim.log_text()[logged:]


def test_the_rate_is_kept_and_the_leader_writes_no_copy(cluster, prefix):
    victim, leader = fall_behind(cluster, prefix)
    size = (leader.data / "member" / "db" / "data.mdb").stat().st_size
    begin = time.monotonic()
    victim.spawn()

    def has_begun():
        # The time counts from the last look that found nothing, because the next look may come late.
        nonlocal begin
        now = time.monotonic()
        if list((victim.data / "member" / "snap").glob("*.part")):
            return True
        begin = now
    eventually(has_begun, 30, 0.01)
    assert not list((leader.data / "member" / "snap").iterdir())
    eventually(lambda: installed(victim) == 1, 60, 0.05)
    # The first chunk and one more may come at once.
    assert time.monotonic() - begin > 0.8 * size / (2 << 20) - 0.3
    caught_up(cluster, victim, prefix)
