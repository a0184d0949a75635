"""The cost of a request follows from the request, and not from what else its lease, its transaction or its role has.

Method: the CPU time of a member for the same number of steps, in a small and in a large setting. Each is the least of three
rounds, and the limits are far from what quadratic work would need.
"""

import json
import time

import pytest

from harness import ROOT, Server, compare, delete_op, eventually, failure, moonctl_binary, put_op, run
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.release_speed, pytest.mark.timeout(180)]


def bound(name, text):
    return f'[[plugin]]\nname = "{name}"\npath = "{ROOT}/plugins/{name}"\n{text}\n'


VALIDATION = bound("key-validation", 'config.rules = [{ prefix = "/a/", max_key_bytes = 128 }]')
AUTH = bound("auth", """config.open_calls = ["status", "lease_grant"]
config.tokens = [{ user = "ann", secret = "the token of the user ann" }, { user = "bob", secret = "the token of the user bob" }]
config.rules = [
  { prefix = "/a/", access = "readwrite", users = ["ann", "bob"] },
  { prefix = "/b/", access = "readwrite", users = ["bob"] },
  { prefix = "/c/", access = "readwrite", users = ["ann"] },
  { prefix = "/a/m", access = "deny", users = ["ann"] },
  { prefix = "/health", access = "read" },
]""")
INDEX = bound("index", 'config = { source = "/a/", prefix = "/by/", by = "f" }')


@pytest.fixture
def start(tmp_path, binary):
    started = []

    def start_member(bindings, *flags):
        started.append(Server(tmp_path, flags=flags, config=Plugins(tmp_path).bind(bindings)).start())
        return started[0]

    yield start_member
    started[0].stop()


def as_user(member, name):
    return member.client(metadata=[("token", f"the token of the user {name}")])


def cpu_seconds(member, work):
    def once():
        clock = ~member.process.pid << 3 | 2
        before = time.clock_gettime(clock)
        work()
        return time.clock_gettime(clock) - before
    return min(once() for _ in range(3))


def call_all(client, method, requests):
    for first in range(0, len(requests), 50):
        for call in [client.future(method, 60, **fields) for fields in requests[first:first + 50]]:
            call.result()


@pytest.mark.parametrize("bindings, prefixes", [
    (VALIDATION, [b"/a/"]), (AUTH, [b"/a/"]), (AUTH, [b"/a/", b"/c/"]), (AUTH, [b"/a/l", b"/a/n"]), (AUTH + INDEX, [b"/a/"]),
], ids=["key-validation", "auth", "auth in two prefixes", "auth around a deny", "auth with an index"])
def test_a_put_does_not_pay_for_the_other_keys_of_its_lease(start, bindings, prefixes):
    member = start(bindings)
    client = member.client() if bindings == VALIDATION else as_user(member, "ann")

    def cost(keys):
        lease = client.grant(600).ID
        puts = [{"key": b"%s%d/%d" % (prefixes[number % len(prefixes)], keys, number), "value": b'{"f": 1}', "lease": lease}
                for number in range(keys)]
        call_all(client, "KV.Put", puts)
        return cpu_seconds(member, lambda: call_all(client, "KV.Put", (puts * 100)[:1000]))

    few = cost(10)
    assert max(cost(1000), cost(20_000)) < 3 * few


def test_a_lease_is_judged_by_the_keys_that_it_has_now(start):
    member = start(AUTH)
    ann, bob = as_user(member, "ann"), as_user(member, "bob")
    lease = ann.grant(600).ID
    # Her keys lie on both sides of those that she must not write.
    for key in (b"/a/1", b"/a/2", b"/a/z", b"/c/1", b"/c/2"):
        ann.put(key, lease=lease)
    assert failure(bob.put, b"/a/3", lease=lease)[0] == "PERMISSION_DENIED"
    ann.delete(b"/c/", b"/c0")
    for key in (b"/a/m", b"/b/1"):
        bob.put(key, lease=lease)
        assert failure(ann.put, b"/a/3", lease=lease)[0] == "PERMISSION_DENIED"
        bob.delete(key)
        ann.put(b"/a/3", lease=lease)


@pytest.mark.parametrize("listed", ['"/a/locked/"', '"/b/"'], ids=["listed", "forgotten"])
def test_a_forgotten_prefix_never_opens_a_lease(start, tmp_path, listed):
    (tmp_path / "own").mkdir()
    (tmp_path / "own/plugin.toml").write_text('name = "own"\nversion = "1.0.0"\napi = "1"\nhooks = ["init", "authz"]\n')
    (tmp_path / "own/init.lua").write_text(f"""
        return {{ init = function() hook.lease_prefixes{{ {listed} }} hook.lease_prefixes{{ "/a/" }} end, authz = function(req)
          for _, op in req:ops() do if op.kind == "lease_key" and op:touches("/a/locked/") then return false end end
          return true
        end }}""")
    client = start(f'[[plugin]]\nname = "own"\npath = "{tmp_path}/own"\n').client()
    lease = client.grant(600).ID
    client.txn([], [put_op(b"/a/%d" % number, lease=lease) for number in range(50)])
    if "locked" in listed:
        client.put(b"/a/locked/key", lease=lease)
    assert failure(client.put, b"/a/1", lease=lease)[0] == "PERMISSION_DENIED"


def test_a_large_lease_in_two_prefixes_can_be_used_by_whoever_may_write_both(start):
    member = start(AUTH)
    ann, bob = as_user(member, "ann"), as_user(member, "bob")
    lease = ann.grant(600).ID
    call_all(ann, "KV.Put", [{"key": b"/a/%d" % number, "lease": lease} for number in range(5000)])
    ann.put(b"/c/1", lease=lease)
    ann.put(b"/c/2", lease=lease)
    assert ann.keep_alive(lease)[0].TTL == 600
    assert failure(bob.put, b"/a/b", lease=lease)[0] == "PERMISSION_DENIED"


def test_an_indexed_transaction_is_linear_in_its_operations(start):
    member = start(INDEX, "--max-txn-ops", "1000")
    client = member.client()
    eventually(lambda: client.put(b"/a/first", b'{"f": 1}') and client.prefix(b"/by/").count)

    def cost(size):
        keys = [b"/a/%d" % number for number in range(3200)]
        parts = [keys[first:first + size] for first in range(0, len(keys), size)]
        return cpu_seconds(member, lambda: [
            client.txn([compare(key, "LEASE", "EQUAL", 0) for key in part], [put_op(key, b'{"f": 1}') for key in part])
            for part in parts])

    assert cost(800) < 3 * cost(40)
    assert client.prefix(b"/by/1/", count_only=True).count > 3200


def test_deletes_of_many_indexed_ranges_are_linear(start):
    member = start(INDEX, "--max-txn-ops", "2000")
    client = member.client()
    eventually(lambda: client.put(b"/a/first", b'{"f": 1}') and client.prefix(b"/by/").count)
    deletes = [delete_op(b"/a/%d/" % number, b"/a/%d0" % number) for number in range(10_000, 13_200)]

    def cost(size):
        return cpu_seconds(member, lambda: [client.txn([], deletes[first:first + size]) for first in range(0, len(deletes), size)])

    assert cost(1600) < 3 * cost(40)
    client.put(b"/a/10007/x", b'{"f": 2}')
    client.txn([], deletes[:10] + [delete_op(b"/a/1000", b"/a/1001")])
    assert [pair.key for pair in client.prefix(b"/by/").kvs] == [b"/by/1/first"]


@pytest.mark.parametrize("judge", ["index", "rule"])
@pytest.mark.parametrize("ends", [lambda i, size: (i, i + 2), lambda i, size: (0, i + 1), lambda i, size: (0, size)],
                         ids=["a chain", "nested", "the same"])
def test_overlapping_deletes_are_linear(start, tmp_path, judge, ends):
    member = start(INDEX if judge == "index" else "", "--max-txn-ops", "1000")
    client = member.client()
    if judge == "rule":
        (tmp_path / "reads.lua").write_text('rule.validate("/a/", function(c) if kv.get(c.key) and not c.new then return false end end)')
        run([moonctl_binary(), "--endpoints", member.address, "plugin", "apply", tmp_path / "reads.lua"])
    else:
        eventually(lambda: client.put(b"/a/first", b'{"f": 1}') and client.prefix(b"/by/").count)

    def cost(size):
        puts = [put_op(b"/a/%04d" % number, b'{"f": 2}') for number in range(size)]
        deletes = [delete_op(*(b"/a/%04d" % end for end in ends(number, size))) for number in range(size)]
        return cpu_seconds(member, lambda: [client.txn([], ops) for _ in range(800 // size) for ops in (puts, deletes)])

    assert cost(800) < 3 * cost(40)
    assert client.prefix(b"/a/0").count == client.prefix(b"/by/2/").count == 0


def test_a_quota_is_linear_in_the_operations_of_a_transaction(start):
    member = start(bound("quota", 'config.rules = [{ prefix = "/a/", keys = 4000 }]\nbudget = { time = "1s", instructions = 20000000 }'),
                   "--max-txn-ops", "4000")
    client = member.client()
    puts = [put_op(b"/a/%d" % number, b"some value") for number in range(4000)]

    def cost(size):
        return cpu_seconds(member, lambda: [client.txn([], puts[first:first + size]) for first in range(0, len(puts), size)])

    assert cost(4000) < 3 * cost(100)
    assert "at most 4000 keys" in failure(client.put, b"/a/more")[1]


def test_a_rule_counts_the_keys_of_a_repeated_range_once(start, tmp_path):
    member = start("")
    client = member.client()
    call_all(client, "KV.Put", [{"key": b"/a/%d" % number} for number in range(900)])
    (tmp_path / "any.lua").write_text('rule.validate("/a/", function() end)')
    run([moonctl_binary(), "--endpoints", member.address, "plugin", "apply", tmp_path / "any.lua"])
    assert client.txn([], [delete_op(b"/a/", b"/a0")] * 128).responses[0].response_delete_range.deleted == 900


def test_a_rule_that_only_reads_two_fields_does_not_pay_for_the_document(start, tmp_path):
    member = start("")
    client = member.client()
    (tmp_path / "both.lua").write_text("""
        local function default(change)
          local meta = change.new and change.new.json.meta or {}
          if meta.name and not meta.owner then meta.owner = "nobody" end
        end
        rule.mutate("/mutated/", default)
        rule.validate("/validated/", default)""")
    run([moonctl_binary(), "--endpoints", member.address, "plugin", "apply", tmp_path / "both.lua"])
    document = {"meta": {"name": "n", "tags": list(range(20))}, "items": [{"number": number} for number in range(3000)]}
    client.put(b"/mutated/a", json.dumps(document).encode())
    document["meta"]["owner"] = "nobody"
    assert json.loads(client.get(b"/mutated/a").value) == document
    value = json.dumps(document).encode()

    def cost(key):
        return cpu_seconds(member, lambda: call_all(client, "KV.Put", [{"key": key, "value": value}] * 50))

    assert cost(b"/mutated/a") < 3 * cost(b"/validated/a")
    assert client.get(b"/mutated/a").value == value


def test_a_rule_that_counts_is_linear_in_the_leased_puts_of_a_transaction(start, tmp_path):
    member = start("", "--max-txn-ops", "1000")
    (tmp_path / "quota.lua").write_text(
        'rule.validate("/a/", function() if kv.count{ prefix = "/a/" } > 1600 then return false, "too many" end end)')
    run([moonctl_binary(), "--endpoints", member.address, "plugin", "apply", tmp_path / "quota.lua"])
    client = member.client()
    lease = client.grant(600).ID
    puts = [put_op(b"/a/%d" % number, lease=lease) for number in range(1600)]

    def cost(size):
        return cpu_seconds(member, lambda: [client.txn([], puts[first:first + size]) for first in range(0, len(puts), size)])

    assert cost(400) < 3 * cost(20)
    assert "too many" in failure(client.put, b"/a/more", lease=lease)[1]


def test_a_permission_costs_about_the_same_in_a_large_role(start):
    member = start("")
    client = member.client()
    client.call("Auth.RoleAdd", name="role")
    client.call("Auth.UserAdd", name="user", options={"no_password": True})
    client.call("Auth.UserGrantRole", user="user", role="role")
    numbers = iter(range(10**6))

    def grant(count):
        call_all(client, "Auth.RoleGrantPermission", [{"name": "role", "perm": {"key": b"/%d" % next(numbers)}} for _ in range(count)])

    small = cpu_seconds(member, lambda: grant(200))
    grant(4000)
    assert cpu_seconds(member, lambda: grant(200)) < 6 * small
    assert len(client.call("Auth.RoleGet", role="role").perm) == 5200
