"""Watches end when their user may no longer read what they watch, before they report anything written later.

Method: three members, one of which learns of each change late. A user watches on all of them; its permissions are taken away,
and the watched keys change at once.
"""

import grpc
import pytest

from accounts import READ, REFUSALS, WRITE, permit
from harness import eventually
from revocation import WAYS, User, make_whole, revoke_role, secured_cluster
from wire import M

pytestmark = [pytest.mark.timeout(120), pytest.mark.moonraft]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with secured_cluster(tmp_path_factory.mktemp("cluster")) as made:
        yield made


@pytest.fixture(autouse=True)
def whole(cluster):
    yield
    make_whole(cluster)


@pytest.mark.parametrize("take_away", WAYS)
def test_watches_end_before_later_events(cluster, take_away):
    """Also where the change arrives late, and together with the event."""
    leader = cluster.wait_leader()
    late, other = cluster.followers()
    user = User(cluster)
    name = user.prefix + b"leader"
    first = user.root.call("Election.Campaign", name=name, value=b"before").leader
    streams, observers = [], []
    for client in user.clients.values():
        stream = client.watch()
        stream.open(user.key, user.end)
        stream.open(user.key + b"a")
        streams.append(stream)
        observer = client._call("Election.Observe")(M.LeaderRequest(name=name), metadata=client.metadata, timeout=20)
        assert next(observer).kv.value == b"before"
        observers.append(observer)
    cluster.link(leader, late, delay=[0.3, 0.3])
    take_away(other.client, user)
    user.root.put(user.key + b"a", b"after")
    user.root.call("Election.Proclaim", leader=first, value=b"after")
    for stream in streams:
        replies = [stream.next(), stream.next()]
        assert all(reply.canceled and not reply.events and reply.cancel_reason for reply in replies), replies
        stream.silent(0.1)
        stream.close()
    for observer in observers:
        told = []
        with pytest.raises(grpc.RpcError) as ended:
            told.extend(observer)
        assert not told and (ended.value.code().name, ended.value.details()) in REFUSALS


def test_other_watches_go_on(cluster):
    """Every change of users and roles evaluates all watches again. Those that are still allowed lose no event."""
    user = User(cluster)
    permit(user.root, user.name, READ, b"more")
    with user.clients[cluster.list()[1]].watch() as stream:
        stream.open(user.key, user.end)
        for number in range(20):
            user.root.put(user.key + b"%d" % number)
            permit(user.root, user.name, WRITE, b"more%d" % number)
        assert [event.kv.key for event in stream.events(20)] == [user.key + b"%d" % n for n in range(20)]
        user.root.call("Auth.RoleRevokePermission", role=user.name, key=b"more")
        stream.silent(0.1)


def test_who_waits_for_a_lock_without_a_permission_does_not_get_it(cluster):
    user = User(cluster)
    name = user.prefix + b"lock"
    held = user.root.call("Lock.Lock", name=name).key
    waiting = [client.future("Lock.Lock", name=name) for client in user.clients.values()]
    eventually(lambda: user.root.prefix(name + b"/").count == 4)
    revoke_role(user.root, user)
    user.root.call("Lock.Unlock", key=held)
    for call in waiting:
        with pytest.raises(grpc.RpcError) as ended:
            call.result()
        assert (ended.value.code().name, ended.value.details()) in REFUSALS
    # It does not stand in the way of those who may have the lock, either.
    eventually(lambda: user.root.prefix(name + b"/").count == 0)
