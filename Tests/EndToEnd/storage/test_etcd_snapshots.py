"""Data moves from etcd to Moonraft and back in etcd's own snapshot files, and nothing in it changes: keys, revisions,
versions, history, leases, users and roles.

Method: real etcd on one side, real Moonraft on the other, etcdctl and etcdutl in between. HashKV is equal at every revision
that still has a history. ETCD_BIN names another server than etcd 3.5.1. The etcdctl and etcdutl beside it are used too.
"""

import json
import re
import struct

import pytest

import accounts
import boltfile
from etcd_snapshots import ETCDUTL, check_people, etcd, everything, fill, flags_for, hashes, moonraft, offline, people, save
from harness import ETCDCTL_34, exists, moonctl_binary, put_op, refused, run
from wire import M

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]


# -- From etcd


def test_etcd_moves_in(tmp_path):
    old = etcd(tmp_path / "old").start()
    with old.client() as client:
        fill(client)
        people(client)
        before = everything(client)
        revisions = range(before["revision"] - 60, before["revision"] + 1)
        hashed = hashes(client, revisions)
        path = save(old, tmp_path / "etcd.db", "--user", "root:" + accounts.password("root"))
    old.terminate()

    theirs = json.loads(run([ETCDUTL, "snapshot", "status", path, "-w", "json"]).stdout)
    ours = json.loads(offline("status", path, "-w", "json").stdout)
    assert [ours[name] for name in ("hash", "revision", "totalSize")] == \
        [theirs[name] for name in ("hash", "revision", "totalSize")]
    assert ours["totalKey"] == len(before["pairs"])
    assert ": ok, sha256 matches" in offline("verify", path).stdout

    new = moonraft(tmp_path / "new", flags=accounts.FLAGS)
    said = offline("restore", path, *flags_for(new)).stdout
    assert "revision %d, %d keys" % (before["revision"], len(before["pairs"])) in said
    new.start()
    with accounts.sign_in(new.address, "root") as client:
        assert everything(client) == before
        assert hashes(client, revisions) == hashed
    check_people(new)
    # Once more after a restart.
    new.kill()
    new.start()
    with accounts.sign_in(new.address, "root") as client:
        assert client.revision() == before["revision"] + 1
        assert hashes(client, revisions) == hashed
    new.stop()


def test_an_imported_revision_was_written_before_the_import_and_not_in_1970(tmp_path):
    path = tmp_path / "etcd.db"
    path.write_bytes(newer_file(b"3.6.0"))
    new = moonraft(tmp_path / "new", flags=accounts.FLAGS)
    offline("restore", path, *flags_for(new))
    new.start()
    user = "--user=root:" + accounts.password("root")
    assert " before 20" in run([moonctl_binary(), "--endpoints", new.address, user, "history", "key/099"]).stdout
    new.stop()


#: bcrypt of `accounts.password("root")`.
HASH_OF_ROOT = b"$2a$04$wmZMteTb0dYe4gFf.dXL8uKw49j20UAURSsl3TEIr2zSTdyO9CS76"


def revision_key(main, sub=0, tombstone=False):
    return struct.pack(">QcQ", main, b"_", sub) + (b"t" if tombstone else b"")


def newer_file(version):
    """What etcd 3.6 and 3.7 store (server/storage/schema): every bucket and every key that they know.

    Revision 5 is compacted. Unlike older releases, they keep the deletion that stands there.
    """
    records = {revision_key(5, tombstone=True): M.KeyValue(key=b"gone")}
    for main in range(6, 300):
        records[revision_key(main)] = M.KeyValue(
            key=b"key/%03d" % main, value=b"v" * main, create_revision=main, mod_revision=main, version=1,
            lease=77 if main == 299 else 0)
    records[revision_key(300)] = M.KeyValue(
        key=b"key/100", value=b"second", create_revision=100, mod_revision=300, version=2)
    records[revision_key(300, 1, True)] = M.KeyValue(key=b"key/101")
    return boltfile.snapshot({
        b"key": {key: record.SerializeToString() for key, record in records.items()},
        # leasepb.Lease {1 ID, 2 TTL, 3 RemainingTTL}
        b"lease": {struct.pack(">q", 77): bytes([8, 77, 16, 100, 24, 60])},
        b"alarm": {M.AlarmMember(memberID=1, alarm=1).SerializeToString(): b""},
        b"auth": {b"authEnabled": b"\1", b"authRevision": struct.pack(">Q", 9)},
        b"authUsers": {b"root": M.User(name=b"root", password=HASH_OF_ROOT, roles=["root"],
                                       options=M.UserAddOptions()).SerializeToString()},
        b"authRoles": {b"root": M.Role(name=b"root").SerializeToString()},
        b"cluster": {b"clusterVersion": version, b"downgrade": b'{"target-version":"","enabled":false}'},
        b"members": {b"8e9e05c52164694d": json.dumps({
            "id": 0x8e9e05c52164694d, "peerURLs": ["http://10.0.0.1:2380"], "isLearner": True, "name": "old",
            "clientURLs": ["http://10.0.0.1:2379"]}).encode()},
        b"members_removed": {b"0000000000000007": b"removed"},
        b"meta": {
            b"consistent_index": struct.pack(">Q", 400), b"term": struct.pack(">Q", 3),
            b"confState": b'{"voters":[10276657743932975437],"learners":[5],"auto_leave":false}',
            b"scheduledCompactRev": revision_key(5), b"finishedCompactRev": revision_key(5),
            b"storageVersion": version, b"aKeyOfTheFuture": b"?",
        },
        b"test": {b"a": b"b"},
    })


@pytest.mark.parametrize("version", ["3.6.0", "3.7.0"])
def test_files_of_newer_etcd(tmp_path, version):
    """These releases run only if ETCD_BIN names one. Here their files are made after their sources."""
    path = tmp_path / "etcd.db"
    path.write_bytes(newer_file(version.encode()))
    status = json.loads(offline("status", path, "-w", "json").stdout)
    assert (status["revision"], status["totalKey"], status["version"]) == (300, 293, version)
    # etcdutl reads the file as well, so its form is right.
    assert json.loads(run([ETCDUTL, "snapshot", "status", path, "-w", "json"]).stdout)["hash"] == status["hash"]
    new = moonraft(tmp_path / "new", flags=accounts.FLAGS)
    offline("restore", path, *flags_for(new))
    new.start()
    with accounts.sign_in(new.address, "root") as client:
        assert client.revision() == 300
        pair = client.get(b"key/100")
        assert (pair.value, pair.version, pair.create_revision) == (b"second", 2, 100)
        assert client.get(b"key/101") is None and client.get(b"gone") is None
        lease = client.time_to_live(77, keys=True)
        assert 50 <= lease.TTL <= 61 and list(lease.keys) == [b"key/299"]
        assert client.get(b"key/100", revision=299).version == 1
        assert [member.name for member in client.call("Cluster.MemberList").members] == ["m1"]
        assert client.put(b"next", b"").header.revision == 301
    new.stop()


def test_three_members_start_from_one_file(tmp_path):
    old = etcd(tmp_path / "old").start()
    with old.client() as client:
        fill(client)
        before = everything(client)
        hashed = hashes(client, [before["revision"]])
    path = save(old, tmp_path / "etcd.db", tool=ETCDCTL_34)
    old.terminate()
    members = [moonraft(tmp_path / name, name) for name in ("a", "b", "c")]
    cluster = ",".join("%s=http://127.0.0.1:%d" % (member.name, member.peer_port) for member in members)
    for member in members:
        offline("restore", path, *flags_for(member, cluster))
        member.initial_members = members
    for member in members:
        member.spawn()
    for member in members:
        member.wait_ready()
        with member.client() as client:
            assert everything(client) == before
            assert hashes(client, [before["revision"]]) == hashed
    with members[0].client() as client:
        assert client.put(b"next", b"").header.revision == before["revision"] + 1
    for member in members:
        member.stop()


def test_the_revision_can_be_raised(tmp_path):
    """For a snapshot after which etcd went on."""
    old = etcd(tmp_path / "old").start()
    with old.client() as client:
        revision = client.put(b"k", b"v").header.revision
    path = save(old, tmp_path / "etcd.db")
    old.terminate()
    new = moonraft(tmp_path / "new")
    offline("restore", path, *flags_for(new), "--bump-revision", "500")
    new.start()
    with new.client() as client:
        assert client.revision() == revision + 500
        assert client.get(b"k").mod_revision == revision
    new.stop()


def test_damaged_files_leave_nothing(tmp_path):
    old = etcd(tmp_path / "old").start()
    with old.client() as client:
        fill(client)
    sound = save(old, tmp_path / "etcd.db").read_bytes()
    old.terminate()
    bad = tmp_path / "bad.db"
    new = moonraft(tmp_path / "new")

    def refusal(content, *flags):
        bad.write_bytes(content)
        done = offline("restore", bad, *flags_for(new), *flags, check=False)
        assert done.returncode == 1 and not new.data.exists(), done
        return done.stderr

    flipped = bytearray(sound)
    flipped[len(sound) // 2] ^= 4
    assert "expected sha256 " in refusal(flipped)
    assert "snapshot missing hash but --skip-hash-check=false" in refusal(sound[:-32])
    assert "cut short" in refusal(sound[:-32 - 4096 * 3], "--skip-hash-check")
    no_meta = bytearray(sound[:-32])
    no_meta[40] ^= 1
    no_meta[4096 + 40] ^= 1
    assert "has no valid meta page" in refusal(no_meta, "--skip-hash-check")
    assert "is neither a backup of Moonraft nor a snapshot of etcd" in refusal(b"SQLite format 3" * 1000,
                                                                              "--skip-hash-check")


def test_a_name_that_is_too_long_leaves_nothing(tmp_path):
    old, new = etcd(tmp_path / "old").start(), moonraft(tmp_path / "new")
    with old.client() as client:
        client.call("Auth.RoleAdd", name="r" * 512)
    done = offline("restore", save(old, tmp_path / "etcd.db"), *flags_for(new), check=False)
    assert done.returncode == 1 and "longer than 511 bytes" in done.stderr, done
    assert not new.data.exists()
    old.stop()


# -- To etcd


def test_moonraft_moves_out(tmp_path):
    """etcdctl saves from Moonraft, etcdutl accepts and restores the file, and etcd starts from it."""
    old = moonraft(tmp_path / "old", flags=accounts.FLAGS).start()
    with old.client() as client:
        fill(client)
        people(client)
        before = everything(client)
        revisions = range(before["revision"] - 60, before["revision"] + 1)
        hashed = hashes(client, revisions)
        path = save(old, tmp_path / "moonraft.db", "--user", "root:" + accounts.password("root"))
    status = json.loads(run([ETCDUTL, "snapshot", "status", path, "-w", "json"]).stdout)
    assert status["revision"] == before["revision"]
    assert status["hash"] == json.loads(offline("status", path, "-w", "json").stdout)["hash"]

    new = etcd(tmp_path / "new")
    run([ETCDUTL, "snapshot", "restore", path, *flags_for(new)])
    new.start()
    with accounts.sign_in(new.address, "root") as client:
        assert everything(client) == before
        assert hashes(client, revisions) == hashed
    check_people(new)
    with accounts.sign_in(new.address, "root") as client:
        client.compact(before["revision"])
        client.call("Maintenance.Defragment")
        after = everything(client)
        path = save(new, tmp_path / "back.db", "--user", "root:" + accounts.password("root"))
    new.terminate()
    old.stop()

    # And in again. What Moonraft wrote into the file for itself no longer counts.
    again = moonraft(tmp_path / "again", flags=accounts.FLAGS)
    offline("restore", path, *flags_for(again))
    again.start()
    with accounts.sign_in(again.address, "root") as client:
        assert everything(client) == after
    again.stop()


def test_etcd_reaches_the_index_of_the_file(tmp_path):
    """After a restore, etcd counts its entries from the beginning. At no index does its data pass for Moonraft's."""
    old = moonraft(tmp_path / "old").start()
    with old.client() as client:
        for number in range(9):
            client.put(b"old/%d" % number, b"")
        last = client.call("Maintenance.Status").raftAppliedIndex
    new = etcd(tmp_path / "new")
    run([ETCDUTL, "snapshot", "restore", save(old, tmp_path / "moonraft.db"), *flags_for(new)])
    old.stop()
    with new.start().client() as client:
        while client.call("Maintenance.Status").raftAppliedIndex <= last:
            revision = client.put(b"new", b"").header.revision
            status = offline("status", save(new, tmp_path / "etcd.db"), "-w", "json")
            assert json.loads(status.stdout)["revision"] == revision
    new.stop()


def test_a_raised_revision_reaches_etcd(tmp_path):
    """After a restore, all records of Moonraft are older than its revision. etcd must not go back."""
    first = moonraft(tmp_path / "first").start()
    with first.client() as client:
        client.put(b"k", b"v")
    path = save(first, tmp_path / "one.db")
    first.stop()
    second = moonraft(tmp_path / "second")
    # A file that only Moonraft has touched is a backup, so its revision is raised as always.
    raised = int(re.search(r"revision (\d+), compacted", offline("restore", path, *flags_for(second)).stdout)[1])
    assert raised > 2
    second.start()
    path = save(second, tmp_path / "two.db")
    second.stop()
    new = etcd(tmp_path / "new")
    run([ETCDUTL, "snapshot", "restore", path, *flags_for(new)])
    new.start()
    with new.client() as client:
        assert client.get(b"k").mod_revision == 2
        assert client.put(b"k", b"w").header.revision == raised + 1
    new.terminate()


def test_both_formats_of_moonraft(tmp_path):
    """moonctl and the offline save choose. What was saved in etcd's format restores to the same."""
    server = moonraft(tmp_path / "node").start()
    with server.client() as client:
        fill(client)
        before = everything(client)
    moonctl = [moonctl_binary(), "--endpoints", server.address, "snapshot", "save"]
    run([*moonctl, tmp_path / "own.db"])
    run([*moonctl, tmp_path / "live.db", "--format", "etcd"])
    assert run([*moonctl, tmp_path / "x.db", "--format", "zip"], check=False).returncode != 0
    server.terminate()
    offline("save", tmp_path / "stopped.db", "--data-dir", server.data, "--format=etcd")
    for name in ("live.db", "stopped.db"):
        assert json.loads(run([ETCDUTL, "snapshot", "status", tmp_path / name, "-w", "json"]).stdout)["revision"] \
            == before["revision"]
    assert run([ETCDUTL, "snapshot", "status", tmp_path / "own.db"], check=False).returncode != 0
    for name in ("own.db", "live.db", "stopped.db"):
        member = moonraft(tmp_path / ("from-" + name))
        offline("restore", tmp_path / name, *flags_for(member), "--bump-revision", "0")
        member.start()
        with member.client() as client:
            assert everything(client) == before
        member.stop()


# -- From a data directory


def test_a_killed_etcd_is_imported_from_its_directory(tmp_path):
    """The database of a killed etcd lacks its last writes. They are in its log, and Moonraft repeats them as etcd does."""
    old = etcd(tmp_path / "old", "n1")
    # By default etcd writes its database ten times a second, and so sometimes just before the kill.
    old.flags += ["--backend-batch-interval", "1h"]
    old.start()
    with old.client() as client:
        fill(client)
        people(client)
        leases = [client.grant(1000).ID for _ in range(3)]
        for number in range(3000):
            client.put(b"late/%d" % (number % 700), b"%d" % number, lease=leases[number % 3])
        client.revoke(leases[0])
        client.delete(b"late/1", b"late/2")
        client.txn(compare=[exists(b"late/5")], success=[put_op(b"late/txn", b"yes")], failure=[put_op(b"late/txn", b"no")])
        client.call("Auth.UserAdd", name="eve", password="late")
        client.call("Auth.UserChangePassword", name="bob", password="new")
        client.call("Auth.RoleGrantPermission", name="ann", perm=accounts.permission(accounts.READ, b"late/", b"late0"))
        last = client.put(b"last", b"word").header.revision
        # etcd 3.5.1 may respond before it has written its log (etcd 14370). A linearizable read waits for that.
        client.get(b"last")
    old.kill()

    new = moonraft(tmp_path / "new", "n1", flags=accounts.FLAGS)
    told = offline("restore", old.data, *flags_for(new)).stdout
    assert "later entries of etcd's log" in told, told

    # etcd itself finds the same at its next start.
    old.start()
    with accounts.sign_in(old.address, "root") as client:
        expected = everything(client)
        hashed = hashes(client, [last, expected["revision"]])
    assert expected["revision"] == last
    busy = offline("restore", old.data, "--data-dir", tmp_path / "busy", check=False)
    assert busy.returncode == 1 and "etcd is running on" in busy.stderr
    old.terminate()

    new.start()
    with accounts.sign_in(new.address, "root") as client:
        assert everything(client) == expected
        assert hashes(client, [last, last]) == hashed
        assert client.call("Auth.Authenticate", name="eve", password="late").token
        assert client.call("Auth.Authenticate", name="bob", password="new").token
    new.stop()


def test_a_stopped_etcd_is_imported_from_its_directory(tmp_path):
    old = etcd(tmp_path / "old").start()
    with old.client() as client:
        fill(client)
        expected = everything(client)
    new = moonraft(tmp_path / "new", "e1")
    old.terminate()
    assert "--bump-revision" not in offline("restore", old.data, *flags_for(new)).stdout
    new.start()
    with new.client() as client:
        assert everything(client) == expected
    new.stop()


def test_members_from_different_directories_reject_each_other(tmp_path):
    """The directories of a stopped cluster are not equal, so members made of them would not be either."""
    directories = []
    for name in ("one", "two"):
        old = etcd(tmp_path / name).start()
        with old.client() as client:
            client.put(b"from", name.encode())
        old.terminate()
        directories.append(old.data)
    members = [moonraft(tmp_path / name, name) for name in ("a", "b")]
    cluster = ",".join("%s=http://127.0.0.1:%d" % (member.name, member.peer_port) for member in members)
    told = [offline("restore", directory, *flags_for(member, cluster)).stdout for directory, member in zip(directories, members)]
    ids = [line.split()[1] for text in told for line in text.splitlines() if line.startswith("cluster")]
    assert len(set(ids)) == 2
    again = moonraft(tmp_path / "again", "a")
    again.peer_port = members[0].peer_port
    assert "cluster  " + ids[0] in offline("restore", directories[0], *flags_for(again, cluster)).stdout


def test_an_etcd_with_a_shorter_log_tells_the_clients_of_moonraft_to_log_in_again(tmp_path):
    old, new = moonraft(tmp_path / "old", flags=accounts.FLAGS).start(), etcd(tmp_path / "new")
    with old.client() as client:
        client.put_all((b"key", b"") for _ in range(100))
        login = accounts.switch_on(client).metadata
    path = save(old, tmp_path / "moonraft.db", "--user", "root:" + accounts.password("root"))
    run([ETCDUTL, "snapshot", "restore", path, *flags_for(new)])
    with new.start().client(metadata=login) as client, refused(*accounts.BAD_TOKEN):
        client.range(b"key", timeout=5)
