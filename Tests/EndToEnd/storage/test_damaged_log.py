"""Damage in a log never makes an acknowledged write vanish: a cluster repairs it, and a single member refuses to start.

Method: kill real members before their databases have the write, flip one bit of it in a log, and start them again.
"""

import pytest

from cluster import Cluster
from clusters import leader_and_followers
from harness import Server, eventually, run_to_end

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]
LATE_DATABASE = ["--backend-batch-interval", "60s"]
VALUE = b"an acknowledged value"


def flip_a_bit(member, text):
    with open(sorted((member.data / "member" / "wal").glob("*.wal"))[-1], "r+b") as file:
        file.seek(file.read().index(text))
        file.write(bytes([text[0] ^ 1]))


def test_a_damaged_last_entry_is_not_a_torn_write(tmp_path, binary):
    with Cluster(tmp_path, flags=LATE_DATABASE) as cluster:
        leader, (away, damaged) = leader_and_followers(cluster.start())
        away.terminate()
        leader.client.put(b"key", VALUE)
        damaged.kill()
        leader.kill()
        flip_a_bit(damaged, VALUE)

        away.spawn()
        damaged.spawn()
        eventually(lambda: "cannot vote until the log is repaired" in damaged.log_text(), 30)
        assert "discarded a damaged part of the log" in damaged.log_text()
        leader.spawn()
        eventually(lambda: "log repaired" in damaged.log_text(), 30)
        cluster.wait_leader()
        assert [member.client.get(b"key").value for member in cluster.list()] == [VALUE] * 3

        # Without its header, nothing of the log can be read.
        damaged.kill()
        flip_a_bit(damaged, b"MRAFTWAL")
        damaged.spawn()
        eventually(lambda: damaged.log_text().count("log repaired") == 2, 30)
        cluster.wait_leader()
        assert damaged.client.get(b"key").value == VALUE


def test_a_single_member_drops_a_damaged_write_only_when_forced(tmp_path, binary):
    member = Server(tmp_path, flags=LATE_DATABASE).start()
    with member.client() as client:
        client.put(b"earlier", b"v")
        lost = client.put(b"key", VALUE).header.revision
        member.kill()
    flip_a_bit(member, VALUE)
    status, output = run_to_end(member)
    assert status not in (0, None) and ".wal is damaged" in output and "A damaged log" in output, output

    member.flags = [*member.flags, "--force-new-cluster"]
    member.start()
    try:
        assert "discarded a damaged part of the log" in member.log_text()
        with member.client() as client:
            assert client.get(b"earlier") and not client.get(b"key")
            assert client.put(b"later").header.revision > lost
    finally:
        member.stop()
