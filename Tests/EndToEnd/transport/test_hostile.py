"""Malformed input on the client port gets an error or a closed connection, and hurts nobody else. No client takes more than
its limits allow.

Method: hand-made protobuf, HTTP/2 and HTTP/1 bytes. After every test a canary write and read on a connection of its own must
succeed at once, and the server's memory must not have run away. For the limits a second member has tiny ones, which shows that
the flags reach the transport. RPCTests has the rules for each kind of frame.
"""

import socket
import threading
import time
from types import SimpleNamespace

import grpc
import pytest

import h2raw
from differential_requests import Generator
from h2raw import RST_STREAM, frame, message
from harness import IS_ETCD, METHODS, M, Server, failure, prefix_end, put_op, txn_op

RANGE, PUT = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put"


@pytest.fixture(autouse=True)
def canary(server):
    before = server.anonymous_bytes()
    yield
    serves(server)
    if not IS_ETCD:
        assert server.anonymous_bytes() - before < 96 << 20


def serves(server):
    assert server.alive(), "the server died:\n" + server.tail()
    started = time.monotonic()
    with server.client() as client:
        client.put(b"canary", b"alive", timeout=5)
        assert client.get(b"canary").value == b"alive"
    assert time.monotonic() - started < 3


@pytest.fixture(scope="module")
def strict(tmp_path_factory, binary):
    """A member with tiny limits."""
    member = Server(tmp_path_factory.mktemp("strict"), flags=[
        "--transport.header-list-size", "4KiB", "--transport.unread-bytes", "1MiB"]).start()
    yield member
    serves(member)
    member.stop()


def varint(value):
    out = b""
    while value > 127:
        out += bytes([value & 127 | 128])
        value >>= 7
    return out + bytes([value])


# -- Protobuf


UNDECODABLE = [
    b"\x0a", b"\x0a\x80", b"\x0a\x05abc", b"\x0a\xff\xff\xff\xff\x0f", b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"\x18" + b"\xff" * 11, b"\x18" + b"\x80" * 20 + b"\x01", b"\x0d\x01", b"\x09\x01", b"\x00\x01", b"\x0c", b"\x0f",
    b"\x0e\x00", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff", b"\x0b" * 64, b"\x0a\x01k\x1a\x05abc",
]


@pytest.mark.parametrize("path", [RANGE, PUT, "/etcdserverpb.KV/DeleteRange", "/etcdserverpb.KV/Txn",
                                  "/etcdserverpb.Lease/LeaseGrant"])
def test_undecodable_messages(client, path):
    for payload in UNDECODABLE:
        try:
            client.raw(path, payload, timeout=5)
        except grpc.RpcError as error:
            assert error.code().name in ("INTERNAL", "INVALID_ARGUMENT", "OUT_OF_RANGE", "NOT_FOUND",
                                         "FAILED_PRECONDITION"), (payload, error)


def test_integers_at_their_limits(client, prefix):
    least, most = -2**63, 2**63 - 1
    for value in (least, -1, most):
        for field in ("limit", "revision", "min_mod_revision", "max_mod_revision", "min_create_revision",
                      "max_create_revision"):
            try:
                client.range(prefix, prefix_end(prefix), **{field: value})
            except grpc.RpcError as error:
                assert error.code().name == "OUT_OF_RANGE"
        assert failure(client.put, prefix, lease=value)[0] == "NOT_FOUND"
        for call in (lambda: client.compact(value), lambda: client.grant(value), lambda: client.revoke(value),
                     lambda: client.call("Maintenance.HashKV", revision=value)):
            try:
                call()
            except grpc.RpcError as error:
                assert error.code().name in ("OUT_OF_RANGE", "NOT_FOUND"), error
        client.time_to_live(value, keys=True)
        client.keep_alive(value)
        with client.watch() as stream:
            stream.create(prefix, start_revision=value, watch_id=value)
            stream.next()
    for value in (-2**31, -1, 5, 2**31 - 1):
        compare = M.Compare(key=prefix, version=0)
        compare.result = value
        try:
            client.txn([compare])
        except grpc.RpcError as error:
            assert error.code().name == "INVALID_ARGUMENT"
    with client.watch() as stream:
        stream.open(prefix, filters=[7])


@pytest.mark.moonraft
def test_garbled_requests(client):
    """Requests in which bytes were changed at random get responses, each by itself."""
    generator = Generator(1, SimpleNamespace(revision=20, compacted=0, leases_tie=False))
    answered = set()
    for _ in range(1500):
        request = generator.garbled()
        if request.method.partition(".")[0] not in ("KV", "Lease"):
            continue
        try:
            client.raw(METHODS[request.method].path, request.payload, timeout=5)
            answered.add("OK")
        except grpc.RpcError as error:
            answered.add(error.code().name)
    assert {"OK", "INTERNAL", "INVALID_ARGUMENT"} <= answered
    assert answered <= {"OK", "INTERNAL", "INVALID_ARGUMENT", "OUT_OF_RANGE", "NOT_FOUND", "FAILED_PRECONDITION"}


@pytest.mark.moonraft
@pytest.mark.parametrize("levels, innermost", [(128, b""), (64, b"\x12\x05\x12\x03\x0a\x01k")], ids=["read-only", "a put"])
def test_transactions_nested_beyond_the_limit(client, levels, innermost):
    def nested(depth):
        payload = innermost
        for _ in range(depth):
            op = b"\x22" + varint(len(payload)) + payload          # RequestOp.request_txn
            payload = b"\x12" + varint(len(op)) + op               # TxnRequest.success
        return payload
    client.raw("/etcdserverpb.KV/Txn", nested(levels))
    assert failure(client.raw, "/etcdserverpb.KV/Txn", nested(levels + 1))[0] in ("INVALID_ARGUMENT", "INTERNAL")


def test_wide_transactions(client, prefix):
    """As many operations as the limit allows on every level, and far too many on one."""
    ops = [put_op(prefix + b"%d" % n) for n in range(20_000)]
    assert failure(client.txn, success=ops)[0] == "INVALID_ARGUMENT"
    many = [txn_op(success=[put_op(prefix + b"%d/%d" % (outer, inner)) for inner in range(20)]) for outer in range(100)]
    assert client.txn(success=many).succeeded
    assert client.prefix(prefix, count_only=True).count == 2000


def test_text_that_is_no_utf8(client):
    payload = b"\x0a\x03\xff\xfe\xfd\x12\x02\xc3\x28"
    code, _ = failure(client.raw, "/etcdserverpb.Auth/Authenticate", payload)
    assert code in ("INTERNAL", "INVALID_ARGUMENT", "FAILED_PRECONDITION")


# -- HTTP/2


def ended(connection):
    connection.pump(3, lambda: connection.goaway)
    return connection.closed or connection.goaway


@pytest.mark.moonraft
def test_floods_end_the_connection(server):
    def cancel(connection, count):
        for _ in range(count):
            connection.send(frame(RST_STREAM, 0, connection.open("/etcdserverpb.Watch/Watch"), b"\0\0\0\x08"))

    def flood(send):
        with h2raw.Connection(server.address) as connection:
            send(connection, 1000)
            assert connection.unary(RANGE, b"\x0a\x01k")["grpc-status"] == "0"
            try:
                send(connection, 100_000)
            except ConnectionError:
                return
            assert ended(connection)
    flood(cancel)
    flood(lambda connection, count: connection.send(frame(0x42, 0, 0, b"unknown") * count))


@pytest.mark.moonraft
def test_header_list_over_the_limit(strict):
    """Beyond 4 KiB the call is rejected, beyond twice that the connection ends."""
    with h2raw.Connection(strict.address) as connection:
        for size, status in ((1000, "0"), (6000, "8")):
            assert connection.unary(RANGE, b"\x0a\x01k", [(b"x", b"y" * size)])["grpc-status"] == status
        connection.open(RANGE, [(b"x", b"y" * 12_000)])
        assert ended(connection)


# -- HTTP/1 and other bytes on the port


@pytest.mark.parametrize("bytes_", [b"\xff" * 64, b"GET /%zz HTTP/1.1\r\nHost: a\r\n\r\n"], ids=["noise", "bad escape"])
def test_garbage_on_the_port(server, bytes_):
    with socket.create_connection(("127.0.0.1", server.client_port), 5) as connection:
        try:
            connection.sendall(bytes_)
            connection.shutdown(socket.SHUT_WR)
            connection.settimeout(3)
            while connection.recv(65536):
                pass
        except OSError:
            pass


# -- Slow readers, idle and half-open connections


@pytest.mark.moonraft
def test_closed_windows_hold_bounded_memory(strict):
    """Thirty responses of 1 MB wait for a client that reads nothing. Its connection may hold 1 MiB, and one response more."""
    with strict.client() as client:
        client.put(b"large", b"x" * 1_000_000)
        before = strict.anonymous_bytes()
        connection = h2raw.Connection(strict.address, initial_window=0)
        for _ in range(30):
            connection.data(connection.open(RANGE), message(M.RangeRequest(key=b"large").SerializeToString()), end=True)
        connection.pump(0.1)
        client.put(b"other", b"served")
        grown = strict.anonymous_bytes() - before
        connection.socket.close()
    assert grown < 12 << 20, "%d MiB wait for closed windows" % (grown >> 20)


def test_many_idle_connections(server, client):
    """Three hundred sockets that say nothing, or half a preface, do not keep others out."""
    idle = []
    for number in range(300):
        connection = socket.create_connection(("127.0.0.1", server.client_port), 5)
        if number % 2:
            connection.sendall(h2raw.PREFACE[:number % 24])
        idle.append(connection)
    started = time.monotonic()
    client.put(b"meanwhile", b"")
    assert time.monotonic() - started < 2
    for connection in idle:
        connection.close()


# -- Much of what is allowed


@pytest.mark.long
def test_many_watchers_and_leases(client, prefix):
    """Five thousand watchers on one stream and two thousand leases; other calls stay prompt."""
    with client.watch() as stream:
        for number in range(5000):
            stream.create(prefix + b"%d" % number)
        for _ in range(5000):
            assert stream.next(timeout=20).created
        client.put(prefix + b"4999", b"v")
        assert stream.next().events
    leases = [client.future("Lease.LeaseGrant", TTL=600) for _ in range(2000)]
    ids = [lease.result().ID for lease in leases]
    assert len(set(ids)) == 2000
    for revoke in [client.future("Lease.LeaseRevoke", ID=i) for i in ids]:
        revoke.result()


@pytest.mark.long
def test_many_concurrent_streams(server, prefix):
    """Two thousand open watch streams on one connection."""
    with server.client() as client:
        with h2raw.Connection(server.address) as connection:
            create = message(M.WatchRequest(create_request=M.WatchCreateRequest(key=prefix)).SerializeToString())
            streams = []
            for _ in range(2000):
                stream = connection.open("/etcdserverpb.Watch/Watch")
                connection.data(stream, create)
                streams.append(stream)
            connection.pump(10, lambda: all(connection.streams[s]["data"] for s in streams) or connection.goaway)
            client.put(prefix, b"v")


def test_readers_that_come_and_go_while_others_write(server, prefix):
    """Connections dropped in the middle of responses and requests, under load."""
    stop = threading.Event()
    errors = []

    def write():
        with server.client() as own:
            number = 0
            while not stop.is_set():
                try:
                    own.put(prefix + b"%d" % (number % 100), b"x" * 2000)
                except grpc.RpcError as error:
                    errors.append(error)
                number += 1
    writer = threading.Thread(target=write)
    writer.start()
    request = message(M.RangeRequest(key=prefix, range_end=prefix_end(prefix)).SerializeToString())
    try:
        for number in range(150):
            connection = h2raw.Connection(server.address)
            connection.data(connection.open(RANGE), request[:number % len(request) + 1], end=bool(number % 2))
            connection.pump(0.002)
            connection.reset_hard()
    finally:
        stop.set()
        writer.join()
    assert not errors
