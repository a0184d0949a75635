"""Clients that depend on the behaviour of older etcd versions keep working."""

import json

import pytest

import accounts
import gateway
from accounts import NO_USER, READ
from harness import Server, eventually, failure

pytestmark = pytest.mark.moonraft


@pytest.fixture
def secured(tmp_path, binary):
    """Starts a member with authentication and further flags. Returns it, and a client that is root."""
    def start(*flags):
        server = Server(tmp_path, flags=[*accounts.FLAGS, *flags]).start()
        return server, accounts.switch_on(server.client())
    return start


def test_the_log_names_the_setting_that_an_anonymous_status_needs(secured):
    server, root = secured()
    lease = root.grant(60).ID
    with server.client() as stranger:
        assert failure(stranger.call, "Maintenance.Status") == NO_USER
        assert failure(stranger.keep_alive, lease) == NO_USER
    eventually(lambda: "auth.anonymous-status-and-keepalive" in server.log_text())


def test_one_setting_allows_status_and_renewals_and_nothing_else(secured):
    server, root = secured("--anonymous-status-and-keepalive")
    lease = root.grant(60).ID
    root.put(b"k", lease=lease)
    with server.client() as stranger:
        assert stranger.call("Maintenance.Status").leader
        assert stranger.keep_alive(lease)[0].TTL == 60
        for call in (lambda: stranger.get(b"k"), lambda: stranger.revoke(lease), lambda: stranger.grant(5),
                     lambda: stranger.time_to_live(lease), lambda: stranger.call("Cluster.MemberList")):
            assert failure(call) == NO_USER


def test_a_new_password_can_leave_watches_running(secured):
    server, root = secured("--password-change-ends-watches=false")
    accounts.add_user(root, "ann", (READ, b"k"))
    with accounts.sign_in(server.address, "ann") as ann, ann.watch() as stream:
        stream.open(b"k")
        root.call("Auth.UserChangePassword", name="ann", password="new")
        root.put(b"k", b"after")
        assert stream.events(1)[0].kv.value == b"after"
        assert failure(ann.get, b"k") == accounts.BAD_TOKEN
        root.call("Auth.UserDelete", name="ann")
        assert stream.next().canceled


def test_the_error_of_a_json_stream_has_the_fields_of_etcd_3_5(tmp_path, binary):
    server = Server(tmp_path).start()
    connection = gateway.connect(server, 10)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "YQ=="}}))
    response = connection.getresponse()
    assert json.loads(response.readline())["result"]["created"]
    server.terminate()
    error = json.loads(response.readline())["error"]
    assert (error["grpc_code"], error["http_code"], error["http_status"]) == (14, 503, "Service Unavailable")


def test_the_log_names_a_client_that_asks_for_a_compacted_revision(tmp_path, binary):
    server = Server(tmp_path).start()
    with server.client() as client, client.watch() as stream:
        for _ in range(3):
            client.put(b"backends")
        client.compact(4)
        stream.open(b"backends", start_revision=2)
        assert stream.next().compact_revision == 4
    text = eventually(lambda: [line for line in server.log_text().splitlines() if "compacted revision" in line])[0]
    line = json.loads(text)
    assert (line["key"], line["revision"], line["compact-revision"]) == ("backends", 2, 4) and "127.0.0.1" in line["remote"]
