"""The recipes in Examples/recipes that tell callers apart do what they say, on three members.

Method: one cluster has users and roles of its own. Another one trusts an identity provider, whose keys openssl makes.
"""

import json
import time
from contextlib import ExitStack

import grpc
import pytest

import accounts
from accounts import BAD_TOKEN, BOTH, DENIED, add_user, sign_in, switch_on
from cookbook import members_with
from harness import SERVER_BINARY, Client, eventually, failure, run, without_id
from identity_provider import publish_key, token

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

RECIPES = ["Who changed which key", "No accidental mass delete", "Rate limit for each user", "Quiet hours",
           "The author inside the value"]
#: Each has a role of the same name, which allows everything.
USERS = ["alice", "operator", "deploy", "busy"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with members_with(tmp_path_factory.mktemp("recipes"), RECIPES, accounts.FLAGS) as made:
        root = made.list()[0].client
        for name in USERS:
            add_user(root, name, (BOTH, b"/", b"0"))
        switch_on(root)
        for member in made.list():
            eventually(lambda: member.client.call("Auth.AuthStatus", metadata=root.metadata).enabled, 20)
        yield made


@pytest.fixture
def login():
    """Makes clients that are logged in at a member, and closes them with the test."""
    with ExitStack() as stack:
        yield lambda member, name: stack.enter_context(sign_in(member.address, name))


def test_who_changed_which_key(cluster, login):
    for member in cluster.list():
        alice, file = login(member, "alice"), member.data / "sinks/audit/audit.jsonl"
        revision = alice.put(b"/notes/a", b"plain text").header.revision
        alice.get(b"/notes/a")
        alice.put(b"/secrets/a", b"hidden text")
        alice.get(b"/secrets/a")
        alice.delete(b"/notes/a")

        def completed():
            records = [json.loads(line) for line in file.read_text().split("\n")[:-1]]
            return [r for r in records if r.get("stage") == "completed" and r.get("user") == "alice" and r.get("ops")
                    and r["ops"][0]["key"] in ("/notes/a", "/secrets/a")]

        eventually(lambda: len(completed()) >= 4, 20)
        records = completed()
        assert [(r["rpc"], r["ops"][0]["key"]) for r in records] == [
            ("put", "/notes/a"), ("put", "/secrets/a"), ("range", "/secrets/a"), ("delete_range", "/notes/a")]
        assert all(r["peer"].startswith("127.0.0.1:") and r["code"] == 0 for r in records)
        assert records[0]["revision"] == revision
        text = file.read_text()
        assert "plain text" not in text and "hidden text" not in text

        copy = member.directory / "copy.jsonl"
        copy.write_text(text[:text.rindex("\n") + 1])
        run([SERVER_BINARY, "audit", "verify", copy])
        copy.write_text(copy.read_text().replace('"user":"alice"', '"user":"carol"', 1))
        assert run([SERVER_BINARY, "audit", "verify", copy], check=False).returncode == 1


def test_no_write_without_its_record(cluster, login):
    """A directory in place of the audit file keeps the member from writing it."""
    member = cluster.list()[0]
    alice, file = login(member, "alice"), member.data / "sinks/audit/audit.jsonl"

    def is_written(key):
        try:
            return bool(alice.put(key))
        except grpc.RpcError as error:
            assert error.code().name == "FAILED_PRECONDITION", error
            return False

    aside = file.rename(member.directory / "aside.jsonl")
    file.mkdir()
    try:
        eventually(lambda: not is_written(b"/notes/probe"), 20, interval=0.2)
        assert not is_written(b"/notes/unrecorded")
        assert failure(alice.get, b"/secrets/a")[0] == "FAILED_PRECONDITION"
    finally:
        file.rmdir()
        aside.rename(file)
    eventually(lambda: is_written(b"/notes/probe"), 20, interval=0.2)
    assert alice.get(b"/notes/unrecorded") is None


def test_only_an_operator_deletes_system_keys(cluster, login):
    for member in cluster.list():
        alice = login(member, "alice")
        alice.put(b"/system/a")
        assert failure(alice.delete, b"/system/a")[1].startswith("plugin guard-rails: ")
        assert login(member, "operator").delete(b"/system/a").deleted == 1


def test_deploy_writes_at_any_hour(cluster, login):
    for member in cluster.list():
        login(member, "deploy").put(b"/prod/a", member.name.encode())
        assert login(member, "alice").get(b"/prod/a").value == member.name.encode()


def test_the_author_is_who_logged_in(cluster, login):
    for member in cluster.list():
        alice = login(member, "alice")
        alice.put(b"/docs/a", b'{"n": 1.0,  "updated-by": "root"}')
        assert alice.get(b"/docs/a").value == b'{"n": 1.0,  "updated-by": "alice"}'
        login(member, "deploy").put(b"/docs/a", ignore_value=True)
        assert alice.get(b"/docs/a").value == b'{"n": 1.0,  "updated-by": "deploy"}'


def test_rate_limit_for_each_user(cluster, login):
    def burst(clients):
        """Sends 60 writes with each client when the next second begins; returns how many of them pass."""
        time.sleep(1 - time.time() % 1)
        calls = [client.future("KV.Put", key=b"/rate", timeout=30) for _ in range(60) for client in clients]
        refusals = [call.exception() for call in calls if call.exception()]
        assert {refusal.code().name for refusal in refusals} <= {"RESOURCE_EXHAUSTED"}
        return len(calls) - len(refusals)

    busy = [login(member, "busy") for member in cluster.list()]
    others = [login(member, "alice") for member in cluster.list()]
    assert burst(busy[:1]) >= 50
    # Members that count for themselves would let 150 pass, however slow the machine is.
    eventually(lambda: 0 < burst(busy) <= 75, 60, interval=0)
    for client in others:
        client.put(b"/rate")


def test_log_in_with_the_companys_identity_provider(tmp_path, binary):
    def told(member, method, key, metadata=()):
        """None for success, or code and text."""
        try:
            with Client(member.address, metadata) as client:
                client.call(method, key=key)
        except grpc.RpcError as error:
            return error.code().name, without_id(error.details())

    old = publish_key(tmp_path, "old")
    admin, seller, visitor = token(old, "platform-admins"), token(old, "shop"), token(old)
    invalid = [token(old, "shop", **claim) for claim in (
        {"iss": "https://other.example.com"}, {"aud": "other"}, {"exp": int(time.time()) - 600})]
    with members_with(tmp_path, ["Log in with the company's identity provider"], metadata=visitor) as cluster:
        for member in cluster.list():
            assert told(member, "KV.Put", b"/shared/a", admin) is None
            assert told(member, "KV.Put", b"/shop/a", seller) is None
            assert told(member, "KV.Put", b"/shared/a", seller) == DENIED
            assert told(member, "KV.Range", b"/shared/a", visitor) is None
            assert told(member, "KV.Range", b"/shop/a", visitor) == DENIED
            assert told(member, "KV.Range", b"/shared/a") == DENIED
            assert [told(member, "KV.Put", b"/shop/a", one) for one in invalid] == [BAD_TOKEN] * 3
            eventually(lambda: "sso:ann@example.com" in member.log_text(), 20)

        renewed = token(publish_key(tmp_path, "new"), "shop")
        for member in cluster.list():
            eventually(lambda: told(member, "KV.Put", b"/shop/a", renewed) is None, 20)
            assert told(member, "KV.Put", b"/shop/a", seller) == BAD_TOKEN
