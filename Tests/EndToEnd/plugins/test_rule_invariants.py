"""Invariants that rules enforce hold at every revision, whatever concurrent clients send to different members."""

import itertools
import os
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS, put_somewhere
from harness import DELETE, compare, delete_op, eventually, put_op, txn_op
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

#: A seed fixes the requests of each client, but not how they interleave.
FIRST, _, LAST = os.environ.get("E2E_SEEDS", "1").partition("-")
CLIENTS, REQUESTS, SECONDS = 6, 200, 10
NAMES = [b"a", b"b", b"c", b"d"]
PREFIXES = [b"/deps/", b"/refs/", b"/slots/", b"/sum/"]

GUARDS = """
rule.validate("/deps/", function(c)
  local seen, edge = { [c.key] = true }, c.new
  while edge do
    local key = "/deps/" .. edge.value
    if seen[key] then return false, "broken cycle" end
    seen[key], edge = true, kv.get(key)
  end
end)

rule.validate("/slots/", function(c)
  if not c.old and kv.count{ prefix = "/slots/" } > 2 then return false, "broken count" end
end)

rule.validate("/refs/", function(c)
  if c.new and not kv.get("/slots/" .. c.new.value) then return false, "broken reference" end
end)

rule.validate("/slots/", function(c)
  if c.new then return end
  for ref in kv.pairs{ prefix = "/refs/" } do
    if "/slots/" .. ref.value == c.key then return false, "broken reference" end
  end
end)

rule.validate("/sum/", function()
  local sum = 0
  for pair in kv.pairs{ prefix = "/sum/" } do sum = sum + tonumber(pair.value) end
  if sum ~= 0 then return false, "broken sum" end
end)
"""

DERIVED = """
declare { writes = { "/edges" } }

rule.mutate("/deps/", function()
  local edges = {}
  for pair in kv.pairs{ prefix = "/deps/" } do edges[#edges + 1] = pair.key .. "=" .. pair.value end
  kv.put("/edges", table.concat(edges, " "))
end)
"""


def below(store, prefix):
    return {key[len(prefix):]: value for key, value in sorted(store.items()) if key.startswith(prefix)}


def violations(store):
    deps, refs, slots, amounts = (below(store, prefix) for prefix in PREFIXES)
    walking = set(deps)
    for _ in NAMES:
        walking = {deps[node] for node in walking if node in deps}
    holds = {
        "cycle": not walking,
        "count": len(slots) <= 2,
        "reference": set(refs.values()) <= set(slots),
        "sum": sum(map(int, amounts.values())) == 0,
        "derived key": store.get(b"/edges", b"") == b" ".join(b"/deps/%s=%s" % edge for edge in deps.items()),
    }
    return [name for name in holds if not holds[name]]


class Requests:
    """Random requests. Each stays mostly within one prefix, so that its operations affect each other."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def value(self, prefix):
        return self.random.choice([b"-1", b"0", b"1"] if prefix == b"/sum/" else NAMES)

    def write(self, key, prefix):
        kind = self.random.random()
        if kind < 0.65:
            return put_op(key, self.value(prefix))
        if kind < 0.75:
            return put_op(key, ignore_value=True)
        if kind < 0.92:
            return delete_op(key)
        return delete_op(key, self.random.choice([prefix + b"c", prefix + b"z", b"/t"] if key > b"/f" else [prefix + b"z"]))

    def compare(self, prefix):
        key = prefix + self.random.choice(NAMES)
        return self.random.choice([
            compare(key, "VALUE", self.random.choice(["EQUAL", "NOT_EQUAL"]), self.value(prefix)),
            compare(key, "VERSION", self.random.choice(["EQUAL", "GREATER"]), self.random.randrange(2)),
            compare(prefix, "VERSION", "LESS", 3, range_end=prefix + b"z"),
        ])

    def branch(self, prefix, names, depth):
        """Operations on different names, because a transaction must not write a key twice."""
        names, operations = self.random.sample(names, len(names)), []
        for _ in range(min(len(names), self.random.randint(1, 2))):
            own = prefix if self.random.random() < 0.8 else self.random.choice(PREFIXES)
            operations.append(self.write(own + names.pop(), own))
        if names and depth and self.random.random() < 0.5:
            operations.insert(self.random.randint(0, len(operations)), self.transaction(prefix, names, depth - 1))
        return operations

    def transaction(self, prefix, names, depth):
        compares = [self.compare(prefix) for _ in range(self.random.randint(0, 2))]
        return txn_op(compares, self.branch(prefix, names, depth), self.branch(prefix, names, depth))

    def next(self):
        """The name of a method and its request."""
        prefix = self.random.choice(PREFIXES)
        if self.random.random() < 0.5:
            return "KV.Txn", self.transaction(prefix, NAMES, 2).request_txn
        write = self.write(prefix + self.random.choice(NAMES), prefix)
        return ("KV.Put", write.request_put) if write.HasField("request_put") else ("KV.DeleteRange", write.request_delete_range)


def outcome(client, method, request):
    try:
        client.send(method, request, timeout=3)
        return "accepted"
    except grpc.RpcError as error:
        text = error.details()
        if "broken " in text:
            return text.split("broken ")[1].split()[0]
        if error.code().name in ("DEADLINE_EXCEEDED", "ABORTED", "UNAVAILABLE") or "timed out" in text:
            return "unfinished"
        if text in ("etcdserver: key not found", "etcdserver: duplicate key given in txn request"):
            return "invalid"
        raise AssertionError("%s for %s" % (text, request)) from error


def history(client, last_key):
    """Each revision with its events, until the one that writes this key."""
    with client.watch() as watch:
        watch.open(b"/", b"0", start_revision=1)
        events = []
        while not any(event.kv.key == last_key for event in events):
            events.extend(watch.next(30).events)
    return [(revision, list(group)) for revision, group in itertools.groupby(events, lambda event: event.kv.mod_revision)]


@pytest.fixture
def cluster(tmp_path, binary):
    plugins = Plugins(tmp_path)
    (plugins.folder / "guards.lua").write_text(GUARDS)
    (plugins.folder / "derived.lua").write_text(DERIVED)
    config = plugins.bind('[[plugin]]\nname = "guards"\n[[plugin]]\nname = "derived"\n')
    with Cluster(tmp_path / "members", 3, FLAGS + ["--config", str(config)], token="invariants", proxied=False) as made:
        yield made.start()


@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_invariants_hold_at_every_revision(cluster, seed):
    members, outcomes, begun = cluster.list(), [], time.monotonic()

    def enough():
        seen = Counter(outcomes[:])
        return seen["accepted"] >= 100 and all(seen[name] >= 5 for name in ("cycle", "count", "reference", "sum"))

    def send(number):
        requests = Requests("%d/%d" % (seed, number))
        for sent in itertools.count():
            spent = time.monotonic() - begun
            if spent > 120 or (sent >= REQUESTS or spent > SECONDS) and enough():
                return
            outcomes.append(outcome(members[number % 3].client, *requests.next()))

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(send, range(CLIENTS)))
    eventually(lambda: put_somewhere(members, b"/done", b""), 30)

    store, revisions = {}, history(members[0].client, b"/done")
    for revision, events in revisions:
        before = dict(store)
        for event in events:
            if event.type == DELETE:
                del store[event.kv.key]
            else:
                store[event.kv.key] = event.kv.value
        assert not violations(store), "revision %d: %s became %s" % (revision, before, store)
    print(Counter(outcomes), len(revisions), "revisions")
    assert enough(), Counter(outcomes)
    assert len(revisions) >= 50
    assert [revision for revision, _ in revisions] == list(range(2, len(revisions) + 2)), "the replay has missed no revision"
