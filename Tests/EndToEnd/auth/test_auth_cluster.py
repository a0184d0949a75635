"""Users work on every member alike, while leaders change.

Method: three members. A login on one is used on the others at once; writers and readers go on while the leader is
handed over and killed, and nobody may hear a rejection that is not true.
"""

import threading
import time

import grpc
import pytest

import accounts
import clusters
from accounts import BAD_TOKEN, BOTH, DENIED, NO_USER, add_user, bearing, permit, sign_in_again, switch_on, token
from cluster import Cluster
from harness import Client, eventually, failure

pytestmark = [pytest.mark.timeout(120), pytest.mark.etcd_differs("a member may lag behind", run=False)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with Cluster(tmp_path_factory.mktemp("cluster"), 3, [*clusters.FLAGS, *accounts.FLAGS], token="e2e") as made:
        made.start()
        root = switch_on(made.list()[0].client)
        for member in made.list():
            member.client.metadata = root.metadata
        add_user(root, "alice", (BOTH, b"a/", b"a0"))
        yield made


@pytest.fixture
def root(cluster):
    """Root on the first member; every test leaves all members up, with root logged in."""
    yield cluster.list()[0].client
    cluster.heal()
    for member in cluster.list():
        if not member.alive():
            member.spawn()
    for member in cluster.list():
        sign_in_again(member.client)
    cluster.wait_leader()


def everywhere(cluster, metadata):
    """Clients of all members with one login."""
    return [Client(member.address, metadata=metadata) for member in cluster.list()]


def test_a_login_is_valid_on_every_member_at_once(cluster, root):
    """Also on one that learns of it later than the others."""
    leader = cluster.wait_leader()
    late = cluster.followers()[0]
    cluster.link(leader, late, delay=[0.2, 0.2])
    for member in cluster.list():
        for client in everywhere(cluster, bearing(token(member.client, "alice"))):
            client.range(b"a/", serializable=True)
            client.put(b"a/x")
            with client.watch() as stream:
                stream.open(b"a/x")
            assert client.keep_alive(client.grant(60).ID)[0].TTL == 60
            client.close()


def test_a_new_permission_is_valid_on_every_member_at_once(cluster, root):
    """Nobody who was told that a user has a permission may see that user rejected, wherever it asks."""
    leader = cluster.wait_leader()
    late, other = cluster.followers()
    add_user(root, "newcomer")
    clients = everywhere(cluster, bearing(token(root, "newcomer")))
    cluster.link(leader, late, delay=[0.2, 0.2])
    other.client.call("Auth.RoleAdd", name="newcomer")
    other.client.call("Auth.UserGrantRole", user="newcomer", role="newcomer")
    for number in range(5):
        key = b"n%d" % number
        for client in clients:
            assert failure(client.get, key) == DENIED
        permit(other.client, "newcomer", BOTH, key)
        calls = [client.future(method, key=key, **fields) for client in clients for method, fields in
                 (("KV.Range", {}), ("KV.Range", {"serializable": True}), ("KV.Put", {"value": b"x"}))]
        for call in calls:
            call.result()
    for client in clients:
        client.close()


class Traffic:
    """A user's threads that write and read through all members, and note each response that must not be."""

    def __init__(self, cluster, name):
        self.wrong, self.done, self.ended = [], 0, threading.Event()
        self.login = bearing(token(cluster.list()[0].client, name))
        self.threads = [threading.Thread(target=self.run, args=(member,)) for member in cluster.list()]

    def run(self, member):
        with Client(member.address, metadata=self.login) as client:
            while not self.ended.is_set():
                for allowed, call in ((True, lambda: client.put(b"a/traffic", timeout=5)),
                                      (True, lambda: client.get(b"a/traffic", timeout=5)),
                                      (False, lambda: client.put(b"b", timeout=5)),
                                      (False, lambda: client.get(b"b", serializable=True, timeout=5))):
                    self.check(allowed, call)

    def check(self, allowed, call):
        try:
            call()
            answer = None
        except grpc.RpcError as error:
            answer = error.code().name, error.details()
            if answer[0] in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
                return
        self.done += 1
        if answer != (None if allowed else DENIED):
            self.wrong.append((allowed, answer))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        for thread in self.threads:
            thread.join()


def test_leaders_change_under_load(cluster, root):
    """Under every leader, allowed requests are served or fail for a while. Others are never served."""
    with Traffic(cluster, "alice") as traffic:
        for _ in range(3):
            leader, followers = clusters.leader_and_followers(cluster)
            clusters.hand_over(leader, followers[0])
            before = traffic.done
            eventually(lambda: traffic.done > before + 30, 20)
    assert not traffic.wrong, (len(traffic.wrong), traffic.wrong[:5])


def test_a_killed_leader_takes_no_login_along(cluster, root):
    leader = cluster.wait_leader()
    others = cluster.followers()
    login = bearing(token(leader.client, "alice"))
    leader.kill()
    for member in others:
        with Client(member.address, metadata=login) as client:
            client.put(b"a/y", timeout=20)
    leader.spawn()
    sign_in_again(leader.client)
    with Client(leader.address, metadata=login) as client:
        # As in etcd, simple tokens live in memory. A member may know them again from its log.
        assert failure_or_none(client.put, b"a/y") in (None, BAD_TOKEN)


def failure_or_none(call, *arguments):
    try:
        call(*arguments)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    return None


def test_a_change_of_permissions_between_check_and_apply(cluster, root):
    """Thousands of writes while their permission comes and goes. Each of them is evaluated by the permissions of its place in the
    log: after each removal the key must stand still."""
    add_user(root, "flicker", (BOTH, b"f"))
    clients = everywhere(cluster, bearing(token(root, "flicker")))
    root.put(b"f", b"0")
    for turn in range(15):
        calls = [client.future("KV.Put", key=b"f", value=b"%d" % turn) for client in clients for _ in range(20)]
        root.call("Auth.RoleRevokePermission", role="flicker", key=b"f")
        held = root.get(b"f").mod_revision
        outcomes = {failure_or_none(call.result) for call in calls}
        assert outcomes <= {None, DENIED}, outcomes
        assert root.get(b"f").mod_revision == held
        permit(root, "flicker", BOTH, b"f")
    for client in clients:
        client.close()


@pytest.fixture
def learner(cluster, root):
    member = cluster.add(cluster.list()[0], learner=True)
    yield member
    listed = cluster.member_list(cluster.list()[0])
    root.call("Cluster.MemberRemove", ID=next(one.ID for one in listed if one.isLearner))
    member.kill()
    del cluster.members[member.name]


def test_a_learner_checks_users_too(root, learner):
    """It serves reads of its own copy, to those who may see it. It cannot log anybody in."""
    key = b"a/learned"
    root.put(key, b"secret")
    with Client(learner.address) as client:
        def read(key, metadata=()):
            return failure_or_none(lambda: client.get(key, serializable=True, metadata=metadata))
        # Logins from before its first snapshot are unknown to it.
        eventually(lambda: read(key, bearing(token(root, "alice"))) is None, 20)
        login = bearing(token(root, "alice"))
        assert read(key, login) is None
        assert read(key) == NO_USER
        assert read(key, bearing("wrong")) == BAD_TOKEN
        assert read(b"b", login) == DENIED
        assert failure(token, client, "alice")[0] == "FAILED_PRECONDITION"
        root.call("Auth.UserRevokeRole", name="alice", role="alice")
        eventually(lambda: read(key, login) == DENIED)
        root.call("Auth.UserGrantRole", user="alice", role="alice")
        assert read(key, login) is None


@pytest.mark.long
def test_without_a_quorum_users_are_evaluated_by_what_is_known(cluster, root):
    """Serializable reads and the status are for this case. What needs a leader says so; it is not rejected as forbidden."""
    root.put(b"a/alone", b"v")
    login = bearing(token(root, "alice"))
    survivor, *others = cluster.list()
    for member in cluster.list():
        member.client.get(b"a/alone")
    for member in others:
        member.kill()
    with Client(survivor.address, metadata=login) as client, Client(survivor.address) as stranger:
        eventually(lambda: failure_or_none(lambda: client.get(b"a/alone", serializable=True, timeout=10)) is None, 20)
        # It waits for a new leader once, not with every request.
        time.sleep(3)
        begun = time.monotonic()
        client.get(b"a/alone", serializable=True)
        assert time.monotonic() < begun + 0.5
        assert failure(client.get, b"b", serializable=True) == DENIED
        assert failure(stranger.get, b"a/alone", serializable=True) == NO_USER
        assert client.call("Maintenance.Status").version
        for call in (client.get, client.put):
            assert failure(call, b"a/alone", timeout=12)[0] in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
        assert failure(client.call, "Maintenance.HashKV") == DENIED
