"""A cluster moves between release 0.8.0 and this one, a member at a time and under load, and loses nothing in either direction."""

import itertools

import pytest
from answers import ask
from busy_cluster import assert_members_agree, cluster_of, leader_of, programs_of, start_with, under_load
from content import enable_users, write_round
from recording import await_archived
from releases import HELD, TODAY
from sole_member import SoleMember, moonctl, restore

from clusters import hand_over
from harness import run

pytestmark = [pytest.mark.moonraft, pytest.mark.long, pytest.mark.timeout(1500)]
#: That of release 0.8.0.
FORMAT = 5


def lead(cluster, member):
    leader = leader_of(cluster)
    if leader is not member:
        hand_over(leader, member)
    assert cluster.wait_leader() is member


def test_a_cluster_goes_up_and_back_and_up_again(tmp_path):
    old, rounds = programs_of(FORMAT), itertools.count(1)
    with cluster_of(old, tmp_path) as cluster:
        members = cluster.list()
        enable_users(cluster.start().wait_leader())
        write_round(old, members[0], next(rounds), awaits_compaction=True)
        with under_load(cluster) as load:
            for release in (HELD, old, HELD):
                for member in members:
                    assert member.terminate(60) == 0, member.tail()
                    start_with(release, member)
                    # Each release leads, and a member of the other one takes the requests. The plugins are those of 0.8.0.
                    for leader, other in [(member, members[-1]), (members[-1], member)] if member is not members[-1] else []:
                        lead(cluster, leader)
                        load.await_writes(30)
                        write_round(old, other, next(rounds), awaits_compaction=False)
            load.finish()
        assert_members_agree(cluster)
        for member in members:
            load.assert_nothing_lost(member)
        expected = ask(members[0], old)
        await_archived(tmp_path / "archive", expected["revision"])
        for name in ("moonraft", "etcd"):
            moonctl(TODAY, members[0], "snapshot", "save", tmp_path / (name + ".db"), "--format", name)

    run([old.moonraft, "backup", "verify", "--all", tmp_path / "archive"], timeout=300)
    for command, source in [("snapshot", "moonraft.db"), ("snapshot", "etcd.db"), ("backup", "archive")]:
        member = restore(SoleMember(tmp_path / ("from-" + source), old), command, "restore", tmp_path / source, "--bump-revision", "0")
        assert ask(member.start(), old, old) == expected, source
        member.stop()
