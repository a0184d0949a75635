"""The recipes in Examples/recipes that ask another system do what they say.

Method: one member asks a stand-in, which also sends what a real system rarely does.
"""

import json
from contextlib import contextmanager

import pytest

from accounts import BAD_TOKEN, BOTH, DENIED, FLAGS, add_role, add_user, sign_in, switch_on, token
from cookbook import install
from harness import SERVER_BINARY, Server, delete_op, failure, put_op, run
from identity_provider import rejection
from recipe_providers import OPA, OpenIDProvider

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]


@contextmanager
def root_of_member(directory, title, provider):
    config = install(directory, [title])
    config.write_text(provider.adapt(config.read_text()))
    run([SERVER_BINARY, "plugin", "check", *directory.glob("plugins/*")])
    member = Server(directory, config=config, flags=FLAGS).start()
    try:
        with member.client() as root:
            yield member, switch_on(root)
    finally:
        member.stop()


def test_a_decision_by_opa(binary, tmp_path):
    with OPA("/teams/blue/") as opa, root_of_member(tmp_path, "A decision by OPA", opa) as (member, root):
        add_user(root, "blue", (BOTH, b"/", b"0"))
        with sign_in(member.address, "blue") as blue:
            blue.put(b"/teams/blue/a", b"first")
            blue.put(b"/teams/blue/a", b"second")
            blue.put(b"/elsewhere")
            assert failure(blue.txn, [], [put_op(b"/teams/blue/a")], [delete_op(b"/teams/blue/", b"/teams/s")]) == DENIED
            caller, put = {"user": "blue", "roles": ["blue"]}, {"key": "/teams/blue/a", "write": True}
            assert {(call.method, call.path) for call in opa.calls} == {("POST", "/v1/data/moonraft/allow")}
            assert [json.loads(call.body)["input"] for call in opa.calls] == [
                {**caller, "rpc": "put", "ops": [put]},
                {**caller, "rpc": "txn", "ops": [put, {"key": "/teams/blue/", "range_end": "/teams/s", "write": True}]}]

            for number, response in enumerate([
                    (200, {}), (200, {"result": False}), (200, {"result": "true"}), (200, {"result": {"allow": False}}), (200, b"true"),
                    (200, b"null"), (200, b"allow"), (204, b""), (404, {"result": True}), (500, {"result": True})]):
                opa.respond = lambda _: response
                assert failure(blue.put, b"/teams/blue/%d" % number) == DENIED, response


def test_groups_from_a_userinfo_endpoint(binary, tmp_path):
    shop = {"sub": "ann", "groups": ["staff", "shop"]}
    with OpenIDProvider(tmp_path / "id") as provider, root_of_member(tmp_path, "Groups from a userinfo endpoint", provider) as (member, root):
        add_role(root, "sso:shop", (BOTH, b"/shop/", b"/shop0"))
        client = member.client()

        def questions():
            return sum(call.path == "/userinfo" for call in provider.calls)

        ann = provider.token(shop)
        assert [rejection(client, ann), rejection(client, ann, b"/elsewhere")] == [None, DENIED]
        assert rejection(client, token(client, "token", ann)) is None
        assert rejection(client, provider.token({}, groups=["shop"])) is None
        for claims in [{"aud": "other"}, {"aud": None}, {"iss": "https://other.example.com"}, {"exp": 1}]:
            assert rejection(client, provider.token(shop, **claims)) == BAD_TOKEN, claims
        assert questions() == 1

        assert rejection(client, provider.token({"sub": "ann", "groups": "shop"})) is None
        for info in [{"sub": "ann"}, {"sub": "ann", "groups": []}, {"sub": "ann", "groups": ["root"]}]:
            assert rejection(client, provider.token(info)) == DENIED, info
        for number, bad in enumerate([
                provider.token({**shop, "sub": "bob"}), provider.token({"groups": ["shop"]}), provider.token({"groups": ["shop"]}, sub=None),
                provider.token(shop, 401), provider.token(b"", 204)]):
            assert rejection(client, bad) == BAD_TOKEN, number
        for unanswered in [provider.token(b"<html>"), provider.token(shop, 503)]:
            assert rejection(client, unanswered)[0] == "UNAVAILABLE"
