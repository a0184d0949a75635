"""A cluster of an old release loses nothing when all its members stop, and start again with this release.

Method: the real programs of each release. The members stop at different points of the log, so each migrates another database.
"""

import pytest
from answers import ask
from busy_cluster import assert_members_agree, cluster_of, leader_of, programs_of, start_with, under_load
from content import MARK, enable_users, write_round
from fixture_files import RESTORED_FORMATS, unpack
from recording import RARE_SAVES, await_archived
from releases import COMMITS, TODAY
from sole_member import ARCHIVE, SoleMember, logged_in, restore
from wholeness import assert_answers, assert_plugins_work, assert_whole

from archives import age_key, backup
from clusters import FLAGS as SHORT_LOG
from clusters import leader_and_followers

pytestmark = [pytest.mark.moonraft, pytest.mark.long, pytest.mark.timeout(900)]
each_format = pytest.mark.parametrize("number", COMMITS, ids="format-{}".format)
#: These do not change under load.
STEADY = ["auth", "users", "roles", "sets of plugins", "active set", "applied settings", "quota"]


def upgrade_with_a_lagging_member(number, cluster, missed_writes, start_again):
    """One member misses a round of content. Another is killed with most of it only in its log, and the last one stops gracefully."""
    old = programs_of(number)
    stopped, killed, lagging = cluster.list()
    killed.flags = list(RARE_SAVES)
    enable_users(cluster.start().wait_leader())
    write_round(old, leader_of(cluster), 1, awaits_compaction=False)
    with under_load(cluster) as load:
        load.await_writes(50)
        lagging.kill()
        load.await_writes(missed_writes)
        write_round(old, leader_of(cluster), 2, awaits_compaction=False)
        before = ask(stopped, old, old)
        load.await_writes(50)
        killed.kill()
        assert stopped.terminate(60) == 0

        killed.flags = []
        start_again(stopped, killed, lagging)
        lagging.client.put(MARK, b"upgraded")
        load.finish()
    for member in cluster.list():
        load.assert_nothing_lost(member)
        after = ask(member, old)
        assert [after.get(subject) for subject in STEADY] == [before.get(subject) for subject in STEADY]
        assert after["history"][:len(before["history"])] == before["history"]
    assert_plugins_work(lagging, number, before)
    await_archived(cluster.directory / "archive", after["revision"])
    backup("verify", "--all", cluster.directory / "archive")
    assert_members_agree(cluster)


@each_format
def test_three_members_return_and_one_needs_a_snapshot(number, tmp_path):
    with cluster_of(programs_of(number), tmp_path, *SHORT_LOG) as cluster:
        upgrade_with_a_lagging_member(number, cluster, 1200, lambda *members: start_with(TODAY, *members))


@each_format
def test_two_members_return_first_and_one_of_them_needs_the_old_entries(number, tmp_path):
    def start_again(stopped, killed, lagging):
        start_with(TODAY, killed, lagging)
        lagging.client.put(b"/two", b"of three")
        start_with(TODAY, stopped)
        assert stopped.client.get(b"/two").value == b"of three"

    with cluster_of(programs_of(number), tmp_path) as cluster:
        upgrade_with_a_lagging_member(number, cluster, 200, start_again)


@pytest.mark.parametrize("number", RESTORED_FORMATS, ids="format-{}".format)
def test_a_restored_cluster_keeps_its_revision_whether_a_member_has_saved_it_or_not(number, tmp_path):
    old = programs_of(number)
    unpack("format-%d" % number, tmp_path / "fixture")
    with cluster_of(old, tmp_path, *RARE_SAVES) as cluster:
        for member in cluster.list():
            restore(member, "snapshot", "restore", tmp_path / "fixture/snapshot.db")
        start_with(old, *cluster.list())
        leader, followers = leader_and_followers(cluster)
        revision = leader.client.put(MARK, b"restored").header.revision
        for member in followers:
            member.kill()
        assert leader.terminate(60) == 0

        start_with(TODAY, *cluster.list())
        assert_members_agree(cluster)
        assert [member.client.get(MARK).mod_revision for member in cluster.list()] == [revision] * 3


@pytest.mark.parametrize("number", sorted(COMMITS)[2:], ids="format-{}".format)
def test_an_encrypted_archive_is_continued_and_restored(number, tmp_path):
    old, archive, key = programs_of(number), tmp_path / "archive", tmp_path / "key"
    flags = [*ARCHIVE, "--backup.recipients", age_key(key)]
    member = SoleMember(tmp_path, old, flags).start()
    await_archived(archive, 1)
    enable_users(member)
    await_archived(archive, write_round(old, member, 1, awaits_compaction=True))
    before = ask(member, old, old)
    member.kill()

    member = SoleMember(tmp_path, TODAY, flags).start()
    assert_answers(member, number, before)
    with logged_in(member) as root:
        await_archived(archive, root.put(MARK, b"upgraded").header.revision)
    after = ask(member, old)
    assert member.terminate(60) == 0

    assert not [*archive.glob("*.db"), *archive.glob("*.zst")], "nothing is in plain text"
    backup("verify", "--all", archive, "--identity", key)
    for expected in (before, after):
        point = "r%d" % expected["revision"]
        command = ["backup", "restore", archive, "--identity", key, "--to", point, "--bump-revision", "0"]
        assert_whole(restore(SoleMember(tmp_path / point), *command).start(), number, expected)
