"""The archive of backups holds every second, in a directory or a bucket, and a restore returns to any of them
(docs/operating/backups.md).

Method: a test notes what the cluster has at each revision, and compares that with what the archive gives. A running member
merges and deletes objects, so a test stops it before it opens one. Tests/Unit/Modules/Archive has the scenarios that need no process.
"""

import itertools
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time
from datetime import datetime, timezone

import grpc
import pytest

from accounts import FLAGS as CHEAP_HASHES
from archives import Bucket, age_key, archived_keys, await_revision, backup, changes, restored, windows
from backup_files import metric
from cluster import Cluster
from harness import SERVER_BINARY, Server, eventually, free_port, moonctl_binary, run
from production import Production

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]

QUICK = ["--backup.change-interval", "100ms"]


@pytest.fixture
def start(tmp_path):
    servers = []

    def start(location, *flags, env=None):
        servers.append(Server(tmp_path, flags=["--backup.folder", str(location), *QUICK, *flags], env=env).start())
        return servers[-1]

    yield start
    for server in servers:
        server.stop()


@pytest.fixture(scope="module")
def shared_bucket(tmp_path_factory):
    bucket = Bucket(tmp_path_factory.mktemp("bucket"))
    yield bucket
    bucket.close()


@pytest.fixture
def bucket(shared_bucket):
    shared_bucket.fault = lambda *_: None
    shared_bucket.requests.clear()
    return shared_bucket


def everything(client, **fields):
    return {pair.key: pair.value for pair in client.range(b"\0", b"\0", **fields).kvs}


def next_second():
    """Waits for the beginning of a second, and returns it as a point."""
    second = int(time.time()) + 1
    time.sleep(second - time.time() + 0.02)
    return datetime.fromtimestamp(second, timezone.utc).isoformat()


def await_base(server):
    """Waits for the first base backup, so later writes are archived as changes."""
    eventually(lambda: "backup saved" in server.log_text(), 30)
    return server


def archived_put(server, directory, key, value=b"1"):
    revision = server.client().put(key, value).header.revision
    await_revision(revision, directory)
    return revision


# ---- Restoring ----

def test_a_time_is_restored_as_a_data_directory_with_its_leases(start, tmp_path):
    directory = tmp_path / "archive"
    server = await_base(start(directory))
    client = server.client()
    lease = client.grant(600).ID
    client.put(b"leased", b"1", lease=lease)
    client.put(b"kept", b"old")
    moment = next_second()
    client.revoke(lease)
    archived_put(server, directory, b"kept", b"new")

    again = restored(tmp_path / "again", directory, "--to", moment)
    try:
        assert everything(again.client()) == {b"leased": b"1", b"kept": b"old"}
        assert list(again.client().time_to_live(lease, keys=True).keys) == [b"leased"]
        assert again.client().revision() > client.revision(), "revisions never repeat"
    finally:
        again.stop()
    assert "ok, 1 key at revision %d" % client.revision() in backup("verify", directory).stdout


def test_a_drill_restores_the_newest_point_and_leaves_nothing_behind(start, tmp_path):
    directory, scratch = tmp_path / "archive", tmp_path / "scratch"
    scratch.mkdir()
    revision = archived_put(await_base(start(directory)), directory, b"key")
    report = backup("drill", directory, "--max-age", "1h", "--scratch-dir", scratch).stdout
    assert "1 key at revision %d" % revision in report and "as the cluster recorded it" in report and "took" in report
    assert not list(scratch.iterdir())


def test_a_recovered_cluster_serves_and_says_that_it_has_no_backups_until_it_is_allowed(start, tmp_path):
    directory = tmp_path / "archive"
    server = start(directory)
    archived_put(server, directory, b"key")
    old = server.client().range(b"key").header.cluster_id
    server.kill()
    shutil.rmtree(server.data)
    report = backup("restore", *server.command()[1:], "--initial-cluster-token", "recovered").stdout
    header = server.start().client().put(b"later").header
    advice = "backup.allow-cluster to %x" % header.cluster_id
    assert "that of cluster %x" % old in report and advice in report
    eventually(lambda: advice in server.log_text() and metric(server, "moonraft_backup_failing") == 1, 30)
    server.kill()
    server.flags += ["--backup.allow-cluster", "%x" % header.cluster_id]
    server.start()
    await_revision(header.revision, directory)


def test_a_point_can_be_written_as_a_snapshot_for_etcd(start, tmp_path):
    directory = tmp_path / "archive"
    server = await_base(start(directory))
    revision = server.client().put(b"first").header.revision
    archived_put(server, directory, b"second")
    file = tmp_path / "etcd.db"
    backup("restore", directory, "--to", revision, "--output", file, "--format", "etcd")
    assert file.read_bytes()[16:20] == bytes.fromhex("edda0ced"), "the magic number of bbolt"
    assert "1 key, revision %d" % revision in run([SERVER_BINARY, "snapshot", "verify", file]).stdout


def test_a_restore_across_a_gap_names_the_last_good_point_and_leaves_no_data_directory(start, tmp_path):
    directory = tmp_path / "archive"
    server = await_base(start(directory))
    good, *_ = [archived_put(server, directory, key) for key in (b"good", b"lost", b"later")]
    server.kill()
    changes(directory, server)[-2].unlink()
    result = backup("restore", directory, "--data-dir", tmp_path / "new", check=False)
    assert result.returncode != 0 and "--to r%d restores it" % good in result.stderr
    assert not (tmp_path / "new").exists()
    assert archived_keys("r%d" % good, directory) == {b"good": b"1"}
    assert "follow a gap" in backup("list", directory).stderr


def test_users_and_plugins_return_from_an_encrypted_archive_of_the_production_profile(tmp_path):
    directory, key = tmp_path / "archive", tmp_path / "key"
    flags = ["--backup.folder", directory, "--backup.recipients", age_key(key), *QUICK]
    with Production(tmp_path / "cluster", list(map(str, flags))) as production:
        production.start()
        production.follower().kill()
        with production.leader().client() as root:
            for number in range(20):
                root.put(b"/policy/json/%d" % number, b"{}")
            await_revision(root.revision(), directory)
    assert "ok up to" in backup("verify", directory, "--all", "--identity", key).stdout
    (tmp_path / "again").mkdir()
    again = Server(tmp_path / "again", flags=CHEAP_HASHES)
    backup("restore", directory, "--identity", key, *again.command()[1:])
    again.spawn()
    try:
        def ctl(*arguments):
            return run([moonctl_binary(), *again.ctl_flags, *production.members[0].ctl_flags[-2:], *arguments], check=False)
        eventually(lambda: ctl("get", "/policy/json/19", "--print-value-only").stdout == "{}\n", 40, 0.2)
        eventually(lambda: "key-validation" in ctl("put", "/policy/json/bad", "{").stderr, 40, 0.2)
    finally:
        again.stop()


# ---- Encryption ----

def test_age_reads_the_archive_and_a_member_cannot(start, tmp_path):
    directory, keys = tmp_path / "archive", [tmp_path / name for name in ("ann", "bob", "stranger")]
    ann, bob, _ = map(age_key, keys)
    server = await_base(start(directory, "--backup.recipients", "%s,%s" % (ann, bob)))
    server.client().put(b"large", os.urandom(200_000))
    archived_put(server, directory, b"secret-key", b"secret-value")
    server.kill()
    assert not any(b"secret-" in file.read_bytes() for file in directory.rglob("*.age"))
    assert "--identity" in backup("verify", directory, check=False).stderr
    assert "none of the given identities" in backup("verify", directory, "--identity", keys[2], check=False).stderr
    saved = tmp_path / "saved"
    saved.write_text(keys[0].read_text().replace("\n", " \r\n"), encoding="utf-8-sig")
    assert ": ok, " in backup("verify", directory, "--identity", saved).stdout
    saved.write_text(keys[0].read_text(), encoding="utf-16")
    assert "line 1 is not UTF-8 text" in backup("verify", directory, "--identity", saved, check=False).stderr
    for key in keys[:2]:
        assert archived_keys("newest", directory, "--identity", key)[b"secret-key"] == b"secret-value"
        frames = run(["age", "--decrypt", "--identity", key, changes(directory, server)[-1]], text=False).stdout
        assert b"secret-value" in run(["zstd", "--decompress"], stdin=frames, text=False).stdout
    run(["age", "--decrypt", "--identity", keys[0], "--output", tmp_path / "plain.db", next(directory.glob("*.db.age"))])
    run([SERVER_BINARY, "snapshot", "verify", tmp_path / "plain.db"])


def test_a_saved_snapshot_is_encrypted_and_a_file_that_age_has_encrypted_is_restored(start, tmp_path):
    server, key = start(tmp_path / "archive"), tmp_path / "key"
    recipient = age_key(key)
    server.client().put(b"key", os.urandom(300_000))
    saved, plain, again = (tmp_path / name for name in ("saved.age", "plain.db", "again.age"))
    run([moonctl_binary(), *server.ctl_flags, "snapshot", "save", saved, "--recipient", recipient])
    assert "is encrypted" in run([SERVER_BINARY, "snapshot", "verify", saved], check=False).stderr
    run(["age", "--decrypt", "--identity", key, "--output", plain, saved])
    run(["age", "--recipient", age_key(tmp_path / "other"), "--recipient", recipient, "--output", again, plain])
    assert archived_keys("newest", again, "--identity", key) == everything(server.client())


@pytest.mark.parametrize("flags, message", [
    (["--backup.recipients", "age1nonsense"], "not a public X25519 key"),
    (["--backup.recipients", "AGE-SECRET-KEY-1HIDDEN"], "not the secret one"),
    (["--backup.allow-cluster", "production"], "a cluster id in hexadecimal"),
    (["--backup.folder", "gs://bucket"], "neither a directory nor s3://"),
    (["--backup.folder", "s3://bucket", "--backup.s3-endpoint", "minio:9000"], "must be http://")])
def test_wrong_settings_are_rejected(flags, message):
    result = run([SERVER_BINARY, "check", *flags], check=False)
    assert result.returncode != 0 and message in result.stderr and "HIDDEN" not in result.stderr


# ---- Keeping the archive in order ----

def test_a_member_archives_its_last_changes_when_it_stops(start, tmp_path):
    directory = tmp_path / "archive"
    server = await_base(start(directory, "--backup.change-interval", "1m"))
    server.client().put(b"last", b"1")
    assert server.terminate() == 0
    assert archived_keys("newest", directory) == {b"last": b"1"}


def test_an_undo_does_not_take_the_archive_of_another_cluster_unasked(start, tmp_path):
    directory = tmp_path / "archive"
    archived_put(start(directory), directory, b"key")
    (tmp_path / "other").mkdir()
    other = Server(tmp_path / "other").start()
    try:
        command = [moonctl_binary(), *other.ctl_flags, "undo", "", "--to", "newest", "--from", directory, "--yes"]
        assert "--other-cluster" in run(command, check=False).stderr and not everything(other.client())
        run([*command, "--other-cluster"])
        assert everything(other.client()) == {b"key": b"1"}
    finally:
        other.stop()


@pytest.mark.long
def test_a_cluster_on_an_old_copy_of_its_disk_begins_another_history(start, tmp_path):
    directory = tmp_path / "archive"
    server = start(directory)
    archived_put(server, directory, b"common")
    server.terminate()
    shutil.copytree(server.data, tmp_path / "copy")
    server.start()
    archived_put(server, directory, b"first")
    server.terminate()
    shutil.rmtree(server.data)
    (tmp_path / "copy").rename(server.data)
    server.start().client().put(b"second", b"1")
    eventually(lambda: [last for _, last in windows(directory)] == [3, 3], 30)

    assert "--history" in backup("verify", directory, check=False).stderr
    histories = [line.split()[0] for line in backup("list", directory).stdout.splitlines()[1:]]
    found = [sorted(archived_keys("newest", directory, "--history", history)) for history in histories]
    assert sorted(found) == [[b"common", b"first"], [b"common", b"second"]]


def test_a_member_that_returns_by_snapshot_takes_over_without_a_gap(tmp_path):
    """It skipped the entries between the stand-in's last upload and its snapshot, although the stand-in still had them."""
    directory = tmp_path / "archive"
    flags = ["--backup.folder", str(directory), "--backup.change-interval", "3s", "--limits.memory", "64MiB"]
    with Cluster(tmp_path, 3, flags) as cluster:
        cluster.start()
        leader = cluster.wait_leader()
        await_revision(1, directory)
        first = eventually(lambda: next((member for member in cluster.list() if "backup saved" in member.log_text()), None))
        first.kill()
        # Each round fits into the log's 8 MiB, but all of them do not.
        for _ in range(4):
            for _ in range(3):
                revision = leader.client.put(b"large", bytes(1 << 20)).header.revision
            await_revision(revision, directory)
        first.spawn()
        eventually(lambda: leader.client.put(b"key") and "snapshot received" in first.log_text(), 60)
        # The leader names the member that has returned.
        next(member for member in cluster.followers() if member is not first).kill()
        revision = eventually(lambda: leader.client.put(b"last"), 30).header.revision
        await_revision(revision, directory)
        assert windows(directory) == [(1, revision)] and "has a gap" not in first.log_text()


def test_the_leader_names_another_writer_and_an_idle_cluster_comes_to_rest(tmp_path):
    directory = tmp_path / "archive"
    with Cluster(tmp_path, 3, ["--backup.folder", str(directory), *QUICK]) as cluster:
        leader = cluster.start().wait_leader()
        await_revision(1, directory)
        for number in range(2):
            writer = max(cluster.followers(), key=lambda member: metric(member, "moonraft_backup_change_bytes_total"))
            writer.kill()
            revision = leader.client.put(b"key", b"%d" % number).header.revision
            await_revision(revision, directory)
            writer.spawn()
            written = time.time()
            eventually(lambda: writer.status() and min(
                metric(member, "moonraft_backup_restorable_timestamp_seconds") for member in cluster.list()) > written + 1, 40)
        assert windows(directory) == [(1, revision)]


def test_a_forced_member_begins_a_history_that_can_be_restored(tmp_path):
    directory = tmp_path / "archive"
    with Cluster(tmp_path, 3, ["--backup.folder", str(directory), *QUICK]) as cluster:
        cluster.start()
        survivor = cluster.wait_leader()
        await_revision(survivor.client.put(b"before", b"1").header.revision, directory)
        # The archive takes a forced member for a copy unless it knows its address.
        eventually(lambda: len(list(directory.glob("moonraft-address-*.txt"))) == 3, 30)
        for member in cluster.list():
            member.kill()
        survivor.flags = ["--force-new-cluster"]
        survivor.spawn()
        eventually(survivor.status, 30)
        await_revision(survivor.client.put(b"after", b"1").header.revision, directory)
    assert backup("verify", directory, "--all").stdout.count("ok up to") >= 2


@pytest.mark.parametrize("flags", [[], ["--force-new-cluster"]], ids=["as it is", "forced"])
def test_a_copied_data_directory_stays_out_of_the_archive_until_it_is_allowed(start, tmp_path, flags):
    directory = tmp_path / "archive"
    original = start(directory)
    archived_put(original, directory, b"key")
    original.stop()
    objects = sorted(directory.iterdir())
    (tmp_path / "copy").mkdir()
    copy = Server(tmp_path / "copy", name="copy" if flags else "m1", flags=[*original.flags, *flags])
    shutil.copytree(original.data, copy.data)
    with copy.start().client() as client:
        client.put(b"test")
    permission = eventually(lambda: re.search(r"allow-cluster to (\w+) if the cluster has moved", copy.log_text()))[1]
    copy.stop()
    assert sorted(directory.iterdir()) == objects

    copy.flags += ["--backup.allow-cluster", permission]
    archived_put(copy.start(), directory, b"moved")
    copy.stop()


def test_a_member_whose_peer_url_was_updated_goes_on_with_its_backups(start, tmp_path):
    directory = tmp_path / "archive"
    server = start(directory)
    archived_put(server, directory, b"key")
    server.peer_port = free_port()
    with server.client() as client:
        client.call("Cluster.MemberUpdate", ID=server.status().header.member_id, peerURLs=[f"http://127.0.0.1:{server.peer_port}"])
    server.stop()
    archived_put(server.start(), directory, b"moved")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_an_interrupted_restore_leaves_no_decrypted_database(start, tmp_path, number):
    directory, scratch = tmp_path / "archive", tmp_path / "scratch"
    server = await_base(start(directory, "--backup.recipients", age_key(tmp_path / "key")))
    archived_put(server, directory, b"key")
    server.stop()
    # The restore hangs in this object, after it has decrypted the base backup.
    last = changes(directory, server)[-1]
    last.unlink()
    os.mkfifo(last)
    scratch.mkdir()
    restore = subprocess.Popen(["env", "--default-signal", SERVER_BINARY, "backup", "restore", directory, "--identity", tmp_path / "key",
                                "--scratch-dir", scratch, "--output", scratch / "restored.db"])
    try:
        eventually(lambda: list(scratch.glob("*/*")))
        restore.send_signal(number)
        assert restore.wait(30) == -number and list(scratch.iterdir()) == []
    finally:
        restore.kill()


def test_top_shows_the_age_of_the_archive_and_that_it_fails(start, tmp_path):
    directory = tmp_path / "archive"
    server = start(directory)
    archived_put(server, directory, b"key")

    def top():
        return run([moonctl_binary(), *server.ctl_flags, "top", "--once"]).stdout
    eventually(lambda: metric(server, "moonraft_backup_restorable_timestamp_seconds") > time.time() - 3, 20)
    # The member's last sample can be older than its metrics.
    eventually(lambda: "Backups: the newest restorable point is" in top())
    assert "they fail" not in top()
    eventually(lambda: ", the oldest " in top() and "; proven " in top(), 20)
    # The pause keeps the member from making the directory again.
    server.signal(signal.SIGSTOP)
    directory.rename(tmp_path / "gone")
    directory.write_text("")
    server.signal(signal.SIGCONT)
    server.client().put(b"key")
    stuck = time.time()
    eventually(lambda: "they fail on m1" in top(), 30)
    assert metric(server, "moonraft_backup_restorable_timestamp_seconds") <= stuck


def test_the_archive_of_most_members_gets_the_backups_also_if_the_writer_moves_to_another_folder(tmp_path):
    directory = tmp_path / "archive"
    with Cluster(tmp_path, 3, ["--backup.folder", str(directory), *QUICK]) as cluster:
        leader = cluster.start().wait_leader()
        writer = eventually(lambda: next((member for member in cluster.list() if "backup saved" in member.log_text()), None), 30)
        other = next(member for member in cluster.followers() if member is not writer)
        # The first backup needs only two votes. Only the log shows the record that has all three.
        votes = re.compile(b".{1,100}".join([re.escape(bytes(directory))] * 3), re.DOTALL)
        eventually(lambda: any(votes.search(file.read_bytes()) for file in writer.data.glob("member/wal/*.wal")), 30)
        writer.kill()
        writer.flags = ["--backup.folder", str(tmp_path / "stray")]
        writer.spawn()
        eventually(writer.status, 30)
        # The leader would now name the only follower.
        other.kill()
        await_revision(eventually(lambda: leader.client.put(b"key"), 30).header.revision, directory)
        assert not list(tmp_path.glob("stray/*.db")) and metric(writer, "moonraft_backup_restorable_timestamp_seconds") == 0


def test_members_without_a_folder_leave_the_archive_to_the_one_that_has_it(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        cluster.list()[0].flags = ["--backup.folder", str(tmp_path / "archive"), *QUICK]
        await_revision(cluster.start().wait_leader().client.put(b"key").header.revision, tmp_path / "archive")


@pytest.mark.long
def test_members_whose_folders_are_not_shared_report_that_they_get_no_backups(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        for member in cluster.list():
            member.flags = ["--backup.folder", str(member.directory / "archive"), *QUICK]
        cluster.start().wait_leader()
        eventually(lambda: sum("uses another place" in member.log_text() for member in cluster.list()) == 2, 60)
        for member in cluster.list():
            has_window = metric(member, "moonraft_backup_restorable_timestamp_seconds") > 0
            assert has_window == bool(windows(member.directory / "archive")) != metric(member, "moonraft_backup_failing")


# ---- Buckets ----

def test_credentials_may_have_a_byte_order_mark_and_another_encoding_does_not_lead_to_a_role(bucket, tmp_path):
    file, profile = tmp_path / "credentials", "[default]\r\naws_access_key_id = saved\r\naws_secret_access_key = s\r\n"
    variables = {**bucket.variables, "AWS_ACCESS_KEY_ID": "", "AWS_SHARED_CREDENTIALS_FILE": str(file),
                 "AWS_EC2_METADATA_DISABLED": "", "AWS_EC2_METADATA_SERVICE_ENDPOINT": bucket.variables["AWS_ENDPOINT_URL"]}
    file.write_text(profile, encoding="utf-8-sig")
    backup("list", "s3://backups/saved", variables=variables, check=False)
    assert "Credential=saved/" in bucket.requests[-1][2]["Authorization"]
    file.write_text(profile, encoding="utf-16")
    assert "line 1 is not UTF-8 text" in backup("list", "s3://backups/saved", variables=variables, check=False).stderr


def test_a_large_base_backup_goes_to_a_bucket_in_parts_with_credentials_that_rotate(start, bucket, tmp_path):
    location, file = "s3://backups/large/with space+plus", tmp_path / "credentials"
    profile = "[other]\naws_access_key_id = wrong\n[default]\naws_access_key_id = %s\naws_secret_access_key = s\n"
    file.write_text(profile % "old")
    server = start(location, "--backup.change-interval", "0", "--backup.interval", "2s", "--backup.keep", "2",
                   env={**bucket.variables, "AWS_ACCESS_KEY_ID": "", "AWS_SHARED_CREDENTIALS_FILE": str(file)})
    for number in range(18):
        revision = server.client().put(b"%d" % number, os.urandom(1 << 20)).header.revision
    file.write_text(profile % "new")
    await_revision(revision, location, variables=bucket.variables)
    expected = everything(server.client())
    server.kill()
    assert archived_keys("newest", location, variables=bucket.variables) == expected
    signers = {headers["Authorization"].split("=")[1].split("/")[0] for _, path, headers in bucket.requests if "partNumber=3" in path}
    assert "new" in signers and len(bucket.names("large/")) <= 4


def test_apply_rejects_a_new_bucket_that_takes_no_object_but_not_a_change_for_the_present_one(start, bucket, tmp_path):
    server = start(tmp_path / "archive", env=bucket.variables)

    def apply(text=""):
        (tmp_path / "applied.toml").write_text("backup.folder = 's3://backups/applied'\n" + text)
        return run([moonctl_binary(), *server.ctl_flags, "config", "apply", tmp_path / "applied.toml"], check=False)

    def reject_uploads(method, _):
        return 403 if method == "PUT" else None
    bucket.fault = reject_uploads
    assert "rejects the settings: PUT of s3://backups/applied/" in apply().stderr
    bucket.fault = lambda *_: None
    assert apply().returncode == 0 and not bucket.names("applied/moonraft-trial")
    bucket.fault = reject_uploads
    assert "Version 2" in apply("backup.keep = 30").stdout


def test_a_web_identity_token_gets_the_credentials(start, bucket, tmp_path):
    (tmp_path / "token").write_text("a.token.of.kubernetes\n")
    server = start("s3://backups/web", env={
        **bucket.variables, "AWS_ACCESS_KEY_ID": "", "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token"),
        "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/backups", "AWS_ENDPOINT_URL_STS": bucket.direct})
    await_revision(server.client().put(b"key").header.revision, "s3://backups/web", variables=bucket.variables)
    uploads = [headers for method, _, headers in bucket.requests if method == "PUT"]
    assert uploads and all(headers["x-amz-security-token"] for headers in uploads)


@pytest.mark.long
def test_a_bucket_that_hangs_delays_no_write_and_a_gap_gets_a_new_base_backup(start, bucket):
    location, is_back = "s3://backups/gap", threading.Event()
    server = start(location, "--limits.memory", "64MiB", env=bucket.variables)
    client = server.client()
    await_revision(client.put(b"before", b"1").header.revision, location, variables=bucket.variables)
    bucket.fault = lambda *_: None if is_back.is_set() else is_back.wait() and 503
    for _ in range(30):
        last = client.put(b"large", os.urandom(1 << 20), timeout=10).header.revision
    is_back.set()
    await_revision(last, location, variables=bucket.variables)
    (_, end), (begin, _) = windows(location, variables=bucket.variables)
    inside = backup("verify", location, "--to", begin - 1, variables=bucket.variables, check=False)
    assert "has a gap" in inside.stderr and "--to r%d restores it" % end in inside.stderr
    assert "has a gap" in server.log_text()


def test_a_member_that_stops_while_the_bucket_hangs_warns_about_its_last_changes(start, bucket):
    location, is_back = "s3://backups/stop", threading.Event()
    server = start(location, env=bucket.variables)
    client = server.client()
    await_revision(client.put(b"before").header.revision, location, variables=bucket.variables)
    bucket.fault = lambda *_: is_back.wait(120) and 503
    client.put(b"last")
    assert server.terminate() == 0
    is_back.set()
    assert "the last changes may not be archived" in server.log_text()


@pytest.mark.long
def test_the_last_member_to_stop_does_not_warn_about_changes_that_another_has_archived(tmp_path):
    with Cluster(tmp_path, 3, ["--backup.folder", str(tmp_path / "archive"), *QUICK]) as cluster:
        leader = cluster.start().wait_leader()
        leader.client.put(b"last")
        written = time.time()
        eventually(lambda: metric(leader, "moonraft_backup_restorable_timestamp_seconds") > written + 1, 30)
        for follower in cluster.followers():
            follower.kill()
        eventually(lambda: metric(leader, "etcd_server_has_leader") == 0, 60)
        assert leader.terminate() == 0
        assert "the last changes" not in leader.log_text()


@pytest.mark.long
def test_random_points_are_exact_after_kills_and_failures_and_the_loss_of_all_members(tmp_path, bucket, monkeypatch):
    rounds, points = 12, 100
    location, key, chance = "s3://backups/faults-%d" % rounds, tmp_path / "key", random.Random(1)
    for name, value in bucket.variables.items():
        monkeypatch.setenv(name, value)
    flags = ["--backup.folder", location, "--backup.recipients", age_key(key), "--backup.interval", "8s", "--backup.keep", "100"]
    acknowledged, is_over = [], threading.Event()

    def write(members):
        for number in itertools.count():
            if is_over.wait(0.005):
                return
            client, name = chance.choice(members).client, b"key/%d" % chance.randrange(50)
            try:
                reply = client.delete(name, timeout=1) if number % 5 == 0 else client.put(name, b"%d" % number, timeout=1)
                acknowledged.append((time.time(), reply.header.revision))
            except grpc.RpcError:
                pass

    def await_writes(count):
        wanted = len(acknowledged) + count
        eventually(lambda: len(acknowledged) >= wanted, 60)

    with Cluster(tmp_path, 3, flags) as cluster:
        cluster.start()
        cluster.wait_leader()
        await_revision(1, location)
        writer = threading.Thread(target=write, args=(cluster.list(),), daemon=True)
        writer.start()
        for number in range(rounds):
            bucket.fault = lambda *_: 500 if chance.random() < 0.3 else None
            victim = cluster.wait_leader() if number % 2 else chance.choice(cluster.followers())
            victim.kill()
            await_writes(150)
            victim.spawn()
            bucket.fault = lambda *_: None
            await_writes(150)
        leader = cluster.wait_leader()
        revisions = chance.sample(range(2, leader.client.revision()), points)
        expected = {revision: everything(leader.client, revision=revision) for revision in revisions}
        await_revision(leader.client.revision(), location)
        await_writes(300)
        destroyed = time.time()
        for member in cluster.list():
            member.kill()
        is_over.set()
        writer.join()

    (_, newest), *later = windows(location)
    # A base backup from the last second can be ahead of the changes. No changes may follow a gap.
    assert len(later) <= 1 and all(first == last for first, last in later), "\n".join(bucket.names("faults-"))
    lost = destroyed - min((when for when, revision in acknowledged if revision > newest), default=destroyed)
    print("lost %.2f s of writes" % lost)
    # The interval is 1 s. The rest is for a machine that other tests keep busy.
    assert lost < 5
    for revision, keys in expected.items():
        assert archived_keys(revision, location, "--identity", key) == keys, revision
    backup("verify", location, "--all", "--identity", key)
