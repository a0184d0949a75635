"""What protects the server from hostile clients leaves ordinary ones alone, however many calls they make at once.

Method: clients that do what Kubernetes, CoreDNS, the Go client and proxies do, in numbers beyond those of the field.
"""

import http.client
import queue
import re
import resource
import signal
import socket
import struct
import time
import urllib.request

import pytest

import h2raw
from harness import M, Server, prefix_end, put_op

pytestmark = pytest.mark.moonraft


def renew_once(client, lease):
    """KeepAliveOnce of the Go client: one renewal on a stream that is cancelled after the response."""
    requests = queue.SimpleQueue()
    requests.put(M.LeaseKeepAliveRequest(ID=lease))
    call = client._call("Lease.LeaseKeepAlive")(iter(requests.get, None), timeout=10)
    ttl = next(call).TTL
    call.cancel()
    requests.put(None)
    return ttl


def fill(client, prefix, count, size):
    for first in range(0, count, 100):
        client.txn(success=[put_op(prefix + b"%05d" % n, b"x" * size) for n in range(first, min(first + 100, count))])


def refused_connections(server, reason):
    with urllib.request.urlopen(server.url + "/metrics") as page:
        text = page.read().decode()
    return int(float(re.search(r'connections_refused_total{reason="%s"} (\S+)' % reason, text)[1]))


def test_calls_cancelled_after_their_response(server, prefix):
    """They are more than the burst of calls that a client may cancel before any response."""
    with server.client() as client, client.watch() as watch:
        watch.open(prefix)
        lease = client.grant(60).ID
        assert all(renew_once(client, lease) == 60 for _ in range(5000))
        client.put(prefix, b"still watched")
        assert watch.events(1)


def test_deadlines_that_pass_while_the_process_stands_still(server, prefix):
    """Thousands of calls and their cancellations lie in the socket when the process goes on."""
    with server.client() as client, client.watch() as watch:
        watch.open(prefix + b"w")
        lock = client.call("Lock.Lock", name=prefix + b"lock", lease=client.grant(60).ID).key
        server.signal(signal.SIGSTOP)
        try:
            calls = []
            for _ in range(40):
                calls += [client.future("KV.Put", key=prefix + b"k", timeout=0.3) for _ in range(100)]
                time.sleep(0.05)
            assert all(call.exception().code().name == "DEADLINE_EXCEEDED" for call in calls)
        finally:
            server.signal(signal.SIGCONT)
        client.put(prefix + b"w", b"v")
        assert watch.events(1)
        assert client.get(lock) is not None


@pytest.mark.release_speed
@pytest.mark.long
def test_two_thousand_listings_at_once(server, prefix):
    """A resolver restarts: each listing gets a response, and another client hardly notices."""
    with server.client() as client, server.client() as other:
        fill(client, prefix, 2500, 40)
        request = M.RangeRequest(key=prefix, range_end=prefix_end(prefix)).SerializeToString()
        listing = client.channel.unary_unary("/etcdserverpb.KV/Range", lambda b: b, len)
        before = server.anonymous_bytes()
        calls = [listing.future(request, timeout=120) for _ in range(2000)]
        began = time.monotonic()
        assert len(other.prefix(prefix).kvs) == 2500
        assert time.monotonic() - began < 2
        assert len({call.result() for call in calls}) == 1
        assert server.anonymous_bytes() - before < 160 << 20


@pytest.mark.parametrize("method", ["Range", "RangeStream"])
def test_large_values_for_a_client_that_reads_slowly(server, prefix, method):
    """100 MB in 100 responses are taken by a client that reads them one after another."""
    with server.client() as client:
        client.put(prefix, b"x" * 1_000_000)
    request = h2raw.message(M.RangeRequest(key=prefix).SerializeToString())
    before = server.anonymous_bytes()
    with h2raw.Connection(server.address, initial_window=0) as connection:
        streams = []
        for _ in range(100):
            streams.append(connection.open("/etcdserverpb.KV/" + method))
            connection.data(streams[-1], request, end=True)
        connection.pump(0.5)
        assert server.anonymous_bytes() - before < 60 << 20
        for stream in streams:
            assert connection.finish(stream, timeout=20, window_step=1 << 20)["grpc-status"] == "0"
            connection.streams[stream]["data"] = b""


def test_a_proxy_with_thousands_of_streams(server, prefix):
    """3,000 watch streams and 10,000 renewals on one connection, and the streams cancelled at once."""
    with server.client() as client:
        lease = client.grant(600).ID
    with h2raw.Connection(server.address) as connection:
        create = h2raw.message(M.WatchRequest(create_request=M.WatchCreateRequest(key=prefix)).SerializeToString())
        streams = [connection.open("/etcdserverpb.Watch/Watch") for _ in range(3000)]
        for stream in streams:
            connection.data(stream, create)
        assert connection.pump(20, lambda: all(connection.streams[s]["data"] for s in streams))
        renewal = h2raw.message(M.LeaseKeepAliveRequest(ID=lease).SerializeToString())
        renewals = connection.open("/etcdserverpb.Lease/LeaseKeepAlive")
        connection.data(renewals, renewal)
        assert connection.pump(5, lambda: connection.data_bytes(renewals))
        reply = len(connection.data_bytes(renewals))
        # This client ignores flow control, so it sends less than half of a stream's window at a time.
        for sent in range(2_001, 10_002, 2_000):
            connection.data(renewals, renewal * 2_000)
            assert connection.pump(20, lambda: len(connection.data_bytes(renewals)) == sent * reply)
        connection.send(b"".join(h2raw.frame(h2raw.RST_STREAM, 0, s, b"\0\0\0\x08") for s in streams))
        assert connection.unary("/etcdserverpb.KV/Range", b"\x0a\x01k")["grpc-status"] == "0"


def test_requests_that_are_too_large_cost_no_connection(server, prefix):
    """Most of such a request is on its way when its first bytes have been rejected."""
    with server.client() as client, client.watch() as watch:
        watch.open(prefix)
        calls = [client.future("KV.Put", key=prefix, value=b"x" * 4_000_000) for _ in range(30)]
        assert {call.exception().code().name for call in calls} == {"RESOURCE_EXHAUSTED"}
        client.put(prefix, b"still watched")
        assert watch.events(1)


def test_the_go_client_says_goodbye_in_its_own_way(server, prefix):
    """Its GOAWAY names its own last stream, where HTTP/2 wants the server's. That is no misdeed."""
    before = refused_connections(server, "malformed")
    with h2raw.Connection(server.address) as connection:
        assert connection.unary("/etcdserverpb.KV/Range", b"\x0a\x01k")["grpc-status"] == "0"
        connection.send(h2raw.frame(7, 0, 0, struct.pack(">II", 1, 0) + b"client transport shutdown"))
        connection.pump(1)
    assert refused_connections(server, "malformed") == before
    assert "refused a client" not in server.log_text()


def test_refused_connections_are_counted_and_named_once(tmp_path):
    (tmp_path / "few.toml").write_text("[limits]\nconnections = 4\n")
    member = Server(tmp_path, config=tmp_path / "few.toml").start()
    with member.client() as client:
        client.put(b"k")
        pages = [http.client.HTTPConnection("127.0.0.1", member.client_port) for _ in range(3)]
        for page in pages:
            page.request("GET", "/version")
            page.getresponse().read()
        refused = [socket.create_connection(("127.0.0.1", member.client_port)) for _ in range(50)]
        assert all(one.recv(1) == b"" for one in refused)
        client.put(b"k")
        pages[0].request("GET", "/metrics")
        assert b'refused_total{reason="limit"} 50\n' in pages[0].getresponse().read()
    lines = [line for line in member.log_text().splitlines() if "refused a client connection" in line]
    assert len(lines) == 1 and "4 connections are open" in lines[0]
    member.stop()


def test_open_files_are_raised_to_the_hard_limit(tmp_path):
    """Most systems start a service with 1024, which etcd's runtime raises as well."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, limits[1]))
    try:
        member = Server(tmp_path).start()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    clients = [socket.create_connection(("127.0.0.1", member.client_port)) for _ in range(400)]
    with member.client() as client:
        client.put(b"k")
    for one in clients:
        one.close()
    member.stop()
