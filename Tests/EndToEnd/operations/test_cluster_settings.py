"""Settings change while the members run, and no value is ignored in silence (docs/operating/cluster.md).

Tests/Unit/Modules/ReplicatedSettings has the rules. These tests observe their effects.
"""

import json
import os
import signal

import grpc
import pytest

from archives import age_key, archived_keys, await_revision
from backup_files import metric
from cluster import Cluster
from harness import ROOT, SERVER_BINARY, Server, eventually, failure, moonctl_binary, put_op, refused, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


def ctl(member, *arguments, check=True):
    return run([moonctl_binary(), "--endpoints", member.address, *arguments], check=check, timeout=40)


def apply(member, text, *flags, command="apply", check=True):
    file = member.directory / "applied.toml"
    file.write_text(text)
    return ctl(member, "config", command, file, *flags, check=check)


def findings(member):
    return " ".join(ctl(member, "doctor", check=False).stdout.split())


def quota(member):
    return metric(member, "etcd_server_quota_backend_bytes")


@pytest.fixture
def start(tmp_path):
    servers = []

    def start(text=""):
        file = tmp_path / "node.toml"
        file.write_text(text)
        servers.append(Server(tmp_path, flags=["--config", str(file)]))
        return servers[-1].start(), file

    yield start
    for server in servers:
        server.stop()


def test_quota_limits_and_compaction_change_on_all_members_and_roll_back(tmp_path):
    with Cluster(tmp_path, 3, ["--quota-backend-bytes", str(1 << 20)]) as cluster:
        cluster.start()
        leader = cluster.wait_leader()
        follower, absent = cluster.followers()
        absent.kill()
        text = "storage.quota = '64MiB'\nlimits.max-txn-ops = 1\ncompaction.auto-retention = '1s'"
        assert 'storage.quota: "1MiB" -> "64MiB"' in apply(follower, text, command="diff").stdout
        assert quota(leader) == 1 << 20
        assert absent.name + " has not checked" in apply(follower, text, "-m", "more room").stderr

        client = follower.client
        first = client.put(b"large", bytes(1_200_000)).header.revision
        client.delete(b"large")
        with refused("INVALID_ARGUMENT"):
            client.txn(success=[put_op(b"a"), put_op(b"b")])
        eventually(lambda: metric(follower, "etcd_debugging_mvcc_compact_revision") > first)
        absent.spawn()
        eventually(absent.status, 30)
        eventually(lambda: quota(absent) == 64 << 20)
        assert apply(absent, text, command="diff").stdout == "No value changes.\n"

        apply(leader, "storage.quota = '32MiB'")
        client.txn(success=[put_op(b"a"), put_op(b"b")])
        assert "can delete history" in ctl(leader, "config", "rollback", check=False).stderr
        ctl(leader, "config", "rollback", "--force")
        assert [quota(member) for member in cluster.list()] == [64 << 20] * 3
        history = json.loads(ctl(absent, "config", "history", "-w", "json").stdout)
        assert [version["message"] for version in history] == ["more room", "", "rollback to version 1"]


def test_doctor_sees_no_difference_right_after_an_apply(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        leader = cluster.start().wait_leader()
        for size in range(1, 6):
            apply(leader, "storage.quota = '%dGiB'" % size)
            assert "storage.quota differs" not in findings(leader)


def test_backups_begin_and_become_encrypted_and_a_restored_copy_leaves_them_alone(start, tmp_path):
    member, _ = start()
    archive, key = tmp_path / "archive", tmp_path / "key"
    assert "rejects" in apply(member, "backup.folder = 'not/mounted'", check=False).stderr
    plain = "storage.quota = '64MiB'\nbackup.folder = 'archive'\nbackup.change-interval = '100ms'\n"
    apply(member, plain)
    eventually(lambda: list(archive.glob("*.db")))
    apply(member, plain + "backup.recipients = ['%s']" % age_key(key))
    revision = member.client().put(b"secret", b"1").header.revision
    eventually(lambda: list(archive.glob("*.db.age")))
    await_revision(revision, archive)
    assert "no longer be encrypted" in ctl(member, "config", "rollback", check=False).stderr
    assert "the archive is encrypted" in ctl(member, "config", "rollback", "--force", check=False).stderr
    ctl(member, "snapshot", "save", tmp_path / "saved.db")
    member.stop()
    assert archived_keys("newest", archive, "--identity", key) == {b"secret": b"1"}

    (tmp_path / "copy").mkdir()
    copy = Server(tmp_path / "copy")
    run([SERVER_BINARY, "snapshot", "restore", tmp_path / "saved.db", *copy.command()[1:]])
    try:
        assert quota(copy.start()) == 64 << 20
        assert "default" in ctl(copy, "config", "show", "backup.folder").stdout
        assert "The restored data has other values" in findings(copy)
    finally:
        copy.stop()


def test_a_reload_applies_what_it_can_and_names_the_rest(start):
    member, file = start("storage.quota = '2GiB'")
    file.write_text("storage.quota = '8GiB'\nraft.pre-vote = false")
    member.process.send_signal(signal.SIGHUP)
    eventually(lambda: quota(member) == 8 << 30 and "waits for a restart" in member.log_text())
    shown = ctl(member, "config", "show").stdout
    assert "node.toml:1:17" in shown and "raft.pre-vote = false waits for a restart" in shown
    eventually(lambda: "raft.pre-vote has changed in the file" in findings(member))
    file.write_text("storage.quota = ")
    member.process.send_signal(signal.SIGHUP)
    eventually(lambda: "a restart would fail" in findings(member))
    assert quota(member) == 8 << 30


def test_a_new_weight_gives_the_next_request_its_class(start):
    member, _ = start()
    client = member.client()
    client.put(b"/events/a", bytes(1_000_000))
    apply(member, "fairness.prefix-weights = ['/events/=0.5']\nlimits.max-txn-steps = 1\nlimits.max-txn-ops = 1")
    # A rejection shows the class.
    assert "limits.max-txn-steps" in failure(client.txn, success=[put_op(b"/events/a", ignore_value=True)])[1]
    assert metric(member, 'moonraft_client_rejections_total{.*class="/events/".*}') == 1


def test_a_change_is_audited(start):
    member, _ = start("plugins.folder = '%s'\n[[plugin]]\nname = 'audit-log'" % (ROOT / "plugins"))
    apply(member, "limits.max-txn-ops = 5")
    eventually(lambda: "limits.max-txn-ops: unset -> 5" in ctl(member, "audit", "--rpc=config_apply", "-w", "json").stdout)


def test_one_member_with_an_old_file_does_no_harm(tmp_path):
    archive = tmp_path / "archive"
    with Cluster(tmp_path, 3, ["--backup.folder", str(archive), "--backup.interval=1s", "--backup.every-member"]) as cluster:
        odd, *others = cluster.list()
        odd.flags = [*odd.flags, "--backup.keep=1"]
        recipient = age_key(tmp_path / "key")
        for member in others:
            member.flags = [*member.flags, "--backup.recipients", recipient]
        cluster.start()
        eventually(lambda: all(metric(member, "moonraft_backup_successes_total") >= 2 for member in others), 30)
        assert metric(odd, "moonraft_backup_successes_total") == 0 and not list(archive.glob("*.db"))
        assert "backup.recipients differs" in findings(odd)


def test_a_member_uses_its_own_file_until_settings_are_applied_and_doctor_names_the_differences(tmp_path):
    own = {"storage.quota": "64MiB", "compaction.auto-retention": "7h", "compaction.quota-percent": "70", "compaction.quota-retention": "7"}
    with Cluster(tmp_path, 3) as cluster:
        odd, other, _ = cluster.list()
        odd.flags = [*odd.flags, *("--%s=%s" % each for each in own.items())]
        cluster.start().wait_leader()
        text = findings(other)
        assert [key for key in own if key + " differs" not in text] == []
        assert (quota(odd), quota(other)) == (64 << 20, 2 << 30)
        apply(other, "storage.quota = '1GiB'")
        assert quota(odd) == 1 << 30 and "storage.quota differs" not in findings(other)


@pytest.mark.long
def test_the_preferred_member_takes_over(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.start()
        leader, preferred = cluster.wait_leader(), cluster.followers()[0]
        assert "no member has this name" in apply(leader, "cluster.preferred-leader = 'typo'", check=False).stderr
        apply(leader, "cluster.preferred-leader = '%s'" % preferred.name)
        eventually(lambda: cluster.wait_leader() is preferred, 120, 0.5)


@pytest.mark.long
def test_a_member_gets_the_settings_with_a_snapshot(tmp_path):
    with Cluster(tmp_path, 3, ["--snapshot-count=10", "--snapshot-catchup-entries=1"]) as cluster:
        cluster.start()
        leader, (absent, other) = cluster.wait_leader(), cluster.followers()
        absent.kill()
        apply(leader, "storage.quota = '64MiB'")
        client = leader.client
        for _ in range(300):
            client.put(b"k", bytes(10_000))
        # A leader keeps the entries for a member that it has recently heard from, but a follower does not.
        client.call("Maintenance.MoveLeader", targetID=other.id)
        absent.spawn()
        eventually(absent.status, 30)
        eventually(lambda: quota(absent) == 64 << 20 and "snapshot received" in absent.log_text())


def test_a_raised_quota_ends_the_alarm_only_if_the_data_fits(start):
    member, _ = start("storage.quota = '4MiB'")
    client = member.client()
    with refused("RESOURCE_EXHAUSTED"):
        for number in range(20):
            client.put(b"%d" % number, os.urandom(400_000))
    eventually(lambda: "NOSPACE" in ctl(member, "alarm", "list").stdout)
    assert "alarm disarm" in apply(member, "limits.max-txn-ops = 5").stderr
    short = apply(member, "storage.quota = '3MiB'", "--force", check=False)
    assert short.returncode == 1 and "NOSPACE still rejects writes" in short.stderr
    assert "disarmed" in apply(member, "storage.quota = '16MiB'").stderr
    client.put(b"after")


def test_a_raised_quota_does_not_disarm_the_alarm_of_a_full_key_index(start):
    member, _ = start("limits.memory = '128MiB'")
    client = member.client()
    # Only short keys may take the last quarter of the index.
    for count, size in ((1, 500_000), (128, 1000)):
        with pytest.raises(grpc.RpcError):
            for _ in range(1000):
                client.txn(success=[put_op(os.urandom(size), b"") for _ in range(count)])
    eventually(lambda: "NOSPACE" in ctl(member, "alarm", "list").stdout)
    result = apply(member, "storage.quota = '4GiB'", check=False)
    assert result.returncode == 1 and "limits.memory" in result.stderr
    assert "NOSPACE" in ctl(member, "alarm", "list").stdout
