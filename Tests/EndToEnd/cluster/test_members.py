"""Members come and go, and leadership moves, while the cluster serves.

Method: as in test_cluster.py, one cluster for the whole file; each test leaves three healthy members behind.
In etcd, the id of a new member comes from its URLs and the current second, so each test adds members under URLs of its own.
"""

import re
import shutil
import threading
import time

import grpc
import pytest

from cluster import Cluster
from clusters import ELECTION_SECONDS, FLAGS, accepts, ctl, hand_over, http_status, leader_and_followers, settled
from harness import (ETCDCTL_34, ETCDCTL_35, IS_ETCD, SERVER_BINARY, Client, Command, Server, eventually, failure, free_port,
                     moonctl_binary, run, start_all)
from wire import M

pytestmark = [pytest.mark.timeout(120), pytest.mark.usefixtures("whole")]
HASLEADER = (("hasleader", "true"),)
UNHEALTHY = ("UNAVAILABLE", "etcdserver: unhealthy cluster")
UNKNOWN_IDS = [12345] if IS_ETCD else [0, 12345]
NOT_A_LEARNER = ("FAILED_PRECONDITION", "etcdserver: can only promote a learner member")
NOT_FOR_LEARNER = "etcdserver: rpc not supported for learner"
NOT_IN_SYNC = "etcdserver: can only promote a learner member which is in sync with leader"


def test_member_list(cluster):
    # Client URLs are published by each member once there is a leader.
    eventually(lambda: all(m.clientURLs for m in Cluster.member_list(cluster.list()[0])))
    for linearizable in (True, False):
        for member in cluster.list():
            reply = member.client.call("Cluster.MemberList", linearizable=linearizable)
            assert reply.header.member_id == member.id and reply.header.revision == 0
            assert described(reply.members) == {m.name: ([m.peer_url], [m.url], False) for m in cluster.list()}


def described(members):
    return {m.name: (list(m.peerURLs), list(m.clientURLs), m.isLearner) for m in members}


@pytest.mark.etcd_differs("it does not resolve the name localhost")
def test_a_member_that_was_added_by_its_address_joins_under_a_host_name(tmp_path):
    with Cluster(tmp_path, size=1, flags=FLAGS) as alone:
        first = alone.start().list()[0]
        joining = alone.make()
        first.client.call("Cluster.MemberAdd", peerURLs=[joining.peer_url], isLearner=True)
        named = joining.peer_url.replace("127.0.0.1", "localhost")
        joining.state, joining.initial = "existing", "%s=%s,%s=%s" % (first.name, first.peer_url, joining.name, named)
        joining.flags = ["--initial-advertise-peer-urls", named]
        joining.spawn()
        first.client.put(b"k", b"v")
        eventually(lambda: joining.status() and joining.client.get(b"k", serializable=True), 20)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_member_errors(cluster, role):
    first, _, third = cluster.list()
    client = (cluster.wait_leader() if role == "leader" else cluster.followers()[0]).client
    eventually(lambda: all(m.clientURLs for m in Cluster.member_list(first)))
    before = Cluster.member_list(first)
    bad_urls = ("INVALID_ARGUMENT", "etcdserver: given member URLs are invalid")
    for urls in ([], ["x"], ["not a url"], ["http://127.0.0.1"], ["ftp://127.0.0.1:1"], ["http://a:1/path"]):
        assert failure(settled, client.call, "Cluster.MemberAdd", peerURLs=urls) == bad_urls, urls
    if not IS_ETCD:
        # A member has at most 16 URLs, and their length is limited.
        for urls in (["http://a:1"] * 17, ["http://a:%d" % port for port in range(1, 18)], ["http://%s:1" % ("a" * 2000)]):
            assert failure(client.call, "Cluster.MemberAdd", peerURLs=urls) == bad_urls
            assert failure(client.call, "Cluster.MemberUpdate", ID=first.id, peerURLs=urls) == bad_urls
    exists = ("FAILED_PRECONDITION", "etcdserver: Peer URLs already exists")
    assert failure(settled, client.call, "Cluster.MemberAdd", peerURLs=["http://b:1", first.peer_url]) == exists
    assert failure(client.call, "Cluster.MemberAdd", peerURLs=[first.peer_url], isLearner=True) == exists
    assert failure(client.call, "Cluster.MemberUpdate", ID=first.id, peerURLs=[third.peer_url]) == exists
    unknown = ("NOT_FOUND", "etcdserver: member not found")
    for method in ("MemberRemove", "MemberUpdate", "MemberPromote"):
        fields = {"peerURLs": ["http://127.0.0.1:9"]} if method == "MemberUpdate" else {}
        for identity in UNKNOWN_IDS:
            assert failure(client.call, "Cluster." + method, ID=identity, **fields) == unknown, method
    assert failure(client.call, "Cluster.MemberPromote", ID=first.id) == NOT_A_LEARNER
    for tool in (ETCDCTL_34, ETCDCTL_35):
        done = ctl(cluster, "member", "remove", "3039", tool=tool, check=False)
        assert done.returncode == 1 and "member not found" in done.stderr
    assert len(before) == 3 and Cluster.member_list(first) == before


def test_member_update_changes_the_peer_url(cluster):
    leader, (follower, other) = leader_and_followers(cluster)
    elsewhere = follower.peer_url.replace("127.0.0.1", "localhost")
    before = follower.id
    for tool, url in ((ETCDCTL_35, elsewhere), (ETCDCTL_34, follower.peer_url)):
        ctl(cluster, "member", "update", "%x" % before, "--peer-urls=" + url, tool=tool)
        for member in cluster.list():
            listed = {m.ID: m for m in Cluster.member_list(member)}
            assert list(listed[before].peerURLs) == [url] and listed[before].name == follower.name
        key = b"updated/" + url.encode()
        leader.client.put(key, b"v")
        eventually(lambda: follower.client.get(key, serializable=True), 10)


@pytest.mark.moonraft
def test_the_responses_to_changes_describe_the_members(cluster):
    follower, urls = cluster.followers()[0], ["http://127.0.0.1:4", "http://127.0.0.1:5"]
    added = follower.client.call("Cluster.MemberAdd", peerURLs=urls[:1], isLearner=True)
    assert (added.header.revision, added.header.member_id) == (0, follower.id)
    assert described([added.member]) == {"": (urls[:1], [], True)}
    assert added.member in added.members and len(added.members) == 4
    updated = follower.client.call("Cluster.MemberUpdate", ID=added.member.ID, peerURLs=urls)
    assert updated.header.revision == 0 and described(updated.members)[""] == (urls, [], True)
    follower.client.call("Cluster.MemberRemove", ID=added.member.ID)


def test_the_life_of_a_learner(cluster, prefix):
    """Added, rejected a second, started, limited, restarted, promoted, removed; it exits and its id never comes back."""
    leader, (follower, other) = leader_and_followers(cluster)
    leader.client.put(prefix + b"old", b"value")
    in_sync = ("FAILED_PRECONDITION", NOT_IN_SYNC)

    done = eventually(lambda: added_by(ETCDCTL_35, cluster, "http://127.0.0.1:1"), 15, 0.3)
    assert 'ETCD_INITIAL_CLUSTER_STATE="existing"' in done.stdout
    added = next(m for m in Cluster.member_list(follower) if m.isLearner)
    assert (added.name, list(added.clientURLs), list(added.peerURLs)) == ("", [], ["http://127.0.0.1:1"])
    assert failure(follower.client.call, "Cluster.MemberAdd", peerURLs=["http://127.0.0.1:2"], isLearner=True) == (
        "FAILED_PRECONDITION", "etcdserver: too many learner members in cluster")
    assert failure(leader.client.call, "Cluster.MemberPromote", ID=added.ID) == in_sync
    assert failure(follower.client.call, "Cluster.MemberPromote", ID=added.ID) == in_sync
    assert failure(leader.client.call, "Maintenance.MoveLeader", targetID=added.ID) == (
        "FAILED_PRECONDITION", "etcdserver: bad leader transferee")
    assert ctl(cluster, "member", "remove", "%x" % added.ID).stdout.startswith("Member %16x removed from cluster" % added.ID)

    learner = cluster.add(leader)
    try:
        identity = learner.id
        # It learns what it is from the leader.
        eventually(lambda: learner.status().isLearner, 10)
        eventually(lambda: learner.client.get(prefix + b"old", serializable=True), 15)
        assert_limited(learner)
        # Its name and client URLs are published through the leader.
        eventually(lambda: any(m.name == learner.name and list(m.clientURLs) == [learner.url] and m.isLearner
                               for m in Cluster.member_list(follower)), 10)
        assert failure(leader.client.call, "Maintenance.MoveLeader", targetID=identity)[1] == (
            "etcdserver: bad leader transferee")

        learner.kill()
        learner.spawn()
        eventually(lambda: (status := learner.status()) and status.isLearner, 20)

        eventually(lambda: promoted(follower, identity), 15)
        assert failure(follower.client.call, "Cluster.MemberPromote", ID=identity) == NOT_A_LEARNER
        assert not next(m for m in Cluster.member_list(leader) if m.ID == identity).isLearner
        eventually(lambda: not learner.status().isLearner)
        eventually(lambda: accepts(learner), 10)
        assert learner.client.get(prefix + b"old").value == b"value"
        if not IS_ETCD:
            assert http_status(learner.url + "/readyz")[0] == 200
            assert "etcd_server_learner_promote_successes 1" in metric_lines(follower)
            assert any(line.startswith('etcd_server_learner_promote_failures{Reason="%s"}' % NOT_IN_SYNC)
                       for line in metric_lines(follower))

        settled(follower.client.call, "Cluster.MemberRemove", ID=identity)
        assert len(Cluster.member_list(follower)) == 3
        learner.reap(20)
        learner.spawn()
        status = learner.reap(20)
        assert status != 0 or IS_ETCD, "a removed member came back"
        assert ("remove" if IS_ETCD else "removed") in learner.log_text().split("--- start at")[-1]
        assert failure(leader.client.call, "Cluster.MemberPromote", ID=identity)[1] == "etcdserver: member not found"
    finally:
        del cluster.members[learner.name]
        if learner.process:
            learner.kill()
        if any(m.ID == identity for m in Cluster.member_list(leader)):
            leader.client.call("Cluster.MemberRemove", ID=identity)


def assert_limited(learner):
    """A learner rejects nearly all calls, and is alive but not ready."""
    codes = ["FAILED_PRECONDITION", "UNAVAILABLE"] if IS_ETCD else ["FAILED_PRECONDITION"]
    rejections = [(code, NOT_FOR_LEARNER) for code in codes]
    for method, fields in [
        ("KV.Range", {"key": b"k"}), ("KV.Put", {"key": b"k"}), ("KV.DeleteRange", {"key": b"k"}), ("KV.Txn", {}),
        ("KV.Compact", {}), ("Lease.LeaseGrant", {"TTL": 5}), ("Lease.LeaseLeases", {}), ("Cluster.MemberList", {}),
        ("Cluster.MemberAdd", {"peerURLs": ["http://a:1"]}), ("Maintenance.Alarm", {}), ("Maintenance.HashKV", {}),
        ("Maintenance.MoveLeader", {"targetID": 1}), ("Auth.AuthStatus", {}), ("Auth.Authenticate", {}),
    ]:
        assert failure(learner.client.call, method, **fields) in rejections, method
    assert failure(learner.client.raw, "/grpc.health.v1.Health/Check") in rejections
    with learner.client.watch() as stream:
        stream.create(b"k")
        assert stream.ended() in rejections
    if not IS_ETCD:
        code, text = http_status(learner.url + "/readyz/non_learner")
        assert code == 503 and b"[-]non_learner failed: not supported for learner" in text
        assert http_status(learner.url + "/livez")[0] == 200
        assert "etcd_server_is_learner 1" in metric_lines(learner)


def metric_lines(member):
    return http_status(member.url + "/metrics")[1].decode().splitlines()


def added_by(tool, cluster, url):
    """The completed `member add --learner`, None while the cluster is not yet connected for long enough."""
    done = ctl(cluster, "member", "add", "ignored", "--learner", "--peer-urls=" + url, tool=tool, check=False)
    assert done.returncode == 0 or "etcdserver: unhealthy cluster" in done.stderr, done.stderr
    return done if done.returncode == 0 else None


def promoted(member, identity):
    try:
        members = member.client.call("Cluster.MemberPromote", ID=identity).members
        assert not next(m for m in members if m.ID == identity).isLearner
        return True
    except grpc.RpcError as error:
        assert error.details() == NOT_IN_SYNC
        return False


@pytest.mark.parametrize("through", ["follower", pytest.param("itself", marks=pytest.mark.moonraft)])
def test_the_leader_can_be_removed_and_replaced(cluster, prefix, through):
    leader, followers = leader_and_followers(cluster)
    leader.client.put(prefix + b"k", b"v")
    joiner = cluster.add(followers[0], learner=False)
    identity = leader.id
    eventually(lambda: accepts(joiner), 20)
    # The new member has to be connected for a while before others may leave.
    settled((leader if through == "itself" else followers[0]).client.call, "Cluster.MemberRemove", ID=identity)
    del cluster.members[leader.name]
    leader.reap(20)
    cluster.wait_leader()
    assert {m.name for m in Cluster.member_list(joiner)} == {m.name for m in cluster.list()}
    assert joiner.client.get(prefix + b"k").value == b"v"
    joiner.client.put(prefix + b"after")
    leader.client.close()


def test_a_member_is_neither_added_to_nor_removed_from_an_unhealthy_cluster(cluster):
    leader, followers = leader_and_followers(cluster)
    followers[0].kill()
    # Who is heard of within an election timeout counts as reachable.
    time.sleep(2 * ELECTION_SECONDS)
    assert failure(leader.client.call, "Cluster.MemberAdd", peerURLs=["http://127.0.0.1:1"]) == UNHEALTHY
    assert failure(leader.client.call, "Cluster.MemberRemove", ID=followers[1].id) == UNHEALTHY
    assert len(Cluster.member_list(leader)) == 3


@pytest.mark.moonraft
def test_voters_that_never_start_count_against_the_next_one(cluster):
    """Three are a quorum of five, but not of six."""
    client = cluster.wait_leader().client
    unstarted = [client.call("Cluster.MemberAdd", peerURLs=["http://127.0.0.1:%d" % port]).member.ID for port in (6, 7)]
    assert failure(client.call, "Cluster.MemberAdd", peerURLs=["http://127.0.0.1:3"])[1] == (
        "etcdserver: re-configuration failed due to not enough started members")
    for identity in unstarted:
        client.call("Cluster.MemberRemove", ID=identity)


def test_a_second_unstarted_member_is_rejected(tmp_path, binary):
    with Cluster(tmp_path, 1, FLAGS) as alone:
        member = alone.start().list()[0]
        member.client.call("Cluster.MemberAdd", peerURLs=["http://127.0.0.1:1"])
        code, text = failure(member.client.call, "Cluster.MemberAdd", peerURLs=["http://127.0.0.1:2"])
        assert text == "etcdserver: re-configuration failed due to not enough started members"
        assert code in ("UNKNOWN", "FAILED_PRECONDITION")


@pytest.mark.moonraft
@pytest.mark.long
def test_a_member_that_was_away_follows_a_leader_it_does_not_know(tmp_path, binary):
    """Members are replaced while one is down. When it returns, the only other member that runs is new to it."""
    with Cluster(tmp_path, 3, FLAGS) as cluster:
        away, second, third = cluster.start().list()
        away.kill()
        cluster.wait_leader()
        new = cluster.add(second)
        eventually(lambda: promoted(second, new.id), 15)
        eventually(lambda: accepts(new), 10)
        leader = cluster.wait_leader()
        if leader is not new:
            hand_over(leader, new)
        settled(new.client.call, "Cluster.MemberRemove", ID=third.id)
        third.reap(20)
        new.client.put(b"written", b"while away")
        second.kill()

        # If the leader has stepped down by then, the port opens late and an election comes first.
        away.spawn()
        eventually(lambda: accepts(away), 30)
        assert away.client.get(b"written").value == b"while away"
        assert {m.name for m in Cluster.member_list(away)} == {away.name, second.name, new.name}
        assert "(%s) at %s is not a known member yet" % (new.name, new.peer_url) in away.log_text()


def test_a_member_that_was_away_follows_a_leader_to_its_new_address(tmp_path, binary):
    """Nobody responds at the old one."""
    with Cluster(tmp_path, 3, FLAGS) as cluster:
        away, moved, other = cluster.start().list()
        away.kill()
        cluster.wait_leader()
        moved.peer_port = moved.listen_port = free_port()
        settled(other.client.call, "Cluster.MemberUpdate", ID=moved.id, peerURLs=[moved.peer_url])
        moved.terminate()
        moved.spawn()
        eventually(lambda: accepts(moved), 10)
        leader = cluster.wait_leader()
        if leader is not moved:
            hand_over(leader, moved)

        away.spawn()
        eventually(lambda: accepts(away), 10)


@pytest.mark.moonraft
def test_changes_that_follow_each_other_all_get_responses(cluster):
    """etcd drops all but the first and lets them time out. Six at once, through all members: each is done or rejected
    in time, none silently dropped."""
    settled(cluster.list()[0].client.call, "Cluster.MemberUpdate", ID=cluster.list()[0].id,
            peerURLs=[cluster.list()[0].peer_url])
    pending = []
    for member in cluster.list():
        other = member.peer_url.replace("127.0.0.1", "localhost")
        for urls in ([other], [member.peer_url]):
            pending.append(member.client.future("Cluster.MemberUpdate", ID=member.id, peerURLs=urls, timeout=20))
    start = time.monotonic()
    answers = [None if f.exception() is None else (f.exception().code().name, f.exception().details()) for f in pending]
    assert time.monotonic() - start < 5
    assert set(answers) <= {None, UNHEALTHY}, answers
    assert None in answers
    for member in cluster.list():
        settled(member.client.call, "Cluster.MemberUpdate", ID=member.id, peerURLs=[member.peer_url])


class Bare(Server):
    """A member that has only its `flags` and variables."""

    def command(self):
        return [self.program, *self.flags]


@pytest.fixture
def from_one_file(tmp_path):
    """Three members that one configuration file describes."""
    file = tmp_path / "cluster.toml"
    members = [Bare(tmp_path / name, name, ["--config", file, "--member", name]) for name in ("n1", "n2", "n3")]
    file.write_text("".join('[[cluster.member]]\nname = "%s"\npeer-urls = ["%s"]\nclient-urls = ["%s"]\n'
                            % (m.name, m.peer_url, m.url) for m in members))
    for member in members:
        member.directory.mkdir()
    return start_all(members)


def members_known_to(server):
    with server.client() as client:
        return described(client.call("Cluster.MemberList", linearizable=True).members)


def as_voters(servers):
    return {m.name: ([m.peer_url], [m.url], False) for m in servers}


@pytest.mark.moonraft
def test_one_file_describes_a_cluster(from_one_file):
    for member in from_one_file:
        with member.client() as client:
            client.put(b"all/" + member.name.encode())
    for member in from_one_file:
        with member.client() as client:
            assert [kv.key for kv in client.prefix(b"all/").kvs] == [b"all/n1", b"all/n2", b"all/n3"]
        assert members_known_to(member) == as_voters(from_one_file)


@pytest.mark.moonraft
def test_moonctl_replaces_a_dead_member_over_an_interruption(from_one_file, tmp_path):
    dead = next(m for m in from_one_file if m.status().leader != m.status().header.member_id)
    others, old = [m for m in from_one_file if m is not dead], dead.status().header.member_id
    with dead.client() as client:
        client.put(b"k", b"v")
    dead.kill()
    new = Bare(tmp_path, "n4")
    new.flags = ["--listen-client-urls", new.url, "--advertise-client-urls", new.url, "--listen-peer-urls", new.peer_url,
                 "--data-dir", new.data]
    command = [moonctl_binary(), "--endpoints", ",".join(m.address for m in others), "member", "replace", "%x" % old, "n4"]
    replace = [*command, "--peer-urls=" + new.peer_url]

    plan = run(replace).stdout
    assert plan.count("\n") == 5 and "Nothing was changed" in plan and "[done]" not in plan
    assert len(members_known_to(others[0])) == 3
    assert run([*command, "--peer-urls=" + dead.peer_url]).stdout.startswith("1. remove the old member")

    first = Command([*replace, "--yes"])
    printed = first.lines(7, timeout=20)
    assert printed[0].startswith("Added the learner ") and printed[-1] == "Waiting until it has started."
    first.close()
    assert "1. [done] add" in run(replace).stdout

    second = Command([*replace, "--yes"])
    printed = "\n".join(second.lines(6, timeout=20))
    assert printed.startswith("Start the new member's process")
    new.env.update(re.findall(r'^(ETCD_\w+)="(.*)"$', printed, re.M))
    assert (new.env["ETCD_NAME"], new.env["ETCD_INITIAL_CLUSTER_STATE"]) == ("n4", "existing")
    new.spawn()
    status, output, errors = second.finish(timeout=60)
    assert status == 0, output + errors
    assert "Promoted" in output and "Removed %x." % old in output and "Done." in output
    assert members_known_to(others[0]) == as_voters([*others, new])
    assert run([*replace, "--yes"]).stdout.startswith("Done.\n")
    with new.wait_ready().client() as client:
        assert client.get(b"k").value == b"v"


def replace_member(members, old, new):
    endpoints = ",".join(m.address for m in members)
    run([moonctl_binary(), "--endpoints", endpoints, "member", "replace", old, new.name, "--peer-urls", new.peer_url, "--yes"])
    assert members_known_to(new) == as_voters([*members, new])


@pytest.mark.moonraft
def test_a_member_whose_table_was_added_by_hand_waits_for_its_place(from_one_file, tmp_path):
    *others, dead = from_one_file
    dead.kill()
    file = tmp_path / "cluster.toml"
    new = Bare(tmp_path / "n4", "n4", ["--config", file, "--member", "n4"])
    new.directory.mkdir()
    new.env["ETCD_NAME"] = "n4"
    file.write_text(file.read_text().replace('"n3"', '"n4"').replace(dead.peer_url, new.peer_url).replace(dead.url, new.url))
    new.spawn()
    eventually(lambda: "has not added this member" in new.log_text())
    replace_member(others, "n3", new)


@pytest.mark.moonraft
def test_a_member_of_a_shared_file_that_lost_its_disk_waits_until_it_is_replaced(from_one_file):
    *others, emptied = from_one_file
    old = "%x" % emptied.status().header.member_id
    eventually(lambda: members_known_to(others[0]) == as_voters(from_one_file))
    emptied.kill()
    shutil.rmtree(next(emptied.directory.parent.rglob("n3.moonraft")))
    emptied.spawn()
    eventually(lambda: "moonctl member replace %s n3" % old in emptied.log_text())
    replace_member(others, old, emptied)


@pytest.mark.moonraft
def test_a_waiting_member_starts_with_a_backup_that_is_restored_into_its_directory(from_one_file, tmp_path):
    other, _, emptied = from_one_file
    with other.client() as client:
        client.put(b"saved", b"1")
    run([moonctl_binary(), "--endpoints", other.address, "snapshot", "save", tmp_path / "saved.db"])
    eventually(lambda: members_known_to(other) == as_voters(from_one_file))
    data = {member: next(tmp_path.rglob(member.name + ".moonraft")) for member in from_one_file}
    emptied.kill()
    shutil.rmtree(data[emptied])
    emptied.spawn()
    eventually(lambda: "waiting to join" in emptied.log_text())
    for member in from_one_file[:2]:
        member.kill()
        shutil.rmtree(data[member])
    for member in from_one_file:
        run([SERVER_BINARY, "snapshot", "restore", tmp_path / "saved.db", *member.flags, "--data-dir", data[member],
             "--initial-cluster-token", "restored"])
    eventually(lambda: "this member starts with it" in emptied.log_text())
    start_all(from_one_file[:2])
    with emptied.wait_ready().client() as client:
        assert client.get(b"saved").value == b"1"


# ------------------------------------------------------------------------------------------------- leadership


def test_move_leader(cluster):
    leader, (target, other) = leader_and_followers(cluster)
    assert failure(target.client.call, "Maintenance.MoveLeader", targetID=other.id) == (
        "FAILED_PRECONDITION", "etcdserver: not leader")
    for identity in UNKNOWN_IDS:
        assert failure(leader.client.call, "Maintenance.MoveLeader", targetID=identity) == (
            "FAILED_PRECONDITION", "etcdserver: bad leader transferee")
    term = leader.status().raftTerm
    # A transfer needs no election timeout.
    assert hand_over(leader, target) < ELECTION_SECONDS
    assert cluster.wait_leader() is target
    assert target.status().raftTerm > term
    request = M.MoveLeaderRequest(targetID=other.id).SerializeToString()
    assert target.client.raw("/etcdserverpb.Maintenance/MoveLeader", request) == b""
    for tool in [ETCDCTL_34, ETCDCTL_35] + ([] if IS_ETCD else [moonctl_binary()]):
        current, (next_, _) = leader_and_followers(cluster)
        done = ctl(cluster, "move-leader", "%x" % next_.id, tool=tool)
        assert done.stdout == "Leadership transferred from %x to %x\n" % (current.id, next_.id)
        assert cluster.wait_leader() is next_
    done = run([ETCDCTL_35, "--endpoints=" + current.address, "move-leader", "%x" % current.id], check=False)
    assert done.returncode != 0 and "no leader endpoint given" in done.stderr


def test_watches_and_leases_live_through_a_change_of_leader(cluster, prefix):
    leader, (follower, other) = leader_and_followers(cluster)
    lease = leader.client.grant(30).ID
    short = follower.client.grant(2).ID
    with follower.client.watch(metadata=HASLEADER) as on_follower, leader.client.watch(metadata=HASLEADER) as on_leader:
        streams = (on_follower, on_leader)
        for stream in streams:
            stream.open(prefix, prefix + b"\xff", prev_kv=True)
        other.client.put(prefix + b"1", b"a", lease=lease)
        other.client.put(prefix + b"short", b"s", lease=short)
        start = time.monotonic()
        hand_over(leader, other)
        cluster.wait_leader()
        leader.client.put(prefix + b"1", b"b", lease=lease)
        for stream in streams:
            events = stream.events(3)
            assert [(e.kv.key, e.kv.value) for e in events] == [
                (prefix + b"1", b"a"), (prefix + b"short", b"s"), (prefix + b"1", b"b")]
            assert events[2].prev_kv.value == b"a"
        for member in cluster.list():
            assert member.client.keep_alive(lease)[0].TTL == 30
            left = member.client.time_to_live(lease, keys=True)
            assert 28 <= left.TTL <= 30 and left.grantedTTL == 30 and list(left.keys) == [prefix + b"1"]
            assert {lease, short} & set(member.client.leases()) >= {lease}
        # The lease that nobody renews goes, not before its time and on the new leader's watch.
        for stream in streams:
            gone = stream.events(1, timeout=2 + 2 * ELECTION_SECONDS + 3)[0]
            assert (gone.type, gone.kv.key, gone.prev_kv.value) == (1, prefix + b"short", b"s")
        assert time.monotonic() - start >= 1.5
        follower.client.revoke(lease)
        for stream in streams:
            assert stream.events(1)[0].kv.key == prefix + b"1"
    for member in cluster.list():
        assert failure(member.client.revoke, lease) == ("NOT_FOUND", "etcdserver: requested lease not found")
        assert member.client.keep_alive(lease)[0].TTL == 0


def write_gap(members, prefix, action):
    """The longest time between acknowledged writes on these members while the action runs and a second after."""
    times, stopping = [time.monotonic()], threading.Event()

    def write(member):
        with Client(member.address) as client:
            while not stopping.is_set():
                try:
                    client.put(prefix + member.name.encode(), b"", timeout=3)
                    times.append(time.monotonic())
                except grpc.RpcError:
                    pass
                stopping.wait(0.01)

    # Two a member: one may wait for a response that never comes.
    threads = [threading.Thread(target=write, args=(m,), daemon=True) for m in members for _ in range(2)]
    [t.start() for t in threads]
    time.sleep(0.3)
    action()
    time.sleep(1)
    stopping.set()
    times.append(time.monotonic())
    [t.join(10) for t in threads]
    times.sort()
    return max(later - earlier for earlier, later in zip(times, times[1:]))


def test_a_leader_that_is_stopped_hands_over_first(cluster, prefix):
    leader, followers = leader_and_followers(cluster)
    codes = []
    gap = write_gap(followers, prefix, lambda: codes.append(leader.terminate()))
    assert gap < ELECTION_SECONDS, "no write for %.2f s" % gap
    assert codes[0] in (0, -15)


def test_a_killed_leader_is_replaced(cluster, prefix):
    leader, followers = leader_and_followers(cluster)
    gap = write_gap(followers, prefix, leader.kill)
    assert gap < 6 * ELECTION_SECONDS, "no write for %.2f s" % gap
    assert cluster.wait_leader() in followers


def test_a_follower_that_was_away_catches_up(cluster, prefix):
    leader, (away, other) = leader_and_followers(cluster)
    away.kill()
    for n in range(50):
        other.client.put(prefix + b"%d" % n, b"v" * 100)
    away.spawn()
    eventually(lambda: away.status() and len(away.client.prefix(prefix, serializable=True).kvs) == 50, 15)


@pytest.mark.moonraft
def test_a_follower_behind_the_log_is_sent_a_snapshot(cluster, prefix):
    """The log keeps 100 entries behind the snapshots of every 500, so 1200 writes leave it behind.

    Writes go on meanwhile, and watches are opened on the follower before it has what they ask for: the snapshot, and
    what is applied right on top of it, must leave no gap in any of them.
    """
    leader, (away, other) = leader_and_followers(cluster)
    first = other.client.put(prefix + b"x").header.revision
    away.kill()
    futures = [other.client.future("KV.Put", key=prefix + b"%d" % (n % 60), value=b"%d" % n) for n in range(1200)]
    [f.result() for f in futures]
    stopping = threading.Event()

    def write():
        with Client(other.address) as client:
            while not stopping.is_set():
                client.put(prefix + b"go on")

    writers = [threading.Thread(target=write, daemon=True) for _ in range(4)]
    [w.start() for w in writers]
    away.spawn()
    streams = []
    try:
        eventually(lambda: away.status(), 20)
        for back in (1100, 900, 600, 300, 100, 10):
            stream = away.client.watch()
            stream.create(prefix, prefix + b"\xff", start_revision=first + 1200 - back)
            streams.append((first + 1200 - back, stream))
        eventually(lambda: revision_of(away) > first + 1200, 20)
        time.sleep(0.5)
        stopping.set()
        [w.join(10) for w in writers]
        revision = other.client.delete(prefix + b"7").header.revision
        for start, stream in streams:
            seen = [e.kv.mod_revision for e in stream.events(revision - start + 1, timeout=30)]
            assert seen == list(range(start, revision + 1))
    finally:
        stopping.set()
        [stream.close() for _, stream in streams]
    eventually(lambda: revision_of(away) >= revision, 20)
    assert len(away.client.prefix(prefix, serializable=True).kvs) == 61
    hashes = {m.client.call("Maintenance.HashKV", revision=revision).hash for m in cluster.list()}
    assert len(hashes) == 1


def revision_of(member):
    """The revision at which the member itself stands."""
    return member.client.range(b"none", serializable=True).header.revision
