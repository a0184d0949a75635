"""Hooks know what a policy needs, on every member: leases, the age of keys, single fields of JSON, values kept over restarts.

Method: three members with small policies. Requests go through the leader and through followers; one member is killed and
started again.
"""

import json
import re
import time
import urllib.request

import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import ROOT, SERVER_BINARY, eventually, failure, put_op, run
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

LOCKS = """
return { admit_validate = function(req)
  for _, op in req:ops() do
    if op.kind == "put" then
      local found = lease.get(op.lease)
      if not found or found.ttl > 60 then return false, "a lock needs a lease of at most 60 s" end
      if found.remaining > found.ttl or found.key_count > 1 then return false, "one lease, two locks" end
    end
  end
end }
"""
# The lease of one key decides about another: only while the lock of /jobs/ is held.
HELD = """
return { admit_validate = function(req)
  metric.asked_total:inc()
  state.incr("asked")
  local lock = kv.get("/locks/held")
  local found = lock and lease.get(lock.lease)
  if not found then return false, "nobody holds /locks/held", "failed_precondition" end
  req:annotate("left", found.remaining)
end, metrics_collect = function()
  metric.kept:set(state.get("asked") or 0)
  local oldest = kv.first({ prefix = "/jobs/" }, "create_revision")
  metric.oldest_seconds:set(oldest and kv.age(oldest.create_revision) or 0)
end }
"""
HELD_MANIFEST = """
capabilities = ["kv.read", "metrics", "state"]
[metrics.asked_total]
type = "counter"
[metrics.kept]
type = "gauge"
every_member = true
[metrics.oldest_seconds]
type = "gauge"
every_member = true
"""
STAMP = """
return { admit_mutate = function(req, id)
  for _, op in req:ops() do
    if op.kind == "put" then
      local text, problem = json.set(op.value, "updated.by", id.user or "anonymous")
      if not text then return false, problem end
      op:set_value(text)
    end
  end
end }
"""
VAULT = """
return { authz = function(req)
  for _, op in req:ops() do
    if op.kind == "lease_key" and op:within("/vault/") then return false, "this lease is the vault's" end
  end
end }
"""
BINDINGS = """
[[plugin]]
name = "locks"
order = 1
match = { prefixes = ["/locks/"], rpcs = ["put", "txn"] }

[[plugin]]
name = "held"
order = 2
match = { prefixes = ["/held/"] }

[[plugin]]
name = "stamp"
order = 3
match = { prefixes = ["/stamped/"] }

[[plugin]]
name = "vault"
order = 4
match = { prefixes = ["/vault/"] }

[[plugin]]
name = "key-validation"
path = "%s"
order = 5
[[plugin.config.rules]]
prefix = "/json/"
fields = { "*" = "integer|string" }
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("facts")
    plugins = Plugins(directory)
    plugins.write("locks", ["admit_validate"], LOCKS, 'capabilities = ["kv.read"]')
    plugins.write("held", ["admit_validate", "metrics_collect"], HELD, HELD_MANIFEST)
    plugins.write("stamp", ["admit_mutate"], STAMP)
    plugins.write("vault", ["authz"], VAULT)
    config = plugins.bind(BINDINGS % (ROOT / "plugins/key-validation"))
    with Cluster(directory / "members", 3, FLAGS + ["--config", str(config)], token="facts") as made:
        yield made.start()


def metric(member, name):
    text = urllib.request.urlopen(member.url + "/metrics", timeout=5).read().decode()
    return float(re.search(r"^moonraft_%s\{.*\} (\S+)$" % name, text, re.M).group(1))


def test_a_policy_knows_the_leases_of_a_request(cluster):
    refusal = ("INVALID_ARGUMENT", "plugin locks: a lock needs a lease of at most 60 s")
    for number, member in enumerate(cluster.serving()):
        client = member.client
        short, long = client.grant(30).ID, client.grant(600).ID
        key = b"/locks/%d" % number
        assert failure(client.put, key) == refusal
        assert failure(client.put, key, lease=long) == refusal
        assert failure(client.txn, success=[put_op(key, lease=long)]) == refusal
        client.put(key, lease=short)
        client.put(b"/elsewhere/%d" % number, lease=short)
        assert failure(client.put, key + b"b", lease=short) == ("INVALID_ARGUMENT", "plugin locks: one lease, two locks")


def test_a_policy_guards_the_leases_of_its_keys(cluster):
    """It is bound to /vault/ alone. A client with another key on the lease could end it, and the vault's keys with it."""
    for number, member in enumerate(cluster.serving()):
        client = member.client
        lease = client.grant(60).ID
        client.put(b"/vault/%d" % number, lease=lease)
        for attach in (lambda: client.put(b"/elsewhere/a", lease=lease),
                       lambda: client.txn(success=[put_op(b"/elsewhere/a", lease=lease)])):
            assert failure(attach)[0] == "PERMISSION_DENIED"
        client.put(b"/elsewhere/a", lease=client.grant(60).ID)


def test_a_policy_asks_for_any_lease_and_has_its_effects_once(cluster):
    leader, followers = leader_and_followers(cluster)
    for member in [leader, *followers]:
        before = metric(member, "asked_total") if member is not leader else 0
        assert failure(member.client.put, b"/held/a") == ("FAILED_PRECONDITION", "plugin held: nobody holds /locks/held")
        lease = member.client.grant(20).ID
        member.client.put(b"/locks/held", lease=lease)
        member.client.put(b"/held/a")
        leader.client.revoke(lease)
        assert failure(member.client.put, b"/held/a")[0] == "FAILED_PRECONDITION"
        if member is not leader:
            assert metric(member, "asked_total") == before + 3


def test_a_question_about_a_lease_outlives_its_leader(cluster):
    leader, (follower, other) = leader_and_followers(cluster)
    lease = follower.client.grant(60).ID
    follower.client.put(b"/locks/held", lease=lease)
    assert other.client.get(b"/locks/held")
    leader.freeze()
    try:
        puts = [member.client.future("KV.Put", key=b"/held/a", timeout=20) for member in (follower, other) for _ in range(20)]
        assert all(put.exception() is None for put in puts)
    finally:
        leader.wake()
    cluster.wait_leader()
    follower.client.revoke(lease)


def test_one_field_changes_and_every_other_byte_stays(cluster):
    for member in cluster.serving():
        member.client.put(b"/stamped/a", b'{ "z": 1.50, "a": [ ],\t"updated": {"by": "x"} }')
        assert member.client.get(b"/stamped/a").value == b'{ "z": 1.50, "a": [ ],\t"updated": {"by": "anonymous"} }'
        assert failure(member.client.put, b"/stamped/a", b"[1]") == (
            "INVALID_ARGUMENT", "plugin stamp: the document is not an object")


def test_fifty_large_documents_pass_a_json_policy(cluster):
    value = json.dumps({"field%d" % i: i for i in range(1200)}).encode()
    assert 19_000 < len(value) < 21_000
    for member in cluster.serving():
        member.client.txn(success=[put_op(b"/json/%d" % i, value) for i in range(50)])
    broken = [put_op(b"/json/%d" % i, value) for i in range(49)] + [put_op(b"/json/last", value[:-2] + b"[]}")]
    assert failure(member.client.txn, success=broken)[0] == "INVALID_ARGUMENT"


def test_ages_and_state_survive_a_restart(cluster):
    leader, (follower, other) = leader_and_followers(cluster)
    begun = time.time()
    leader.client.put(b"/jobs/a")
    failure(follower.client.put, b"/held/a")
    time.sleep(2.5)
    leader.client.put(b"/jobs/b")
    kept = metric(follower, "kept")
    assert kept > 0
    time.sleep(1.5)
    follower.kill()
    other.client.put(b"/jobs/c")
    follower.spawn()
    cluster.wait_leader()
    for member in cluster.serving():
        age = eventually(lambda: metric(member, "oldest_seconds"))
        assert time.time() - begun - 2.5 < age < time.time() - begun + 0.5
    assert metric(follower, "kept") == kept


def test_plugin_check_names_errors(tmp_path):
    plugins = Plugins(tmp_path)
    package = plugins.write("wrong", ["admit_validate"], """return {
  admit_validate = function(req)
    if kv.cuont{ prefix = "/" } > 5 then return false, "full", "resource_exhaustd" end
    if req.kind == "put" then store.incr("n") end
  end,
}""", 'capabilities = ["kv.read"]')
    done = run([SERVER_BINARY, "plugin", "check", str(package)], check=False)
    assert done.returncode == 1
    assert done.stderr.splitlines()[1:] == [
        "%s/init.lua:3: there is no kv.cuont; did you mean kv.count?" % package,
        '%s/init.lua:3: "resource_exhaustd" is not a code for a rejection; did you mean "resource_exhausted"?' % package,
        '%s/init.lua:4: store.incr needs the capability "store"; add it to capabilities in plugin.toml' % package]
