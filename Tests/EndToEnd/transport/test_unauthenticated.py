"""Clients without a login get a small share, and do not keep others from logging in or from working.

Method: real sockets against a member with users. Benchmarks/strangers.py measures times and memory.
"""

import gzip
import json
import socket
import urllib.request

import pytest

import gateway
import h2raw
from accounts import FLAGS, NO_USER, switch_on, token  # noqa: F401  (the server fixture reads FLAGS)
from harness import Client, eventually, failure

pytestmark = pytest.mark.moonraft

LARGE = b"v" * 1_400_000


@pytest.fixture(scope="module")
def root(client):
    return switch_on(client)


def ended(connection):
    return [state for state in connection.streams.values() if state["ended"]]


def test_unfinished_requests_of_unauthenticated_clients_leave_room_for_logins_and_large_first_requests(server, root):
    strangers = [h2raw.Connection(server.address) for _ in range(4)]
    for stranger in strangers:
        for _ in range(7):
            stranger.data(stranger.open("/etcdserverpb.KV/Put"), h2raw.message(LARGE)[:1_000_000])
    for stranger in strangers:
        assert stranger.pump(60, lambda: ended(stranger))
        assert (b"grpc-status", b"8") in ended(stranger)[0]["headers"][0]

    with server.client() as newcomer:
        secret = token(newcomer, "root")
    with Client(server.address, metadata=root.metadata) as newcomer:
        newcomer.put(b"large", LARGE)
    gateway.call(server, "/v3/kv/put", {"key": gateway.b64("large"), "value": gateway.b64(LARGE)},
                 headers={"Authorization": secret})
    for stranger in strangers:
        stranger.socket.close()

    def is_told_to_log_in():
        with server.client() as stranger:
            return failure(stranger.put, b"large", LARGE, timeout=30) == NO_USER
    eventually(is_told_to_log_in, 60)


def test_only_clients_with_a_login_open_thousands_of_empty_streams(server, root):
    for headers, is_limited in [((), True), ([(b"token", root.metadata[0][1].encode())], False)]:
        with h2raw.Connection(server.address) as connection:
            for _ in range(1600):
                connection.open("/etcdserverpb.Watch/Watch", headers)
            connection.ping(b"all read")
            connection.wait_ping(60)
            assert bool(ended(connection)) == is_limited


def test_a_request_in_many_turns_gets_a_response_after_the_client_has_closed_its_side(server, root):
    body = json.dumps({"key": gateway.b64("k"), "value": gateway.b64(LARGE[:200_000])}).encode()
    with socket.create_connection(("127.0.0.1", server.client_port), 30) as connection:
        connection.sendall(b"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        connection.shutdown(socket.SHUT_WR)
        assert NO_USER[1].encode() in connection.makefile("rb").read()


def test_metrics_are_compressed_on_request_and_show_the_last_change(server, root):
    def scrape(**headers):
        response = urllib.request.urlopen(urllib.request.Request("http://%s/metrics" % server.address, headers=headers))
        return response.headers["Content-Encoding"], response.read()

    assert scrape()[0] is None
    revision = root.put(b"k").header.revision
    encoding, page = scrape(**{"Accept-Encoding": "gzip"})
    assert encoding == "gzip"
    assert b"\netcd_debugging_mvcc_current_revision %d\n" % revision in gzip.decompress(page)
