"""The log explains what happened: one line each, with reason and numbers, and silence while all is well.

Conditions and numbers are checked, not whole texts; docs/generated/log-messages.md has those.
"""

import json
import os
import re
import signal
import time

import grpc
import pytest

from cluster import Cluster
from clusters import settled
from harness import Client, Server, eventually, put_op, range_op, refused

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]
QUOTA = 16 << 20
#: On a busy machine, warnings about slow work would be right.
PATIENT = ["--log.slow-apply", "10s", "--log.slow-request", "10s", "--log.slow-disk", "10s"]


def text_lines(member):
    """The complete lines of the log, without the notice with which a debug build begins."""
    # What follows the last newline is still being written.
    return [line for line in member.log_text().split("\n")[:-1] if "unoptimised debug build" not in line]


def lines(member, message=None, **fields):
    """The log as dictionaries: all of it, or the lines with this message and these fields."""
    read = [json.loads(line) for line in text_lines(member) if line.startswith("{")]
    return [line for line in read if message in (None, line["msg"]) and fields.items() <= line.items()]


def told(member, message, timeout=10, **fields):
    """Waits for a line and returns the newest."""
    return eventually(lambda: lines(member, message, **fields), timeout)[-1]


def seconds(text):
    """A duration of the log: "1.31s", "12.5ms"."""
    number, unit = re.fullmatch(r"([\d.]+)(s|ms|µs|ns)", text).groups()
    return float(number) * {"s": 1, "ms": 1e-3, "µs": 1e-6, "ns": 1e-9}[unit]


@pytest.fixture
def node(tmp_path):
    """Starts a member with further flags."""
    def start(*flags):
        return Server(tmp_path, flags=list(flags)).start()
    return start


# -- Silence


def test_a_clean_start_is_one_line_and_an_idle_node_is_silent(node):
    server = node(*PATIENT)
    with server.client() as client:
        client.put(b"a", b"b")
    time.sleep(2.5)
    assert [line["msg"] for line in lines(server)] == ["ready"], server.log_text()
    assert len(text_lines(server)) == 1


def test_three_members_start_and_idle_silently(tmp_path):
    # A new member warns if the others start more than an election timeout after it.
    with Cluster(tmp_path, 3, [*PATIENT, "--heartbeat-interval", "500", "--election-timeout", "5000"]) as cluster:
        cluster.start()
        for member in cluster.list():
            told(member, "ready")
        time.sleep(2)
        for member in cluster.list():
            connected = "established TCP streaming connection with remote peer"
            assert sorted(line["msg"] for line in lines(member)) == [connected, connected, "ready"], member.log_text()
            assert int(told(member, "ready")["leader"], 16) in {m.id for m in cluster.list()}


# -- What is slow


def test_a_slow_disk_is_reported_and_0s_means_off(node):
    server = node("--log.slow-disk", "1us", "--log.slow-apply", "0s")
    with server.client() as client:
        client.put(b"a", b"b")
    line = told(server, "slow disk", operation="wal_sync")
    assert seconds(line["took"]) > 1e-6 and line["expected-duration"] == "1µs" and line["level"] == "warn"
    assert not lines(server, "slow apply")
    server.stop()
    server.flags = ["--log.slow-disk", "0s", "--log.slow-apply", "1us"]
    before = len(lines(server, "slow disk"))
    server.start()
    with server.client() as client:
        client.put(b"a", b"b")
    assert told(server, "slow apply")["entries"] >= 1
    server.stop()
    assert len(lines(server, "slow disk")) == before


def test_a_slow_request_names_key_size_and_client_but_no_value(node):
    server = node("--log.slow-request", "1us")
    with server.client() as client:
        client.put(b"config/\x00a", b"secret" * 100)
        client.range(b"config/", b"config0")
        client.txn(success=[put_op(b"other", b"secret"), range_op(b"x")])
        client.delete(b"from", b"to")
    put = told(server, "slow request", method="/etcdserverpb.KV/Put")
    assert put["key"] == r"config/\x00a" and put["request-size"] == "614B" and put["status"] == "ok"
    assert re.fullmatch(r"127\.0\.0\.1:\d+", put["remote"])
    assert seconds(put["took"]) >= seconds(put["took-log"])
    read = told(server, "slow request", method="/etcdserverpb.KV/Range", key="config/")
    assert read["range-end"] == "config0" and read["keys"] == 1
    txn = told(server, "slow request", method="/etcdserverpb.KV/Txn")
    assert txn["key"] == "other" and txn["operations"] == 2
    deleted = told(server, "slow request", method="/etcdserverpb.KV/DeleteRange")
    assert (deleted["key"], deleted["range-end"]) == ("from", "to")
    assert "secret" not in server.log_text()


def test_a_thousand_slow_requests_are_a_few_lines_and_a_count(node):
    server = node("--log.slow-request", "1us")
    with server.client() as client:
        for _ in range(1000):
            client.put(b"a", b"b")
    server.stop()
    slow = lines(server, "slow request")
    assert len(slow) <= 12
    assert sum(1 + line.get("left-out", 0) for line in slow) >= 1000


# -- Alarms and compactions


def test_a_full_quota_and_the_way_out(node):
    server = node("--quota-backend-bytes", str(QUOTA))
    with server.client() as client:
        with pytest.raises(grpc.RpcError):
            for _ in range(100):
                client.put(b"a", os.urandom(1 << 20))
        alarm = told(server, "alarm raised")
        assert alarm["alarm"] == "NOSPACE" and alarm["quota"] == "16.0MiB" and alarm["level"] == "error"
        assert float(alarm["db-size-in-use"][:-3]) > 14 and "compact" in alarm["advice"]
        revision = client.revision()
        client.compact(revision)
        compacted = told(server, "compacted")
        assert compacted["compact-revision"] == revision and compacted["removed-records"] == revision - 2
        assert compacted["by"].startswith("client 127.0.0.1:") and seconds(compacted["took"]) < 10
        client.call("Maintenance.Alarm", action=2, memberID=0, alarm=1)
        member = client.range(b"a").header.member_id
        client.call("Maintenance.Alarm", action=2, memberID=member, alarm=1)
        assert told(server, "alarm cleared")["by"].startswith("client 127.0.0.1:")


# -- A cluster


def test_the_death_of_a_leader_is_a_story(cluster):
    """Followers report that it is gone, for how long it was silent, who leads now, and that it is back."""
    leader = cluster.wait_leader()
    followers = cluster.followers()
    # The port opens just before this line, and until then a member reports nothing about peers, leaders and pauses.
    for member in cluster.list():
        told(member, "ready")
    name, term = leader.name, leader.status().raftTerm
    leader.kill()
    successor = cluster.wait_leader()
    for member in followers:
        assert told(member, "peer lost", **{"remote-peer-name": name})["reason"]
        lost = told(member, "leader lost", term=term)
        assert lost["leader-name"] == name and lost["reason"] == "the connection to the leader was lost"
        elected = told(member, "leader elected", **{"leader-name": successor.name})
        assert elected["term"] > term
    # The absence that the followers must report.
    time.sleep(0.5)
    leader.spawn()
    cluster.wait_leader()
    eventually(lambda: len(lines(leader, "ready")) == 2, 10)
    for member in followers:
        assert seconds(told(member, "peer back", **{"remote-peer-name": name})["away-for"]) > 0.5


def test_a_member_that_stood_still_says_so(cluster):
    victim = cluster.followers()[0]
    victim.freeze()
    time.sleep(5)
    victim.wake()
    assert seconds(told(victim, "the node was paused")["took"]) >= 4.5


def test_a_leader_without_a_majority_says_so(cluster):
    leader = cluster.wait_leader()
    others = cluster.followers()
    for member in others:
        member.freeze()
    lost = told(leader, "leader lost", level="error")
    assert "majority" in lost["reason"]
    for member in others:
        member.wake()


@pytest.mark.long
def test_a_reloaded_priority_moves_the_leader(tmp_path):
    with Cluster(tmp_path) as cluster:
        for member in cluster.list():
            member.config = member.directory / "moonraft.toml"
            member.config.write_text("")
            member.flags = ["--config", str(member.config)]
        cluster.start()
        leader = cluster.wait_leader()
        preferred = cluster.followers()[0]
        told(preferred, "ready")
        preferred.config.write_text("[cluster]\nleader-priority = 7\n")
        preferred.process.send_signal(signal.SIGHUP)
        told(preferred, "a setting has changed")
        eventually(lambda: cluster.wait_leader() is preferred, 90, 0.5)
        assert "cluster.leader-priority" in told(leader, "leader lost")["reason"]


def test_a_leader_that_stops_hands_over(cluster):
    leader = cluster.wait_leader()
    leader.terminate()
    assert "handed over to m" in told(leader, "leader lost", level="info")["reason"]
    leader.spawn()


def test_members_come_and_go_and_a_snapshot_is_sent(cluster):
    leader = cluster.wait_leader()
    leader.client.put_all((b"fill/%d" % (number % 50), b"x" * 1000) for number in range(700))
    added = cluster.add(leader)
    line = told(leader, "member added", **{"member-id": "%x" % added.id})
    assert line["role"] == "learner" and line["peer-urls"] == added.peer_url
    assert line["by"].startswith("client 127.0.0.1:")
    sent = told(leader, "snapshot sent", **{"remote-peer-id": "%x" % added.id})
    assert sent["entries-behind"] >= 600 and seconds(sent["took"]) > 0
    assert told(added, "snapshot received")["size"] == sent["size"]
    settled(leader.client.call, "Cluster.MemberPromote", ID=added.id)
    told(leader, "member promoted")
    member_id = added.id
    settled(leader.client.call, "Cluster.MemberRemove", ID=member_id)
    for member in cluster.list():
        assert told(member, "member removed", **{"member-id": "%x" % member_id})["member-name"] == added.name
    added.reap(20)
    del cluster.members[added.name]
