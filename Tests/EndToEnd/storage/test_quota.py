"""The quota on three members, of which one is slow or behind while the operator frees space.

Method: the runbook's commands run against the first member. A long `--backend-batch-interval` delays the end of a
compaction on another one.
"""

import json
import os
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from cluster import Cluster
from clusters import ctl, leader_and_followers
from harness import eventually, moonctl_binary, refused
from runbook import QUOTA, commands, paste, start_and_fill

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120),
              pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")]
PLUGINS = Path(__file__).resolve().parents[3] / "plugins"
FULL = ("RESOURCE_EXHAUSTED", "etcdserver: mvcc: database space exceeded")
# The quota counts compressed bytes.
LARGE = os.urandom(1_000_000)


@contextmanager
def full_cluster(tmp_path, last_member=()):
    with Cluster(tmp_path, 3, ["--quota-backend-bytes", str(QUOTA)]) as cluster:
        cluster.list()[2].flags = list(last_member)
        start_and_fill(cluster)
        yield cluster


def free_space(cluster, tmp_path):
    paste(cluster, tmp_path, commands("The database is full"))


def alarms(cluster):
    return ctl(cluster, "alarm", "list").stdout


def frozen_follower(cluster):
    follower = next(m for m in leader_and_followers(cluster)[1] if m is not cluster.list()[0])
    follower.client.get(b"job/0")
    follower.freeze()
    return follower


def test_a_member_that_still_compacts_does_not_raise_the_alarm_again(tmp_path):
    with full_cluster(tmp_path, ["--backend-batch-interval", "1500ms"]) as cluster:
        free_space(cluster, tmp_path)
        cluster.list()[2].client.put(b"again", LARGE, timeout=10)
        assert alarms(cluster) == ""


def test_a_write_waits_only_a_short_time_for_a_compaction_and_raises_no_alarm(tmp_path):
    with full_cluster(tmp_path, ["--backend-batch-interval", "60s"]) as cluster:
        free_space(cluster, tmp_path)
        with refused(*FULL):
            for _ in range(10):
                cluster.list()[2].client.put(b"again", LARGE, timeout=10)
        cluster.list()[0].client.put(b"elsewhere", b"x")
        assert alarms(cluster) == ""


def test_a_member_that_missed_the_disarm_does_not_reject_writes(tmp_path):
    with full_cluster(tmp_path) as cluster:
        behind = frozen_follower(cluster)
        free_space(cluster, tmp_path)
        writes = [behind.client.future("KV.Put", key=b"again", value=LARGE[:100_000], timeout=20),
                  behind.client.future("Lease.LeaseGrant", TTL=60, timeout=20),
                  behind.client.future("Lock.Lock", name=b"lock", timeout=20)]
        behind.wake()
        for write in writes:
            write.result()
        assert alarms(cluster) == ""


def test_a_disarm_without_free_space_brings_the_alarm_back(tmp_path):
    with full_cluster(tmp_path) as cluster:
        ctl(cluster, "alarm", "disarm")
        with refused(*FULL):
            for _ in range(10):
                cluster.list()[2].client.put(b"again", LARGE)
        eventually(lambda: "NOSPACE" in alarms(cluster))


@pytest.mark.long
def test_writes_that_waited_together_do_not_all_take_the_same_space(tmp_path):
    with full_cluster(tmp_path, ["--backend-batch-interval", "2500ms"]) as cluster:
        free_space(cluster, tmp_path)
        slow = cluster.list()[2].client
        writes = [slow.future("KV.Put", key=b"burst/%d" % n, value=LARGE, timeout=30) for n in range(60)]
        for write in writes:
            write.exception()
        assert slow.prefix(b"burst/", count_only=True).count * len(LARGE) < QUOTA * 1.25


@pytest.mark.parametrize("size", [1_000_000, pytest.param(2100, marks=pytest.mark.long),
                                  pytest.param(20_000, marks=pytest.mark.long)])
def test_concurrent_writes_through_all_members_exceed_the_quota_by_at_most_a_quarter(tmp_path, size):
    """Each member gets more than the quota at once, and one of them lags. A value of 2,100 bytes takes a whole page."""
    with Cluster(tmp_path, 3, ["--quota-backend-bytes", str(QUOTA)]) as cluster:
        cluster.start()
        leader, followers = leader_and_followers(cluster)
        cluster.link(leader, followers[0], delay=[0.1, 0.1])
        writes = [member.client.future("KV.Put", key=b"%d/%s" % (number, member.name.encode()), value=LARGE[:size], timeout=60)
                  for number in range(QUOTA // size + 1) for member in cluster.list()]
        for write in writes:
            write.exception()
        # The writes that fit were not lost, whether or not the alarm has been raised yet.
        assert sum(write.exception() is None for write in writes) * size > QUOTA * 0.4
        for member in cluster.list():
            member.client.get(b"caught up")
            member.client.call("Maintenance.Hash", timeout=30)  # commits the database
            eventually(lambda: member.status().dbSizeInUse > QUOTA * 0.75)
            assert member.status().dbSizeInUse <= QUOTA * 1.25


def test_concurrent_writes_that_fit_all_succeed(tmp_path):
    with Cluster(tmp_path, 3, ["--quota-backend-bytes", str(QUOTA)]) as cluster:
        cluster.start()
        writes = [member.client.future("KV.Put", key=b"%d/%s" % (number, member.name.encode()), value=LARGE, timeout=30)
                  for number in range(5) for member in cluster.list()]
        assert [write.exception() for write in writes] == [None] * 15
        assert alarms(cluster) == ""


def test_a_write_is_dropped_if_its_client_gives_up_while_it_waits_for_space(tmp_path):
    with full_cluster(tmp_path, ["--backend-batch-interval", "2500ms"]) as cluster:
        free_space(cluster, tmp_path)
        slow = cluster.list()[2].client
        try:
            slow.put(b"key", LARGE, timeout=0.3)
        except grpc.RpcError:
            # A write that found space just before its deadline is still on its way. This one follows it, and needs no space.
            slow.delete(b"nothing")
        cluster.list()[0].client.put(b"key", b"newer")
        eventually(lambda: slow.future("KV.Put", key=b"later", value=LARGE).exception() is None, 20)
        assert slow.get(b"key").value == b"newer"


def test_a_stop_completes_the_audit_record_of_a_write_that_waits_for_space(tmp_path):
    settings = tmp_path / "audit.toml"
    settings.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\n' % PLUGINS)
    with full_cluster(tmp_path, ["--backend-batch-interval", "60s", "--config", str(settings)]) as cluster:
        free_space(cluster, tmp_path)
        slow = cluster.list()[2]
        with pytest.raises(grpc.RpcError):
            for _ in range(10):
                slow.client.put(b"abandoned", LARGE, timeout=1)
        assert slow.terminate() == 0
        lines = [line for file in (slow.data / "sinks").rglob("audit*.jsonl") for line in file.read_text().splitlines()]
        stages = [json.loads(line)["stage"] for line in lines if "abandoned" in line]
        assert stages.count("completed") == stages.count("decided") > 0
