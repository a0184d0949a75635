"""A forced cluster uses no revision again that a client may have seen. A member that cannot have missed one keeps its history.

Method: a follower misses the last writes of its cluster, and is then forced.
"""

import shutil

import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import Server, compare, eventually, free_port, put_op, run_to_end

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]
FORCE = ["--force-new-cluster"]
INSPECT = [*FORCE, "--cluster.allow-apply=false"]


@pytest.fixture
def survivor(tmp_path, binary):
    """All members are down. This one has `kept` only in its log, and lacks the revisions up to `seen`."""
    with Cluster(tmp_path, 3, [*FLAGS, "--backend-batch-interval", "60s"]) as cluster:
        leader, (member, other) = leader_and_followers(cluster.start())
        # A member may serve a write that only the others have on disk, unless the majority needs it.
        other.freeze()
        member.first = leader.client.put(b"kept", b"1").header.revision
        assert leader.client.txn([compare(b"kept", "MOD", "EQUAL", member.first)], [put_op(b"kept", b"2")]).succeeded
        other.wake()
        assert other.client.get(b"kept").value == member.client.get(b"kept").value == b"2"
        member.kill()
        member.seen = max(leader.client.put(b"lost").header.revision for _ in range(5))
        leader.kill()
        other.kill()
        yield member


def copy_of(member, directory, flags):
    directory.mkdir()
    copy = Server(directory, name="inspected", flags=flags)
    shutil.copytree(member.data, copy.data)
    return copy


def assert_is_above_the_old_cluster(client, survivor):
    kept = client.get(b"kept")
    assert (kept.value, kept.mod_revision) == (b"2", survivor.first + 1)
    assert client.put(b"new").header.revision > survivor.seen
    with client.watch() as watch:
        watch.open(b"new", start_revision=survivor.seen + 1)
        ended = watch.next()
        assert ended.canceled and ended.compact_revision > survivor.seen


@pytest.mark.parametrize("flags", [FORCE, INSPECT], ids=["usual", "without applied settings"])
def test_a_watcher_that_resumes_is_told_to_list_again(survivor, flags):
    survivor.flags = flags
    eventually(survivor.spawn().status, 30)
    assert_is_above_the_old_cluster(survivor.client, survivor)


def test_a_survivor_at_another_address_raises_its_revision_too(survivor, tmp_path):
    moved = copy_of(survivor, tmp_path / "moved", FORCE).start()
    with moved.client() as client:
        assert_is_above_the_old_cluster(client, survivor)
    moved.stop()


def test_a_copy_that_is_only_inspected_keeps_its_history_even_if_its_original_was_forced(survivor, tmp_path):
    copy = copy_of(survivor, tmp_path / "copy", INSPECT)
    (copy.data / "member/forced").touch()
    with copy.start().client() as client:
        assert client.get(b"kept", revision=survivor.first).value == b"1" and client.revision() == survivor.first + 1
    copy.stop()
    copy.start().stop()
    for flags in ([], FORCE):
        copy.flags = flags
        status, output = run_to_end(copy)
        assert status == 1 and "is an inspected copy" in output


def test_the_only_voter_keeps_its_history(tmp_path, binary):
    member = Server(tmp_path).start()
    with member.client() as client:
        client.call("Cluster.MemberAdd", peerURLs=[f"http://127.0.0.1:{free_port()}"], isLearner=True)
        first = client.put(b"key", b"1").header.revision
        client.put(b"key", b"2")
    member.stop()
    member.flags = FORCE
    with member.start().client() as client:
        assert client.get(b"key", revision=first).value == b"1" and client.revision() == first + 1
    member.stop()
