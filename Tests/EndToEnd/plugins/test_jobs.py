"""Jobs bring stored data under a new rule, and an administrator can see what scripts do (docs/plugins/scripts.md).

Method: one cluster of three members begins without plugins. Each test stores its data and then activates a plugin.
"""

import json
import random
import re
import threading
import urllib.request
from collections import Counter

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS, ctl, leader_and_followers
from cookbook import install
from harness import ROOT, SERVER_BINARY, eventually, moonctl_binary, put_op, run
from plugin_files import Plugins
from procedures import call, concurrently, contents

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]

#: The one kind of index that docs/plugins/scripts.md does not bind.
PEOPLE = """
[[plugin]]
name = "index"
id = "people"
config = { kind = "count", source = "/users/", prefix = "/people/", by = "city" }
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with Cluster(tmp_path_factory.mktemp("jobs"), 3, FLAGS, token="jobs") as made:
        yield made.start()


@pytest.fixture
def client(cluster):
    return leader_and_followers(cluster)[1][0].client


def moonctl(cluster, *arguments, check=True):
    return ctl(cluster, *arguments, tool=moonctl_binary(), check=check, timeout=120)


def activate(cluster, *packages, bindings=None):
    moonctl(cluster, "plugin", "push", *packages, "--replace", *(["--bindings", bindings] if bindings else []))
    moonctl(cluster, "plugin", "activate")


def script(member, name):
    """The status of a procedure, timer or job."""
    plugins = json.load(urllib.request.urlopen(member.url + "/plugins", timeout=30))
    return next((each for plugin in plugins for each in plugin.get("scripts", []) if "%s/%s" % (plugin["id"], each["name"]) == name), {})


def fill(client, pairs):
    pairs = list(pairs)
    for start in range(0, len(pairs), 100):
        client.txn([], [put_op(*pair) for pair in pairs[start:start + 100]])


def test_an_index_over_stored_keys_is_exact_although_clients_write_and_the_leader_dies(cluster, client, tmp_path):
    def write(client, number):
        chance = random.Random(number)
        while not done.is_set():
            key = b"/users/%05d" % chance.randrange(10_000)
            try:
                client.put(key, b'{"city": "b"}') if chance.randrange(3) else client.delete(key)
            except grpc.RpcError:
                done.wait(0.1)

    fill(client, [(b"/users/%05d" % n, b'{"city": "a"}') for n in range(10_000)])
    bindings, done = install(tmp_path, ["A secondary index"]), threading.Event()
    writers = threading.Thread(target=concurrently, args=(cluster, write, 6))
    writers.start()
    try:
        leader, followers = leader_and_followers(cluster)
        activate(cluster, ROOT / "plugins/index", bindings=bindings)
        begun = eventually(lambda: [run for run in [script(leader, "by-city/build").get("run", {})] if run.get("steps", 0) > 5], 60, 0)[0]
        leader.kill()
        assert begun["state"] == "running" and 0 < begun["done"] < begun["total"]
        eventually(lambda: script(followers[0], "by-city/build")["run"]["state"] == "done", 200, 0.2)
    finally:
        done.set()
        writers.join()
        leader.spawn()
        eventually(leader.status, 60)
    assert script(followers[0], "by-city/build")["run"]["number"] == begun["number"]
    client = followers[0].client
    assert contents(client, b"/by-city/") == {
        "/by-city/%s%s" % (json.loads(value)["city"], key[6:]): key for key, value in contents(client, b"/users/").items()}


def test_the_indexes_of_the_guide_are_exact_although_clients_write_while_they_are_built(cluster, client, tmp_path):
    def user(number, chance=random):
        value = {"city": chance.choice("abc"), "email": "U%d" % number, "seats": chance.randrange(1, 9)}
        return b"/users/%d/%d" % (number % 2, number), json.dumps(value).encode()

    def write(client, number):
        chance = random.Random(number)
        while not done.is_set():
            key, value = user(chance.randrange(500), chance)
            try:
                client.put(key, value) if chance.randrange(4) else client.delete(key)
            except grpc.RpcError:
                done.wait(0.01)

    bindings, done = tmp_path / "plugins.toml", threading.Event()
    bindings.write_text(re.search(r"```toml\n(.*?)```", (ROOT / "docs/plugins/scripts.md").read_text(), re.S).group(1) + PEOPLE)
    activate(cluster, ROOT / "plugins/rate-limit")  # An index would limit the size of the delete.
    client.delete(b"/", b"0")
    fill(client, map(user, range(500)))
    writers = threading.Thread(target=concurrently, args=(cluster, write, 3))
    writers.start()
    try:
        activate(cluster, ROOT / "plugins/index", bindings=bindings)
        for name in ("by-city", "emails", "people", "seats"):
            moonctl(cluster, "plugin", "run", name + "/build")
    finally:
        done.set()
        writers.join()
    entries, totals = {}, Counter()
    for key, value in contents(client, b"/users/").items():
        fields = json.loads(value)
        entries |= {key: value, "/by-city/" + fields["city"] + key[6:]: key, "/emails/" + fields["email"].lower() + key[6:]: key}
        totals.update({"/people/" + fields["city"]: 1, "/seats/" + key.split("/")[2]: fields["seats"]})
    assert contents(client, b"/") == entries | {key: str(total) for key, total in totals.items()}


def test_the_unique_field_reports_stored_duplicates_and_its_export_imports_again(cluster, client, tmp_path):
    fill(client, [(b"/logins/" + name, b'{"email": "%s"}' % name[:1]) for name in (b"a", b"a2", b"b")])
    bindings, duplicate = install(tmp_path, ["A unique field"]), 'put "/logins/a2": refused by unique-email: this email is in use'
    activate(cluster, tmp_path / "plugins/unique-email.lua", bindings=bindings)
    rerun = moonctl(cluster, "plugin", "run", "unique-email/build", check=False)
    assert rerun.returncode == 1 and rerun.stdout.startswith('"/logins/a2": this email is in use\n')
    scan = moonctl(cluster, "plugin", "scan", "--live", "--prefix", "/logins/", "--exit-code", check=False)
    assert (scan.returncode, scan.stdout.splitlines()) == (2, [duplicate, "3 keys: 1 finding"])

    client.delete(b"/logins/a2")
    exported = "".join(moonctl(cluster, "export", prefix).stdout for prefix in ("/emails/", "/logins/"))
    client.delete(b"/logins/", b"/logins0")
    assert contents(client, b"/emails/") == {}
    run([moonctl_binary(), "--endpoints", cluster.list()[0].address, "import"], stdin=exported)
    assert contents(client, b"/emails/") == {"/emails/a": "/logins/a", "/emails/b": "/logins/b"}


TOOLS = """
local money = require("money")
local M = { procedures = {}, jobs = {} }
local function inner(args) return args.missing.field end
function M.procedures.broken(args) return (inner(args)) end
function M.procedures.add(args)
  local old = kv.get("/tools/sum")
  kv.put("/tools/sum", money.add(old and old.value, args.by))
  return money.add(old and old.value, args.by)
end
function M.jobs.migrate(run) kv.put("/tools/migrated", (run.previous_version or "nothing") .. " to " .. run.version) end
function M.jobs.stuck(run)
  if run.step == 2 then error("step two") end
  return "on"
end
return M
"""
TOOLS_MANIFEST = """
capabilities = ["kv.read"]
writes = ["/tools/"]
requires = ["money"]
procedures = { broken = {}, add = {} }
jobs = { migrate = { start = "activation" }, stuck = {} }
"""


def test_the_bin_recovers_each_missed_expiry_and_reports_those_that_are_compacted(cluster, client, tmp_path):
    def miss(name, count):
        for number in range(count):
            client.put(b"/sessions/%s-%d" % (name, number), b"v", lease=client.grant(2).ID)
        eventually(lambda: not contents(client, b"/sessions/"), 60)

    bindings = install(tmp_path, ["A bin for expired keys"])
    full = tmp_path / "full.toml"
    full.write_text(bindings.read_text() + '[[plugin]]\nname = "quota"\nconfig.rules = [{ prefix = "/bin/", keys = 0 }]\n')
    activate(cluster, tmp_path / "plugins/bin.lua", ROOT / "plugins/quota", bindings=full)
    miss(b"compacted", 2)
    client.compact(client.revision())
    miss(b"kept", 120)
    activate(cluster, tmp_path / "plugins/bin.lua", bindings=bindings)
    recovery = moonctl(cluster, "plugin", "run", "bin/recover", check=False)
    assert recovery.returncode == 1 and recovery.stdout.startswith("2 missed ends up to revision")
    assert len(contents(client, b"/bin/")) == 120 and "missed" not in moonctl(cluster, "plugin", "status").stdout


class TestTools:
    @pytest.fixture(scope="class", autouse=True)
    def packages(self, cluster, tmp_path_factory):
        plugins = Plugins(tmp_path_factory.mktemp("tools"))
        made = [plugins.write("tools", [], TOOLS, TOOLS_MANIFEST),
                plugins.write("money", [], "return { add = function(a, b) return tonumber(a or 0) + b end }")]
        (made[1] / "plugin.toml").write_text('name = "money"\nversion = "1.0.0"\napi = "1"\nlibrary = true\n')
        activate(cluster, *made)
        return made

    def test_a_library_passes_the_check_and_has_no_binding(self, cluster, packages):
        run([SERVER_BINARY, "plugin", "check", *packages])
        assert "money" not in moonctl(cluster, "plugin", "bound").stdout

    def test_a_job_knows_the_versions_between_which_it_migrates(self, cluster, client, packages):
        eventually(lambda: contents(client, b"/tools/migrated") == {"/tools/migrated": "nothing to 1.0.0"}, 30)
        manifest = packages[0] / "plugin.toml"
        manifest.write_text(manifest.read_text().replace("1.0.0", "2.0.0"))
        activate(cluster, *packages)
        eventually(lambda: client.get(b"/tools/migrated").value == b"1.0.0 to 2.0.0", 30)

    def test_a_job_that_fails_says_so_and_can_be_cancelled(self, cluster):
        failed = moonctl(cluster, "plugin", "run", "tools/stuck", check=False)
        assert failed.returncode == 1 and "Run 1 is running after 1 step. It fails:" in failed.stdout
        assert "step two" in moonctl(cluster, "plugin", "errors").stdout
        assert moonctl(cluster, "plugin", "run", "tools/stuck", "--cancel").stdout == "Cancelled run 1 of tools/stuck\n"
        eventually(lambda: script(cluster.list()[0], "tools/stuck")["run"]["state"] == "cancelled", 30)

    def test_any_member_has_the_traceback_of_an_error_by_its_request_id(self, cluster):
        first, second, _ = cluster.list()
        with pytest.raises(grpc.RpcError) as raised:
            call(first.client, "tools/broken")
        assert "missing" not in raised.value.details()
        request = re.search(r"\[id (\S+)\]$", raised.value.details()).group(1)
        found = run([moonctl_binary(), "--endpoints", second.address, "plugin", "errors", request]).stdout
        assert "field 'missing'" in found and re.search(r"init.lua:4.*inner.*init.lua:5", found, re.S)
        assert script(first, "tools/broken")["failures"] == 1

    def test_a_dry_run_shows_the_result_and_the_writes(self, cluster, client):
        before = contents(client, b"/tools/sum")
        shown = moonctl(cluster, "call", "tools/add", '{"by": 1000000}', "--dry-run").stdout
        assert "/tools/sum" in shown and re.search(r"\b1000\d\d\d\b", shown) and contents(client, b"/tools/sum") == before

    def test_the_status_and_the_metrics_count_calls_and_name_the_key_of_a_conflict(self, cluster):
        concurrently(cluster, lambda client, _: [call(client, "tools/add", {"by": 1}) for _ in range(10)], 12)
        status = " ".join(moonctl(cluster, "plugin", "status").stdout.split())
        assert re.search(r'tools/add: Last success \S+ Since the members started: 120 calls, 0 failures\. \d+ conflicts?, one of the last at "/tools/sum"', status)
        page = urllib.request.urlopen(cluster.list()[0].url + "/metrics", timeout=30).read().decode()
        assert re.search(r'^moonraft_plugin_script_calls_total\{.*"add".*\} 40$', page, re.M)

    def test_a_plugin_test_has_leases_jobs_and_output(self, tmp_path):
        install(tmp_path, ["A bin for expired keys"])
        (tmp_path / "plugins/bin_test.lua").write_text("""
            test("an expired session is kept, a revoked one is not", function(t)
              local p = t.plugin{}
              for lease, key in ipairs{ "/sessions/expired", "/sessions/revoked" } do
                p:write{ rpc = "lease_grant", lease = lease, ttl = 10 }
                p:write{ rpc = "put", key = key, value = "v", lease = lease }
              end
              p:write{ rpc = "lease_revoke", lease = 2 }
              print("expired:", #p:advance(11))
              t.equal({ p:kv_get("/bin/sessions/expired") or false, p:kv_get("/bin/sessions/revoked") or false }, { "v", false })
              p:write{ rpc = "lease_grant", lease = 3, ttl = 10 }
              p:write{ rpc = "put", key = "/sessions/missed", value = "m", lease = 3 }
              p:advance(11, { missed = true })
              t.equal(p:kv_get("/bin/sessions/missed"), nil)
              t.allowed(p:job("recover"))
              t.equal(p:kv_get("/bin/sessions/missed"), "m")
            end)
            """)
        assert re.search(r"\| expired:\s1", run([SERVER_BINARY, "plugin", "test", tmp_path / "plugins/bin.lua"]).stdout)
