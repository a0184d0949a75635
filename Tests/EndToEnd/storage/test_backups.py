"""Backups that a cluster makes by itself.

Method: backups every second into a directory, read back with the commands that an operator would use.
"""

import json
import os
import signal
import time

import pytest

import faultfs
from backup_files import backups, flags, metric, revision
from cluster import Cluster
from harness import SERVER_BINARY, Server, eventually, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]


def lines(server, message):
    return [line for line in map(json.loads, filter(lambda text: text[:1] == "{", server.log_text().splitlines()))
            if line["msg"] == message]


def end_between_backups(server, directory, condition):
    """Ends the server when it has three backups that meet the condition, and no other one is in progress. Returns them.

    The server is paused for each look, or it would replace the files while they are read.
    """
    def look():
        server.signal(signal.SIGSTOP)
        kept = backups(directory)
        if len(kept) == 3 and not list(directory.glob("*.part")) and condition(kept):
            server.kill()
            return kept
        server.signal(signal.SIGCONT)
    return eventually(look, 40, 0.3)


@pytest.fixture
def start(tmp_path):
    servers = []

    def make(*arguments):
        servers.append(Server(tmp_path, flags=arguments).start())
        return servers[-1]

    yield make
    for server in servers:
        server.stop()


def test_backups_follow_each_other_and_the_last_ones_stay_and_can_be_restored(start, tmp_path):
    directory = tmp_path / "backups"
    server = start(*flags(directory))
    client = server.client()
    client.put(b"first", b"1")
    eventually(lambda: metric(server, "moonraft_backup_successes_total") >= 2, 20)
    client.put(b"last", b"2")
    made = metric(server, "moonraft_backup_successes_total")
    eventually(lambda: metric(server, "moonraft_backup_successes_total") >= made + 2, 20)
    assert metric(server, "moonraft_backup_last_success_timestamp_seconds") > time.time() - 60

    kept = end_between_backups(server, directory, lambda kept: str(kept[-1]) in server.log_text())
    assert all(file.stat().st_mode & 0o777 == 0o600 for file in kept)
    assert "2 keys" in run([SERVER_BINARY, "snapshot", "verify", str(kept[-1])]).stdout
    saved = lines(server, "backup saved")
    assert saved[-1]["file"] == str(kept[-1]) and saved[-1]["removed-backups"] == 1

    server.data.rename(tmp_path / "lost")
    run([SERVER_BINARY, "snapshot", "restore", kept[-1], *server.command()[1:]])
    assert [pair.value for pair in server.start().client().range(b"\0", b"\0").kvs] == [b"1", b"2"]
    [warning] = eventually(lambda: lines(server, "backups of other data"), 30)
    assert warning["count"] == 3 and warning["newest"] in {file.name for file in kept}


def test_a_directory_that_hangs_is_reported_and_later_backups_work(tmp_path):
    directory, disk = tmp_path / "far-away", faultfs.Control(tmp_path / "faultfs")
    disk.journals = False
    disk.slow(3600, place="far-away")
    server = Server(tmp_path, flags=flags(directory, 3, "1s", "--storage.reader-timeout", "1s"), env=disk.environment())
    try:
        server.start()
        failed = eventually(lambda: lines(server, "backup failed"), 30)
        assert "has not responded for 1 s" in failed[0]["reason"] and not backups(directory)
        # The thread of the first attempt still hangs.
        disk.clear()
        eventually(lambda: backups(directory), 30)
    finally:
        server.stop()


def test_a_failure_is_reported_and_costs_no_good_backup(start, tmp_path):
    directory = tmp_path / "mount/backups"
    server = start(*flags(directory, 1))
    eventually(lambda: metric(server, "moonraft_backup_failures_total") >= 1)
    assert "No such file or directory" in eventually(lambda: lines(server, "backup failed"))[0]["reason"]
    assert metric(server, "moonraft_backup_last_success_timestamp_seconds") == 0
    directory.parent.mkdir()
    eventually(lambda: backups(directory), 30)
    server.stop()

    good = backups(directory)
    directory.rename(tmp_path / "kept")
    directory.write_text("a file where the folder was")
    server.start()
    eventually(lambda: metric(server, "moonraft_backup_failures_total") >= 1)
    assert (tmp_path / "kept" / good[0].name).exists()


def test_a_member_that_was_away_saves_no_old_data(tmp_path):
    """It needs a snapshot that takes seconds to arrive. Until then it has only what it knew before."""
    few = ["--snapshot-count", "50", "--snapshot-catchup-entries", "10", "--peers.snapshot-rate", "1MiB"]
    with Cluster(tmp_path, 3, few) as cluster:
        directories = {member: member.directory / "backups" for member in cluster.list()}
        for member, directory in directories.items():
            member.flags = flags(directory, 1000, "1s", "--backup.every-member=true")
            member.spawn()
        leader = cluster.wait_leader()
        eventually(lambda: all(backups(directory) for directory in directories.values()), 30)
        away = next(member for member in cluster.list() if member is not leader)
        away.kill()
        old = set(backups(directories[away]))
        for _ in range(4):
            leader.client.put(b"large", os.urandom(1 << 20))
        for number in range(100):
            leader.client.put(b"small", b"%d" % number)
        expected = leader.client.revision()

        away.spawn()
        eventually(lambda: set(backups(directories[away])) - old, 60)
        assert all(revision(file) >= expected for file in set(backups(directories[away])) - old)

        for member in cluster.list():
            if member is not away:
                member.kill()
        eventually(lambda: "has not caught up with a leader" in away.log_path.read_text(), 60)


@pytest.mark.long
def test_one_member_works_for_all_and_others_take_over(tmp_path):
    """Each member has a directory of its own, so the files show who did it."""
    with Cluster(tmp_path, 3) as cluster:
        directories = {}
        for member in cluster.list():
            directories[member] = member.directory / "backups"
            member.flags = flags(directories[member], 100)
            member.spawn()
        leader = cluster.wait_leader()
        eventually(lambda: sum(len(backups(directory)) for directory in directories.values()) >= 3, 30)
        [busy] = [member for member in directories if backups(directories[member])]
        assert busy is not leader

        # Its disk is gone, but it still responds to the others. The pause keeps it from making the directory again.
        busy.freeze()
        directories[busy].rename(tmp_path / "kept")
        directories[busy].write_text("a file where the folder was")
        busy.wake()
        third = next(member for member in directories if member not in (leader, busy))
        eventually(lambda: backups(directories[third]), 30)

        third.kill()
        eventually(lambda: backups(directories[leader]), 30)
