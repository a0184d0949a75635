"""Leases belong to those who may write their keys, and to those to whom they were granted.

Method: every use of a lease, by users with different permissions, on leases with different keys and owners; the expected
responses are computed. The rule protects in two directions. Ending a lease deletes its keys, so a user must be allowed
to write them. And nobody may take a lease from its owner by attaching a key that the owner may not write.
"""

import itertools

import pytest

import access_model
from accounts import BOTH, DENIED, FLAGS, READ, WRITE, add_user, sign_in, switch_on
from harness import IS_ETCD, compare, failure, put_op, range_op, refused, txn_op

A, B, C = b"l/a", b"l/b", b"l/c"
#: Everyone may write below free/, so that a put there is rejected only because of its lease.
FREE = (BOTH, b"free/", b"free0")
USERS = {
    "none": [FREE],
    "a-only": [FREE, (BOTH, A, b"")],
    "all-keys": [FREE, (BOTH, A, C + b"\0")],
    "write-all": [FREE, (WRITE, A, C + b"\0")],
    "read-all": [FREE, (READ, A, C + b"\0")],
    "admin": None,
}
KEYS = {"no key": [], "one key": [A], "two keys": [A, B], "three keys": [A, B, C]}
_serial = itertools.count(500)

pytestmark = pytest.mark.etcd_differs("later releases check more uses of a lease", before="3.5.30", run=False)
NO_OWNERS = pytest.mark.etcd_differs("its leases have no owners")


@pytest.fixture(scope="module")
def root(server):
    with server.client() as client:
        switch_on(client)
        for name, permissions in USERS.items():
            add_user(client, name, *(permissions or []), roles=["root"] if permissions is None else [])
        yield client


@pytest.fixture(scope="module")
def clients(server, root):
    """All users, logged in."""
    made = {name: sign_in(server.address, name) for name in USERS}
    yield made
    for client in made.values():
        client.close()


def lease_with(owner, root, keys):
    """A lease of the owner's to which root has attached keys."""
    lease = owner.grant(600, ID=next(_serial)).ID
    for key in keys:
        root.put(key, b"v", lease=lease)
    return lease


def renew(client, lease):
    assert client.keep_alive(lease)[0].TTL == 600


USES = {
    "revoke": lambda client, lease: client.revoke(lease),
    "renew": renew,
    "attach": lambda client, lease: client.put(b"free/x", lease=lease),
    "attach in a transaction": lambda client, lease: client.txn(
        compare=[compare(b"free/none", "VERSION", "EQUAL", 0)], success=[range_op(b"free/x")],
        failure=[txn_op(success=[put_op(b"free/x", lease=lease)])]),
    "lock": lambda client, lease: client.call("Lock.Lock", name=b"free/lock%d" % lease, lease=lease),
    "campaign": lambda client, lease: client.call("Election.Campaign", name=b"free/lead%d" % lease, lease=lease),
}


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("keys", [
    pytest.param(keys, id=name, marks=NO_OWNERS if keys else []) for name, keys in KEYS.items()])
def test_who_may_use_a_lease(root, clients, use, keys):
    for name, client in clients.items():
        for owner in (root, client):
            lease = lease_with(owner, root, keys)
            allowed = owner is client or access_model.allows(USERS[name], [(WRITE, key, b"") for key in keys])
            if allowed:
                USES[use](client, lease)
            else:
                assert failure(USES[use], client, lease) == DENIED, (name, keys)
                assert root.time_to_live(lease, keys=True).keys == keys
                root.revoke(lease)


@pytest.mark.parametrize("keys", KEYS.values(), ids=list(KEYS))
def test_who_may_see_the_keys_of_a_lease(root, clients, keys):
    """Everyone may see how long it lives."""
    lease = lease_with(root, root, keys)
    for name, client in clients.items():
        assert 590 < client.time_to_live(lease).TTL <= 600
        if access_model.allows(USERS[name], [(READ, key, b"") for key in keys]):
            seen = client.time_to_live(lease, keys=True).keys
            assert (sorted(seen) if IS_ETCD else seen) == keys      # etcd lists them in a random order
        else:
            with refused(*DENIED):
                client.time_to_live(lease, keys=True)


@NO_OWNERS
def test_a_foreign_key_does_not_lock_the_owner_out(root, clients):
    """Somebody attaches a key that the owner may not write to a lease that has none yet."""
    owner, other = clients["a-only"], clients["all-keys"]
    lease = owner.grant(600).ID
    other.put(C, lease=lease)
    renew(owner, lease)
    owner.put(A, lease=lease)
    owner.revoke(lease)
    assert root.get(C) is None and root.get(A) is None


@pytest.mark.etcd_differs("its leases have no owners, so the first call would keep the lock", run=False)
@pytest.mark.parametrize("method", ["Lock.Lock", "Election.Campaign"])
def test_a_lease_that_the_server_grants_for_a_user_is_the_users(root, clients, method):
    """Lock and Campaign grant one when the request names none."""
    client = clients["none"]
    reply = client.call(method, name=b"free/session")
    lease = int((reply.key if method == "Lock.Lock" else reply.leader.key).rpartition(b"/")[2], 16)
    root.put(C, lease=lease)
    client.keep_alive(lease)
    client.revoke(lease)
    assert root.get(C) is None


def test_an_owner_of_the_same_name_is_another_owner(server, root):
    """A lease outlives its owner's account. It does not pass to a later user of that name."""
    add_user(root, "heir", (WRITE, A))
    with sign_in(server.address, "heir") as first:
        lease = first.grant(600).ID
    root.put(B, lease=lease)
    root.call("Auth.UserDelete", name="heir")
    root.call("Auth.RoleDelete", role="heir")
    add_user(root, "heir", (WRITE, A))
    with sign_in(server.address, "heir") as second, refused(*DENIED):
        second.revoke(lease)
    assert root.get(B)


def test_a_put_that_keeps_its_lease_needs_no_permission_to_it(root, clients):
    """`ignore_lease` attaches nothing new; another lease or none takes the key away, which only needs the key."""
    lease = lease_with(root, root, [A, B])
    client = clients["a-only"]
    client.put(A, b"new", ignore_lease=True)
    assert root.get(A).lease == lease
    client.put(A, b"new")
    assert root.time_to_live(lease, keys=True).keys == [B]


def test_leases_that_do_not_exist(root, clients):
    """The same response for everyone: it reveals nothing that LeaseLeases does not."""
    for client in clients.values():
        with refused("NOT_FOUND", "etcdserver: requested lease not found"):
            client.revoke(404)
        with refused("NOT_FOUND", "etcdserver: requested lease not found"):
            client.put(b"free/x", lease=404)
        assert client.keep_alive(404)[0].TTL == 0
        assert client.time_to_live(404, keys=True).TTL == -1


def test_expiry_needs_no_permission(root, clients):
    """The server ends a lease for nobody in particular."""
    lease = clients["none"].grant(2).ID
    root.put(b"l/expires", lease=lease)
    with root.watch() as stream:
        stream.open(b"l/expires")
        assert stream.events(1)[0].type == 1
