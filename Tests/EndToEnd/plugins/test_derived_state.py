"""Whenever a derived prefix says "ready", it equals what a full rebuild gives (docs/plugins/scripts.md).

Method: a plugin keeps a sum for each team. The test computes the same sums from the sources, at the same revision.
"""

import collections
import contextlib
import json
import random
import urllib.request

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS, ctl, hand_over, leader_and_followers
from etcd_snapshots import etcd
from harness import SERVER_BINARY, eventually, moonctl_binary, put_op, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(600)]

MANIFEST = """
name = "sums"
version = "1.0.0"
api = "1"
hooks = ["admit_mutate"]
capabilities = ["kv.read"]

[failure]
admit_mutate = "open"

[[derived]]
prefix = "/sums/"
sources = ["/workers/"]
job = "build"

[jobs.build]
"""

# The hook fails on the value 13, so such a write or expiry bypasses it. It miscounts the value 99.
LUA = """
local FACTOR, POSITION = %d, "/sums/position"

local function add(pair, sign)
  local key = "/sums/" .. pair.key:match("^/workers/(.)")
  local old = kv.get(key)
  local sum = (old and tonumber(old.value) or 0) + sign * FACTOR * tonumber(pair.value)
  if sum == 0 then kv.delete(key) else kv.put(key, sum) end
end

local function change(pair, sign)
  if not pair or pair.value == "99" then return end
  assert(pair.value ~= "13")
  local position = kv.get(POSITION)
  if not position or pair.key < position.value then add(pair, sign) end
end

local M = { jobs = {} }

function M.admit_mutate(req)
  for _, op in req:ops() do
    for pair in op:deleted("/workers/") do change(pair, -1) end
    if op.kind == "put" and op:within("/workers/") and op:will_run() then
      change(op:previous(), -1)
      change(op, 1)
    end
  end
end

function M.jobs.build(run)
  if not run.cursor then kv.delete{ prefix = "/sums/" } end
  local page, more = kv.range{ key = run.cursor or "/workers/", range_end = "/workers0", limit = 2 }
  for _, pair in ipairs(page) do add(pair, 1) end
  if not more then
    kv.delete(POSITION)
    return
  end
  local cursor = page[#page].key .. "!"
  kv.put(POSITION, cursor)
  return cursor
end

return M
"""


class Model:
    def __init__(self, cluster, seed=0):
        self.cluster = cluster
        self.chance = random.Random(seed)
        self.factor = 0
        self.new_version()
        self.settle()

    @property
    def client(self):
        return self.chance.choice(self.cluster.serving()).client

    def moonctl(self, *arguments, check=True):
        return ctl(self.cluster, *arguments, tool=moonctl_binary(), check=check, timeout=120)

    def key(self):
        return b"/workers/%d/%d" % (self.chance.randrange(3), self.chance.randrange(10))

    def ready_run(self, member):
        """The number of the run that has built the prefix; None unless it is ready."""
        member.client.get(b"linearizable")
        for plugin in json.load(urllib.request.urlopen(member.url + "/plugins", timeout=30)):
            if plugin["status"]["derived"][0]["state"] == "ready":
                return plugin["scripts"][0]["run"]["number"]

    def check(self):
        """Compares the sums if they are ready, and returns the number of their run then."""
        member = self.chance.choice(self.cluster.serving())
        before = self.ready_run(member)
        pairs = member.client.prefix(b"/").kvs
        if not before or before != self.ready_run(member):
            return None
        expected = collections.Counter()
        for pair in pairs:
            if pair.key.startswith(b"/workers/"):
                expected[b"/sums/" + pair.key.split(b"/")[2]] += self.factor * int(pair.value)
        assert {pair.key: int(pair.value) for pair in pairs if pair.key.startswith(b"/sums/")} == expected
        return before

    def settle(self):
        return eventually(self.check, 60)

    def remember(self):
        """Makes the present the point to which undo, import and restore go back."""
        self.revision = self.client.revision()
        (self.cluster.directory / "export").write_text(self.moonctl("export", "/").stdout)
        run([moonctl_binary(), "--endpoints", self.cluster.serving()[0].url, "snapshot", "save", self.cluster.directory / "backup"])
        self.saved_factor = self.factor

    def write(self):
        self.client.txn([], [put_op(key, b"%d" % self.chance.randint(1, 9)) for key in sorted({self.key(), self.key()})])

    def delete(self):
        self.client.delete(self.key())

    def delete_everything(self):
        self.client.delete(b"/", b"0")

    def bypass(self):
        self.client.put(self.key(), b"13")

    def expire(self):
        self.client.put(self.key(), self.chance.choice([b"4", b"5", b"6", b"13"]), lease=self.client.grant(2).ID)

    def undo(self):
        # A key can expire after the preview, and the command then fails.
        return self.moonctl("undo", "/", "--to", "r%d" % self.revision, "--yes", check=False)

    def import_keys(self):
        return self.moonctl("import", self.cluster.directory / "export")

    def rebuild(self):
        self.moonctl("plugin", "run", "sums/build", "--no-wait", check=False)

    def new_version(self):
        self.factor += 1
        package = self.cluster.directory / "sums"
        package.mkdir(exist_ok=True)
        (package / "plugin.toml").write_text(MANIFEST)
        (package / "init.lua").write_text(LUA % self.factor)
        self.moonctl("plugin", "push", package, "--replace")
        self.moonctl("plugin", "activate")

    def change_leader(self):
        leader, followers = leader_and_followers(self.cluster)
        hand_over(leader, self.chance.choice(followers))
        self.cluster.wait_leader()

    def restore(self):
        for member in self.cluster.list():
            member.kill()
            member.wipe()
            run([SERVER_BINARY, "snapshot", "restore", self.cluster.directory / "backup", "--data-dir", member.data,
                 "--name", member.name, "--initial-cluster", self.cluster.initial_cluster(),
                 "--initial-cluster-token", self.cluster.token, "--initial-advertise-peer-urls", member.peer_url])
        self.cluster.start()
        for member in self.cluster.list():
            eventually(lambda: serves(member), 60)
        self.factor = self.saved_factor
        self.revision = self.client.revision()


def serves(member):
    with contextlib.suppress(grpc.RpcError):
        return member.client.put(b"probe")


def test_each_path_leaves_the_sums_right_and_verify_finds_a_wrong_hook(tmp_path, binary):
    with Cluster(tmp_path, 1, FLAGS) as cluster:
        model = Model(cluster.start())
        model.write()
        model.remember()
        for command in (model.undo, model.import_keys):
            model.client.delete(b"/workers/", b"/workers0")
            result = command()
            assert result.returncode == 0 and "left to the plugin sums" in result.stderr
            assert model.client.prefix(b"/sums/").kvs and model.check() == 1
        for write in (["put", "/sums/0", "1"], ["del", "/s", "--prefix"]):
            assert "are derived" in model.moonctl(*write, check=False).stderr

        model.bypass()
        assert model.settle() == 2
        assert 'derived prefix "/sums/": ready' in model.moonctl("plugin", "status").stdout
        assert "0 differences" in model.moonctl("plugin", "verify").stdout
        model.client.put(b"/workers/7/0", b"99")
        result = model.moonctl("plugin", "verify", check=False)
        assert result.returncode == 1 and '"/sums/7" is missing' in result.stdout


def test_a_migration_starts_the_rebuild(tmp_path, binary):
    with contextlib.ExitStack() as stack:
        old = etcd(tmp_path / "old").start()
        stack.callback(old.stop)
        stack.enter_context(old.client()).put(b"/workers/1/1", b"4")
        model = Model(stack.enter_context(Cluster(tmp_path, 1, FLAGS)).start())
        model.moonctl("migrate", "--from", old.address, "--cut-over")
        assert model.settle() == 2 and model.client.get(b"/sums/1")


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_ready_means_exact_in_a_random_history(tmp_path, binary, seed):
    with Cluster(tmp_path, 3, FLAGS) as cluster:
        model = Model(cluster.start(), seed)
        model.remember()
        rare = [model.bypass, model.undo, model.import_keys, model.restore, model.remember, model.new_version,
                model.change_leader, model.rebuild, model.delete_everything]
        actions = 3 * rare + 15 * [model.expire, model.settle] + 50 * [model.delete] + 200 * [model.write]
        model.chance.shuffle(actions)
        for action in actions:
            action()
            model.check()
        model.settle()
