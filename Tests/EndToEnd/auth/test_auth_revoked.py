"""Permissions that were taken away are gone everywhere: the next request on any member is rejected.

Method: three members. One of them responds to the change; the user's requests follow at once on all three, also while a
member lags behind, was paused, or has just started. Running watches are the subject of test_auth_watches.py, and serializable
reads on a member that lags that of test_auth_local_reads.py.
"""

import time

import grpc
import pytest

from accounts import REFUSALS, bearing, password, sign_in_again
from harness import failure
from revocation import (
    ENDS, WAYS, Renewals, User, change_password, delete_user, make_whole, refused_everywhere, replace_user,
    revoke_permission, revoke_role, secured_cluster)

pytestmark = [pytest.mark.timeout(120), pytest.mark.etcd_differs("a member may lag behind", run=False)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with secured_cluster(tmp_path_factory.mktemp("cluster")) as made:
        yield made


@pytest.fixture(autouse=True)
def whole(cluster):
    yield
    make_whole(cluster)


@pytest.mark.parametrize("take_away", WAYS)
def test_the_next_request_is_rejected_on_every_member(cluster, take_away):
    for member in cluster.list():
        user = User(cluster)
        take_away(member.client, user)
        refused_everywhere(user)


@pytest.mark.parametrize("take_away", WAYS)
def test_a_member_that_lags_behind_rejects_too(cluster, take_away):
    """It learns of the change 0.4 s after the others, but its responses may not be older than the change."""
    leader = cluster.wait_leader()
    late, other = cluster.followers()
    user = User(cluster)
    cluster.link(leader, late, delay=[0.4, 0.4])
    take_away(other.client, user)
    refused_everywhere(user, [late])


@pytest.mark.parametrize("end", ENDS)
def test_a_session_that_has_ended_serves_for_nothing(cluster, end):
    """Not even for calls that everyone may make who has logged in, nor in a stream that began before."""
    leader = cluster.wait_leader()
    late, other = cluster.followers()
    user = User(cluster)
    lease = user.root.grant(60).ID
    renewals = {member: Renewals(client, lease) for member, client in user.clients.items()}
    cluster.link(leader, late, delay=[0.3, 0.3])
    end(other.client, user)
    for member, client in user.clients.items():
        for method, fields in (("Lease.LeaseGrant", {"TTL": 60}), ("Lease.LeaseTimeToLive", {"ID": lease}),
                               ("Maintenance.Status", {}), ("Cluster.MemberList", {}),
                               ("Auth.UserGet", {"name": user.name}), ("Lock.Lock", {"name": user.key + b"lock"})):
            assert failure(client.call, method, **fields) in REFUSALS, (member.name, method)
        with client.watch() as stream:
            stream.create(user.key)
            assert stream.next().canceled
        with pytest.raises(grpc.RpcError):
            renewals[member].renew()


@pytest.mark.parametrize("take_away", [revoke_role, replace_user, change_password])
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_member_that_was_paused_rejects_too(cluster, take_away, role):
    """Requests wait at its socket when it wakes up. It learns of several changes at once, after a long time."""
    leader = cluster.wait_leader()
    follower, other = cluster.followers()
    paused = leader if role == "leader" else follower
    user = User(cluster)
    with user.clients[paused].watch() as stream:
        stream.open(user.key, user.end)
        paused.freeze()
        cluster.wait_leader(20)
        take_away(other.client, user)
        other.client.put(user.key, b"after")
        served = user.ask(paused)
        paused.wake()
        assert not served()
        reply = stream.next()
        assert reply.canceled and not reply.events


def test_a_snapshot_ends_sessions_too(cluster):
    """A member that was cut off gets a snapshot instead of the log, and never sees the change itself."""
    leader = cluster.wait_leader()
    lonely, other = cluster.followers()
    user = User(cluster)
    with user.clients[lonely].watch() as stream:
        stream.open(user.key, user.end)
        cluster.separate([lonely], [leader, other], cut=True)
        replace_user(other.client, user)
        # The log is given up in steps, each after a commit of the database.
        for _ in range(4):
            for written in [other.client.future("KV.Put", key=user.key) for _ in range(500)]:
                written.result()
            time.sleep(0.3)
        cluster.heal()
        reply = stream.next(20)
        assert reply.canceled and not reply.events
    refused_everywhere(user)
    assert "snapshot received" in lonely.log_text()


@pytest.mark.parametrize("take_away", [revoke_permission, delete_user, change_password])
def test_restarts_bring_nothing_back(cluster, take_away):
    """One member was down during the change, then all are killed: their logs hold the old logins too."""
    user = User(cluster)
    down, *up = cluster.followers()
    down.kill()
    take_away(up[0].client, user)
    down.spawn()
    sign_in_again(down.client)
    refused_everywhere(user)
    for member in cluster.list():
        member.kill()
    for member in cluster.list():
        member.spawn()
    for member in cluster.list():
        sign_in_again(member.client)
    refused_everywhere(user)


def test_no_login_with_the_old_password_outlives_it(cluster):
    """Logins are in progress on all members while the password changes. Some fail; the tokens of the others are dead."""
    leader = cluster.wait_leader()
    late, other = cluster.followers()
    user = User(cluster)
    cluster.link(leader, late, delay=[0.05, 0.15])
    secret = password(user.name)
    given = 0
    for number in range(5):
        logins = [member.client.future("Auth.Authenticate", name=user.name, password=secret)
                  for member in cluster.list() for _ in range(3)]
        logins[0].exception()
        secret = "password %d" % number
        other.client.call("Auth.UserChangePassword", name=user.name, password=secret)
        for login in logins:
            if login.exception() is None:
                given += 1
                old = bearing(login.result().token)
                for client in user.clients.values():
                    client.metadata = old
                    assert failure(client.put, user.key) in REFUSALS
    assert given
