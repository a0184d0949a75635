"""Every method of the API asks for the right user: nobody, anyone who has logged in, the user itself, or root.

Method: one harmless request for every method in wire.txt, sent by four callers. Locks and elections are made of keys,
and what they need is computed by access_model.py like that of other requests.
"""

import itertools
import urllib.request

import grpc
import pytest

import access_model
from accounts import (
    BAD_TOKEN, BOTH, DENIED, FLAGS, NO_USER, READ, WRITE, add_user, bearing, password, sign_in, switch_on)
from harness import IS_ETCD, M, METHODS, NOT_APPLICABLE, etcd_before

NOBODY, ANYONE, ROOT = "nobody", "anyone", "root"
#: What each method needs, and a request that does no harm when it is served. Root is not asked where that is impossible.
CALLS = {
    "KV.Compact": (ROOT, {"revision": 1}),
    "Lease.LeaseGrant": (ANYONE, {"TTL": 60}),
    "Lease.LeaseRevoke": (ANYONE, {"ID": 404}),
    "Lease.LeaseKeepAlive": (ANYONE, {"ID": 404}),
    "Lease.LeaseTimeToLive": (ANYONE, {"ID": 404, "keys": True}),
    "Lease.LeaseLeases": (ANYONE, {}),
    "Cluster.MemberAdd": (ROOT, {"peerURLs": ["http://127.0.0.1:9"], "isLearner": True}),
    "Cluster.MemberRemove": (ROOT, {"ID": 404}),
    "Cluster.MemberUpdate": (ROOT, {"ID": 404, "peerURLs": ["http://127.0.0.1:9"]}),
    "Cluster.MemberList": (ANYONE, {}),
    "Cluster.MemberPromote": (ROOT, {"ID": 404}),
    "Maintenance.Alarm": (ANYONE, {"action": "GET"}),
    "Maintenance.Status": (ANYONE, {}),
    "Maintenance.Defragment": (ROOT, {}),
    "Maintenance.Hash": (ROOT, {}),
    "Maintenance.HashKV": (ROOT, {}),
    "Maintenance.Snapshot": (ROOT, {}),
    "Maintenance.MoveLeader": (ROOT, {"targetID": 404}),
    "Maintenance.Downgrade": (ROOT, {"action": "VALIDATE", "version": "3.0"}),
    "Auth.AuthEnable": (ROOT, {}),
    "Auth.AuthDisable": (ROOT, {}),
    "Auth.AuthStatus": (NOBODY, {}),
    "Auth.Authenticate": (NOBODY, {"name": "plain", "password": password("plain")}),
    "Auth.UserAdd": (ROOT, {"name": "plain", "password": "x"}),
    "Auth.UserGet": (ROOT, {"name": "root"}),
    "Auth.UserList": (ROOT, {}),
    "Auth.UserDelete": (ROOT, {"name": "nobody"}),
    "Auth.UserChangePassword": (ROOT, {"name": "nobody", "password": "x"}),
    "Auth.UserGrantRole": (ROOT, {"user": "plain", "role": "nothing"}),
    "Auth.UserRevokeRole": (ROOT, {"name": "plain", "role": "root"}),
    "Auth.RoleAdd": (ROOT, {"name": "plain"}),
    "Auth.RoleGet": (ROOT, {"role": "root"}),
    "Auth.RoleList": (ROOT, {}),
    "Auth.RoleDelete": (ROOT, {"role": "nothing"}),
    "Auth.RoleGrantPermission": (ROOT, {"name": "nothing", "perm": {"key": b"k"}}),
    "Auth.RoleRevokePermission": (ROOT, {"role": "plain", "key": b"nothing"}),
    "Health.Check": (NOBODY, {}),
    "Health.Watch": (NOBODY, {}),
}
UNSAFE_FOR_ROOT = {"Auth.AuthDisable", "Cluster.MemberAdd"}
#: The methods whose rejections etcd has changed since 3.5.29.
CHANGED = {
    "Auth.AuthStatus": pytest.mark.etcd_differs("it asks for root", before="3.7"),
    "Maintenance.Status": pytest.mark.etcd_differs("it asks for root", before="3.5.32"),
    **dict.fromkeys(["Maintenance.Defragment", "Maintenance.Hash", "Maintenance.HashKV", "Maintenance.Snapshot"],
                    pytest.mark.etcd_differs("its rejections have the code Unknown", before="3.6")),
}


@pytest.fixture(scope="module")
def callers(server):
    """Clients by who they are."""
    with server.client() as root:
        switch_on(root)
        add_user(root, "plain", (BOTH, b"plain"))
        with server.client() as stranger, server.client(metadata=bearing("wrong")) as liar:
            with sign_in(server.address, "plain") as plain:
                yield {"stranger": stranger, "liar": liar, "plain": plain, "root": root}


def ask(client, method, request):
    """None, or the (code, text) with which a call of any kind is rejected."""
    streams = METHODS[method].client_streams
    call = client._call(method)
    try:
        if METHODS[method].server_streams:
            replies = call(iter([request]) if streams else request, timeout=10, metadata=client.metadata)
            next(iter(replies), None)
            replies.cancel()
        else:
            call(request, timeout=10, metadata=client.metadata)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    return None


def test_no_method_is_forgotten():
    assert set(CALLS) | set(access_model.RULES) == set(METHODS)


@pytest.mark.etcd_differs("it asks for other users", before="3.5.29", run=False)
@pytest.mark.parametrize("method", [pytest.param(method, marks=CHANGED.get(method, [])) for method in CALLS])
def test_who_may_call(callers, method):
    need, fields = CALLS[method]
    request = METHODS[method].request(**fields)
    wanted = {
        "stranger": {NOBODY: None, ANYONE: NO_USER, ROOT: NO_USER},
        "liar": {NOBODY: None, ANYONE: BAD_TOKEN, ROOT: BAD_TOKEN},
        "plain": {NOBODY: None, ANYONE: None, ROOT: DENIED},
    }
    for who, answer in wanted.items():
        seen = ask(callers[who], method, request)
        if answer[need] is None:
            assert seen not in (NO_USER, BAD_TOKEN, DENIED), who
        else:
            assert seen == answer[need], who
    if method not in UNSAFE_FOR_ROOT:
        assert ask(callers["root"], method, request) not in (NO_USER, BAD_TOKEN, DENIED)


@pytest.mark.parametrize("page", ["health", "livez", "readyz", "version", "metrics"])
def test_pages_need_no_user(server, callers, page):
    """A load balancer and Prometheus have none."""
    if etcd_before("3.5.11") and page in ("livez", "readyz"):
        pytest.skip(NOT_APPLICABLE + "came with 3.5.11")
    with urllib.request.urlopen("%s/%s" % (server.url, page), timeout=10) as reply:
        assert reply.status == 200 and reply.read()


@pytest.mark.etcd_differs("every user may", before="3.5.28")
@pytest.mark.parametrize("action", ["ACTIVATE", "DEACTIVATE"])
def test_only_root_changes_alarms(callers, action):
    assert ask(callers["plain"], "Maintenance.Alarm", M.AlarmRequest(action=action, alarm="NOSPACE")) == DENIED
    assert not callers["root"].call("Maintenance.Alarm").alarms


def test_users_see_themselves_and_their_roles(callers):
    plain = callers["plain"]
    assert list(plain.call("Auth.UserGet", name="plain").roles) == ["plain"]
    assert plain.call("Auth.RoleGet", role="plain").perm[0].key == b"plain"
    # They do not learn which other names exist.
    for other in ("root", "nobody"):
        assert ask(plain, "Auth.UserGet", M.AuthUserGetRequest(name=other)) == DENIED
        assert ask(plain, "Auth.RoleGet", M.AuthRoleGetRequest(role=other)) == DENIED


# ---------------------------------------------------------------------------------------------------------------
# Locks and elections


#: Queues stand below q/; a queue is named q/b with a number.
QUEUE_USERS = {
    "q-none": [(BOTH, b"r", b"")],
    "q-read": [(READ, b"q/", b"q0")],
    "q-write": [(WRITE, b"q/", b"q0")],
    "q-both": [(BOTH, b"q/", b"q0")],
    "q-own": [(READ, b"q/", b"q0"), (WRITE, b"q/b", b"q/c")],
    "q-half": [(WRITE, b"q/", b"q0"), (READ, b"q/c", b"q0")],
}
_serial = itertools.count(1000)


@pytest.fixture(scope="module", params=list(QUEUE_USERS))
def candidate(request, server, callers):
    add_user(callers["root"], request.param, *QUEUE_USERS[request.param])
    with sign_in(server.address, request.param) as client:
        client.permissions = QUEUE_USERS[request.param]
        yield client


def check(client, method, request):
    """Compares one response with the model; returns whether the request was allowed."""
    allowed = access_model.allows(client.permissions, access_model.needs(method, request))
    seen = ask(client, method, request)
    if IS_ETCD and seen:
        # Its services for locks and elections lose the code of an error, but not the text.
        seen = seen[1] == DENIED[1] and DENIED
    assert seen == (None if allowed else DENIED), (method, request, client.permissions)
    return allowed


@pytest.mark.parametrize("method", ["Lock.Lock", "Election.Campaign"])
def test_a_place_in_a_queue(callers, candidate, method):
    """A rejected candidate leaves no key behind."""
    root, number = callers["root"], next(_serial)
    name = b"q/b%d" % number
    lease = candidate.grant(60, ID=number).ID
    allowed = check(candidate, method, METHODS[method].request(name=name, lease=lease))
    assert root.prefix(name + b"/").count == allowed


def test_unlock(callers, candidate):
    key = b"q/b/%d" % next(_serial)
    callers["root"].put(key)
    allowed = check(candidate, "Lock.Unlock", M.UnlockRequest(key=key))
    assert (callers["root"].get(key) is None) == allowed


@pytest.mark.parametrize("method", ["Election.Leader", "Election.Observe"])
def test_who_leads(callers, candidate, method):
    if IS_ETCD and method == "Election.Observe":
        pytest.skip(NOT_APPLICABLE + "etcd ends the stream without an error")
    name = b"q/b%d" % next(_serial)
    callers["root"].call("Election.Campaign", name=name, value=b"secret")
    check(candidate, method, M.LeaderRequest(name=name))


@pytest.mark.parametrize("method", ["Election.Proclaim", "Election.Resign"])
def test_a_place_of_somebody_else(callers, candidate, method):
    """Proclaim and Resign change only the key of a leader, by the permissions of the caller."""
    root = callers["root"]
    leader = root.call("Election.Campaign", name=b"q/b%d" % next(_serial), value=b"old").leader
    # A lease of the candidate's own: what somebody else's lease allows is the subject of test_auth_leases.py.
    request = METHODS[method].request(leader=leader)
    request.leader.lease = candidate.grant(60).ID
    allowed = check(candidate, method, request)
    if not allowed:
        assert root.get(leader.key).value == b"old"
