"""Scripts that write (docs/plugins/scripts.md), with real clients on three members.

Method: one cluster runs the plugins below. The last tests kill leaders, and run in the production profile.
"""

import json
import random
import threading
import time
import urllib.request

import etcd3
import grpc
import pytest

from accounts import add_user
from cluster import Cluster
from clusters import FLAGS, ctl, leader_and_followers
from cookbook import install
from harness import compare, delete_op, eventually, failure, moonctl_binary, prefix_end, put_op, range_op, txn_op
from live_files import lines_in
from plugin_files import AUDITOR, Plugins
from procedures import PATIENCE, call, concurrently, contents
from production import Production

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]

#: Copies each put below /from/. Some values make it misbehave.
COPY = """
return { admit_mutate = function(req)
  for _, op in req:ops() do
    if op.kind == "put" and op:within("/from/") then
      op:put("/copy/" .. op.key:sub(7), op.value)
      if op.value == "always" then kv.put("/copy/always", "yes") end
      if op.value == "outside" then op:put("/elsewhere", "") end
      if op.value == "many" then for i = 1, 1001 do op:put("/copy/" .. i, "") end end
      if op.value == "loop" then while true do end end
      if op.value == "again" then op:put("/from/again/" .. op.key, "again") end
      if op.value == "brief" then op:set_ttl(2) end
    end
  end
end }
"""
GUARD = """
return { admit_validate = function(req)
  for _, op in req:ops() do
    if op.key == "/copy/forbidden" then return false, "not from " .. op.author end
    if op:within("/copy/few/") then req:require{ prefix = "/copy/few/", max_keys = 1, text = "one is enough" } end
    local team = op.kind == "put" and op.key:match("^(/teams/[^/]+)/")
    if team then op:require{ key = team, value = "open", text = "no open team" } end
  end
end }
"""
TOOLS = """
local M = { procedures = {}, timers = {} }
local function add(key)
  local old = kv.get(key)
  local sum = (old and tonumber(old.value) or 0) + 1
  kv.put(key, sum)
  return sum
end
function M.procedures.add(args) return add("/tools/" .. args.name) end
function M.procedures.echo(args, id) return { args = args, user = id.user } end
function M.procedures.put(args) kv.put(args.key, args.value) return nil, args.refusal, args.code end
function M.procedures.sizes(args)
  local pairs, more = kv.range{ prefix = args.prefix }
  return { #kv.get(pairs[1].key).value, #pairs, more }
end
function M.procedures.fields(args)
  local count = 0
  for _ in next, kv.get(args.key) do count = count + 1 end
  kv.put(args.key, count)
  return count
end
function M.procedures.pair(args) return kv.get(args.key) end
function M.procedures.versioned()
  local old = kv.get("/tools/versioned")
  kv.put("/tools/versioned", old and old.version or 0)
  return store.incr("runs")
end
function M.procedures.slow()
  local seen = kv.count{ prefix = "/busy/" }
  local finish = time.monotonic() + 0.15
  while time.monotonic() < finish do hash.sha256(("x"):rep(30000)) end
  kv.put("/tools/slow", seen)
end
function M.procedures.broken() kv.put("/tools/broken", "") error("a stored secret") end
function M.timers.tick(run)
  kv.put(("/ticks/%d/%d/%s"):format(run.time * 1000 // 200, run.step, add("/tools/ticks")), "")
  if run.step < 3 then return "go on" end
end
return M
"""
TOOLS_MANIFEST = """
capabilities = ["kv.read", "store"]
writes = ["/tools/", "/ticks/", "/from/", "/copy/"]
budget = { time = "1s", instructions = 20000000 }
procedures = { add = { help = "Adds one." }, echo = {}, put = {}, pair = {}, versioned = {}, slow = {}, broken = {}, sizes = {}, fields = {} }
timers.tick.cron = "0 0 29 2 *"
"""
FEED = """
local out
return {
  init = function() out = sink.open{ path = "feed.log" } end,
  on_event = function(batch)
    for _, e in ipairs(batch) do if e.key then out:write(json.encode{ key = e.key, reason = e.reason, author = e.author }) end end
  end,
}
"""
BINDINGS = """
[[plugin]]
name = "copy"
match.prefixes = ["/from/"]
[[plugin]]
name = "guard"
match = { prefixes = ["/copy/", "/teams/"] }
[[plugin]]
name = "auditor"
match = { prefixes = ["/copy/audited"], rpcs = ["put"], stages = ["completed"] }
[[plugin]]
name = "feed"
match.prefixes = ["/from/fed", "/copy/fed"]
[[plugin]]
name = "tools"
"""


def members(directory, schedule=""):
    plugins = Plugins(directory)
    plugins.write("copy", ["admit_mutate"], COPY, 'writes = ["/copy/", "/from/again/"]\n')
    plugins.write("guard", ["admit_validate"], GUARD)
    plugins.write("tools", [], TOOLS, TOOLS_MANIFEST)
    plugins.write("auditor", ["init", "audit"], AUDITOR, 'capabilities = ["file.append"]\n')
    plugins.write("feed", ["init", "on_event"], FEED, 'capabilities = ["file.append"]\n')
    return Cluster(directory / "members", 3, FLAGS + ["--config", str(plugins.bind(BINDINGS + schedule))], token="scripts")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with members(tmp_path_factory.mktemp("scripts")) as made:
        yield made.start()


@pytest.fixture
def follower(cluster):
    return leader_and_followers(cluster)[1][0]


def lines(member, name):
    return [json.loads(line) for line in lines_in(member.directory, name)]


# Added writes


def test_an_added_write_has_the_revision_of_the_clients_write(follower):
    client = follower.client
    with client.watch() as stream:
        stream.open(b"/", prefix_end(b"/"))
        client.put(b"/from/a", b"1")
        response = client.put(b"/from/a", b"2", prev_kv=True)
        events = stream.events(4)
    assert response.prev_kv.value == b"1"
    assert [(event.kv.key, event.kv.mod_revision) for event in events[2:]] == [
        (b"/from/a", response.header.revision), (b"/copy/a", response.header.revision)]


def test_a_tied_write_runs_only_with_its_operation(follower):
    client, never = follower.client, [compare(b"/nothing", "VERSION", "GREATER", 0)]
    nested = txn_op(never, [put_op(b"/from/t/1", b"x")], [put_op(b"/from/t/2", b"x")])
    response = client.txn(never, [put_op(b"/from/t/3", b"always")], [nested, range_op(b"/copy/t/2")])
    assert len(response.responses) == 2 and not response.responses[1].response_range.kvs
    assert contents(client, b"/copy/t/") == {"/copy/t/2": "x"} and client.get(b"/copy/always")


def test_a_plugin_does_not_trigger_itself(follower):
    follower.client.put(b"/from/x", b"again")
    assert list(contents(follower.client, b"/from/again/")) == ["/from/again//from/x"]


def test_later_hooks_and_conditions_judge_added_writes(follower):
    client = follower.client
    assert failure(client.put, b"/from/forbidden", b"") == ("INVALID_ARGUMENT", "plugin guard: not from copy")
    client.put(b"/from/few/1", b"")
    assert failure(client.put, b"/from/few/2", b"") == ("FAILED_PRECONDITION", "plugin guard: one is enough")
    assert list(contents(client, b"/from/f")) == ["/from/few/1"]


def test_the_audit_and_feeds_name_the_author(follower):
    client = follower.client
    client.txn([], [put_op(b"/from/audited", b"v")], [put_op(b"/from/audited-not", b"v")])
    record, = eventually(lambda: lines(follower, "audit.log"))
    assert [(op["key"], op.get("author")) for op in record["ops"]] == [("/from/audited", None), ("/copy/audited", "copy")]
    assert [op["key"] for op in record["skipped"]] == ["/from/audited-not", "/copy/audited-not"]
    client.put(b"/from/fed", b"")
    eventually(lambda: len(lines(follower, "feed.log")) == 2)
    assert lines(follower, "feed.log") == [
        {"key": "/from/fed", "reason": "client"}, {"key": "/copy/fed", "reason": "plugin", "author": "copy"}]


@pytest.mark.parametrize("value, reason", [
    (b"outside", "it writes outside the prefixes in its manifest"),
    (b"many", "it adds more than 1000 writes to one request"),
    (b"loop", "its budget of instructions is spent"),
])
def test_a_script_beyond_its_limits_writes_nothing(follower, value, reason):
    before = follower.client.revision()
    assert failure(follower.client.put, b"/from/bad", value) == (
        "FAILED_PRECONDITION", "plugin copy: policy could not be evaluated: " + reason)
    assert follower.client.revision() == before


def test_a_parent_and_its_child_are_created_together(follower):
    client, parent, child = follower.client, put_op(b"/teams/a", b"open"), put_op(b"/teams/a/ann")
    refusal = ("FAILED_PRECONDITION", "plugin guard: no open team")
    assert failure(client.txn, [], [child, parent]) == refusal
    client.txn([], [parent, child], [put_op(b"/teams/b/in-the-other-branch")])
    assert failure(client.txn, [], [delete_op(b"/teams/a"), put_op(b"/teams/a/bob")]) == refusal
    client.put(b"/teams/a/bob")


def test_no_client_changes_a_lifetime_that_a_plugin_has_set(follower):
    client, begun = follower.client, time.monotonic()
    client.put(b"/from/brief", b"brief")
    pair = client.get(b"/from/brief")
    if pair:
        assert failure(client.revoke, pair.lease)[0] in ("FAILED_PRECONDITION", "NOT_FOUND")
        eventually(lambda: client.keep_alive(pair.lease) and not client.get(b"/from/brief"), 30)
    assert time.monotonic() - begun >= 2


# Tracked reads


def test_a_script_that_needs_the_version_of_a_busy_key_sees_it_and_counts_once(cluster):
    runs = concurrently(cluster, lambda client, _: [call(client, "tools/versioned") for _ in range(3)], writers=30)
    pair = cluster.serving()[0].client.get(b"/tools/versioned")
    assert (pair.version, pair.value) == (90, b"89")
    assert max(sum(runs, [])) == 30


def test_a_reader_gets_whole_pairs_while_others_write(cluster):
    def work(client, number):
        for _ in range(20):
            if number % 2:
                call(client, "tools/add", {"name": "read"})
            elif pair := call(client, "tools/pair", {"key": "/tools/read"}):
                assert pair["version"] == int(pair["value"]) and pair["mod_revision"] > 0
    concurrently(cluster, work, writers=30)


def test_a_conflict_that_outlasts_the_deadline_names_the_plugin(cluster):
    leader, followers = leader_and_followers(cluster)
    done = threading.Event()

    def disturb(offset):
        for number in range(offset, 10**9, 4):
            if done.is_set():
                return
            leader.client.put(b"/busy/%d" % number)
    threads = [threading.Thread(target=disturb, args=(offset,)) for offset in range(4)]
    for thread in threads:
        thread.start()
    try:
        # The third attempt would hold the writers back. An earlier one can win, or be on its way when the deadline passes.
        def outcome():
            leader.client.delete(b"/tools/slow")
            try:
                call(followers[0].client, "tools/slow", timeout=random.uniform(0.2, 0.5))
            except grpc.RpcError as error:
                return error.code().name == "ABORTED" and error.details()
        assert eventually(outcome, 90) == (
            "plugin tools: the keys that it reads kept changing until the deadline; nothing is written")
    finally:
        done.set()
        for thread in threads:
            thread.join()
    assert leader.client.get(b"/tools/slow") is None


# Procedures


def test_every_client_calls_a_procedure(cluster, follower):
    arguments = '{"name": "clients"}'
    assert ctl(cluster, "call", "tools/add", arguments, tool=moonctl_binary()).stdout == "1\n"
    assert ctl(cluster, "put", "--prev-kv", "moonraft:call/tools/add", arguments).stdout == "OK\nmoonraft:call/tools/add\n2\n"
    with etcd3.client(*follower.address.split(":")) as python:
        assert python.put("moonraft:call/tools/add", arguments, prev_kv=True).prev_kv.value == b"3"
    body = json.dumps({"name": "tools/add", "arguments": arguments}).encode()
    response = json.load(urllib.request.urlopen("http://%s/v3/procedure/call" % follower.address, body, timeout=PATIENCE))
    assert response["result"] == "4"
    assert int(response["header"]["revision"]) == follower.client.get(b"/tools/clients").mod_revision
    assert contents(follower.client, b"moonraft:") == {}


def test_a_call_without_writes_needs_no_revision(follower):
    before = follower.client.revision()
    assert call(follower.client, "tools/echo", {"list": [1, None]}) == {"args": {"list": [1, None]}}
    assert follower.client.revision() == before


def test_the_writes_of_a_call_pass_the_other_plugins(follower):
    client = follower.client
    assert call(client, "tools/put", {"key": "/from/called", "value": "v"}) is None
    assert client.get(b"/copy/called").mod_revision == client.get(b"/from/called").mod_revision
    assert failure(call, client, "tools/put", {"key": "/copy/forbidden", "value": ""})[1] == "plugin guard: not from tools"


def test_a_call_that_goes_wrong_says_why_and_writes_nothing(follower):
    client = follower.client
    before = client.revision()
    assert failure(call, client, "tools/put", {"key": "/tools/k", "value": "", "refusal": "no"}) == (
        "INVALID_ARGUMENT", "plugin tools: no")
    assert failure(call, client, "tools/broken") == ("FAILED_PRECONDITION", "plugin tools: procedure broken has failed")
    assert failure(call, client, "tools/put", {"key": "/tools/k", "value": "", "refusal": "no", "code": "not_found"}) == (
        "NOT_FOUND", "plugin tools: no")
    assert failure(call, client, "tools/tick") == ("NOT_FOUND", 'moonraft: there is no procedure "tools/tick"')
    assert failure(client.put, b"moonraft:call/tools/echo", b"{")[1].startswith("plugin tools: the arguments are not JSON")
    assert failure(client.txn, [], [put_op(b"moonraft:call/tools/echo")])[0] == "INVALID_ARGUMENT"
    assert client.revision() == before


def test_a_result_that_is_not_json_is_named_as_the_cause(follower):
    follower.client.put(b"/binary", b"\xff")
    assert "not JSON; a string is not UTF-8" in failure(call, follower.client, "tools/pair", {"key": "/binary"})[1]


def test_a_value_of_more_than_a_mebibyte_is_not_taken_for_a_missing_key(follower):
    for key in (b"/large/1", b"/large/2"):
        follower.client.put(key, b"x" * 1_100_000)
    assert call(follower.client, "tools/sizes", {"prefix": "/large/"}) == [1_100_000, 1, True]


def test_next_sees_all_fields_of_a_key_that_is_being_written(cluster):
    cluster.serving()[0].client.put(b"/tools/fields", b"")
    assert set(concurrently(cluster, lambda client, _: call(client, "tools/fields", {"key": "/tools/fields"}))) == {6}


def test_the_status_lists_procedures_and_timers(cluster):
    def status():
        return ctl(cluster, "plugin", "status", tool=moonctl_binary()).stdout
    eventually(lambda: "timer tools/tick: Due 20" in status())
    assert status().count("procedure tools/add: Adds one. ") == 1


# Faults


def test_calls_and_timers_take_effect_once_while_leaders_die(tmp_path, binary):
    with members(tmp_path, '[plugin.timers.tick]\nevery = "200ms"\n') as cluster:
        cluster.start()
        done, numbers, unknown = threading.Event(), [], []

        def count(client, _):
            while not done.is_set():
                try:
                    numbers.append(call(client, "tools/add", {"name": "n"}, timeout=5))
                except grpc.RpcError:
                    unknown.append(1)
                    done.wait(0.2)

        def progress():
            calls, ticks = len(numbers), len(contents(cluster.wait_leader().client, b"/ticks/"))
            eventually(lambda: len(numbers) > calls + 50, 60)
            eventually(lambda: len(contents(cluster.wait_leader().client, b"/ticks/")) > ticks + 4, 60)

        callers = threading.Thread(target=concurrently, args=(cluster, count, 12))
        callers.start()
        try:
            for _ in range(2):
                progress()
                leader = cluster.wait_leader()
                leader.kill()
                progress()
                leader.spawn()
                eventually(lambda: leader.status(), 60)
        finally:
            done.set()
            callers.join()
        client = cluster.wait_leader().client
        assert len(set(numbers)) == len(numbers)
        assert len(numbers) <= int(client.get(b"/tools/n").value) <= len(numbers) + len(unknown)
        # Each run has its three steps once, in order.
        steps = sorted((int(n), int(run), int(step)) for run, step, n in (key.split("/")[2:] for key in contents(client, b"/ticks/")))
        assert [(n, step) for n, _, step in steps] == [(n + 1, n % 3 + 1) for n in range(len(steps))]
        assert len({(run, step) for _, run, step in steps}) == len(steps)


def test_roles_decide_who_may_call_in_production(tmp_path, binary):
    with Production(tmp_path / "cluster") as cluster:
        cluster.start()
        bindings = install(tmp_path, ["A transfer between two accounts", "A default lifetime"])
        cluster.ctl("plugin", "push", *(tmp_path / "plugins").iterdir(), "--bindings", bindings)
        cluster.ctl("plugin", "activate")
        member = cluster.follower()
        with member.client() as root:
            add_user(root, "teller", ("READWRITE", b"moonraft:call/bank/transfer"), ("WRITE", b"/cache/teller"))
            add_user(root, "owner", ("READWRITE", b"/accounts/", prefix_end(b"/accounts/")))
            root.txn([], [put_op(b"/accounts/ann", b"10"), put_op(b"/accounts/bob", b"0"), put_op(b"/cache/root")])
        transfer = {"from": "ann", "to": "bob", "amount": 4}
        with member.client("teller") as teller, member.client("owner") as owner:
            assert call(teller, "bank/transfer", transfer) == {"balance": 6}
            assert failure(teller.put, b"/accounts/ann", b"99")[0] == "PERMISSION_DENIED"
            assert failure(call, owner, "bank/transfer", transfer)[0] == "PERMISSION_DENIED"
            # The key shares its lease with one that this user may not write.
            teller.put(b"/cache/teller")
            with member.client() as root:
                lease = root.get(b"/cache/root").lease
            teller.put(b"/cache/teller", lease=lease)
            assert teller.keep_alive(lease)[0].TTL > 0

        def calls():
            return [record for record in lines(member, "audit*.jsonl") if record["rpc"] == "call" and record.get("revision")]
        record, = eventually(calls)
        assert (record["user"], record["name"]) == ("teller", "bank/transfer")
        assert [(op["key"], op.get("author")) for op in record["ops"]] == [
            ("moonraft:call/bank/transfer", None), ("/accounts/ann", "bank"), ("/accounts/bob", "bank")]
