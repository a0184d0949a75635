"""A client cannot avoid a binding by choosing another call, and a binding does not reach beyond what it selects.

Method: members with bundled plugins, or with one that denies all that it sees. The same operation is sent alone, in
transactions and as part of a snapshot. audit-log's own tests have the details of its rules.
"""

import hashlib
import json

import pytest

from accounts import DENIED, bearing
from harness import ROOT, Server, compare, delete_op, eventually, failure, moonctl_binary, put_op, range_op, refused, run, txn_op
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

AUDIT = '[[plugin]]\nname = "audit-log"\npath = "%s"\n' % (ROOT / "plugins/audit-log")
DENIES_ALL = 'return { %s = function() return false, "no" end }'
GUARDS_SECRETS = """return {
  init = function() hook.pure("authz") end,
  authz = function(req)
    for _, op in req:ops() do
      if op:touches("/secrets/") then return false, "secret" end
    end
  end,
}"""


@pytest.fixture
def start(tmp_path, binary):
    """Starts a member with these bindings. The plugin `guard` has the given hooks and code."""
    started = []

    def start_member(bindings, hooks=(), lua=""):
        plugins = Plugins(tmp_path)
        if hooks:
            plugins.write("guard", hooks, lua)
            bindings = '[[plugin]]\nname = "guard"\n' + bindings
        started.append(Server(tmp_path, config=plugins.bind(bindings)).start())
        return started[0]

    yield start_member
    for member in started:
        member.stop()


def snapshot(client, token=None):
    return b"".join(part.blob for part in client.call("Maintenance.Snapshot", metadata=bearing(token) if token else ()))


def records(member, rpc):
    def found():
        lines = (member.data / "sinks/audit/audit.jsonl").read_text().split("\n")[:-1]
        return [record for record in map(json.loads, lines) if (record["rpc"], record["stage"]) == (rpc, "completed")]
    return eventually(found)


@pytest.mark.parametrize("hook", ["authz", "admit_mutate", "admit_validate"])
@pytest.mark.parametrize("rpc, selected, other", [("put", put_op, delete_op), ("delete_range", delete_op, put_op)])
def test_a_write_is_selected_wherever_it_occurs(start, hook, rpc, selected, other):
    member = start('match = { prefixes = ["/prod/"], rpcs = ["%s"] }' % rpc, [hook], DENIES_ALL % hook)
    with member.client() as client:
        code = "PERMISSION_DENIED" if hook == "authz" else "INVALID_ARGUMENT"
        for op in (selected(b"/prod/a"), txn_op(failure=[txn_op(success=[selected(b"/prod/a")])])):
            with refused(code):
                client.txn(success=[put_op(b"/other"), op])
        assert client.get(b"/other") is None
        absent = compare(b"/prod/a", "VERSION", "EQUAL", 0)
        assert client.txn([absent], [selected(b"/other"), other(b"/prod/a"), range_op(b"/prod/a")]).succeeded
        assert snapshot(client)


def test_a_guard_of_reads_judges_transactions_and_snapshots(start):
    member = start('match = { prefixes = ["/secrets/"], rpcs = ["range"] }', ["init", "authz"], GUARDS_SECRETS)
    with member.client() as client:
        client.txn(success=[put_op(b"/secrets/a"), range_op(b"/open")])
        assert failure(client.txn, success=[range_op(b"/secrets/a")]) == DENIED
        assert failure(client.txn, [compare(b"/secrets/a", "VALUE", "GREATER", b"m")]) == DENIED
        assert failure(snapshot, client) == DENIED


@pytest.mark.parametrize("prefixes, is_allowed", [(["/open/"], True), (["/open/", "/secrets/"], False)])
def test_a_snapshot_is_a_read_of_the_prefixes_of_a_binding(start, prefixes, is_allowed):
    member = start("match.prefixes = " + json.dumps(prefixes), ["init", "authz"], GUARDS_SECRETS)
    with member.client() as client:
        client.put(b"/open/a", b"stored value")
        for _ in range(2):
            assert b"stored value" in snapshot(client) if is_allowed else failure(snapshot, client) == DENIED
    done = run([moonctl_binary(), *member.ctl_flags, "plugin", "eval", 'kv.get("/open/a").value'], check=False)
    assert "stored value" in done.stdout if is_allowed else "denies this caller a snapshot" in done.stderr


@pytest.mark.parametrize("open_calls", [[], ["snapshot"]])
def test_whoever_may_read_the_prefix_of_auth_can_take_a_backup(start, open_calls):
    tokens = ", ".join('{ user = "%s", sha256 = "%s" }' % (user, hashlib.sha256(user.encode()).hexdigest())
                       for user in ("admin", "keeper", "stranger"))
    member = start("""
        [[plugin]]
        name = "auth"
        path = "%s"
        match.prefixes = ["/secrets/"]
        [plugin.config]
        open_calls = %s
        tokens = [%s]
        rules = [{ prefix = "", access = "readwrite", users = ["admin"] }, { prefix = "/secrets/", access = "read", users = ["keeper"] }]
        """ % (ROOT / "plugins/auth", json.dumps(open_calls), tokens))
    with member.client() as client:
        client.call("KV.Put", metadata=bearing("admin"), key=b"/secrets/a", value=b"stored value")
        assert failure(snapshot, client) == DENIED
        assert all(b"stored value" in snapshot(client, user) for user in ("admin", "keeper"))
        assert snapshot(client, "stranger") if open_calls else failure(snapshot, client, "stranger") == DENIED


def test_an_audit_of_a_prefix_records_its_writes_in_transactions_and_snapshots(start):
    member = start(AUDIT + 'match = { prefixes = ["/prod/"], rpcs = ["put", "snapshot"] }')
    with member.client() as client:
        client.txn(success=[put_op(b"/other"), range_op(b"/prod/a")])
        client.txn(success=[put_op(b"/prod/a")])
        snapshot(client)
    assert [record["allowed"] for record in records(member, "snapshot")] == [True]
    assert [[op["key"] for op in record["ops"]] for record in records(member, "txn")] == [["/prod/a"]]


def test_a_rejection_puts_no_hidden_key_or_value_into_the_audit(start):
    quotes = """return { admit_validate = function(req)
      req:annotate("key", req.key)
      return false, ("%q has the password %s"):format(req.key, json.decode(req.value).password)
    end }"""
    member = start(AUDIT + """[plugin.config]
        key_hash = ["/person/"]
        rules = [{ level = "full", denied = true }, { level = "keys+hash", prefixes = ["/secrets/"] }]""", ["admit_validate"], quotes)
    with member.client() as client:
        for key, password in ((b"/person/ann-miller", "public"), (b"/secrets/a", "hunter2")):
            assert key.decode() in failure(client.put, key, json.dumps({"password": password}).encode())[1]
    eventually(lambda: len(records(member, "put")) == 2)
    text = (member.data / "sinks/audit/audit.jsonl").read_text()
    assert "miller" not in text and "hunter2" not in text
    assert "public" in text and "/secrets/a" in text
