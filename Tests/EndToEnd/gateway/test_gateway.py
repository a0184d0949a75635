"""The JSON gateway beyond single responses: streams, WebSockets, TLS, limits, and which web pages are let in.

Its response to each request is in test_gateway_recordings.py.
"""

import json
import socket
import struct
import threading
import time
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor

import pytest
import websocket

import gateway
from accounts import FLAGS, READ, add_user, password, switch_on, token
from certificates import Authority, SecureServer
from curl import curl
from gateway import Stream, ask, b64, call
from harness import Server, eventually, prefix_end, put_op, run

pytestmark = pytest.mark.profiles

moonraft = pytest.mark.moonraft


@pytest.fixture
def start(tmp_path, binary):
    """Starts servers with other flags, which end with the test."""
    started = []

    def start_(*flags, server=None):
        started.append(server or Server(tmp_path, flags=flags))
        return started[-1].start()
    yield start_
    for server in started:
        server.stop()


@moonraft
@pytest.mark.single_member("uses a socket without TLS")
def test_a_client_that_closes_its_side(server, prefix):
    """`nc -N` and some proxies do that after their request, and still want the response."""
    key = b64(prefix)
    for path, body, expected in [("put", {"key": key, "value": b64("late")}, '"revision"'),
                                 ("range", {"key": key}, '"value":"%s"' % b64("late"))]:
        body = json.dumps(body)
        with socket.create_connection(("127.0.0.1", server.client_port), 10) as connection:
            connection.sendall(("POST /v3/kv/%s HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s"
                                % (path, len(body), body)).encode())
            connection.shutdown(socket.SHUT_WR)
            answer = b"".join(iter(lambda: connection.recv(10000), b"")).decode()
        assert answer.startswith("HTTP/1.1 200 OK") and expected in answer, answer


# -- Streams


@pytest.mark.single_member("uses a socket without TLS")
def test_a_watch_is_one_line_a_chunk(server, prefix):
    """etcd3gw reads chunk by chunk and expects a whole object in each."""
    body = json.dumps({"create_request": {"key": b64(prefix)}})
    with socket.create_connection(("127.0.0.1", server.client_port), 5) as connection:
        connection.sendall(("POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)).encode())
        eventually(lambda: b'"created":true' in connection.recv(65536, socket.MSG_PEEK))
        for number in range(20):
            call(server, "/v3/kv/put", {"key": b64(prefix), "value": b64(str(number))})
        received, events = b"", 0
        while events < 20:
            received += connection.recv(65536)
            events = received.count(b'"mod_revision"')
        _, _, chunks = received.partition(b"\r\n\r\n")
        while chunks:
            size, _, rest = chunks.partition(b"\r\n")
            chunk, chunks = rest[:int(size, 16)], rest[int(size, 16) + 2:]
            assert json.loads(chunk)["result"] and chunk.endswith(b"\n")


@moonraft
def test_a_compacted_watcher_does_not_end_one_that_starts_at_the_compaction(server, client, prefix):
    """Both requests are in one body, so the server reads the history for both at once."""
    older, kept = (client.put(prefix, value).header.revision for value in (b"older", b"kept"))
    client.compact(kept)
    body = "".join(json.dumps({"create_request": {"key": b64(prefix), "start_revision": start}})
                   for start in (older, kept))
    with Stream(server, "/v3/watch", body) as stream:
        told = {reply.get("watch_id", "0"): reply for reply in (stream.next() for _ in range(4))}
    assert told["0"]["canceled"] and told["0"]["compact_revision"] == str(kept)
    assert [event["kv"]["value"] for event in told["1"].get("events", [])] == [b64("kept")]


@moonraft
def test_a_stream_that_the_server_ends_says_why(start):
    server = start()
    with Stream(server, "/v3/watch", {"create_request": {"key": b64("k")}}) as stream:
        assert stream.next()["created"]
        server.terminate()
        last = stream.line()
    assert json.loads(last or "{}") == {
        "error": {"grpc_code": 14, "http_code": 503, "code": 14, "message": "etcdserver: server stopped",
                  "http_status": "Service Unavailable"}}


@pytest.mark.long_in_production
def test_a_watcher_that_reads_late_gets_everything(server, prefix):
    value = b64("x" * 100_000)
    with Stream(server, "/v3/watch", {"create_request": {"key": b64(prefix)}}, timeout=20) as stream:
        assert stream.next()["created"]
        for number in range(60):
            call(server, "/v3/kv/put", {"key": b64(prefix), "value": value})
        seen = 0
        while seen < 60:
            events = stream.next()["events"]
            assert all(event["kv"]["value"] == value for event in events)
            seen += len(events)


def watch_streams(server):
    """How many watch streams the server has."""
    return int(float(next(line.split()[-1] for line in ask(server, "/metrics", method="GET")[1].splitlines()
                          if line.startswith("etcd_debugging_mvcc_watch_stream_total"))))


@moonraft
def test_a_watch_ends_with_its_client(server, prefix):
    eventually(lambda: watch_streams(server) == 0)
    with Stream(server, "/v3/watch", {"create_request": {"key": b64(prefix)}}) as stream:
        assert stream.next()["created"] and watch_streams(server) == 1
    eventually(lambda: watch_streams(server) == 0)


def test_a_lock_waits_for_its_turn(server, prefix):
    leases = [call(server, "/v3/lease/grant", {"TTL": 60})["ID"] for _ in range(2)]
    first = call(server, "/v3/lock/lock", {"name": b64(prefix), "lease": leases[0]})
    begun = time.monotonic()
    threading.Timer(0.4, call, (server, "/v3/lock/unlock", {"key": first["key"]})).start()
    assert call(server, "/v3/lock/lock", {"name": b64(prefix), "lease": leases[1]})["key"] != first["key"]
    assert time.monotonic() - begun > 0.3


@pytest.mark.long_in_production
def test_many_long_ranges_at_once(server, client, prefix):
    """They are read on a thread of their own, in turns."""
    for start in range(0, 2500, 100):
        client.txn(success=[put_op(prefix + b"%05d" % number, b"x" * 200) for number in range(start, start + 100)])
    body = {"key": b64(prefix), "range_end": b64(prefix_end(prefix))}
    with ThreadPoolExecutor(8) as pool:
        # Some clients do not wait for their response.
        for _ in range(5):
            gone = gateway.connect(server, 5)
            gone.request("POST", "/v3/kv/range", json.dumps(body), server.headers)
            gone.close()
        answers = list(pool.map(lambda _: call(server, "/v3/kv/range", body), range(12)))
    assert all(answer["count"] == "2500" and len(answer["kvs"]) == 2500 for answer in answers)


def test_a_snapshot_is_the_one_of_grpc(server, client, prefix):
    client.put(prefix, b"v")
    with Stream(server, "/v3/maintenance/snapshot", {}, timeout=20) as stream:
        blob = b""
        while line := stream.line():
            blob += b64decode(json.loads(line)["result"]["blob"])
    assert prefix in blob and len(blob) % 512 == 32, "a file of whole pages, and its digest"


# -- WebSocket


@pytest.fixture
def dial(server):
    opened = []

    def dial_(path, target=server, **options):
        opened.append(gateway.dial(target, path, **options))
        return opened[-1]
    yield dial_
    for one in opened:
        one.close()


def result(connection):
    return json.loads(connection.recv())["result"]


def test_watches_over_a_websocket(dial, server, prefix):
    """Unlike over a request, the client can add and cancel watches while it reads."""
    connection = dial("/v3/watch")
    for number in ("7", "8"):
        connection.send(json.dumps({"create_request": {"key": b64(prefix + number.encode()), "watch_id": number}}))
        assert result(connection)["watch_id"] == number
    call(server, "/v3/kv/put", {"key": b64(prefix + b"7"), "value": "MQ=="})
    event = result(connection)
    assert event["watch_id"] == "7" and event["events"][0]["kv"]["value"] == "MQ=="
    connection.send(json.dumps({"cancel_request": {"watch_id": "7"}}))
    assert result(connection)["canceled"]
    call(server, "/v3/kv/put", {"key": b64(prefix + b"7")})
    call(server, "/v3/kv/put", {"key": b64(prefix + b"8")})
    assert result(connection)["watch_id"] == "8"


def test_renewals_over_a_websocket(dial, server):
    lease = call(server, "/v3/lease/grant", {"TTL": 60})["ID"]
    connection = dial("/v3/lease/keepalive")
    for _ in range(2):
        connection.send(json.dumps({"ID": lease}))
        assert result(connection)["TTL"] == "60"


@moonraft
def test_a_put_over_a_websocket(dial, server, prefix):
    """etcd responds only once the client has closed its side."""
    connection = dial("/v3/kv/put")
    connection.send(json.dumps({"key": b64(prefix), "value": "MQ=="}))
    assert "header" in json.loads(connection.recv())
    assert call(server, "/v3/kv/range", {"key": b64(prefix)})["count"] == "1"


@moonraft
def test_frames_of_every_form(dial, server, prefix):
    connection = dial("/v3/watch")
    request = json.dumps({"create_request": {"key": b64(prefix), "watch_id": "3"}}).encode()
    frame = websocket.ABNF
    connection.send_frame(frame(0, 0, 0, 0, frame.OPCODE_BINARY, 1, request[:9]))
    connection.ping("are you there")
    assert connection.recv_data_frame(True)[1].data == b"are you there"
    connection.send_frame(frame(1, 0, 0, 0, frame.OPCODE_CONT, 1, request[9:]))
    assert result(connection)["watch_id"] == "3"
    connection.send("no json")
    error = json.loads(connection.recv())["error"]
    assert error["code"] == 3 and "must be a JSON object" in error["message"]
    assert connection.recv_data(True)[0] == frame.OPCODE_CLOSE

    connection = dial("/v3/watch")
    connection.sock.sendall(b"\x81\x03abc")  # Not masked.
    opcode, reason = connection.recv_data(True)
    assert opcode == frame.OPCODE_CLOSE and struct.unpack("!H", reason[:2]) == (1002,)


@moonraft
def test_an_error_ends_the_watches_of_a_websocket(dial, server, prefix):
    """The client hears of its error; nothing may stay behind on the server."""
    eventually(lambda: watch_streams(server) == 0)
    connection = dial("/v3/watch")
    connection.send(json.dumps({"create_request": {"key": b64(prefix)}}))
    assert result(connection)["created"] and watch_streams(server) == 1
    connection.send("no json")
    assert json.loads(connection.recv())["error"]["code"] == 3
    eventually(lambda: watch_streams(server) == 0)


@moonraft
def test_a_token_reaches_a_websocket(start, tmp_path, dial):
    """A browser cannot set headers there, so etcd takes the token as a protocol."""
    server = start(*FLAGS)
    with server.client() as client:
        add_user(client, "root", roles=())
        client.call("Auth.RoleAdd", name="root")
        client.call("Auth.UserGrantRole", user="root", role="root")
        add_user(client, "alice", (READ, b"a"))
        client.call("Auth.AuthEnable")
    token = call(server, "/v3/auth/authenticate", {"name": "alice", "password": password("alice")})["token"]
    for options in ({"subprotocols": ["Bearer", token]}, {"header": {"Authorization": token}}):
        connection = dial("/v3/watch", server, **options)
        for key, allowed in (("a", True), ("b", False)):
            connection.send(json.dumps({"create_request": {"key": b64(key)}}))
            assert ("canceled" not in result(connection)) == allowed


# -- TLS


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_with_tls(start, tmp_path, version):
    authority = Authority(tmp_path / "authority")
    authority.server()
    server = start(server=SecureServer(tmp_path, authority, []))
    options = ["--cacert", authority.path("ca.crt"), version]
    for path, body in (("kv/put", {"key": "YQ==", "value": b64("x" * 50_000)}), ("kv/range", {"key": "YQ=="})):
        status, answer, errors = curl(*options, "-d", json.dumps(body), server.url + "/v3/" + path)
        assert status == 0, errors
    assert json.loads(answer)["kvs"][0]["value"] == b64("x" * 50_000)
    # The stream stays open until curl gives up.
    status, answer, _ = curl(*options, "-N", "-m", "3", "-d", '{"create_request":{"key":"YQ==","start_revision":2}}',
                             server.url + "/v3/watch")
    lines = [json.loads(line)["result"] for line in answer.splitlines()]
    assert status == 28 and lines[0]["created"] and lines[1]["events"][0]["kv"]["key"] == "YQ=="


@moonraft
def test_the_names_of_hosts_are_not_checked_with_tls(start, tmp_path):
    """The client has checked the name against the certificate already."""
    authority = Authority(tmp_path / "authority")
    server = start(server=SecureServer(tmp_path, authority, ["--host-whitelist", "node.example"]))
    status, answer, errors = curl("--cacert", authority.path("ca.crt"), server.url + "/version")
    assert status == 0 and "etcdserver" in answer, answer + errors


@moonraft
def test_headers_with_the_prefix_become_metadata(start):
    server = start(*FLAGS)
    with server.client() as root:
        switch_on(root)
        secret = token(root, "root")
    for name, expected in (("Grpc-Metadata-Token", 200), ("grpc-metadata-token", 200), ("Token", 400)):
        assert ask(server, "/v3/kv/range", {"key": b64("k")}, headers={name: secret})[0] == expected, name


@moonraft
def test_a_certificate_is_no_user_here(start, tmp_path):
    """As in etcd: a browser shows its certificate for any page that makes it send a request."""
    authority = Authority(tmp_path / "authority")
    authority.server()
    identity = authority.issue("root")
    flags = [*FLAGS, "--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt")]
    server = start(server=SecureServer(tmp_path, authority, flags, identity))
    with server.client() as client:
        add_user(client, "root", roles=())
        client.call("Auth.RoleAdd", name="root")
        client.call("Auth.UserGrantRole", user="root", role="root")
        client.call("Auth.AuthEnable")
        client.put(b"a", b"by certificate")
    options = ["--cacert", authority.path("ca.crt"), "--cert", identity[0], "--key", identity[1]]
    url = server.url + "/v3/"
    _, answer, _ = curl(*options, "-d", '{"key":"YQ=="}', url + "kv/range")
    assert json.loads(answer)["code"] == 3 and "CommonName" in json.loads(answer)["message"]
    _, answer, _ = curl(*options, "-d", json.dumps({"name": "root", "password": password("root")}), url + "auth/authenticate")
    assert "token" in json.loads(answer)
    _, answer, _ = curl(*options, "-H", "Authorization: " + json.loads(answer)["token"], "-d", '{"key":"YQ=="}', url + "kv/range")
    assert json.loads(answer)["count"] == "1"


# -- Limits


@moonraft
def test_sizes(server, prefix):
    """The limits are those of gRPC, whatever a message takes in JSON."""
    def put(size):
        status, text, _ = ask(server, "/v3/kv/put", {"key": b64(prefix), "value": b64(b"x" * size)})
        return status, json.loads(text).get("message") if text else None
    assert put(1_500_000) == (200, None)
    assert put(1_600_000) == (400, "etcdserver: request is too large")
    assert put(2_100_000)[0] == 429 and "larger than max" in put(2_100_000)[1]
    assert put(4_000_000) == (413, "etcdserver: request is too large")


@moonraft
def test_nesting(server):
    for body in ('{"a":' * 100_000, '{"success":[{"request_txn":' * 50_000):
        status, text, _ = ask(server, "/v3/kv/txn", body)
        assert (status, json.loads(text)["message"]) == (400, "exceeded max depth")


@pytest.mark.single_member("uses a socket without TLS")
def test_a_client_that_waits_before_it_sends_a_body(server, prefix):
    body = json.dumps({"key": b64(prefix)})
    with socket.create_connection(("127.0.0.1", server.client_port), 5) as connection:
        connection.sendall(("POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n"
                            % len(body)).encode())
        assert connection.recv(100).startswith(b"HTTP/1.1 100 ")
        connection.sendall(body.encode())
        assert connection.recv(100).startswith(b"HTTP/1.1 200 ")


def test_a_time_limit(server, prefix):
    leases = [call(server, "/v3/lease/grant", {"TTL": 60})["ID"] for _ in range(2)]
    call(server, "/v3/lock/lock", {"name": b64(prefix), "lease": leases[0]})
    begun = time.monotonic()
    status, text, _ = ask(server, "/v3/lock/lock", {"name": b64(prefix), "lease": leases[1]},
                          headers={"Grpc-Timeout": "300m"})
    assert status == 504 and json.loads(text)["code"] == 4 and 0.2 < time.monotonic() - begun < 3


@moonraft
def test_calls_count_in_the_metrics(server, prefix):
    def puts():
        lines = ask(server, "/metrics", method="GET")[1].splitlines()
        return next(float(line.split()[-1]) for line in lines
                    if line.startswith("grpc_server_handled_total") and '"Put"' in line and '"OK"' in line)
    before = puts()
    call(server, "/v3/kv/put", {"key": b64(prefix)})
    eventually(lambda: puts() == before + 1)


# -- Web pages


CORS = ("Access-Control-Allow-Origin", "Access-Control-Allow-Methods", "Access-Control-Allow-Headers")


@moonraft
def test_no_page_of_another_origin_gets_in_by_default(start, dial):
    server = start()
    call(server, "/v3/kv/put", {"key": "YQ==", "value": "YQ=="})
    for origin in ("https://news.example", "http://localhost:1", "null"):
        page = {"Origin": origin, "Content-Type": "text/plain"}
        for path, method in (("/v3/kv/deleterange", "POST"), ("/v3beta/kv/range", "POST"), ("/metrics", "GET"), ("/plugins", "GET")):
            status, _, headers = ask(server, path, '{"key":"YQ=="}' if method == "POST" else None, method, page)
            assert status == 403 and headers[CORS[0]] is None, (origin, path)
        assert ask(server, "/v3/kv/range", method="OPTIONS", headers=page)[2][CORS[0]] is None
        with pytest.raises(websocket.WebSocketBadStatusException, match="403"):
            dial("/v3/watch", server, origin=origin)
    assert call(server, "/v3/kv/range", {"key": "YQ=="}, headers={"Origin": server.url})["count"] == "1"


@moonraft
def test_a_page_cannot_point_its_own_name_to_loopback(start):
    server = start("--advertise-client-urls", "http://node.example:2379")

    def statuses(host, scheme="http"):
        return [ask(server, "/v3/kv/range", {"key": "YQ=="}, headers={"Host": host, "Origin": "%s://%s" % (scheme, host)})[0],
                ask(server, "/metrics", method="GET", headers={"Host": host, "User-Agent": "Mozilla/5.0"})[0],
                ask(server, "/plugins", method="GET", headers={"Host": host})[0]]
    for host in ("news.example:2379", "localhost.news.example", "127.0.0.1.news.example:2379"):
        assert statuses(host) == [421] * 3, host
    for host in ("localhost:2379", "store.localhost", "127.0.0.1:80", "[::1]:2379", "NODE.example:2379"):
        assert statuses(host) == [200] * 3, host
    # Programs, and the console behind a proxy with TLS, may use any name.
    assert statuses("proxy.example", "https")[0] == 200
    assert ask(server, "/v3/kv/range", {"key": "YQ=="}, headers={"Host": "proxy.example"})[0] == 200
    assert ask(server, "/metrics", method="GET", headers={"Host": "proxy.example", "User-Agent": "Prometheus/3.0"})[0] == 200


def test_an_asterisk_lets_any_page_ask(start):
    server = start("--cors", "*")
    for path, method in (("/v3/kv/range", "OPTIONS"), ("/v3/kv/range", "POST"), ("/health", "GET")):
        status, _, headers = ask(server, path, method=method, body='{"key":"YQ=="}' if method == "POST" else None)
        assert status == 200 and [headers[name] for name in CORS] == [
            "*", "POST, GET, OPTIONS, PUT, DELETE", "accept, content-type, authorization"]


@moonraft
def test_no_page_may_manage_plugins(server):
    for method in ("OPTIONS", "POST"):
        status, _, headers = ask(server, "/plugins/reload", method=method)
        assert status in (405, 415) and headers[CORS[0]] is None


@pytest.mark.etcd_differs("it serves other origins, and only hides its responses from them")
def test_only_some_pages_and_names(start):
    server = start("--cors", "https://a.example:81,https://b.example:81", "--host-whitelist", "127.0.0.1,node.example")
    for origin, allowed in (("https://b.example:81", True), ("https://c.example:81", False)):
        status, _, headers = ask(server, "/v3/kv/range", {"key": "YQ=="}, headers={"Origin": origin})
        assert status == (200 if allowed else 403) and headers[CORS[0]] == (origin if allowed else None)
    for host, expected in (("node.example:2379", 200), ("127.0.0.1", 200), ("evil.example", 421), ("evil.example:80", 421)):
        status, text, _ = ask(server, "/v3/kv/range", {"key": "YQ=="}, headers={"Host": host})
        assert status == expected and ("--host-whitelist" in text) == (expected == 421)
    assert run(["curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "-H", "Host: evil.example",
                server.url + "/health"]).stdout == "421"


@moonraft
def test_a_websocket_of_a_foreign_page(start, dial):
    """No other rule of the browser protects a WebSocket."""
    server = start("--cors", "https://a.example")
    dial("/v3/watch", server, origin="https://a.example")
    with pytest.raises(websocket.WebSocketBadStatusException) as error:
        dial("/v3/watch", server, origin="https://b.example")
    assert error.value.status_code == 403


def test_the_gateway_can_be_switched_off(start):
    server = start("--enable-grpc-gateway=false")
    assert ask(server, "/v3/kv/range", {"key": "YQ=="})[0] in (404, 501)
    assert ask(server, "/health", method="GET")[0] == 200
