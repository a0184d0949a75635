"""However a key ends, scripts see it and can add writes to the same revision (docs/plugins/scripts.md, "When keys end").

Method: three members with users run a plugin that counts the keys below /items/, and a second one that adds to the same count.
"""

import threading

import grpc
import pytest

import accounts
from accounts import BOTH, DENIED, add_user, sign_in, switch_on
from cluster import Cluster
from clusters import FLAGS, ctl, leader_and_followers
from harness import eventually, failure, moonctl_binary, prefix_end, put_op
from plugin_files import Plugins
from procedures import PATIENCE, call, concurrently, contents

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]

COUNT = """
local M = { procedures = {}, jobs = {} }
local function add(change) kv.put("/count", tonumber((kv.get("/count") or { value = 0 }).value) + change) end
function M.admit_mutate(req)
  local change = 0
  for _, op in req:ops() do
    for pair in op:deleted("/items/") do
      if pair.value == "rejected" then return false, "this item stays" end
      if pair.value == "moves" then kv.put("/index/forbidden", "") end
      while pair.value == "endless" do end
      if pair.value == "counted" then add(-1) else change = change - 1 end
    end
    if op.kind == "put" and op:within("/items/") and op:will_run() and not op:previous() then change = change + 1 end
    if op.value == "indexed" then op:put("/index" .. op.key, "", { lease = op.lease }) end
    if op.key == "/items/paid" then kv.put("/charged", tonumber((kv.get("/charged") or { value = 0 }).value) + 100) end
  end
  if change ~= 0 then add(change) end
end
function M.procedures.attach(args) kv.put("/index/attached", "", { lease = args.lease }) end
function M.procedures.sum(args)
  local keys = 0
  for _ in kv.pairs{ prefix = "/items/", tracked = args.tracked } do keys = keys + 1 end
  kv.put("/index/sum", keys)
end
function M.jobs.recount(run)
  kv.put("/count", kv.count{ prefix = "/items/" })
end
return M
"""
COUNT_MANIFEST = """
capabilities = ["kv.read"]
writes = ["/count", "/index/", "/charged"]
priority = 1
match.prefixes = ["/items/"]
procedures = { attach = {}, sum = {} }
jobs.recount.repairs = "all"
"""
FEE = """
return { admit_mutate = function(req)
  for _, op in req:ops() do if op.key == "/index/forbidden" then return false, "not this key" end end
  if req.key == "/items/paid" then kv.put("/charged", tonumber((kv.get("/charged") or { value = 0 }).value) + 1) end
end }
"""
ITEMS = (b"/items/", prefix_end(b"/items/"))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("ending")
    plugins = Plugins(directory)
    plugins.write("count", ["admit_mutate"], COUNT, COUNT_MANIFEST)
    plugins.write("fee", ["admit_mutate"], FEE, 'capabilities = ["kv.read"]\nwrites = ["/charged"]\npriority = 2\n')
    config = plugins.bind('[[plugin]]\nname = "count"\n[[plugin]]\nname = "fee"\nmatch.prefixes = ["/items/paid", "/index/forbidden"]\n')
    with Cluster(directory / "members", 3, [*FLAGS, *accounts.FLAGS, "--config", str(config)], token="ending") as made:
        root = made.start().wait_leader().client
        for name in ("ann", "bob", "carl"):
            own = b"/items/%s/" % name.encode()
            add_user(root, name, (BOTH, own, prefix_end(own)), (BOTH, b"moonraft:call/count/attach"))
        switch_on(root)
        for member in made.list():
            member.client.metadata = root.metadata
        yield made


@pytest.fixture
def follower(cluster):
    return leader_and_followers(cluster)[1][0]


def excess(client):
    """By how much the count is wrong."""
    items = client.range(*ITEMS, count_only=True)
    count = client.get(b"/count", revision=items.header.revision)
    return int(count.value if count else 0) - items.count


def moonctl(cluster, *arguments):
    return ctl(cluster, "--user", "root:" + accounts.password("root"), *arguments, tool=moonctl_binary()).stdout


def test_a_revocation_shows_the_keys_of_the_puts_that_race_with_it(cluster, follower):
    def race(client, number):
        client.metadata = follower.client.metadata
        for lease in leases:
            try:
                start.wait(PATIENCE)
                client.revoke(lease) if number == 0 else client.put(b"/items/race/%d" % number, lease=lease)
            except grpc.RpcError as error:
                assert error.code().name == "NOT_FOUND", error

    leases, start = [follower.client.grant(600).ID for _ in range(40)], threading.Barrier(6)
    concurrently(cluster, race, 6)
    assert contents(follower.client, b"/items/race/") == {} and excess(follower.client) == 0


@pytest.mark.parametrize("end", ["revocation", "expiry"])
@pytest.mark.release_speed
def test_a_large_lease_shows_its_own_keys_and_not_those_between_them(follower, end):
    client = follower.client
    lease = client.grant(600 if end == "revocation" else 3).ID
    client.put(b"/items/large/0700-stays")
    for start in range(0, 1500, 100):
        client.keep_alive(lease)
        client.txn([], [put_op(b"/items/large/%04d" % n, b"counted", lease=lease) for n in range(start, start + 100)])
    if end == "revocation":
        client.revoke(lease)
    eventually(lambda: client.prefix(b"/items/large/", count_only=True).count == 1, 30)
    assert excess(client) == 0


def test_a_lock_call_that_gives_up_is_seen(follower):
    client = follower.client
    client.call("Lock.Lock", name=b"/items/lock", lease=client.grant(600).ID)
    assert failure(client.call, "Lock.Lock", name=b"/items/lock", lease=client.grant(600).ID, timeout=1)[0] == "DEADLINE_EXCEEDED"
    eventually(lambda: len(contents(client, b"/items/lock/")) == 1, 30)
    assert excess(client) == 0


def test_no_script_stops_an_expiry_and_a_job_makes_good_what_it_has_missed(cluster, follower):
    client = follower.client
    for value in (b"rejected", b"endless"):
        client.put(b"/items/missed/" + value, value, lease=client.grant(2).ID)
    assert failure(client.delete, b"/items/missed/rejected")[1] == "plugin count: this item stays"
    eventually(lambda: contents(client, b"/items/missed/") == {}, 30)
    assert excess(client) == 2
    assert "plugin count has missed the end of keys 2 times" in moonctl(cluster, "plugin", "status")
    assert "keys have ended without the writes of a plugin" in follower.log_text()

    assert moonctl(cluster, "plugin", "run", "count/recount") == "Run 1 is done after 1 step.\n"
    assert excess(client) == 0
    assert "missed" not in moonctl(cluster, "plugin", "status")


def test_a_key_of_a_script_does_not_lock_the_user_of_a_lease_out(follower):
    lease = follower.client.grant(600).ID
    with sign_in(follower.address, "ann") as ann:
        ann.put(b"/items/ann/a", b"indexed", lease=lease)
        assert follower.client.get(b"/index/items/ann/a").lease == lease
        assert ann.keep_alive(lease)[0].TTL == 600
        assert list(ann.time_to_live(lease, keys=True).keys) == [b"/items/ann/a"]
        ann.revoke(lease)


def test_a_procedure_cannot_attach_a_key_to_the_lease_of_another_user(follower):
    with sign_in(follower.address, "ann") as ann, sign_in(follower.address, "bob") as bob:
        lease = ann.grant(600, 4711).ID
        ann.put(b"/items/ann/lock", lease=lease)
        assert failure(call, bob, "count/attach", {"lease": lease}) == DENIED
        call(ann, "count/attach", {"lease": lease})
        ann.revoke(lease)


def test_a_caller_of_a_procedure_cannot_revoke_the_lease_of_another_caller(follower):
    with sign_in(follower.address, "ann") as ann, sign_in(follower.address, "bob") as bob:
        lease = follower.client.grant(600, 4712).ID
        call(ann, "count/attach", {"lease": lease})
        assert failure(bob.revoke, lease) == DENIED and failure(bob.leases) == DENIED
        ann.revoke(lease)


def test_an_expiry_adds_no_write_that_another_plugin_rejects(cluster, follower):
    client = follower.client
    client.put(b"/items/moving", b"moves", lease=client.grant(2).ID)
    eventually(lambda: not client.get(b"/items/moving"), 30)
    assert not client.get(b"/index/forbidden") and excess(client) == 1
    moonctl(cluster, "plugin", "run", "count/recount")


def test_a_user_without_permissions_cannot_keep_its_lock(follower):
    with sign_in(follower.address, "carl") as carl:
        lease = carl.grant(600).ID
        carl.call("Lock.Lock", name=b"/items/carl/lock", lease=lease)
    follower.client.call("Auth.UserRevokeRole", name="carl", role="carl")
    with sign_in(follower.address, "carl") as carl:
        assert failure(carl.keep_alive, lease) == DENIED


def test_two_plugins_add_to_one_key(cluster, follower):
    def pay(client, _):
        client.put(b"/items/paid", metadata=follower.client.metadata, timeout=PATIENCE)
    concurrently(cluster, pay, 30)
    assert follower.client.get(b"/charged").value == b"%d" % (30 * 101)


@pytest.mark.parametrize("tracked", [True, False])
def test_a_wide_read_gets_its_turn(cluster, follower, tracked):
    def write(client, number):
        client.metadata = follower.client.metadata
        try:
            while number and not done.is_set():
                client.put(b"/items/busy/%d" % number, timeout=PATIENCE)
            for _ in range(0 if number else 10):
                call(client, "count/sum", {"tracked": tracked}, timeout=10)
        finally:
            done.set()

    done = threading.Event()
    concurrently(cluster, write, 25)
