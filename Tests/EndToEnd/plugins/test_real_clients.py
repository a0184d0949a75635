"""Real clients keep working under the bundled limits, and send what the table of patterns says.

Method: three members with rate-limit, write_once, a lifetime for every put, and a plugin that logs the form of each transaction.
"""

import shutil
import time

import etcd3
import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import ETCDCTL_35, ROOT, Command, compare, eventually, failure, put_op, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

BINDINGS = """
[[plugin]]
name = "rate-limit"
match.prefixes = ["/limited/", "/locks/limited"]
config.writes_per_second = 3

[[plugin]]
name = "key-validation"
config.rules = [{ prefix = "/once/", write_once = "on" }]

[[plugin]]
name = "own"
"""
#: It rejects nothing, and writes a transaction in the notation of the table.
OWN = """
local TARGETS = { create = "create_revision", mod = "mod_revision", value = "value", version = "version" }
local function word(op)
  if op.kind == "compare" then return TARGETS[op.target] .. " = " .. (op.target ~= "value" and op.number == 0 and 0 or "own") end
  return op.kind == "range" and (op.range_end and "get first" or "get") or op.kind == "put" and "put" or "delete"
end

return { admit_mutate = function(req)
  local parts = { compare = {}, success = {}, failure = {} }
  for _, op in req:ops() do
    if op.kind == "put" and op:within("/brief/") then op:set_ttl(1) end
    if req.rpc == "txn" then table.insert(parts[op.path:match("^%a+")], word(op)) end
  end
  if #parts.compare ~= 1 or not req.key:find("/seen") then return end
  local otherwise = #parts.failure > 0 and " else " .. table.concat(parts.failure, ", ") or ""
  kv.put("/forms/txn(if " .. parts.compare[1] .. " then " .. table.concat(parts.success, ", ") .. otherwise .. ")", "")
end }
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("real-clients")
    for name in "rate-limit", "key-validation":
        shutil.copytree(ROOT / "plugins" / name, directory / "plugins" / name)
    (directory / "plugins/own").mkdir()
    (directory / "plugins/own/init.lua").write_text(OWN)
    (directory / "plugins/own/plugin.toml").write_text(
        'name = "own"\nversion = "1"\napi = "1"\nhooks = ["admit_mutate"]\nwrites = ["/forms/"]\n')
    (directory / "node.toml").write_text(BINDINGS)
    with Cluster(directory / "members", 3, [*FLAGS, "--config", str(directory / "node.toml")]) as made:
        yield made.start()


@pytest.fixture
def member(cluster):
    """A follower, because a hook that reads must wait for a read index there."""
    return leader_and_followers(cluster)[1][0]


@pytest.fixture
def python_etcd3(member):
    with etcd3.client(*member.address.split(":"), timeout=10) as client:
        yield client


def is_limited(client):
    """Sends more writes than the limit allows. Whether one was rejected."""
    writes = [client.future("KV.Put", key=b"/limited/data") for _ in range(8)]
    return grpc.StatusCode.RESOURCE_EXHAUSTED in [write.code() for write in writes]


def beyond_the_limit(client, acquire):
    """Calls `acquire`, and the release that it returns in a second of the clock in which the limit has been reached."""
    def attempt():
        time.sleep(1.01 - time.time() % 1)
        release, second = acquire(), int(time.time())
        was_limited = is_limited(client)
        release()
        return was_limited and int(time.time()) == second
    eventually(attempt, 60)


def test_rate_limit_does_not_keep_a_lock_of_the_lock_service_held(member):
    client = member.client

    def acquire():
        lease = client.grant(60).ID
        key = client.call("Lock.Lock", name=b"/limited/lock", lease=lease).key
        return lambda: (client.call("Lock.Unlock", key=key), client.revoke(lease))
    beyond_the_limit(client, acquire)
    assert client.prefix(b"/limited/lock/").count == 0


def test_rate_limit_lets_a_leader_resign(member):
    client = member.client

    def acquire():
        leader = client.call("Election.Campaign", name=b"/limited/election", lease=client.grant(60).ID).leader
        return lambda: client.call("Election.Resign", leader=leader)
    beyond_the_limit(client, acquire)
    assert client.prefix(b"/limited/election/").count == 0


def test_rate_limit_lets_a_session_end(member):
    client = member.client

    def acquire():
        lease = client.grant(60).ID
        client.put(b"/limited/session", lease=lease)
        return lambda: client.revoke(lease)
    beyond_the_limit(client, acquire)
    assert client.get(b"/limited/session") is None


def test_rate_limit_does_not_keep_a_lock_of_python_etcd3_held(member, python_etcd3):
    def acquire():
        lock = python_etcd3.lock("limited")
        assert lock.acquire(timeout=0)
        return lock.release
    beyond_the_limit(member.client, acquire)
    assert member.client.get(b"/locks/limited") is None


def test_rate_limit_does_not_keep_a_lock_of_etcdctl_held(member):
    def acquire():
        holder = Command([ETCDCTL_35, "--endpoints", member.address, "lock", "/limited/etcdctl"])
        holder.lines(1, timeout=20)

        def release():
            holder.interrupt()
            holder.finish()
            assert member.client.prefix(b"/limited/etcdctl/").count == 0
        return release
    beyond_the_limit(member.client, acquire)


def test_deletes_are_no_way_around_the_rate_limit(member):
    keys = [b"/limited/many/%d" % number for number in range(100)]
    eventually(lambda: not member.client.future("KV.Txn", success=[put_op(key) for key in keys]).exception())
    first = int(time.time())
    deletes = [member.client.future("KV.DeleteRange", key=key) for key in keys]
    passed = [delete.code() for delete in deletes].count(grpc.StatusCode.OK)
    assert passed <= 3 * (int(time.time()) - first + 1)
    assert member.client.prefix(b"/limited/many/").count == len(keys) - passed


def test_write_once_tells_kubernetes_that_an_object_exists(member):
    key = b"/once/object"
    creates = [member.client.txn([compare(key, "MOD", "EQUAL", 0)], [put_op(key, value)]) for value in (b"1", b"2")]
    assert [create.succeeded for create in creates] == [True, False]
    assert failure(member.client.put, key, b"3") == (
        "FAILED_PRECONDITION", 'plugin key-validation: key "/once/object" is written once and exists')
    assert member.client.get(key).value == b"1"


def test_write_once_lets_one_of_many_concurrent_writers_win(cluster):
    for number in range(10):
        key = b"/once/race/%d" % number
        puts = [member.client.future("KV.Put", key=key) for member in cluster.serving() for _ in range(5)]
        assert sorted(put.code().name for put in puts) == ["FAILED_PRECONDITION"] * 14 + ["OK"]


def test_a_lifetime_does_not_give_a_lock_two_holders(member):
    client, lease = member.client, member.client.grant(60).ID
    key = client.call("Lock.Lock", name=b"/brief/lock", lease=lease).key
    client.put(b"/brief/other")
    eventually(lambda: client.get(b"/brief/other") is None, 30)
    assert client.get(key).lease == lease


def test_clients_send_the_transactions_of_the_table(member, python_etcd3):
    page = (ROOT / "docs/generated/client-patterns.md").read_text()

    def assert_sent(pattern):
        forms = [pair.key.decode().removeprefix("/forms/") for pair in member.client.prefix(b"/forms/").kvs]
        row = next(line for line in page.splitlines() if line.startswith("| `%s` |" % pattern))
        assert set(forms) == {request for request in row.split("`") if request.startswith("txn(")}
        member.client.delete(b"/forms/", b"/forms0")

    etcdctl = [ETCDCTL_35, "--endpoints", member.address]
    run([*etcdctl, "lock", "/seen-lock", "true"])
    assert_sent("lock")
    member.client.call("Lock.Lock", name=b"/seen-service")
    assert_sent("lock")
    with python_etcd3.lock("seen"):
        pass
    assert_sent("lock-by-value")
    python_etcd3.put_if_not_exists("/seen", "1")
    assert_sent("create-by-create-revision")
    python_etcd3.replace("/seen", "1", "2")
    assert_sent("replace-by-value")
