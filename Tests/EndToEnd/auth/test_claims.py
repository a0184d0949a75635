"""Hooks see the claims of a token on every path, and audit records do not (docs/operating/security.md#rules-about-claims)."""

import json
import urllib.request

import pytest

import accounts
from accounts import BOTH, FLAGS, add_role, bearing, switch_on
from harness import ROOT, Server, WatchStream, eventually, failure
from identity_provider import publish_key, rejection, token
from plugin_files import Plugins, reload
from procedures import call

pytestmark = pytest.mark.moonraft

TENANTS = """
return {
  init = function() hook.pure("authz") end,
  authz = function(req, id)
    if id.source ~= "plugin" then return true end
    local tenant = id.claims.tenant
    id.claims.tenant = "changed by another plugin"
    return req.rpc == "call" or tenant == "shop"
  end,
  admit_mutate = function(req, id)
    for _, op in req:ops() do
      if op.kind == "put" and op:within("/shop/") then op:set_value(id.claims.tenant) end
    end
  end,
  procedures = { claims = function(_, id) return id.claims end },
}
"""
BINDINGS = """
[[plugin]]
name = "auth"
path = "{bundled}/auth"
[plugin.config]
default = "allow"
anonymous = "allow"
[[plugin.config.jwt]]
keys = "{keys}"
issuer = "https://id.example.com"
audience = "moonraft"
user_claim = ["email"]
group_roles = {{ sellers = ["shop"] }}

[[plugin]]
name = "tenants"

[[plugin]]
name = "tenants"
id = "again"
order = 1001

[[plugin]]
name = "audit-log"
path = "{bundled}/audit-log"
config = {{ level = "keys" }}
"""


@pytest.fixture(scope="module", params=["with users", "without users"])
def member(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("claims")
    key, plugins = publish_key(directory, "first"), Plugins(directory)
    plugins.write("tenants", ["init", "authz", "admit_mutate"], TENANTS, "[procedures.claims]\n")
    config = plugins.bind(BINDINGS.format(bundled=ROOT / "plugins", keys=directory / "jwks.json"))
    member = Server(directory, config=config, flags=FLAGS).start()
    try:
        member.token = lambda *groups, **claims: token(key, "sellers", *groups, **claims)[0][1]
        member.files, member.root = directory, member.client()
        if request.param == "with users":
            member.root = switch_on(member.root)
            add_role(member.root, "shop", (BOTH, b"\0", b"\0"))
        yield member
    finally:
        member.stop()


def test_each_token_on_a_connection_has_its_own_claims_also_from_the_cache(member):
    client, shop, bank = member.client(), member.token(tenant="shop"), member.token(tenant="bank")
    assert [rejection(client, jwt) for jwt in (shop, shop, bank, shop, bank)] == [None, None, accounts.DENIED, None, accounts.DENIED]
    assert member.root.call("KV.Range", key=b"/shop/a").kvs[0].value == b"shop"


def test_a_token_as_the_password_keeps_its_claims(member):
    client = member.client()
    logins = [accounts.token(client, "token", member.token(tenant=tenant)) for tenant in ("shop", "bank")]
    assert [rejection(client, login) for login in logins] == [None, accounts.DENIED]


def test_procedures_watches_and_locks_see_claims(member):
    client, shop, bank = member.client(), bearing(member.token(tenant="shop")), bearing(member.token(tenant="bank"))
    claims = call(client, "tenants/claims", metadata=bank)
    assert (claims["tenant"], claims["groups"]) == ("bank", ["sellers"])
    assert call(member.root, "tenants/claims") == {}
    for metadata, is_denied in ((shop, False), (bank, True)):
        with WatchStream(client, metadata) as stream:
            stream.create(b"/shop/a")
            assert stream.next().canceled == is_denied
    lease = member.root.call("Lease.LeaseGrant", TTL=60).ID
    assert failure(client.call, "Lock.Lock", name=b"/lock", lease=lease, metadata=bank)[1].endswith("permission denied")
    assert client.call("Lock.Lock", name=b"/lock", lease=lease, metadata=shop).key


def test_a_running_watch_is_checked_again_with_its_claims(member):
    client, shop = member.client(), member.token(tenant="shop")
    with WatchStream(client, bearing(shop)) as stream:
        stream.open(b"/shop/watched")
        rule = member.files / "plugins/tenants/init.lua"
        rule.write_text(TENANTS.replace('"shop"\n', '"bank"\n'))
        reload(member)
        assert stream.next().canceled
    with WatchStream(client, bearing(member.token(tenant="bank"))) as stream:
        stream.open(b"/shop/watched")
        rule.write_text(TENANTS.replace('"shop"\n', '"shop" or tenant == "bank"\n'))
        reload(member)
        assert rejection(client, shop, b"/shop/watched") is None
        assert stream.next().events
    rule.write_text(TENANTS)
    reload(member)


def test_a_user_with_a_thousand_teams_gets_its_role(member):
    jwt = member.token(*("acme-corporation:team-platform-%04d" % number for number in range(1000)), tenant="shop")
    client = member.client()
    assert len(jwt) > 50_000 and rejection(client, jwt) is None
    assert rejection(client, accounts.token(client, "token", jwt)) is None
    request = urllib.request.Request(member.url + "/v3/kv/put", b'{"key": "L3Nob3AvYQ=="}', {"Authorization": "Bearer " + jwt})
    assert urllib.request.urlopen(request, timeout=30).status == 200


def test_audit_records_have_no_claims(member):
    assert rejection(member.client(), member.token(tenant="shop", birthdate="1815-12-10"), b"/shop/audited") is None

    def records():
        return [line for path in member.files.rglob("audit*.jsonl") for line in path.read_text().splitlines() if "/shop/audited" in line]

    for line in eventually(records):
        assert json.loads(line)["user"] == "ann@example.com" and "1815-12-10" not in line
