"""This release opens, whole, the data directory, the snapshots and the archive that the release of each format has written."""

import hashlib
import json

import lmdb
import pytest
import stored_files
from answers import EVERYTHING, ask, pair
from content import MARK
from fixture_files import RESTORED_FORMATS, fingerprints, unpack
from recording import await_archived, fed_revisions
from releases import COMMITS, MIGRATED_FORMAT, PRESENT_FORMAT, TODAY, built
from sole_member import ARCHIVE, SMALL_LOG, SoleMember, logged_in, restore
from wholeness import MIGRATED, MIGRATING, assert_answers, assert_whole

from harness import SERVER_BINARY, eventually, run
from live_files import lines_in
from receivers import Webhook

pytestmark = pytest.mark.moonraft
each_format = pytest.mark.parametrize("number", COMMITS, ids="format-{}".format)


@pytest.fixture
def answers(number, tmp_path):
    """Unpacks the fixture into `tmp_path`."""
    return unpack("format-%d" % number, tmp_path)


def moonraft(*arguments, check=True):
    return run([SERVER_BINARY, *arguments], check=check, timeout=120)


def restored(directory, *command):
    """A running member with the revisions of the backup."""
    return restore(SoleMember(directory), *command, "--bump-revision", "0").start()


@each_format
def test_a_data_directory_opens(number, answers, tmp_path):
    audit = tmp_path / "data/sinks/audit"
    old_records = lines_in(audit)
    with Webhook() as webhook:
        member = SoleMember(tmp_path).feed_changes_to(webhook).start()
        assert_whole(member, number, answers["data"])
        eventually(lambda: answers["data"]["revision"] in fed_revisions(webhook), 60)
        assert min(fed_revisions(webhook)) == answers["snapshot"]["revision"] + 1, "the feed continues where it stood"
        assert member.terminate(60) == 0
    assert [line in member.log_text() for line in (MIGRATING, MIGRATED)] == [number < MIGRATED_FORMAT] * 2
    assert stored_files.database_format(member.data) in (MIGRATED_FORMAT, PRESENT_FORMAT)

    assert lines_in(audit)[:len(old_records)] == old_records
    moonraft("audit", "verify", audit / "audit.jsonl")
    found = moonraft("audit", "query", audit).stdout
    assert "/kept/1/key" in found and "/kept/%d/new" % answers["rounds"] in found


@each_format
def test_a_snapshot_is_restored(number, answers, tmp_path):
    assert_whole(restored(tmp_path / "new", "snapshot", "restore", tmp_path / "snapshot.db"), number, answers["snapshot"])


@each_format
def test_an_archive_is_restored(number, answers, tmp_path):
    assert_whole(restored(tmp_path / "new", "backup", "restore", tmp_path / "archive"), number, answers["archive"])


@each_format
def test_a_snapshot_in_etcds_format_is_restored(number, answers, tmp_path):
    assert_whole(restored(tmp_path / "new", "snapshot", "restore", tmp_path / "etcd.db"), number, answers["snapshot"])


@each_format
def test_new_writes_survive_a_kill_and_a_defragmentation(number, answers, tmp_path):
    member = SoleMember(tmp_path).start()
    with logged_in(member) as root:
        root.put(MARK, b"upgraded")
        root.revoke(100)
        root.call("Auth.RoleAdd", name="new")
    expected = ask(member, built(number))
    assert expected["revision"] == answers["data"]["revision"] + 2
    member.kill()
    member.log_path.unlink()

    assert_answers(member.start(), number, expected)
    with logged_in(member) as root:
        root.call("Maintenance.Defragment", timeout=60)
    assert member.terminate(60) == 0
    assert_whole(member.start(), number, expected)
    assert MIGRATING not in member.log_text()


@each_format
def test_a_member_continues_its_archive(number, answers, tmp_path):
    archive = tmp_path / "archive"
    member = SoleMember(tmp_path, flags=ARCHIVE).start()
    with logged_in(member) as root:
        revision = root.put(MARK, b"upgraded").header.revision
    newest = ask(member, built(number))
    await_archived(archive, revision)
    assert member.terminate(60) == 0

    moonraft("backup", "verify", "--all", archive)
    assert_whole(restored(tmp_path / "newest", "backup", "restore", archive), number, newest)
    for point in ("snapshot", "archive"):
        old = restored(tmp_path / ("at-" + point), "backup", "restore", archive, "--to", "r%d" % answers[point]["revision"])
        assert_whole(old, number, answers[point])


@each_format
def test_commands_that_read_change_nothing(number, answers, tmp_path):
    data, archive = tmp_path / "data", tmp_path / "archive"
    stored = [data, archive, tmp_path / "snapshot.db", tmp_path / "etcd.db"]
    before = fingerprints(*stored)

    def read(*command):
        output = moonraft(*command).stdout
        assert fingerprints(*stored) == before, command
        return output

    read("check", "--data-dir", data, "--backup.folder", archive)
    for snapshot in stored[2:]:
        assert json.loads(read("snapshot", "status", snapshot, "-w", "json"))["revision"] == answers["snapshot"]["revision"]
        read("snapshot", "verify", snapshot)
    assert "r%d" % answers["archive"]["revision"] in read("backup", "list", archive).split()
    read("backup", "verify", "--all", archive)
    read("backup", "restore", archive, "--output", tmp_path / "from-archive.db")

    # A save takes the locks, and copies the database without the log.
    moonraft("snapshot", "save", tmp_path / "from-data.db", "--data-dir", data, *SMALL_LOG)
    after = fingerprints(*stored)
    assert {path.name for path in before.keys() | after.keys() if before.get(path) != after.get(path)} <= {"lock", "lock.mdb"}
    for source, expected in [("archive", answers["archive"]), ("data", answers["snapshot"])]:
        member = restored(tmp_path / ("from-" + source), "snapshot", "restore", tmp_path / ("from-%s.db" % source))
        assert_whole(member, number, expected)


@pytest.mark.parametrize("number", RESTORED_FORMATS, ids="restored-{}".format)
def test_the_entry_that_raised_the_revision_of_a_restored_cluster_gives_the_same_revision(number, tmp_path):
    """The other two members are gone, so this one is forced. The key that was written last has the revision of the old release."""
    recorded = unpack("restored-%d" % number, tmp_path)
    member = SoleMember(tmp_path, flags=["--force-new-cluster"], name=recorded["name"]).start()
    with logged_in(member) as root:
        assert [pair(kv) for kv in root.range(*EVERYTHING).kvs] == recorded["keys"]


def test_a_later_format_is_refused_and_stays_as_it_is(tmp_path):
    unpack("format-%d" % PRESENT_FORMAT, tmp_path)
    member, snapshot = SoleMember(tmp_path, TODAY), tmp_path / "snapshot.db"
    snapshot.write_bytes(snapshot.read_bytes()[:-32])
    for file in (snapshot, member.data / "member/db/data.mdb"):
        with lmdb.open(str(file), subdir=False, lock=False, max_dbs=1) as database:
            meta = database.open_db(b"meta", create=False)
            with database.begin(meta, write=True) as transaction:
                transaction.put(b"moonraftFormat", (PRESENT_FORMAT + 1).to_bytes(4, "big"))
                transaction.put(b"moonraftSummary", (PRESENT_FORMAT + 1).to_bytes(8, "little") + transaction.get(b"moonraftSummary")[8:])
    snapshot.write_bytes(snapshot.read_bytes() + hashlib.sha256(snapshot.read_bytes()).digest())

    before = fingerprints(member.data, snapshot)
    for command in ([*member.command()[1:], "--data-dir", member.data],
                    ["check", "--data-dir", member.data],
                    ["snapshot", "save", tmp_path / "saved.db", "--data-dir", member.data],
                    ["snapshot", "restore", snapshot, "--data-dir", tmp_path / "restored"],
                    ["backup", "verify", snapshot]):
        done = moonraft(*command, check=False)
        assert done.returncode != 0 and "a later release" in done.stdout + done.stderr, command
        assert fingerprints(member.data, snapshot) == before, command
