"""Rules get each change once, whichever way a key is written, and a plugin can be one file."""

import itertools
import json
import threading
import urllib.request

import grpc
import pytest

import accounts
from harness import Client, Server, compare, delete_op, eventually, failure, moonctl_binary, prefix_end, put_op, run, txn_op
from plugin_files import Plugins, write_printed_files
from procedures import call

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]

#: Rejects every change below /k/, and says what it has got.
ECHO = """rule.validate("/k/", function(c)
  local function side(s) return s and s.value .. "@" .. s.lease or "nil" end
  if kv.get("/echo") then return false, table.concat({ c.key, side(c.old), side(c.new), c.cause }, " ") end
end)"""


@pytest.fixture
def plugins(tmp_path):
    made = Plugins(tmp_path)
    write_printed_files("docs/plugins/rules.md", made.folder)
    return made


@pytest.fixture
def start(tmp_path, plugins):
    """start("guard", other="Lua"): a client of a member with these printed and new files."""
    opened = []

    def start(*printed, more="", flags=(), **files):
        for name, code in files.items():
            (plugins.folder / (name + ".lua")).write_text(code)
        bindings = "".join('[[plugin]]\nname = "%s"\n' % name for name in [*printed, *files]) + more
        member = Server(tmp_path, config=plugins.bind(bindings), flags=[*accounts.FLAGS, *flags]).start()
        opened.append(member)
        client = member.client()
        client.member = member
        return client

    yield start
    for member in opened:
        member.stop()


def reason(function, *arguments, **fields):
    return failure(function, *arguments, **fields)[1].split(": ", 1)[1]


def delete_prefix(client, prefix):
    return client.delete(prefix, prefix_end(prefix), timeout=120)


def errors(client):
    return run([moonctl_binary(), *client.member.ctl_flags, "plugin", "errors"]).stdout


def check(plugins, code):
    (plugins.folder / "tried.lua").write_text(code)
    done = run([moonctl_binary(), "plugin", "check", plugins.folder / "tried.lua"], check=False)
    return done.returncode, done.stdout + done.stderr


def test_a_rule_gets_the_change_that_a_request_really_makes(start):
    client = start(echo=ECHO)
    lease = client.grant(600, ID=7).ID
    client.put(b"/k/a", b"1", lease=lease)
    client.put(b"/k/b", b"2")
    client.put(b"/echo")
    assert reason(client.put, b"/k/new", b"x") == "/k/new nil x@0 client"
    assert reason(client.put, b"/k/b", ignore_value=True, lease=lease) == "/k/b 2@0 2@7 client"
    assert reason(client.put, b"/k/a", b"x", ignore_lease=True) == "/k/a 1@7 x@7 client"
    assert reason(client.delete, b"/k/b") == "/k/b 2@0 nil client"
    assert reason(client.delete, b"/f", b"\0") == "/k/a 1@7 nil client"
    assert reason(client.delete, b"/k/b", b"/l") == "/k/b 2@0 nil client"
    assert reason(client.revoke, lease) == "/k/a 1@7 nil lease"
    branches = {"success": [put_op(b"/k/yes")], "failure": [txn_op(success=[delete_op(b"/k/b")], failure=[put_op(b"/k/no")])]}
    assert reason(client.txn, [compare(b"/k/b", "VALUE", "EQUAL", b"2")], **branches) == "/k/yes nil @0 client"
    assert reason(client.txn, [compare(b"/k/b", "VALUE", "EQUAL", b"3")], **branches) == "/k/b 2@0 nil client"

    assert client.delete(b"/k/missing").deleted == 0
    assert not client.txn([compare(b"/k/b", "VALUE", "EQUAL", b"3")], [put_op(b"/k/yes")], [put_op(b"/other")]).succeeded
    assert client.txn(success=[delete_op(b"/echo"), put_op(b"/k/c")]).succeeded, "reads see the request"


def test_a_rule_judges_the_branch_that_runs_whatever_the_compare(start):
    """etcd accepts an operand that does not fit the target, and targets and results that it does not know."""
    client = start(echo=ECHO)
    client.put(b"/stored", b"v", lease=client.grant(600, ID=2).ID)
    client.put(b"/echo")
    operands = [{}, {"version": 1}, {"create_revision": 2}, {"mod_revision": 2}, {"lease": 2}, {"value": b"v"}]
    keys = [{"key": b"/stored"}, {"key": b"/missing"}, {"key": b"/s", "range_end": b"/t"}, {"key": b"/m", "range_end": b"/n"}]
    for target, result, operand, key in itertools.product([*range(6), 256], [*range(5), 257], operands, keys):
        test = type(compare(b"k", "VALUE", "EQUAL", b""))(target=target, result=result, **operand, **key)
        branch = "/k/yes" if client.txn([test], [put_op(b"/yes")], [put_op(b"/no")]).succeeded else "/k/no"
        assert reason(client.txn, [test], [put_op(b"/k/yes")], [put_op(b"/k/no")]).split()[0] == branch, test


def test_a_write_that_another_one_replaces_is_validated_because_watchers_get_it(start):
    client = start(fix="""declare { writes = { "/k/" } }
      rule.mutate("/k/fixed", function(c) if c.new then kv.put(c.key, "good") end end)
      rule.validate("/k/", function(c) if c.new and c.new.value == "bad" then return false, "bad" end end)""")
    assert reason(client.put, b"/k/fixed", b"bad") == "bad"
    assert reason(client.txn, success=[put_op(b"/k/a", b"bad"), delete_op(b"/k/", b"\0")]) == "bad"
    client.put(b"/k/fixed", b"fine")
    assert client.get(b"/k/fixed").value == b"good"
    assert "key not found" in failure(client.txn, success=[put_op(b"/k/missing", ignore_value=True), put_op(b"/k/b", b"bad")])[1]


def test_an_edit_neither_reveals_a_secret_nor_rounds_a_number(start, plugins):
    (plugins.folder / "edits.lua").write_text("""
      rule.mutate("/copy", function(c) if c.new then c.new.value = kv.get("/secrets/a").value end end)
      rule.mutate("/number", function(c) if c.new and c.new.json.edit then c.new.json.edit = false end end)""")
    client = start("edits", flags=["--plugins.secret-prefixes", "/secrets/"])
    client.put(b"/secrets/a", b"open sesame")
    assert "copies a secret value" in reason(client.put, b"/copy")
    client.put(b"/number", b'{"id":12345678901234567890}')
    client.put(b"/number", b'{"id":12345678901234567890,"edit":true,"weight":1.0}')
    assert client.get(b"/number").value == b'{"edit":false,"id":12345678901234567890,"weight":1.0}'
    client.put(b"/number", b'{"id":1234567890123456789,"edit":true}')
    assert json.loads(client.get(b"/number").value) == {"id": 1234567890123456789, "edit": False}


def test_the_first_policy_keeps_its_keys_from_leases_and_scripts(start):
    client = start("guard", cleaner="""declare { writes = { "/prod/" } }
        return { procedures = {
          drop = function() kv.delete{ prefix = "/prod/" } end,
          age = function() kv.put("/prod/color", "old", { ttl = 1 }) end } }""")
    client.put(b"/prod/color", b"blue")
    by_lease = "no deletes in /prod/ (the key's lease would delete it)"
    assert reason(client.put, b"/prod/color", ignore_value=True, lease=client.grant(2).ID) == by_lease
    assert reason(call, client, "cleaner/age") == by_lease
    assert reason(call, client, "cleaner/drop") == "no deletes in /prod/"
    client.put(b"/dev/color", lease=client.grant(600).ID)
    assert client.get(b"/prod/color").value == b"blue"


def test_the_log_names_the_rejected_key_and_blanks_only_what_is_quoted(start):
    client = start(percent="""rule.validate("/flags/", function(c)
      if c.key == "/flags/quoted" then return false, "not a percentage: " .. c.new.value end
      return false, "a flag is a percentage"
    end)""")
    assert reason(client.txn, success=[put_op(b"/other"), put_op(b"/flags/fixed", b"percentage")]) == "a flag is a percentage"
    assert reason(client.put, b"/flags/quoted", b"top-secret") == "not a percentage: <value>"

    def rejections():
        lines = [json.loads(line) for line in client.member.log_text().splitlines() if '"request rejected"' in line]
        return [(line["key"], line["reason"]) for line in lines]

    eventually(lambda: len(rejections()) == 2)
    assert rejections() == [("/flags/fixed", "a flag is a percentage"), ("/flags/quoted", "not a percentage: <value>")]


def test_a_lease_is_shared_with_keys_that_no_rule_judges(start):
    client = start(echo=ECHO)
    lease = client.grant(600, ID=7).ID
    client.put(b"/k/a", b"1", lease=lease)
    client.put(b"/echo", lease=lease)
    assert client.txn(success=[put_op(b"/other", lease=lease)]).succeeded
    assert reason(client.put, b"/k/b", b"2", lease=lease) == "/k/b nil 2@7 client"
    assert failure(client.put, b"/other", lease=8)[0] == "NOT_FOUND"


def test_counts_and_ranges_include_the_request(start):
    client = start(sums="""rule.validate("/ask", function()
      local keys, stats = {}, kv.stats("/n/")
      for pair in kv.pairs{ prefix = "/n/" } do keys[#keys + 1] = pair.key:sub(4) end
      return false, ("%s %d %d %d"):format(table.concat(keys), kv.count{ prefix = "/n/" }, stats.keys, stats.bytes)
    end)""")
    client.put_all([(b"/n/" + name, b"v") for name in (b"a", b"b", b"c", b"d", b"e")])
    writes = [delete_op(b"/n/a", b"/n/c"), delete_op(b"/n/b", b"/n/d"), delete_op(b"/n/b"), put_op(b"/n/e", b"long"), put_op(b"/n/f")]
    assert reason(client.txn, success=[put_op(b"/ask"), *writes], failure=[put_op(b"/n/z")]) == "def 3 3 17"


def test_a_rule_edits_values_and_adds_writes_that_later_rules_see(start):
    client = start("owners", a_check="""rule.validate("/", function(c)
      if c.key:find("^/owners/.*bad") then return false, c.cause .. " " .. kv.get("/services/bad").value end
    end)""")
    client.put(b"/services/web", b'{"port":80}', lease=client.grant(2).ID)
    assert json.loads(client.get(b"/services/web").value) == {"port": 80, "replicas": 1}
    assert client.get(b"/owners/services/web").value == b"anonymous"
    client.put(b"/services/db", b'{ "replicas": 3 }')
    assert client.get(b"/services/db").value == b'{ "replicas": 3 }', "a document without an edit keeps its bytes"
    assert reason(client.put, b"/services/bad", b"{}").startswith("plugin ")
    eventually(lambda: client.get(b"/services/web") is None)
    assert client.get(b"/owners/services/web") is None


@pytest.mark.parametrize("declaration", ["", 'declare { writes = { "/log/" } } '])
@pytest.mark.parametrize("prefix", ["/docs/", ""])
def test_a_rule_runs_after_the_plugins_that_write_its_keys(start, declaration, prefix):
    client = start(a=declaration + 'rule.mutate("%s", function(c) c.new.value = c.new.value .. " stamped" end)' % prefix,
                   b='declare { writes = { "/docs/" } } rule.mutate("/in/", function() kv.put("/docs/x", "raw") end)')
    client.put(b"/in/x")
    assert client.get(b"/docs/x").value == b"raw stamped"


def test_a_rule_may_encode_the_document_that_it_has_edited(start):
    client = start(edit="""rule.mutate("/k", function(c)
      c.new.json.a = 1
      c.new.value = json.encode(c.new.json)
      c.new.json.b = c.new.json.a + 1
    end)""")
    client.put(b"/k", b"{}")
    assert json.loads(client.get(b"/k").value) == {"a": 1, "b": 2}


def test_a_total_is_written_once_however_many_keys_change(start):
    client = start(total="""declare { writes = { "/total" } }
    rule.mutate("/k/", function(c)
      local total = kv.get("/total")
      if c.key == "/k/reset" then kv.delete{ prefix = "/total" } end
      kv.put("/total", (total and tonumber(total.value) or 0) + (c.new and 1 or 0) - (c.old and 1 or 0))
    end)""")
    for batch in range(15):
        client.txn(success=[put_op(b"/k/%d-%d" % (batch, number)) for number in range(100)])
    assert (client.get(b"/total").value, client.get(b"/total").version) == (b"1500", 15)
    client.txn(success=[put_op(b"/k/a"), put_op(b"/k/reset")])
    assert (client.get(b"/total").value, client.get(b"/total").version) == (b"1502", 1)
    assert delete_prefix(client, b"/k/").deleted == 1502 and client.get(b"/total").value == b"0"


@pytest.mark.parametrize("kind, statement, error", [
    ("validate", 'c.new.value = "x"', "only rule.mutate may edit a value"),
    ("mutate", "c.new.lease = 5", "a rule cannot change a lease"),
    ("mutate", 'c.new.json.a = 1; c.new.value = "2"', "edit either value or json"),
    ("mutate", 'local d = c.new.json; c.new.value = "2"; d.a = 1', "edit either value or json"),
    ("mutate", "c.new.value = nil", "a rule cannot turn a put into a delete"),
    ("mutate", "c.new.value = 5", "wrong.lua:1: change.new.value must be a string"),
    ("mutate", 'c.value = "x"', "a rule cannot set change.value"),
    ("mutate", 'c.key = "/elsewhere"', "a rule cannot set change.key"),
    ("validate", "json.encode{ new = c.new }", "encode its value or its json"),
    ("validate", "kv.count(c.new)", "encode its value or its json"),
    ("mutate", "c.new = nil", "a rule cannot replace change.new"),
    ("mutate", "return c.new.valeu", "change.new has no field 'valeu'"),
])
def test_an_edit_that_has_no_effect_is_an_error(start, kind, statement, error):
    client = start(wrong='rule.%s("/k", function(c) if c.new then %s end end)' % (kind, statement))
    assert reason(client.put, b"/k", b"{}") == "policy could not be evaluated"
    assert error in errors(client)


def test_a_large_delete_is_judged_key_by_key_while_others_are_served(start):
    client = start(slow="""declare { capabilities = { "store" } }
      rule.validate("/big/", function(c)
        if c.new then return end
        store.incr("judged")
        if c.old.value == "keep" then return false, "kept after " .. store.get("judged") end
        for _ = 1, 5000 do end
      end)
      return { procedures = { judged = function() return store.get("judged") or 0 end } }""")
    count = 5000
    client.put_all([(b"/big/%05d" % number, b"keep" if number == count - 1 else b"v") for number in range(count)])
    seen, done = set(), threading.Event()

    def watch():
        while not done.is_set():
            seen.add(call(client, "slow/judged"))

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        assert reason(delete_prefix, client, b"/big/") == "kept after %d" % count, "no key is skipped or repeated"
    finally:
        done.set()
        watcher.join()
    assert any(0 < judged < count for judged in seen), "the same connection was served meanwhile"
    client.put(b"/big/%05d" % (count - 1), b"v")
    assert delete_prefix(client, b"/big/").deleted == count


def test_a_large_delete_that_a_writer_keeps_defeating_says_how_to_split_it(start):
    client = start(slow="""rule.validate("/big/", function(c)
      local began = time.monotonic()
      while not c.new and time.monotonic() - began < 0.001 do end
    end)""", more='budget = { instructions = 20000000, time = "100ms" }\n')
    client.put_all([(b"/big/%05d" % number, b"v") for number in range(1500)])
    done = threading.Event()

    def write():
        while not done.is_set():
            client.put(b"/big/busy")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        assert "delete fewer keys at once" in reason(delete_prefix, client, b"/big/")
    finally:
        done.set()
        writer.join()
    assert delete_prefix(client, b"/big/").deleted == 1501


@pytest.mark.release_speed
def test_a_delete_beyond_a_limit_says_how_to_split_it(start):
    client = start("owners", quiet='rule.validate("/big/", function() end)')
    client.put_all([(b"/big/%06d" % number, b"") for number in range(100_001)])
    assert "at most 100000 deleted keys; delete fewer keys at once" in reason(delete_prefix, client, b"/big/")
    assert client.delete(b"/big/000001", b"/big0", timeout=120).deleted == 100_000
    client.put_all([(b"/services/%04d" % number, b"{}") for number in range(1001)])
    assert "more than 1000 writes to one request; delete fewer keys at once" in reason(delete_prefix, client, b"/services/")
    assert client.delete(b"/services/0001", b"/services0", timeout=120).deleted == 1000


#: Rejections that say nothing about the stored value.
CONTEXTS = {b"ticket": "no ticket", b"admin": "admins only", b"fixed": "immutable", b"cause": "plugins only", b"step": "step by two"}


def test_a_tolerant_binding_lets_only_old_violations_pass(start, plugins):
    (plugins.folder / "strict.lua").write_text("""
      rule.validate("/k/", function(c) if c.new and not c.new.json.owner then return false, "no owner" end end)
      rule.validate("/k/", function(c) if c.new and c.new.json.debug then return false, "debug" end end)
      rule.validate("/k/ticket", function(c) if not kv.get("/ticket") then return false, "no ticket" end end)
      rule.validate("/k/admin", function(c) if not c.author:has_role("admin") then return false, "admins only" end end)
      rule.validate("/k/fixed", function(c) if c.old then return false, "immutable" end end)
      rule.validate("/k/cause", function(c) if c.cause ~= "plugin" then return false, "plugins only" end end)
      rule.validate("/k/step", function(c)
        if c.new and c.new.json.owner ~= (c.old and c.old.json.owner + 2 or 0) then return false, "step by two" end
      end)""")
    client = start()
    client.put_all([(b"/k/old", b"{}"), *((b"/k/" + name, b'{"owner":1}') for name in (b"good", *CONTEXTS))])
    client.member.stop()
    client = start("strict", more="tolerate_existing = true\n")
    client.put(b"/k/old", b'{"port":1}')
    assert reason(client.put, b"/k/old", b'{"debug":true}') == "debug"
    assert reason(client.put, b"/k/good", b"{}") == "no owner"
    assert reason(client.put, b"/k/new", b"{}") == "no owner"
    for name, text in CONTEXTS.items():
        assert reason(client.put, b"/k/" + name, b'{"owner":2}') == text


def test_a_script_asks_whether_its_caller_may_write(start):
    client = start(stage="""declare { writes = { "/config/" } }
      rule.mutate("/staged/", function(c)
        local target = "/config/" .. c.key:sub(9)
        if not c.author:may_write(target) then return false, "not yours" end
        if c.new then kv.put(target, c.new.value) end
      end)""", closed='return { authz = function(req) return req.key ~= "/config/ann/closed" end }')
    accounts.add_user(client, "root", roles=["root"])
    accounts.add_user(client, "ann", (accounts.BOTH, b"/staged/", b"/staged0"), (accounts.BOTH, b"/config/ann/", b"/config/ann0"))
    client.call("Auth.AuthEnable")
    with Client(client.member.address, accounts.bearing(accounts.token(client, "ann"))) as ann:
        ann.put(b"/staged/ann/a", b"1")
        assert ann.get(b"/config/ann/a").value == b"1"
        assert reason(ann.put, b"/staged/bob/a") == reason(ann.put, b"/staged/ann/closed") == "not yours"


def test_the_answer_waits_for_an_authz_hook_and_its_error_is_no_answer(start):
    client = start(stage='rule.validate("/staged/", function(c) return c.author:may_write("/config/" .. c.key:sub(9)), "not yours" end)',
                   gate="""declare { capabilities = { "kv.read" } }
      return { authz = function(req)
        if req.key == "/config/boom" then error("authz boom") end
        if req.key == "/config/leased" then return lease.get(7) ~= nil end
      end }""")
    assert reason(client.put, b"/staged/leased") == "not yours"
    client.grant(600, ID=7)
    client.put(b"/staged/leased")
    assert "the authz hook of gate has failed" in reason(client.put, b"/staged/boom")
    assert "authz boom" in errors(client)


def test_an_expiry_keeps_the_writes_for_its_other_keys_and_says_why_it_has_lost_some(start):
    client = start(tidy="""declare { writes = { "/gone/" } }
      rule.mutate("/k/", function(c)
        if c.new then return end
        if c.key == "/k/a" then return false, "it stays" end
        kv.put("/gone" .. c.key, "")
      end)""", closed='rule.validate("/gone/k/c", function() return false, "it is closed" end)')
    for lease, keys in (7, [b"/k/a", b"/k/b"]), (8, [b"/k/c"]):
        client.grant(1, ID=lease)
        client.txn(success=[put_op(key, lease=lease) for key in keys])
    eventually(lambda: client.get(b"/gone/k/b"), 30)
    assert client.get(b"/k/a") is None
    eventually(lambda: "keys end without its writes: plugin closed: it is closed" in errors(client), 30)
    assert "its rule cannot reject an expiry (it stays)" in errors(client)


def test_an_observer_reports_the_changes_that_a_compaction_has_taken_from_it(start, plugins):
    client = start(watcher='rule.observe("/t/", function() error("not yet") end)')
    client.put(b"/t/a", b"1")
    eventually(lambda: "not yet" in errors(client))
    for value in b"2", b"3":
        client.put(b"/t/a", value)
    client.compact(client.put(b"/other").header.revision, physical=True)
    client.member.terminate()
    (plugins.folder / "watcher.lua").write_text('rule.observe("/t/", function() end)')
    client.member.start()
    eventually(lambda: "rule.observe has missed revisions: from " in errors(client), 30)


@pytest.mark.parametrize("failure_in_lua, shown", [('error("not yet")', "not yet"), ('return false, "not yet"', "has returned false (not yet)")])
def test_an_observer_that_fails_misses_no_change(start, failure_in_lua, shown):
    client = start(watcher="""local tries = 0
    rule.observe("/t/", function(c)
      tries = tries + 1
      if tries <= 7 then %s end
      log.info("observed", { text = c.key })
    end)""" % failure_in_lua)
    client.put(b"/t/a")
    eventually(lambda: '"text":"/t/a"' in client.member.log_text(), 60)
    assert shown in errors(client)


def test_no_client_passes_for_the_timer_of_a_plugin(start):
    client = start("heartbeat", own='rule.validate("/k/", function(c) return c.author.user:sub(1, 7) == "plugin:" end)')
    accounts.add_user(client, "root", roles=["root"])
    for name in "plugin:heartbeat", "plugin:unbound":
        accounts.add_user(client, name, roles=["root"])
    client.call("Auth.AuthEnable")
    with Client(client.member.address, accounts.bearing(accounts.token(client, "plugin:heartbeat"))) as namesake:
        assert "write under this user name" in failure(namesake.put, b"/k/a")[1]
    with Client(client.member.address, accounts.bearing(accounts.token(client, "plugin:unbound"))) as other:
        other.put(b"/k/a")


def test_a_rule_observes_committed_changes_in_order(start):
    client = start("deletes", watcher="""rule.observe("/prod/", function(c)
      log.info("observed", { text = table.concat({ c.key, c.old and c.old.json or "-", c.new and c.new.value or "-", c.cause }, " ") })
    end)""")
    client.put(b"/prod/a", b"1")
    client.put(b"/dev/a", b"1")
    client.put(b"/prod/a", b"2", lease=client.grant(600, ID=7).ID)
    client.revoke(7)

    def observed():
        return [json.loads(line)["text"] for line in client.member.log_text().splitlines() if '"observed"' in line]

    eventually(lambda: len(observed()) == 3)
    assert observed() == ["/prod/a - 1 client", "/prod/a 1 2 client", "/prod/a 2 - lease"]
    with urllib.request.urlopen("http://%s/metrics" % client.member.address) as page:
        assert 'deleted_keys_total{plugin="deletes"} 1' in page.read().decode()


def test_the_printed_files_pass_their_check_and_tests_and_run(start, plugins):
    for name in "guard", "drains", "owners", "deletes", "heartbeat":
        assert ": ok" in run([moonctl_binary(), "plugin", "check", plugins.folder / (name + ".lua")]).stdout
    assert "1 passed, 0 failed" in run([moonctl_binary(), "plugin", "test", plugins.folder / "guard.lua"]).stdout
    client = start("drains", "heartbeat")
    client.txn(success=[put_op(b"/drain/a"), put_op(b"/drain/b")])
    with pytest.raises(grpc.RpcError, match="two machines"):
        client.put(b"/drain/c")
    client.txn(success=[put_op(b"/drain/c"), delete_op(b"/drain/a")])


@pytest.mark.parametrize("code, problem", [
    ('rule.validate("/a/", function(c)\n  if c.key == "/a/b" and c.new.value == "" then return false end\nend)',
     "tried.lua:2: change.new is nil when a key is deleted"),
    ('rule.validate("/a/", function(c)\n  if not c.new then return end\n  return c.old.value ~= ""\nend)', "change.old is nil when a key is created"),
    ('rule.validate("/a/", function(c) if c.new and c.new.json.n and c.new.json.n < c.old.json.n then return false end end)', "change.old is nil"),
    ('rule.validate("/a/", function(c) if c.old and c.old.json.locked and c.new.value ~= c.old.value then return false end end)', "change.new is nil"),
    ('local function f(c) local n = c.new if c.key == "/a/b" then return n.value ~= "" end end rule.validate("/a/", f)', "change.new is nil"),
    ('rule.validate("/a/", function(c) if not c.new then return "no deletes" end end)', "returned a string"),
    ('rule.validate("/a/", function(c) if c.new then c.new.value = "x" end end)', "only rule.mutate may edit"),
    ('rule.mutate("/a/", function(c) kv.put("/b", "") end)', "kv.put needs writes in declare"),
    ('rule.validate("/a/*", function() end)', "is not a pattern"),
    ("rule.validate(function() end)", "tried.lua:1: rule.validate takes a prefix and a function"),
    ('declare { write = { "/b" } }\nrule.mutate("/a/", function() end)', "writes"),
    ('rule.validate("/a/", function() end)\nreturn { admit_validate = function() end }', "not both"),
    ("return { timers = { tick = function() end } }", "timers.tick must be both in declare"),
    ('declare { failure = { admit_validate = "open" } }\nrule.validate("/a/", function() end)', "rules always fail closed"),
    ("local unused = 1", "must return a table"),
])
def test_the_check_names_the_mistake_in_a_file(plugins, code, problem):
    status, output = check(plugins, code)
    assert status != 0 and problem in output, output


@pytest.mark.parametrize("body", [
    'if not c.new then return c.old.value ~= "x" end',
    'if not c.new then return c.old.json.status.phase == "done" end',
    'if not c.old then return kv.get("/limits").value ~= "" end',
    'if c.new then assert(c.new.json.name == "x", "the document has no field name") end',
])
def test_the_check_accepts_a_rule_that_knows_which_side_is_there(plugins, body):
    status, output = check(plugins, 'rule.validate("/a/", function(c) %s end)' % body)
    assert status == 0 and 'rule.validate "/a/"' in output, output
