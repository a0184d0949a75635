"""A request may do only what its user may do, wherever in the message a key or a range stands.

Method: every place of a range in a request, times every form of a range, times users with different permissions, and random
transactions on top. The expected response of each is computed by access_model.py. All run on one server. Requests that
must be rejected are sent first, together, and must leave the store as it is.
"""

import random

import grpc
import pytest

import access_model
from accounts import (
    BAD_TOKEN, BOTH, DENIED, FLAGS, NO_USER, READ, WRITE, add_role, add_user, bearing, sign_in, switch_on)
from harness import compare, delete_op, failure, prefix_end, put_op, range_op, txn_op
from wire import M

pytestmark = pytest.mark.etcd_differs("later releases check more places", before="3.5.30", run=False)

A, B, C, D, E = (b"k/" + letter for letter in (b"a", b"b", b"c", b"d", b"e"))

#: Every user has this permission, for what transactions do beside the tested range.
FREE = (BOTH, b"free", b"")
#: The further permissions of each user; None for the role root. Each stands in a role of its own.
USERS = {
    "nothing": [],
    "reader": [(READ, A, E)],
    "writer": [(WRITE, A, E)],
    "owner": [(BOTH, A, E)],
    "neighbours": [(BOTH, A, B), (BOTH, D, E), (BOTH, B, D)],
    "overlapping": [(BOTH, A, C), (READ, B, E), (WRITE, B + b"x", E)],
    "gap": [(BOTH, A, C), (BOTH, C + b"\0", E)],
    "two-kinds": [(READ, A, D), (WRITE, C, E)],
    "one-key": [(BOTH, B, b"")],
    "joined-keys": [(BOTH, B, b""), (BOTH, B + b"\0", C)],
    "from-a-key": [(BOTH, B, b"\0")],
    "everything": [(BOTH, b"\0", b"\0")],
    "administrator": None,
}

#: Every form of a range.
RANGES = {
    "key": (B, b""), "missing key": (B + b"/none", b""), "other key": (D, b""), "between": (B, D),
    "whole": (A, E), "prefix": (b"k/", prefix_end(b"k/")), "only itself": (C, C + b"\0"), "from key": (C, b"\0"),
    "all": (b"\0", b"\0"), "beyond": (D, E + b"\0"), "before": (b"k", B), "backwards": (C, A),
}


def operations(key, range_end):
    """Every operation on a range, each as it stands in a transaction."""
    yield range_op(key, range_end)
    yield range_op(key, range_end, serializable=True, keys_only=True)
    yield range_op(key, range_end, count_only=True, revision=2)
    yield delete_op(key, range_end)
    yield delete_op(key, range_end, prev_kv=True)
    if not range_end:
        yield put_op(key, b"v")
        yield put_op(key, b"v", prev_kv=True)


def places(operation):
    """Every place for an operation in a transaction, whose other parts need no more than a key of their own."""
    own = range_op(b"free")
    yield M.TxnRequest(success=[operation])
    yield M.TxnRequest(failure=[operation])
    yield M.TxnRequest(success=[own, operation], failure=[own])
    yield M.TxnRequest(success=[txn_op(success=[operation])])
    yield M.TxnRequest(failure=[txn_op(failure=[txn_op(failure=[own, operation])])])


def comparisons(key, range_end):
    held = compare(key, "VERSION", "GREATER", 0, range_end)
    yield M.TxnRequest(compare=[held])
    yield M.TxnRequest(compare=[compare(b"free", "VALUE", "EQUAL", b"x"), held], success=[put_op(b"free")])
    yield M.TxnRequest(failure=[txn_op(compare=[held])])


def requests():
    """(method, request) for every place and every range."""
    direct = {"request_range": "KV.Range", "request_put": "KV.Put", "request_delete_range": "KV.DeleteRange"}
    for key, range_end in RANGES.values():
        for operation in operations(key, range_end):
            kind = operation.WhichOneof("request")
            yield direct[kind], getattr(operation, kind)
            for txn in places(operation):
                yield "KV.Txn", txn
        for txn in comparisons(key, range_end):
            yield "KV.Txn", txn


def random_txn(chance, depth=2):
    """A transaction of up to three comparisons and operations with random ranges."""
    bounds = [A, B, B + b"\0", C, C + b"\0", D, E]

    def some_range():
        key = chance.choice(bounds)
        return key, chance.choice([b"", b"", b"\0", *(bound for bound in bounds if bound > key)])

    def some_operation():
        if depth and chance.random() < 0.3:
            return M.RequestOp(request_txn=random_txn(chance, depth - 1))
        return chance.choice(list(operations(*some_range())))

    txn = M.TxnRequest(success=[some_operation()])
    for part in chance.choices(["compare", "success", "failure"], k=chance.randrange(3)):
        if part == "compare":
            key, range_end = some_range()
            txn.compare.append(compare(key, "VERSION", "LESS", 9, range_end))
        else:
            getattr(txn, part).append(some_operation())
    return txn


# ---------------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def root(server):
    with server.client() as client:
        switch_on(client)
        add_role(client, "free", FREE)
        for name, permissions in USERS.items():
            roles = ["free" if permissions is not None else "root"]
            for number, one in enumerate(permissions or []):
                roles.append("%s-%d" % (name, number))
                add_role(client, roles[-1], one)
            add_user(client, name, roles=roles)
        for key in (FREE[1], A, B, C, D, E):
            client.put(key, b"secret")
        yield client


@pytest.fixture(params=list(USERS))
def user(request, server, root):
    client = sign_in(server.address, request.param)
    client.permissions = USERS[request.param] and [*USERS[request.param], FREE]
    yield client
    client.close()


def answers(client, calls):
    """The outcome of each call, many at a time: None or (code, text)."""
    waiting, outcomes = [], []

    def collect():
        try:
            waiting.pop(0).result()
            outcomes.append(None)
        except grpc.RpcError as error:
            outcomes.append((error.code().name, error.details()))

    for method, request in calls:
        waiting.append(client._call(method).future(request, timeout=10, metadata=client.metadata))
        if len(waiting) == 50:
            collect()
    while waiting:
        collect()
    return outcomes


def check(client, root, calls, wrong=DENIED):
    """Sends all calls and compares the responses with the model. Returns how many were allowed and rejected."""
    sides = {True: [], False: []}
    for method, request in calls:
        sides[access_model.allows(client.permissions, access_model.needs(method, request))].append((method, request))
    before = root.revision()
    faults = []
    for call, outcome in zip(sides[False], answers(client, sides[False])):
        if outcome != wrong:
            faults.append(("must be refused", *call, outcome))
    assert not faults, "%d faults, the first: %s" % (len(faults), faults[:3])
    assert root.revision() == before, "a refused request has changed the store"
    for call, outcome in zip(sides[True], answers(client, sides[True])):
        if outcome in (DENIED, NO_USER, BAD_TOKEN):
            faults.append(("is allowed", *call, outcome))
    assert not faults, "%d faults, the first: %s" % (len(faults), faults[:3])
    return len(sides[True]), len(sides[False])


BACKWARDS = pytest.mark.etcd_differs("it denies a backwards range to some users with several permissions")


@pytest.mark.parametrize("user", [
    pytest.param(name, marks=BACKWARDS if name in ("neighbours", "overlapping") else []) for name in USERS
], indirect=True)
def test_every_place_of_a_range(root, user):
    allowed, refused = check(user, root, requests())
    assert allowed + refused > 400


def test_random_transactions(root, user):
    """As they are random, some put a key twice. Such a request is malformed, whoever sends it."""
    chance = random.Random(1)
    calls = [("KV.Txn", random_txn(chance)) for _ in range(300)]
    fine = [call for call, outcome in zip(calls, answers(root, calls)) if outcome is None]
    assert len(fine) > 200
    check(user, root, fine)


@pytest.mark.parametrize("seed", range(6))
def test_random_permissions(server, root, seed):
    """Permissions that overlap, touch and contain each other, over keys that differ in their first or last byte."""
    chance = random.Random(seed)
    letters = (b"\0", b"k", b"\xff")
    keys = sorted([*letters, *(one + two for one in letters for two in letters)])
    ranges = [(key, end) for key in keys for end in (b"", b"\0", *(other for other in keys if other > key))]
    permissions = {span: chance.choice([READ, WRITE, BOTH]) for span in chance.sample(ranges, chance.randrange(1, 9))}
    name = "random-%d" % seed
    add_user(root, name, *((access, *span) for span, access in permissions.items()))
    with sign_in(server.address, name) as client:
        client.permissions = [(access, *span) for span, access in permissions.items()]
        calls = [call for key, range_end in ranges for call in (
            ("KV.Range", M.RangeRequest(key=key, range_end=range_end, count_only=True)),
            ("KV.DeleteRange", M.DeleteRangeRequest(key=key, range_end=range_end)))]
        check(client, root, calls)


@pytest.mark.etcd_differs("later releases check more ranges", before="3.5.33", run=False)
def test_watched_ranges(root, user):
    """A stream stays open when one of its watchers is rejected."""
    with user.watch() as stream:
        for key, range_end in RANGES.values():
            if range_end and range_end != b"\0" and range_end <= key:
                continue
            allowed = access_model.allows(user.permissions, [(READ, key, range_end)])
            stream.create(key, range_end, prev_kv=True)
            reply = stream.next()
            assert reply.created and reply.canceled == (not allowed), (key, range_end)
            if not allowed:
                assert reply.cancel_reason == "rpc error: code = PermissionDenied desc = " + DENIED[1]


@pytest.mark.etcd_differs("it has no RangeStream", before="3.7")
def test_streamed_ranges(root, user):
    for key, range_end in RANGES.values():
        request = M.RangeRequest(key=key, range_end=range_end)
        call = user._call("KV.RangeStream")(request, metadata=user.metadata, timeout=10)
        if access_model.allows(user.permissions, [(READ, key, range_end)]):
            assert sum(part.range_response.count for part in call) == user.range(key, range_end).count
        else:
            assert failure(list, call) == DENIED


@pytest.mark.parametrize("metadata, answer", [((), NO_USER), (bearing("wrong"), BAD_TOKEN)], ids=["none", "wrong"])
def test_without_a_user_nothing_is_allowed(server, root, metadata, answer):
    with server.client(metadata=metadata) as stranger:
        stranger.permissions = []
        assert check(stranger, root, requests(), answer)[0] == 0
        with stranger.watch() as stream:
            stream.create(B)
            reply = stream.next()
            assert reply.created and reply.canceled and reply.cancel_reason.endswith(answer[1])
