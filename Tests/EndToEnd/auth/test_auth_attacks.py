"""Messages that two readers could understand differently show and change nothing that their sender may not see or change.

Method: in protobuf a field may stand more than once, and parts of one message may stand apart. So a request for a key of
the user's own is mixed with one for a secret key, in every order and at several depths. The server may join the parts, as
protobuf's own libraries do, or take the last one, or reject the message. Whatever it returns, a secret stays a secret.
"""

import itertools

import grpc
import pytest

from accounts import BOTH, FLAGS, add_user, sign_in, switch_on
from harness import METHODS, compare, delete_op, put_op, range_op, txn_op
from wire import M

pytestmark = pytest.mark.moonraft

OWN, SECRET, VALUE = b"own", b"secret", b"nobody may read this"
PERMISSIONS = [(BOTH, OWN, b"")]


@pytest.fixture(scope="module")
def root(server):
    with server.client() as client:
        switch_on(client)
        add_user(client, "user", *PERMISSIONS)
        yield client


@pytest.fixture
def user(server, root):
    root.put(OWN, b"own value")
    root.put(SECRET, VALUE)
    with sign_in(server.address, "user") as client:
        yield client


def field(number, content):
    """A field of bytes or of a message."""
    size, length = len(content), b""
    while size > 127:
        length, size = length + bytes([size & 127 | 128]), size >> 7
    return bytes([number << 3 | 2]) + length + bytes([size]) + content


def check(root, user, method, payload):
    """Sends the bytes. Returns the response, or None if the server rejected them."""
    before = root.get(SECRET)
    try:
        reply = user.raw(METHODS[method].path, payload)
        assert VALUE not in reply, METHODS[method].request.FromString(payload)
    except grpc.RpcError as error:
        reply = None
        assert VALUE.decode() not in str(error)
    assert root.get(SECRET) == before, METHODS[method].request.FromString(payload)
    return reply


def mixed(parts):
    """The parts in every order, as one message."""
    return {b"".join(order) for order in itertools.permutations(part.SerializeToString() for part in parts)}


WHOLE = {
    "KV.Range": [M.RangeRequest(key=OWN), M.RangeRequest(key=SECRET), M.RangeRequest(range_end=b"\0")],
    "KV.Put": [M.PutRequest(key=OWN), M.PutRequest(key=SECRET, value=b"x"), M.PutRequest(prev_kv=True)],
    "KV.DeleteRange": [M.DeleteRangeRequest(key=OWN), M.DeleteRangeRequest(key=SECRET, prev_kv=True),
                       M.DeleteRangeRequest(key=OWN, range_end=b"t")],
    "KV.Txn": [M.TxnRequest(success=[range_op(OWN)]), M.TxnRequest(success=[range_op(SECRET)]),
               M.TxnRequest(compare=[compare(OWN, "VERSION", "GREATER", 0)])],
}


@pytest.mark.parametrize("method", WHOLE)
def test_fields_that_stand_twice(root, user, method):
    replies = [check(root, user, method, payload) for count in (1, 2, 3)
               for parts in itertools.combinations(WHOLE[method], count) for payload in mixed(parts)]
    assert None in replies and any(replies)


def test_operations_that_stand_twice(root, user):
    """An operation of a transaction is one of four kinds. The last one counts, joined with an earlier one of its kind."""
    operations = [range_op(OWN), range_op(SECRET), put_op(OWN), put_op(SECRET, b"x"), delete_op(SECRET),
                  txn_op(success=[range_op(SECRET)]), txn_op(success=[put_op(OWN)])]
    for parts in itertools.combinations(operations, 2):
        for operation in mixed(parts):
            txn = field(2, operation)
            check(root, user, "KV.Txn", txn)
            check(root, user, "KV.Txn", field(3, field(4, txn)))


def test_comparisons_that_stand_twice(root, user):
    """The response would reveal a secret value."""
    parts = [compare(OWN, "VALUE", "EQUAL", VALUE), compare(SECRET, "VALUE", "EQUAL", VALUE), M.Compare(range_end=b"\0")]
    for count in (1, 2, 3):
        for chosen in itertools.combinations(parts, count):
            for payload in mixed(chosen):
                reply = check(root, user, "KV.Txn", field(1, payload))
                assert reply is None or not M.TxnResponse.FromString(reply).succeeded, chosen


def test_watches_that_stand_twice(root, user):
    """The parts of one request to create a watcher."""
    call = user.channel.stream_stream(METHODS["Watch.Watch"].path, request_serializer=lambda content: content,
                                      response_deserializer=M.WatchResponse.FromString)
    parts = [M.WatchRequest(create_request=M.WatchCreateRequest(key=OWN)),
             M.WatchRequest(create_request=M.WatchCreateRequest(key=SECRET, start_revision=1)),
             M.WatchRequest(create_request=M.WatchCreateRequest(range_end=b"\0"))]
    for count in (1, 2, 3):
        for chosen in itertools.combinations(parts, count):
            for payload in mixed(chosen):
                stream = call(iter([payload]), metadata=user.metadata, timeout=10)
                replies = [next(stream)]
                assert replies[0].created
                root.put(SECRET, VALUE)
                root.put(OWN, b"end")
                while not replies[-1].canceled and OWN not in [event.kv.key for event in replies[-1].events]:
                    replies.append(next(stream))
                stream.cancel()
                assert not [event for reply in replies for event in reply.events if event.kv.key != OWN], chosen
