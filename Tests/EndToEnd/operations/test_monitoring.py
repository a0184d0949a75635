"""Alerts and dashboards that were made for etcd are accurate: a real Prometheus scrapes the members every second and
evaluates the rules of deploy/prometheus with short windows, while the cluster is healthy, changes its leader, loses a
member, runs full and is cleaned up."""

import os
import threading
import time
from contextlib import suppress

import grpc
import pytest

from clusters import hand_over
from harness import IS_ETCD, Server, eventually
from monitoring import PATIENCE, WINDOW, Prometheus, program

pytestmark = [pytest.mark.skipif(program() is None, reason="no Prometheus: scripts/install-deps.sh --test brings one"),
              pytest.mark.timeout(300)]

#: They measure the machine, which may be busy with other tests.
SPEED = {"MoonraftRequestsSlow", "MoonraftPeersSlow", "MoonraftLogDiskSlow", "MoonraftDatabaseDiskSlow",
         "MoonraftHeartbeatsLate", "MoonraftClientFloods", "MoonraftClientSlowed", "MoonraftNearLimit",
         "MoonraftMemberPaused"}


def rate(series, labels=""):
    return "sum(rate(%s{%s}[%ds]))" % (series, labels, WINDOW)


def slowest(series):
    return "max(histogram_quantile(0.99, sum by (instance, le) (rate(%s_bucket[%ds]))))" % (series, WINDOW)


def open_streams(service):
    labels = '{grpc_service="etcdserverpb.%s",grpc_type="bidi_stream"}' % service
    return "sum(grpc_server_started_total%s) - sum(grpc_server_handled_total%s)" % (labels, labels)


#: What the panels of etcd's dashboard show, and what three healthy members under a light load must show there.
PANELS = {
    "members up": ("sum(etcd_server_has_leader)", lambda v: v == 3),
    "calls": (rate("grpc_server_started_total", 'grpc_type="unary"'), lambda v: v > 1),
    "failed calls": (rate("grpc_server_handled_total", 'grpc_type="unary",grpc_code!="OK"'), lambda v: v == 0),
    "watch streams": (open_streams("Watch"), lambda v: v == 2),
    "lease streams": (open_streams("Lease"), lambda v: v == 0),
    "database size": ("min(etcd_mvcc_db_total_size_in_bytes)", lambda v: v > 4096),
    "log syncs": (slowest("etcd_disk_wal_fsync_duration_seconds"), lambda v: v > 0),
    "database commits": (slowest("etcd_disk_backend_commit_duration_seconds"), lambda v: v > 0),
    "memory": ("min(process_resident_memory_bytes)", lambda v: v > 1 << 20),
    "client traffic in": (rate("etcd_network_client_grpc_received_bytes_total"), lambda v: v > 100),
    "client traffic out": (rate("etcd_network_client_grpc_sent_bytes_total"), lambda v: v > 100),
    "peer traffic in": (rate("etcd_network_peer_received_bytes_total"), lambda v: v > 100),
    "peer traffic out": (rate("etcd_network_peer_sent_bytes_total"), lambda v: v > 100),
    "failed proposals": (rate("etcd_server_proposals_failed_total"), lambda v: v == 0),
    "pending proposals": ("sum(etcd_server_proposals_pending)", lambda v: v < 10),
    "committed proposals": (rate("etcd_server_proposals_committed_total"), lambda v: v > 1),
    "applied proposals": (rate("etcd_server_proposals_applied_total"), lambda v: v > 1),
    "elections": ("max(changes(etcd_server_leader_changes_seen_total[%ds]))" % WINDOW, lambda v: v == 0),
    # Since the start: etcd measures them twice a minute.
    "round trips": ("max(histogram_quantile(0.99, etcd_network_peer_round_trip_time_seconds_bucket))", lambda v: v > 0),
}


class Load:
    """A few puts and reads a second on every member, until the block ends."""

    def __init__(self, members):
        self.members, self.stopped = members, threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def __enter__(self):
        self.thread.start()

    def __exit__(self, *_):
        self.stopped.set()
        self.thread.join()

    def run(self):
        while not self.stopped.wait(0.1):
            for member in self.members:
                try:
                    # A client that writes the same value in a loop is not healthy, and raises an alert.
                    member.client.put(b"load", os.urandom(100))
                    member.client.get(b"load")
                except grpc.RpcError:
                    pass


@pytest.fixture
def prometheus(cluster, tmp_path):
    with Prometheus(tmp_path / "prometheus", [m.address for m in cluster.list()]) as running:
        yield running


def await_healthy_panels(prometheus):
    """Waits for a whole window of scrapes, and then until all panels are right together."""
    eventually(lambda: prometheus.value("count(sum_over_time(up[1h]) >= %d)" % (WINDOW + 2)) == 3, PATIENCE, 0.5)
    wrong = dict.fromkeys(PANELS)

    def are_right():
        nonlocal wrong
        values = {panel: prometheus.value(expression) for panel, (expression, _) in PANELS.items()}
        wrong = {panel: value for panel, value in values.items() if value is None or not PANELS[panel][1](value)}
        return not wrong
    with suppress(AssertionError):
        eventually(are_right, PATIENCE, 0.5)
    assert not wrong


def test_a_cluster_is_healthy_changes_its_leader_and_loses_a_member(cluster, whole, prometheus):
    leader = cluster.wait_leader()
    followers = cluster.followers()
    with Load(cluster.list()), leader.client.watch() as one, followers[0].client.watch() as other:
        one.open(b"load")
        other.open(b"load")
        await_healthy_panels(prometheus)
        assert prometheus.watch(3) - SPEED == set()

        changes = "etcd_server_leader_changes_seen_total"
        before = eventually(lambda: len(seen := prometheus.query(changes)) == 3 and seen, PATIENCE)
        hand_over(leader, followers[0])
        # Every member saw it, not only the one that leads now.
        eventually(lambda: prometheus.query(changes) == {member: count + 1 for member, count in before.items()}, PATIENCE)

        lost = followers[1]
        ended = time.monotonic()
        lost.kill()
        eventually(lambda: "MoonraftMemberDown" in prometheus.alerts(), PATIENCE)
        if not IS_ETCD:
            for unit in ("entries", "seconds"):
                eventually(lambda: prometheus.value("max(moonraft_follower_lag_%s) > 1" % unit), PATIENCE)
            lag = eventually(lambda: prometheus.value("max(moonraft_follower_lag_seconds)"), PATIENCE)
            assert lag < time.monotonic() - ended + 1
        assert not prometheus.alerts() & {"MoonraftNoQuorum", "MoonraftNoLeader"}
        lost.spawn()
        expected = set() if IS_ETCD else {"MoonraftMemberCrashed"}
        with suppress(AssertionError):
            eventually(lambda: prometheus.alerts() - SPEED == expected, PATIENCE, 0.5)
        assert prometheus.alerts() - SPEED == expected
        if not IS_ETCD:
            # The leader reports the lag, and its last scrape may be older than that of the member that is back.
            eventually(lambda: prometheus.query("max(moonraft_follower_lag_entries) < 10"), PATIENCE)


#: What most rules for etcd compare: size and quota, and how much of the file is in use.
FULL = "etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.95"
FRAGMENTED = "etcd_mvcc_db_total_size_in_use_in_bytes / etcd_mvcc_db_total_size_in_bytes < 0.5"
SOON_FULL = "predict_linear(etcd_mvcc_db_total_size_in_bytes[%ds], 2) > etcd_server_quota_backend_bytes" % WINDOW


def test_space_alerts_begin_at_the_quota_and_end_with_the_clean_up(tmp_path, binary):
    server = Server(tmp_path / "node", flags=["--quota-backend-bytes", str(32 << 20)])
    server.directory.mkdir()
    with Prometheus(tmp_path / "prometheus", [server.start().address]) as prometheus, server.client() as client:
        assert eventually(lambda: prometheus.value("etcd_server_quota_backend_bytes"), PATIENCE) == 32 << 20
        with pytest.raises(grpc.RpcError, match="database space exceeded"):
            for number in range(64):
                client.put(b"big%02d" % number, os.urandom(1_000_000))
        eventually(lambda: prometheus.query(FULL), PATIENCE)
        if not IS_ETCD:
            eventually(lambda: {"MoonraftNoSpace", "MoonraftNearLimit"} <= prometheus.alerts(), PATIENCE)

        revision = client.delete(b"big04", b"bih").header.revision
        client.compact(revision, physical=True)
        if not IS_ETCD:     # it counts the free pages only after further commits
            eventually(lambda: prometheus.query(FRAGMENTED), PATIENCE)
        client.call("Maintenance.Defragment")
        for alarm in client.call("Maintenance.Alarm").alarms:
            client.call("Maintenance.Alarm", action="DEACTIVATE", memberID=alarm.memberID, alarm=alarm.alarm)
        client.put(b"small", b"")
        eventually(lambda: not prometheus.query(FULL) and not prometheus.query(FRAGMENTED), PATIENCE)
        eventually(lambda: prometheus.alerts() <= SPEED, PATIENCE, 0.5)
    server.stop()


@pytest.mark.long
def test_without_a_quota_no_space_alert_stands(tmp_path, binary):
    server = Server(tmp_path / "node", flags=["--quota-backend-bytes", "-1"])
    server.directory.mkdir()
    with Prometheus(tmp_path / "prometheus", [server.start().address]) as prometheus, server.client() as client:
        for number in range(8):
            client.put(b"big%02d" % number, os.urandom(1_000_000))
            time.sleep(0.5)
        eventually(lambda: prometheus.query("etcd_mvcc_db_total_size_in_bytes > 1e6"), PATIENCE)
        assert not prometheus.query(FULL)
        if not IS_ETCD:     # its quota is then -1, and any forecast is more
            assert not prometheus.query(SOON_FULL)
            assert prometheus.alerts() <= SPEED
    server.stop()
