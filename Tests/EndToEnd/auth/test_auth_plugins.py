"""Roles of the core and plugins decide together: a request needs the consent of both.

Method: a member with users and roles of its own, with the bundled `auth` plugin, and with a plugin that changes keys.
The same requests are sent for keys that both, only one, or none of them allows.
"""

import hashlib

import pytest

import h2raw
from accounts import BAD_TOKEN, BOTH, DENIED, FLAGS, NO_USER, READ, add_user, bearing, permission, sign_in, switch_on
from harness import METHODS, ROOT, Server, compare, failure, put_op, range_op, refused, txn_op
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

#: Moves what is written below both/moved/ to plugin/, and what is read or deleted there; writes down who asks.
MOVER = """
return {
  admit_mutate = function(req, id)
    for _, op in req:ops() do
      if op.kind == "put" and op:within("both/moved/") then op:set_key("plugin/moved") end
      if op.kind == "range" and op:within("both/moved/") then op:set_key("plugin/k") end
      if op.kind == "delete_range" and op:within("both/moved/") then op:set_key("plugin/k") end
      if op.kind == "put" and op:within("both/who") then op:set_value(id.user .. " " .. id.source) end
    end
  end,
}
"""
#: Names the callers of two tokens, one by the metadata of the call, one by its address. Guards what is called so.
KEEPER = """
return {
  authn = function(cred, peer)
    if cred.kind ~= "token" then return end
    if cred.token:equals("of services") then return { user = cred:metadata("x-service") } end
    if cred.token:equals("of a host") and peer.address:match("^127.0.0.1:") then return { user = "alice" } end
  end,
  authz = function(req, id)
    if id.source == "core" and #req > 0 and req:op(1).key:find("both/for-plugins", 1, true) then return false, "local" end
    if (req.name or ""):find("guarded", 1, true) then return false, "guarded" end
  end,
}
"""
CONFIG = """
[[plugin]]
name = "auth"
path = "%s"
[plugin.config]
default = "deny"
anonymous = "allow"
rules = [
  { prefix = "", access = "readwrite", users = ["root"] },
  { prefix = "both/", access = "readwrite", users = ["*"] },
  { prefix = "plugin/", access = "readwrite", users = ["*"] },
]
tokens = [{ user = "alice", sha256 = "%s" }, { user = "outsider", sha256 = "%s" }]

[[plugin]]
name = "mover"
[plugin.match]
rpcs = ["range", "put", "delete_range", "txn"]

[[plugin]]
name = "keeper"

[[plugin]]
name = "audit-log"
path = "%s"
[plugin.config]
path = "audit.jsonl"
"""
#: Whether the core allows a key to alice, and whether the plugin does.
PLACES = {b"both/k": (True, True), b"core/k": (True, False), b"plugin/k": (False, True), b"none/k": (False, False)}


def digest(text):
    return hashlib.sha256(text.encode()).hexdigest()


@pytest.fixture(scope="module")
def member(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("node")
    plugins = Plugins(directory)
    plugins.write("mover", ["admit_mutate"], MOVER)
    plugins.write("keeper", ["authn", "authz"], KEEPER)
    config = plugins.bind(CONFIG % (ROOT / "plugins/auth", digest("token of alice"), digest("token of outsider"),
                                    ROOT / "plugins/audit-log"))
    server = Server(directory, flags=FLAGS, config=config).start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def root(member):
    with member.client() as client:
        switch_on(client)
        add_user(client, "alice", (BOTH, b"both/", b"both0"), (BOTH, b"core/", b"core0"))
        for key in PLACES:
            client.put(key, b"secret")
        yield client


@pytest.fixture(scope="module")
def alice(member, root):
    with sign_in(member.address, "alice") as client:
        yield client


REQUESTS = {
    "read": lambda client, key: client.get(key),
    "serializable read": lambda client, key: client.get(key, serializable=True),
    "write": lambda client, key: client.put(key, b"new"),
    "delete": lambda client, key: client.delete(key + b"x"),
    "compare": lambda client, key: client.txn(compare=[compare(key, "VERSION", "EQUAL", 1)]),
    "nested": lambda client, key: client.txn(failure=[txn_op(failure=[put_op(key)])]),
    "stream": lambda client, key: list(client._call("KV.RangeStream")(range_op(key).request_range,
                                                                      metadata=client.metadata)),
    "lock": lambda client, key: client.call("Lock.Unlock", key=client.call("Lock.Lock", name=key + b"lock").key),
}


@pytest.mark.parametrize("request_", REQUESTS.values(), ids=list(REQUESTS))
def test_both_must_agree(root, alice, request_):
    for key, verdicts in PLACES.items():
        if all(verdicts):
            request_(alice, key)
        else:
            assert failure(request_, alice, key)[1] == DENIED[1], key
            assert root.get(key).value == b"secret"


def test_both_evaluate_a_watch(alice):
    with alice.watch() as stream:
        for key, verdicts in PLACES.items():
            stream.create(key)
            assert stream.next().canceled == (not all(verdicts)), key


def test_a_changed_request_needs_the_users_permissions_again(root, alice):
    """The plugin moves the key to where only plugins allow it."""
    with refused(*DENIED):
        alice.put(b"both/moved/x", b"v")
    with refused(*DENIED):
        alice.txn(success=[put_op(b"both/moved/x", b"v")])
    assert root.get(b"plugin/moved") is None


def test_a_changed_stream_or_unlock_needs_the_users_permissions_again(root, alice):
    with refused(*DENIED):
        list(alice.call("KV.RangeStream", key=b"both/moved/x"))
    with refused(*DENIED):
        alice.call("Lock.Unlock", key=b"both/moved/x")
    assert root.get(b"plugin/k").value == b"secret"


def test_plugins_see_the_user_of_the_core(root, alice):
    alice.put(b"both/who")
    assert root.get(b"both/who").value == b"alice core"


def test_a_login_of_a_plugin_has_the_permissions_of_the_user_with_that_name(member, root):
    """Without such a user it has none."""
    with member.client(metadata=bearing("token of alice")) as client:
        test_both_must_agree(root, client, REQUESTS["write"])
        client.put(b"both/who")
        assert root.get(b"both/who").value == b"alice plugin"
    with member.client(metadata=bearing("token of outsider")) as client:
        with refused(*DENIED):
            client.get(b"both/k")
        with refused(*DENIED):
            client.grant(60)


def test_every_request_of_a_lock_has_the_source_of_its_caller(member, alice):
    """The lock first grants a lease, so its transaction is not the first request."""
    assert failure(alice.call, "Lock.Lock", name=b"both/for-plugins")[1] == DENIED[1]
    with member.client(metadata=bearing("token of alice")) as client:
        assert client.call("Lock.Lock", name=b"both/for-plugins").key


def test_who_is_nobody_for_the_core_does_not_reach_the_plugins(member, root):
    """The plugin would allow anonymous callers."""
    with member.client() as stranger, refused(*NO_USER):
        stranger.get(b"both/k")
    with member.client(metadata=bearing("wrong")) as liar, refused(*BAD_TOKEN):
        liar.get(b"both/k")


def test_both_evaluate_who_manages_users_and_roles(member, alice, root):
    """The plugin knows nothing of the core's role root: for it, chief is a user like others."""
    grant = {"name": "alice", "perm": {"permType": BOTH, "key": b"none/k"}}
    with refused(*DENIED):
        alice.call("Auth.RoleGrantPermission", **grant)
    add_user(root, "chief", roles=["root"])
    with sign_in(member.address, "chief") as chief:
        for method, fields in (("Auth.RoleGrantPermission", grant), ("Auth.UserDelete", {"name": "alice"}),
                               ("Auth.AuthDisable", {}), ("KV.Compact", {"revision": 1})):
            assert failure(chief.call, method, **fields) == DENIED, method
    assert "alice" in root.call("Auth.UserList").users


def test_who_shares_a_token_has_only_its_own_permissions(member, root):
    """A plugin tells the callers of a gateway apart by metadata."""
    add_user(root, "bob")
    with member.client(metadata=bearing("of services")) as gateway:
        for _ in range(2):
            assert gateway.get(b"both/k", metadata=[("x-service", "alice")])
            assert failure(gateway.get, b"both/k", metadata=[("x-service", "bob")]) == DENIED


def test_a_token_for_one_address_is_worth_nothing_elsewhere(member, root):
    """Also right after it was used where it is good. Connections are spread over the event loops."""
    for source, status in [("127.0.0.1", "0")] * 4 + [("127.0.0.9", "16")] * 4:
        with h2raw.Connection(member.address, source=source) as connection:
            read = range_op(b"both/k").request_range.SerializeToString()
            reply = connection.unary(METHODS["KV.Range"].path, read, [(b"token", b"of a host")])
            assert reply["grpc-status"] == status, source


@pytest.mark.parametrize("method, first, second", [
    ("Auth.UserDelete", {"name": "other"}, {"name": "guarded"}),
    ("Auth.RoleGrantPermission", {"name": "alice", "perm": permission(READ, b"k")}, {"perm": {"key": b"guarded"}}),
    ("Cluster.MemberAdd", {"isLearner": True, "peerURLs": ["http://127.0.0.1:1"]}, {"peerURLs": ["http://guarded:1"]}),
])
def test_plugins_evaluate_the_names_that_count(root, method, first, second):
    """A field stands twice. The last name counts, but each address."""
    payload = b"".join(METHODS[method].request(**part).SerializeToString() for part in (first, second))
    assert failure(root.raw, METHODS[method].path, payload) == DENIED
