"""The plugins that a whole cluster shares take effect on all members at one revision, or on none.

Method: three members without plugins of their own; `moonctl plugin` pushes small plugins and activates them while clients
write through all members. Every value says by which plugin it was evaluated.
"""

import contextlib
import fcntl
import http.client
import json
import re
import signal
import threading

import grpc
import pytest

from accounts import add_user, password, switch_on
from clusters import http_status
from harness import ROOT, Client, Command, eventually, failure, moonctl_binary, run
from member_state import metric
from plugin_files import AUDITOR, Plugins, reload, replace
from plugin_sets import LIMIT, ONE_MEMBER, shared
from receivers import Webhook
from restores import restored
from wire import METHODS

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]

STAMP = 'return { admit_mutate = function(req) for _, op in req:ops() do op:set_value(op.value .. "#%s") end end }'
HIDE = 'return { authz = function(req) if req.key == "secret" then return false, "not yours" end end }'
#: What a client hears of an authz hook.
HIDDEN = "etcdserver: permission denied"
OWN_BINDING = '[[plugin]]\nname = "mine"\norder = 7\n'
SLOW_START = "for _ = 1, 2000000 do end\n"


def refusal(call, *arguments):
    """Why a call fails; None if it does not."""
    try:
        call(*arguments)
        return None
    except grpc.RpcError as error:
        return error.details()


def readiness(member):
    """Status and text of /readyz; None while the member does not listen yet."""
    try:
        return http_status(member.url + "/readyz")
    except OSError:
        return None


class Writers:
    """Clients that write through all members without a pause, each under keys of its own."""

    def __init__(self, members):
        self.members, self.stopped, self.errors, self.written = members, threading.Event(), [], 0
        self.threads = [threading.Thread(target=self.write, args=(m, n)) for m in members for n in range(2)]

    def write(self, member, number):
        with Client(member.address) as client:
            count = 0
            while not self.stopped.is_set():
                try:
                    client.put(b"w/%s/%d/%d" % (member.name.encode(), number, count), b"v")
                except grpc.RpcError as error:
                    self.errors.append(error.details())
                count += 1
            self.written += count

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join()


def test_a_set_takes_effect_at_one_revision_under_load(shared):
    client = shared.cluster.list()[0].client
    shared.push("stamp", "admit_mutate", STAMP % 1)
    bounds = [0]
    with Writers(shared.cluster.list()) as writers:
        def activate(*command):
            bounds.append(int(shared.ctl(*command).stdout.split()[-1]))
            before = client.revision()
            eventually(lambda: client.revision() > before + 50, 20)
        activate("activate")
        shared.push("stamp", "admit_mutate", STAMP % 2)
        activate("activate")
        activate("rollback")
        activate("deactivate")
    assert writers.errors == [] and writers.written > 200
    # Every change between two activations was evaluated by the same plugin, and by no other before.
    expected = [b"v", b"v#1", b"v#2", b"v#1", b"v"]
    found = {value: 0 for value in expected}
    for kv in client.prefix(b"w/").kvs:
        period = sum(kv.mod_revision > bound for bound in bounds[1:])
        assert kv.value == expected[period], (kv.key, kv.mod_revision, bounds)
        found[kv.value] += 1
    assert all(found.values()), found


def test_one_member_that_cannot_load_a_set_stops_it(shared):
    first, second, third = shared.cluster.list()
    shared.put_in_force("limit", "admit_validate", LIMIT % 10)
    own = Plugins(third.directory)
    own.write("mine", ["admit_validate"], LIMIT % 99)
    assert third.terminate() == 0
    third.flags = ["--config", str(own.bind('[[plugin]]\nname = "mine"\nid = "second"\norder = 7\n'))]
    third.spawn()
    eventually(lambda: refusal(third.client.put, b"x" * 11) == "plugin limit: too long", 20)
    shared.push("second", "admit_validate", LIMIT % 5)
    done = shared.ctl("activate", check=False)
    assert done.returncode == 1
    assert "member m3 rejects the set" in done.stderr and "this member binds \"second\" itself" in done.stderr
    for member in (first, second, third):
        assert member.client.put(b"x" * 6)
        assert failure(member.client.put, b"x" * 11)[1] == "plugin limit: too long"
    assert [s["state"] for s in shared.list()["sets"]] == ["active", "refused"]


def with_own_plugin(member):
    """Restarts a member with a plugin in its own files, so that it reloads at SIGHUP."""
    own = Plugins(member.directory)
    own.write("mine", ["admit_validate"], LIMIT % 99)
    assert member.terminate() == 0
    member.flags = ["--config", str(own.bind(OWN_BINDING))]
    member.spawn()
    eventually(lambda: refusal(member.client.put, b"x" * 100) == "plugin mine: too long", 20)
    return own


@contextlib.contextmanager
def reloads_without_a_pause(member):
    stopped = threading.Event()

    def keep_reloading():
        while not stopped.wait(0.002):
            member.signal(signal.SIGHUP)

    reloads = threading.Thread(target=keep_reloading)
    reloads.start()
    try:
        yield
    finally:
        stopped.set()
        reloads.join()


def test_reloads_without_a_pause_put_off_neither_a_new_set_nor_a_stop(shared):
    member = shared.cluster.list()[2]
    with_own_plugin(member)
    # This set needs much longer to load than the member's own plugin, so a reload would always finish first.
    shared.push("limit", "admit_validate", SLOW_START + LIMIT % 10)
    with reloads_without_a_pause(member):
        shared.ctl("activate")
        eventually(lambda: refusal(member.client.put, b"x" * 11) == "plugin limit: too long", 30)
        assert member.terminate() == 0


def test_a_reload_that_an_activation_overtakes_loses_no_audit_record(shared):
    leader = shared.cluster.wait_leader()
    member, late = [each for each in shared.cluster.list() if each is not leader]
    own = with_own_plugin(member)
    own.write("slow", ["admit_validate"], SLOW_START + LIMIT % 99)
    shared.plugins.write("limit", ["admit_validate"], LIMIT % 50)
    shared.plugins.write("trail", ["init", "audit"], AUDITOR, 'capabilities = ["file.append"]')
    shared.ctl("push", *map(str, shared.plugins.folder.iterdir()))

    # The activation waits for the frozen member. Meanwhile a long reload begins, whose second attempt fails, because it
    # binds an id of the new set.
    late.freeze()
    activation = threading.Thread(target=shared.ctl, args=["activate"], kwargs={"via": leader})
    activation.start()
    eventually(lambda: "checking a plugin set" in member.log_text(), 20)
    slow = "".join('[[plugin]]\nname = "slow"\nid = "slow-%d"\norder = %d\n' % (n, 10 + n) for n in range(24))
    own.bind(OWN_BINDING + slow + '[[plugin]]\nname = "mine"\nid = "limit"\norder = 8\n')
    member.signal(signal.SIGHUP)
    late.wake()
    activation.join()
    eventually(lambda: "reloaded" in member.log_text(), 60)

    assert refusal(member.client.put, b"x" * 51).startswith("plugin limit: too long")
    member.client.put(b"after-the-reload")
    eventually(lambda: "after-the-reload" in (member.data / "sinks/audit.log").read_text(), 20)


def writes_under_an_audit_that_does_not_start(shared, failure_policy):
    """Activates such a set under load and rolls it back. Returns the keys that were written meanwhile."""
    members = shared.cluster.list()
    shared.put_in_force("limit", "admit_validate", LIMIT % 50)
    trail = shared.plugins.write("trail", ["init", "audit"], AUDITOR, 'capabilities = ["file.append"]')
    shared.ctl("push", str(trail), shared.bindings('[[plugin]]\nname = "trail"\n%s\n' % failure_policy))
    with contextlib.ExitStack() as files:
        # The check before an activation cannot notice a lock, because the old set may hold it.
        for member in members:
            (member.data / "sinks").mkdir(exist_ok=True)
            fcntl.flock(files.enter_context(open(member.data / "sinks/audit.log", "a")), fcntl.LOCK_EX)
        with Writers(members):
            eventually(lambda: members[0].client.revision() > 50, 20)
            activated = int(shared.ctl("activate", check=False).stdout.split()[-1])
            eventually(lambda: all("cannot be loaded" in member.log_text() for member in members), 20)
        shared.ctl("rollback")
        for member in members:
            eventually(lambda: refusal(member.client.put, b"after") is None, 20)
    return [kv.key for kv in members[0].client.prefix(b"w/").kvs if kv.mod_revision > activated]


def test_a_set_that_does_not_start_lets_no_write_pass_unrecorded_and_can_be_rolled_back(shared):
    assert writes_under_an_audit_that_does_not_start(shared, 'failure.audit = "closed"') == []


def test_best_effort_records_for_a_set_that_does_not_start_are_counted_as_dropped(shared):
    written = writes_under_an_audit_that_does_not_start(shared, 'failure.audit = "open"\nallow_relax = true')
    eventually(lambda: sum(metric(member, "moonraft_plugin_audit_dropped_total") for member in shared.cluster.list())
               >= len(written))


@ONE_MEMBER
def test_a_set_that_cannot_continue_a_hash_chain_is_rejected(shared):
    for chain in ("false", "true"):
        lua = AUDITOR.replace("chain = true", "chain = " + chain)
        shared.ctl("push", str(shared.plugins.write("trail", ["init", "audit"], lua, 'capabilities = ["file.append"]')))
        if chain == "false":
            shared.ctl("activate")
    member = shared.cluster.list()[0]
    member.client.put(b"unchained")
    eventually(lambda: "unchained" in (member.data / "sinks/audit.log").read_text())
    assert "no hash chain to continue" in shared.refusal("activate")
    assert member.client.put(b"after")


@ONE_MEMBER
def test_a_plugin_whose_own_tests_fail_is_not_pushed(shared):
    directory = shared.plugins.write("limit", ["admit_validate"], LIMIT % 5)
    (directory / "tests").mkdir()
    (directory / "tests" / "limit_test.lua").write_text('test("never", function() error("as planned") end)\n')
    done = shared.ctl("push", str(directory), check=False)
    assert done.returncode == 1 and "as planned" in done.stderr
    assert shared.list()["sets"] == []


@ONE_MEMBER
def test_push_finds_errors_in_the_code(shared):
    assert "hide/init.lua:1: req has no field \"kex\"" in shared.push("hide", "authz", HIDE.replace("key", "kex")).stderr
    directory = shared.plugins.write("hide", ["authz"], HIDE[:-1])
    done = shared.ctl("push", str(directory), check=False)
    assert done.returncode == 1 and "hide/init.lua:1" in done.stderr
    assert len(shared.list()["sets"]) == 1


def test_activate_fails_if_a_member_cannot_start_the_set_that_it_has_accepted(shared):
    member = shared.cluster.followers()[0]
    (member.data / "sinks").mkdir(exist_ok=True)
    lua = "return { init = function() sink.open{ path = 'out' } end, audit = function() end }"
    shared.ctl("push", str(shared.plugins.write("writer", ["init", "audit"], lua, 'capabilities = ["file.append"]')))
    with open(member.data / "sinks/out", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        told = shared.refusal("activate")
    assert member.name + ": The plugins of the cluster are not loaded" in told and "has it open" in told
    eventually(lambda: shared.ctl("activate", check=False).returncode == 0)


def test_a_set_that_forbids_everything_can_be_taken_back(shared):
    """The command also reports the outcome then."""
    deny = "return { authz = function() return false end }"
    assert shared.put_in_force("deny", "authz", deny).stdout.startswith("Set 1 is active after revision")
    directory = shared.plugins.write("broken", ["init"], "return { init = function() end }", '[config.list]\ntype = "file"\n')
    shared.ctl("push", str(directory), shared.bindings('[[plugin]]\nname = "broken"\nconfig = { list = "missing" }\n'))
    assert "No such file or directory\nNothing has changed" in shared.ctl("activate", check=False).stderr
    assert shared.ctl("deactivate").stdout.startswith("No set is active after revision")
    assert shared.cluster.list()[0].client.put(b"k")


def test_a_rollback_does_not_remove_all_plugins(shared):
    assert "no such plugin set" in shared.refusal("rollback")
    assert "plugin push` stores a set" in shared.refusal("activate")
    shared.put_in_force("limit", "admit_validate", LIMIT % 5)
    for member in shared.cluster.list():
        done = shared.ctl("rollback", via=member, check=False)
        assert done.returncode == 1 and "moonctl plugin deactivate" in done.stderr
        assert failure(member.client.put, b"longer")[1] == "plugin limit: too long"
    shared.ctl("deactivate")
    assert shared.ctl("rollback").stdout.startswith("Set 1 is active")


@ONE_MEMBER
def test_a_new_version_for_the_shadow_is_not_enforced(shared):
    shared.put_in_force("limit", "admit_validate", LIMIT % 9)
    same = shared.plugins.write("limit", ["admit_validate"], LIMIT % 5)
    shadow = '[[plugin]]\nname = "limit"\nid = "next"\nshadow_of = "limit"\n'
    for text in (shadow, '[[plugin]]\nname = "limit"\n' + shadow):
        assert "with --shadow" in shared.refusal("push", str(same), shared.bindings(text))
    assert len(shared.list()["sets"]) == 1
    # The shadow's binding is enough, because the set has the other one.
    alone = shared.bindings('[[plugin]]\nname = "limit-next"\nshadow_of = "limit"\n')
    shared.push("limit-next", "admit_validate", LIMIT % 5, alone)
    shared.ctl("activate")
    member = shared.cluster.list()[0]
    assert member.client.put(b"longer")
    eventually(lambda: "decision differs" in member.log_text())


@ONE_MEMBER
def test_a_shadow_with_another_configuration_warns_of_a_new_version(shared):
    manifest = '[config.most]\ntype = "array"\nitems = { type = "integer" }\n'
    both = ('[[plugin]]\nname = "limit"\nconfig = { most = [1] }\n'
            '[[plugin]]\nname = "limit"\nid = "next"\nshadow_of = "limit"\nconfig = { most = [%d] }\n')
    assert shared.push("limit", "admit_validate", LIMIT % 9, shared.bindings(both % 2), manifest=manifest).stderr == ""
    shared.ctl("activate")
    assert "the same package and configuration" in shared.refusal("push", shared.bindings(both % 1))
    assert 'runs in "limit" too' in shared.push("limit", "admit_validate", LIMIT % 5, manifest=manifest).stderr


@ONE_MEMBER
def test_push_rejects_a_set_that_cannot_be_activated(shared):
    shared.push("limit", "admit_validate", LIMIT % 5)
    other = str(shared.plugins.write("other", ["admit_validate"], LIMIT % 9))
    binding = '[[plugin]]\nname = "other"\n'
    for more, part in (('order = 1\npath = "x"\n', "plugin.path"),
                       ('order = 1\ndigest = "sha256:%s"\n' % ("0" * 64), "has the digest")):
        assert part in shared.refusal("push", other, shared.bindings(binding + more))
    assert "plugin.config.rules" in shared.refusal("push", str(ROOT / "plugins/quota"))
    misspelt = shared.bindings('[[plugin]]\nname = "quota"\nconfig = { rule = [] }\n')
    assert "did you mean" in shared.refusal("push", str(ROOT / "plugins/quota"), misspelt)
    assert len(shared.list()["sets"]) == 1
    shared.ctl("push", other, shared.bindings(binding + 'mode = "off"\n'))
    shared.ctl("activate")


@ONE_MEMBER
def test_push_checks_the_configuration_but_not_the_secrets_of_members(shared):
    manifest = '[config.most]\ntype = "integer"\nmin = 1\n[config.word]\ntype = "string"\nsecret = true\nmin = 8\n'
    directory = str(shared.plugins.write("limit", ["admit_validate"], LIMIT % 5, manifest))
    binding = '[[plugin]]\nname = "limit"\nconfig = { %s }\n'
    for config, part in (('most = "3"', "plugin.config.most: expected an integer"), ("most = 0", "must be at least 1"),
                         ("mots = 3", "mots"), ('word = { file = "/run/word" }', "only use files below")):
        assert part in shared.refusal("push", directory, shared.bindings(binding % config))
    assert "mots" in shared.refusal("push", directory, shared.bindings(binding % "mots = 3" + 'mode = "off"\n'))
    assert shared.list()["sets"] == []
    for config in ('word = { env = "ONLY_ON_MEMBERS" }', 'word = { file = "only-on-members" }'):
        shared.ctl("push", directory, shared.bindings(binding % config))
        assert "members" in shared.refusal("activate").lower()


@ONE_MEMBER
def test_push_runs_the_checks_of_the_members(shared):
    audit, feed = str(ROOT / "plugins/audit-log"), str(ROOT / "plugins/change-feed")
    shared.ctl("push", audit)
    log = '[[plugin]]\nname = "audit-log"\n'
    for text, part in (
            (log + 'budget.time = "1h"', "plugin.budget.time"),
            (log + 'config = { path = "" }', "set path, stdout, url or syslog"),
            (log + 'config = { path = "../audit" }', "must be relative"),
            (log + 'config = { rules = [{ level = "none", rpcs = ["ranges"] }] }', "ranges"),
            (log + 'config = { url = { env = "URL" }, chain_key = { file = "key" }, syslog = "udp:/x" }', "syslog must be"),
            (log + 'id = "copy"', "another plugin has it open"),
            (log + 'id = "copy"\nconfig = { path = "audit" }', "clashes with the sink audit/audit.jsonl")):
        assert part in shared.refusal("push", shared.bindings(text + "\n")), text
    assert "set url, syslog or both" in shared.refusal("push", feed)
    wrong_hook = shared.plugins.write("limit", ["authz"], LIMIT % 5)
    assert "which hooks does not list" in shared.refusal("push", str(wrong_hook))
    assert len(shared.list()["sets"]) == 1


@ONE_MEMBER
def test_push_leaves_to_the_members_what_depends_on_their_files(shared):
    secrets = 'config = { url = { env = "URL" }, ca = "ca.pem", sign_key = { file = "key.pem" } }\n'
    issuer = 'config = { jwt = [{ keys = "keys.json", issuer = "*", audience = "*" }], '
    issuer += 'tokens = [{ user = "a", secret = { env = "TOKEN" } }] }\n'
    bindings = shared.bindings('[[plugin]]\nname = "audit-log"\n%s[[plugin]]\nname = "auth"\n%s' % (secrets, issuer))
    assert shared.ctl("push", str(ROOT / "plugins/audit-log"), str(ROOT / "plugins/auth"), bindings).stderr == ""
    reads = "return { init = function(conf) return conf.list:read() ~= '' end }"
    bindings = shared.bindings('[[plugin]]\nname = "reads"\nconfig = { list = "list" }\n')
    done = shared.push("reads", "init", reads, bindings, manifest='[config.list]\ntype = "file"\n')
    assert done.stderr == ""
    compares = "return { init = function(conf) return conf.word:equals('right') end }"
    bindings = shared.bindings('[[plugin]]\nname = "compares"\nconfig = { word = { env = "WORD" } }\n')
    done = shared.push("compares", "init", compares, bindings, manifest='[config.word]\ntype = "string"\nsecret = true\n')
    assert "Warning: compares: init needs a secret that only the members have" in done.stderr


@ONE_MEMBER
def test_a_set_takes_several_receivers_of_one_kind(shared):
    binding = '[[plugin]]\nname = "%s"\nid = "%s"\nconfig = { url = "%s", syslog = "udp://127.0.0.1:%d" }\n'
    with Webhook() as audit, Webhook() as first, Webhook() as second:
        receivers = (("audit-log", "audit", audit), ("change-feed", "first", first), ("change-feed", "second", second))
        bindings = shared.bindings("".join(binding % (name, id, hook.url, hook.port) for name, id, hook in receivers))
        shared.ctl("push", str(ROOT / "plugins/audit-log"), str(ROOT / "plugins/change-feed"), bindings)
        shared.ctl("activate")
        shared.cluster.list()[0].client.put(b"/heard", b"v")
        eventually(lambda: all("/heard" in json.dumps(hook.events) for _, _, hook in receivers), 20)


@ONE_MEMBER
def test_push_does_not_print_a_token_in_place_of_its_hash(shared):
    bindings = '[[plugin]]\nname = "auth"\nconfig = { tokens = [{ user = "robot", sha256 = "%s" }] }\n' % ("t" * 64)
    said = shared.refusal("push", str(ROOT / "plugins/auth"), shared.bindings(bindings))
    assert "a string of 64 bytes does not match" in said and "tttt" not in said


@ONE_MEMBER
def test_push_warns_of_a_directory_that_has_lost_its_table(shared):
    directories = [str(shared.plugins.write(name, ["admit_validate"], LIMIT % 9)) for name in ("limit", "limit-next")]
    bindings = shared.bindings('[[plugin]]\nname = "limit"\n')
    assert shared.ctl("push", *directories, bindings, "--replace").stderr == (
        "Warning: limit-next has no [[plugin]] table, so it gets the simplest one and is enforced\n")
    assert shared.ctl("push", *directories, bindings).stderr == ""


@ONE_MEMBER
def test_push_leaves_out_directories_that_are_not_plugins(shared):
    bindings = shared.bindings("""
[[plugin]]
name = "quota"
config = { rules = [{ prefix = "/teams/", keys = 100 }] }
[[plugin]]
name = "metrics"
config = { prefixes = ["/"] }
[[plugin]]
name = "rate-limit"
config = { writes_per_second = 50 }
[[plugin]]
name = "change-feed"
config = { syslog = "udp://127.0.0.1" }
[[plugin]]
name = "index"
config = { source = "/users/", prefix = "/by-city/", by = "city" }
""")
    done = shared.ctl("push", *map(str, sorted((ROOT / "plugins").iterdir())), bindings, "--replace")
    assert "plugins/types: it is not a plugin" in done.stderr
    assert len(shared.list()["sets"][0]["packages"]) == len(list(ROOT.glob("plugins/*/plugin.toml")))
    assert "misspelt" in shared.refusal("push", str(ROOT / "plugins/auth"), str(ROOT / "plugins/misspelt"))


@ONE_MEMBER
def test_bound_lists_plugins_in_the_order_in_which_they_run(shared):
    directories = [str(shared.plugins.write(name, ["admit_validate"], LIMIT % 9)) for name in "abc"]
    shared.ctl("push", *directories, shared.bindings(
        '[[plugin]]\nname = "a"\norder = 2000\n[[plugin]]\nname = "b"\norder = 1500\n'
        '[[plugin]]\nname = "c"\nshadow_of = "b"\n'))
    shared.ctl("activate")
    member = shared.cluster.list()[0]
    member.client.put(b"k")
    assert [row["id"] for row in json.loads(shared.ctl("bound", "-w", "json", via=member).stdout)] == ["b", "c", "a"]


def answer_of_the_first_request(member, call, *arguments, **fields):
    """What a member that starts says to the first request that reaches it."""
    def attempt():
        with Client(member.address) as client:
            try:
                call(client, *arguments, **fields)
                return "served"
            except grpc.RpcError as error:
                return None if "connect" in error.details().lower() else error.details()
    return eventually(attempt, 40, 0.01)


def test_a_member_that_was_away_has_the_set_before_it_serves(shared):
    first, second, third = shared.cluster.list()
    third.kill()
    shared.cluster.wait_leader()
    shared.push("hide", "authz", HIDE)
    done = shared.ctl("activate")
    assert "Member m3 was offline" in done.stderr
    third.spawn()
    answer = answer_of_the_first_request(third, Client.range, b"secret", serializable=True)
    assert answer == HIDDEN
    # And from its own disk, as long as the others are away.
    eventually(lambda: http_status(third.url + "/readyz")[0] == 200, 20)
    for member in (first, second, third):
        member.kill()
    third.spawn()
    answer = answer_of_the_first_request(third, Client.range, b"secret", serializable=True)
    assert answer == HIDDEN


def test_a_member_that_cannot_load_the_set_serves_nobody_until_it_can(shared):
    third = shared.cluster.list()[2]
    assert third.terminate() == 0
    shared.put_in_force("limit", "admit_validate", LIMIT % 5)
    own = Plugins(third.directory)
    own.write("limit", ["admit_validate"], LIMIT % 99)
    third.flags = ["--config", str(own.bind('[[plugin]]\nname = "limit"\n'))]
    third.spawn()
    answer = eventually(lambda: readiness(third), 20)
    assert answer[0] == 503 and b"has not loaded the plugins of the cluster" in answer[1]
    eventually(lambda: 'this member binds \\"limit\\" itself' in third.log_text())
    assert refusal(third.client.get, b"k") == "moonraft: this member has not loaded the plugins of the cluster; see its log"
    assert third.terminate() == 0
    third.flags = []
    third.spawn()
    assert answer_of_the_first_request(third, Client.put, b"longer") == "plugin limit: too long"


@pytest.fixture
def misfit(shared):
    """A member on which the set that has been pushed does not start, with an error that quotes a file."""
    for member, text in zip(shared.cluster.list(), ("", "", "a password")):
        member.kill()
        (member.directory / "list").write_text(text)
        (member.directory / "member.toml").touch()
        member.flags = [*member.flags, "--config", str(member.directory / "member.toml")]
        member.spawn()
    eventually(lambda: all(readiness(member) == (200, b"ok\n") for member in shared.cluster.list()), 20)
    lua = 'return { init = function(conf) assert(conf.list:read() == "", conf.list:read()) end }'
    bindings = shared.bindings('[[plugin]]\nname = "reads"\nconfig.list = "list"\n')
    shared.push("reads", "init", lua, bindings, manifest='[config.list]\ntype = "file"\n')
    return shared.cluster.list()[2]


def activate_without_the_third_member(shared):
    eventually(lambda: shared.ctl("activate", via=shared.cluster.list()[0], check=False).returncode == 0, 60)


def test_readyz_does_not_show_the_error_of_a_plugin_to_strangers(shared, misfit):
    assert misfit.terminate() == 0
    activate_without_the_third_member(shared)
    misfit.spawn()
    eventually(lambda: "a password" in misfit.log_text(), 20)
    status, page = eventually(lambda: readiness(misfit), 20)
    assert status == 503 and b"plugins failed" in page and b"a password" not in page


def test_readyz_checks_the_plugins_that_its_own_read_has_brought(shared, misfit):
    connection = http.client.HTTPConnection(misfit.address, timeout=20)
    connection.request("GET", "/livez")
    connection.getresponse().read()
    misfit.signal(signal.SIGSTOP)
    activate_without_the_third_member(shared)
    connection.request("GET", "/readyz")
    misfit.signal(signal.SIGCONT)
    assert connection.getresponse().status == 503


def test_an_activation_ends_the_watches_only_of_a_member_that_cannot_load_the_set(shared, misfit):
    first = shared.cluster.list()[0]
    with first.client.watch() as kept, misfit.client.watch() as ended:
        kept.open(b"k")
        ended.open(b"k")
        misfit.signal(signal.SIGSTOP)
        activate_without_the_third_member(shared)
        misfit.signal(signal.SIGCONT)
        assert "has not loaded the plugins" in str(ended.ended(20))
        first.client.put(b"k", b"1")
        assert kept.events(1)[0].kv.value == b"1"


def test_a_new_member_joins_with_the_set(shared):
    shared.put_in_force("hide", "authz", HIDE)
    shared.cluster.list()[0].client.put_all((b"k%d" % number, b"") for number in range(700))
    member = shared.cluster.add(shared.cluster.list()[0], learner=False)
    answer = answer_of_the_first_request(member, Client.range, b"secret", serializable=True)
    assert answer == HIDDEN
    eventually(lambda: refusal(member.client.get, b"secret") == HIDDEN, 20)


def test_an_activation_survives_its_leader(shared):
    leader, followers = shared.cluster.wait_leader(), shared.cluster.followers()
    slow, other = followers
    shared.push("limit", "admit_validate", LIMIT % 5)
    slow.freeze()
    awake = "--endpoints=%s,%s" % (leader.address, other.address)
    command = Command([moonctl_binary(), awake, "plugin", "activate"])
    eventually(lambda: "pending" in shared.list(via=leader), 10)
    assert other.client.put(b"longer", timeout=3)
    leader.kill()
    slow.wake()
    shared.cluster.wait_leader()
    for member in (slow, other):
        eventually(lambda: refusal(member.client.put, b"longer") == "plugin limit: too long", 30)
    command.finish(30)
    leader.spawn()
    assert answer_of_the_first_request(leader, Client.put, b"longer") == "plugin limit: too long"


def test_sets_are_listed_compared_and_taken_back(shared):
    shared.put_in_force("limit", "admit_validate", LIMIT % 5)
    bindings = shared.plugins.folder.parent / "bindings.toml"
    bindings.write_text('[[plugin]]\nname = "limit"\norder = 3\nmatch = { prefixes = ["a"] }\n')
    shared.push("hide", "authz", HIDE, "--bindings", str(bindings))
    difference = shared.ctl("diff").stdout
    assert "--- bindings (set 1)\n+++ bindings (set 2)\n" in difference and "+order = 3" in difference
    assert "--- /dev/null\n+++ hide/init.lua (set 2)" in difference
    shared.ctl("activate")
    third = shared.cluster.list()[2]
    client = third.client
    # A member that is behind still rejects what the set before forbids. A list waits until it has caught up.
    shared.list(via=third)
    assert client.put(b"longer") and failure(client.put, b"a longer")[1] == "plugin limit: too long"
    assert shared.ctl("activate").stdout == "Set 2 is already active\n"
    assert [s["state"] for s in shared.list()["sets"]] == ["old", "active"]
    shared.ctl("rollback")
    assert failure(client.put, b"longer")[1] == "plugin limit: too long"
    assert client.get(b"secret") is None
    shared.ctl("deactivate")
    shared.list(via=third)
    assert client.put(b"longer")
    shared.ctl("activate", "2")
    assert failure(client.get, b"secret")[1] == HIDDEN
    for member in shared.cluster.list():
        eventually(lambda: b"\nmoonraft_plugin_set 2\n" in http_status(member.url + "/metrics")[1])
        assert http_status(member.url + "/readyz?verbose")[1].count(b"[+]plugin") == 2


def test_bundled_plugins_pass_their_tests_on_every_member(shared):
    bindings = shared.plugins.folder.parent / "bindings.toml"
    bindings.write_text("""
[[plugin]]
name = "key-validation"
[plugin.config]
rules = [{ prefix = "", max_key_bytes = 4 }]
[[plugin]]
name = "audit-log"
""")
    directories = [str(ROOT / "plugins" / name) for name in ("key-validation", "audit-log")]
    shared.ctl("push", *directories, "--bindings", str(bindings))
    shared.ctl("activate")
    for member in shared.cluster.list():
        assert failure(member.client.put, b"longer")[1].startswith("plugin key-validation: ")
        assert not (member.data / "plugin-tests").exists()
        assert eventually(lambda: list((member.data / "sinks").iterdir()))
    # A member cannot use this file as certificates. That is found before the set takes effect.
    bindings.write_text('[[plugin]]\nname = "audit-log"\nconfig = { url = "https://127.0.0.1", ca = "ca.pem" }\n')
    for member in shared.cluster.list():
        (member.directory / "ca.pem").write_text("no certificate")
    shared.ctl("push", "--bindings", str(bindings))
    assert "cannot open the sink webhook" in shared.refusal("activate")


@ONE_MEMBER
def test_a_snapshot_keeps_the_set(shared, tmp_path):
    shared.put_in_force("limit", "admit_validate", LIMIT % 5)
    member = shared.cluster.list()[0]
    file = tmp_path / "backup.db"
    run([moonctl_binary(), "--endpoints", member.address, "snapshot", "save", str(file)])
    server = restored(tmp_path, file)
    try:
        with server.start().client() as client:
            assert failure(client.put, b"longer")[1] == "plugin limit: too long"
    finally:
        server.stop()


def test_only_the_plugins_in_force_warn(shared):
    """A request that is evaluated again does not show the warnings of the plugins before."""
    warn = 'return { admit_validate = function(req) req:warn("%d") end }'
    shared.put_in_force("warner", "admit_validate", warn % 1)
    shared.push("warner", "admit_validate", warn % 2)
    stopped, found = threading.Event(), set()

    def write(member):
        with Client(member.address) as client:
            while not stopped.is_set():
                _, call = client._call("KV.Put").with_call(METHODS["KV.Put"].request(key=b"k"), timeout=10)
                found.add(tuple(value for name, value in call.trailing_metadata() if name == "moonraft-plugin-warning"))
    threads = [threading.Thread(target=write, args=(member,)) for member in shared.cluster.list() * 2]
    for thread in threads:
        thread.start()

    def judged_again():
        pages = [http_status(member.url + "/metrics")[1] for member in shared.cluster.list()]
        return any(re.search(rb"^moonraft_plugin_judged_again_total [1-9]", page, re.M) for page in pages)
    for number in (2, 1) * 10:
        shared.ctl("activate", str(number))
        if judged_again() and len(found) > 1:
            break
    stopped.set()
    for thread in threads:
        thread.join()
    assert judged_again() and found == {("warner: 1",), ("warner: 2",)}


def test_locks_and_leases_go_on_while_a_set_takes_effect(shared):
    """Requests that the server makes for its clients, and leases, are evaluated again as well."""
    shared.push("limit", "admit_validate", LIMIT % 99)
    client, stopped, errors = shared.cluster.followers()[0].client, threading.Event(), []

    def work():
        while not stopped.is_set():
            try:
                lease = client.grant(30).ID
                held = client.call("Lock.Lock", name=b"l", lease=lease)
                client.call("Lock.Unlock", key=held.key)
                client.revoke(lease)
            except grpc.RpcError as error:
                errors.append(error.details())
    thread = threading.Thread(target=work)
    thread.start()
    for command in ("activate", "deactivate") * 5:
        shared.ctl(command)
    stopped.set()
    thread.join()
    assert errors == []


def test_only_root_manages_plugins_while_users_are_on(shared):
    directory = shared.plugins.write("limit", ["admit_validate"], LIMIT % 5)
    client = switch_on(shared.cluster.list()[0].client)
    add_user(client, "ann", ("READWRITE", b"\0", b"\0"))
    for user, hasRight in (("ann", False), ("root", True)):
        login = "--user=%s:%s" % (user, password(user))
        for command in (["push", str(directory)], ["activate"], ["list"], ["deactivate"]):
            done = shared.ctl(*command, login, check=False)
            assert (done.returncode == 0) == hasRight, done.stderr
            assert hasRight or "permission denied" in done.stderr
    assert "user name is empty" in shared.ctl("list", check=False).stderr


def test_a_plugin_moves_from_the_files_into_the_set_without_a_gap(shared):
    members = shared.cluster.list()
    files = {}
    for member in members:
        files[member.name] = own = Plugins(member.directory)
        own.write("limit", ["admit_validate"], LIMIT % 10)
        assert member.terminate() == 0
        member.flags = ["--config", str(own.bind('[[plugin]]\nname = "limit"\n'))]
        member.spawn()
        eventually(member.status, 20)

    def assert_enforced():
        for member in members:
            assert refusal(member.client.put, b"x" * 11) == "plugin limit: too long"

    shared.push("limit", "admit_validate", LIMIT % 99)
    assert "with other files or settings" in shared.refusal("activate")
    assert_enforced()
    shared.put_in_force("limit", "admit_validate", LIMIT % 10)
    # The members still bind it, so they go on with their own.
    shared.ctl("deactivate")
    assert_enforced()
    shared.put_in_force("limit", "admit_validate", LIMIT % 10)
    for member in members:
        assert_enforced()
        replace(files[member.name].config, "plugin = []\n")
        reload(member)
    assert_enforced()
    shared.put_in_force("limit", "admit_validate", LIMIT % 99)
    assert members[0].client.put(b"x" * 11)
