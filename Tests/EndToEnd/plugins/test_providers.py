"""Scripts ask other systems (docs/plugins/other-systems.md). ProviderTests and ProviderStateTests have the rules without sockets."""

import itertools
import json
import shutil
import time
from contextlib import contextmanager
from urllib.request import urlopen

import pytest

from accounts import BOTH, FLAGS, add_role, bearing, switch_on
from certificates import Authority
from cluster import Cluster
from clusters import FLAGS as CLUSTER_FLAGS
from harness import ROOT, SERVER_BINARY, Client, Server, eventually, failure, moonctl_binary, run
from plugin_files import Plugins, reload, replace, write_printed_files
from providers import Provider

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

NO_RESPONSE = ("FAILED_PRECONDITION", "plugin ask: policy could not be evaluated: no response from the provider other")
ASK_FOR_KEY = """
return { admit_validate = function(req)
  if req.key:sub(1, 5) ~= "/ask/" then return end
  return (provider.get("other", { req.key:sub(6) }) or {}).allow == true, "the other system says no"
end }
"""


def allow(_):
    return 200, {"allow": True}


@pytest.fixture
def other():
    with Provider(allow) as provider:
        yield provider


@contextmanager
def member_with(directory, other, lua=ASK_FOR_KEY, hooks=("admit_validate",), manifest="", options="", more="", flags=()):
    plugins = Plugins(directory)
    plugins.write("ask", list(hooks), lua, 'providers = ["other"]\n' + manifest)
    shutil.copytree(ROOT / "plugins/audit-log", plugins.folder / "audit-log")
    config = plugins.bind('[[plugin]]\nname = "ask"\n[plugin.providers.other]\nurl = "%s"\n%s\n%s' % (other.url, options, more))
    member = Server(directory, config=config, flags=flags).start()
    try:
        yield member
    finally:
        member.stop()


def metric(member, name, label=""):
    lines = urlopen("http://%s/metrics" % member.address).read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith("moonraft_provider_" + name + "{") and label in line)


def moonctl(member, *arguments, **options):
    return run([moonctl_binary(), *member.ctl_flags, *arguments], **options)


def test_the_guide_works_as_printed(binary, tmp_path):
    tickets = {"/api/v1/repos/ops/changes/issues/%d" % number: {"state": state} for number, state in [(41, "closed"), (42, "open")]}
    with Provider(lambda call: (200, tickets[call.path]) if call.path in tickets else (404, b"")) as system:
        write_printed_files("docs/plugins/other-systems.md", tmp_path, {"http://127.0.0.1:8000": system.url})
        for command in ("check", "test"):
            run([SERVER_BINARY, "plugin", command, tmp_path / "plugins/ticket.lua"])
        run([SERVER_BINARY, "plugin", "patterns", tmp_path / "plugins.toml", "--given=/change-ticket=42", '--response=tickets={"state":"open"}'])
        member = Server(tmp_path, config=tmp_path / "plugins.toml").start()
        client = member.client()
        for number in (b"40", b"41"):
            client.put(b"/change-ticket", number)
            assert "put the number of an open ticket" in failure(client.put, b"/production/replicas")[1]
        client.put(b"/change-ticket", b"42")
        client.put(b"/production/replicas")
        client.delete(b"/production/replicas")
        member.stop()
        assert len(system.calls) == 3


def test_a_call_without_a_stub_fails_and_a_stub_can_reject(binary, tmp_path):
    stub = 'p:stub("tickets", "/42", { state = "open" })'
    write_printed_files("docs/plugins/other-systems.md", tmp_path, {stub: """
        local put = { rpc = "put", key = "/production/a", value = "1" }
        t.contains(p:write(put).error, "no response from the provider tickets")
        p:stub("tickets", "/42", nil, 404)
        t.denied(p:write(put), "invalid_argument", "an open ticket")
        """ + stub})
    assert "404" in (tmp_path / "plugins/ticket_test.lua").read_text()
    run([SERVER_BINARY, "plugin", "test", tmp_path / "plugins/ticket.lua"])


def test_a_stub_that_no_call_could_match_is_an_error(binary, tmp_path):
    write_printed_files("docs/plugins/other-systems.md", tmp_path, {'"tickets", "/42"': '"tickets", "42"'})
    done = run([SERVER_BINARY, "plugin", "test", tmp_path / "plugins/ticket.lua"], check=False)
    assert done.returncode == 1 and "the path of a stub must begin with a slash" in done.stdout


def test_waiting_requests_share_a_call_and_delay_no_others(binary, tmp_path, other):
    with member_with(tmp_path, other, options='timeout = "30s"\ncache = "0s"\nmax_connections = 1') as member:
        clients = [member.client() for _ in range(4)]
        other.is_open.clear()
        puts = [clients[0].future("KV.Put", key=b"/ask/a", timeout=60)]
        eventually(lambda: other.calls)
        # The response to the running call would be older than these requests, so they share the next one.
        puts += [client.future("KV.Put", key=b"/ask/a", timeout=60) for client in clients * 5]
        eventually(lambda: metric(member, "waiting_requests") == len(puts))
        for client in clients:
            client.put(b"/other")
        other.is_open.set()
        assert len({put.result().header.revision for put in puts}) == len(puts)
        assert len(other.calls) == 2
        clients[0].put(b"/ask/a")
        assert len(other.calls) == 3


def test_a_burst_of_different_calls_is_served(binary, tmp_path, other):
    with member_with(tmp_path, other, options='timeout = "30s"\nmax_connections = 4') as member:
        client = member.client()
        for put in [client.future("KV.Put", key=b"/ask/%d" % number, timeout=60) for number in range(300)]:
            put.result()
        assert metric(member, "calls_total", 'result="ok"') == len(other.calls) == 300


def test_a_write_whose_client_has_left_during_the_call_is_not_made(binary, tmp_path, other):
    with member_with(tmp_path, other, options='timeout = "30s"') as member:
        client = member.client()
        other.is_open.clear()
        left = client.future("KV.Put", key=b"/ask/a", value=b"abandoned", timeout=60)
        eventually(lambda: other.calls)
        left.cancel()
        client.put(b"/other")
        other.is_open.set()
        client.put(b"/ask/a", b"wanted")
        assert client.get(b"/ask/a").version == 1


@pytest.mark.parametrize("result, response", [
    ("timeout", None), ("too_large", (200, itertools.repeat(b" " * 4096))), ("invalid", (200, b"<html>Please log in</html>")),
    ("redirect", (302, {"allow": True})), ("server_error", (503, {"allow": True})), ("credentials", (401, {})),
])
def test_a_provider_in_trouble_costs_only_the_requests_that_ask_it(binary, tmp_path, other, result, response):
    other.respond = lambda _: response
    if response is None:
        other.is_open.clear()
    with member_with(tmp_path, other, options='timeout = "%s"' % ("30s" if response else "200ms")) as member:
        client = member.client()
        assert failure(client.put, b"/ask/a") == NO_RESPONSE
        client.put(b"/other")
        eventually(lambda: metric(member, "calls_total", 'result="%s"' % result) == 1)
        assert [call.path for call in other.calls] in (["/a"], [] if response is None else None)


def test_an_outage_pauses_the_calls_is_reported_and_ends_by_itself(binary, tmp_path, other):
    other.respond = lambda _: (503, b"")
    with member_with(tmp_path, other) as member:
        client = member.client()
        eventually(lambda: failure(client.put, b"/ask/a") == NO_RESPONSE and metric(member, "calls_total", "paused"))
        assert metric(member, "up") == 0
        eventually(lambda: "provider is down" in member.log_text())
        eventually(lambda: failure(client.put, b"/ask/a") and "the provider other of the plugin ask failed: it responded with a server error"
                   in " ".join(moonctl(member, "doctor", check=False).stdout.split()), 30, 0.5)
        other.respond = allow
        eventually(lambda: moonctl(member, "put", "/ask/a", "1", check=False).returncode == 0, 30)
        assert metric(member, "up") == 1


def test_an_open_failure_policy_lets_the_write_pass_but_not_a_no(binary, tmp_path, other):
    other.respond = lambda call: (503, b"") if call.path == "/down" else (404, b"")
    with member_with(tmp_path, other, manifest='failure.admit_validate = "open"') as member:
        member.client().put(b"/ask/down")
        assert "says no" in failure(member.client().put, b"/ask/unknown")[1]


def test_a_member_stops_at_once_while_a_timer_waits(binary, tmp_path, other):
    other.is_open.clear()
    with member_with(tmp_path, other, 'return { timers = { ask = function() provider.get("other") end } }', [],
                     '[timers.ask]\nevery = "1s"', 'timeout = "30s"') as member:
        eventually(lambda: other.calls)
        assert member.terminate(timeout=15) == 0


def test_credentials_are_sent_and_rotated_but_never_recorded(binary, tmp_path):
    authority, token = Authority(tmp_path / "ca"), tmp_path / "token"
    token.write_text("first-secret\n")
    options = 'token_file = "token"\nheaders.X-Key = "header-secret"\nca = "%s"\ncert = "%s"\nkey = "%s"' % (
        authority.path("ca.crt"), *authority.issue("member"))
    audit = '[[plugin]]\nname = "audit-log"\nconfig.level = "full"\nfailure.audit = "closed"'
    with Provider(allow, authority.server(), authority.path("ca.crt")) as other:
        other.url += "/v1?key=url-secret"
        with member_with(tmp_path, other, options=options, more=audit) as member:
            client = member.client()
            client.put(b"/ask/a")
            client.put(b"/ask/a")
            replace(token, "second-secret")
            client.put(b"/ask/b")
            token.unlink()
            client.put(b"/ask/c")
            token.write_text("third-secret")
            shown = run([SERVER_BINARY, "config", "--effective", "--config", member.config]).stdout
    assert [(call.path, call.headers["Authorization"], call.headers["X-Key"]) for call in other.calls] == [
        ("/v1/a?key=url-secret", "Bearer first-secret", "header-secret"), ("/v1/b?key=url-secret", "Bearer second-secret", "header-secret"),
        ("/v1/c?key=url-secret", "Bearer second-secret", "header-secret")]
    [audit_file] = tmp_path.glob("**/audit.jsonl")
    records = [json.loads(line) for line in audit_file.read_text().splitlines()]
    call = {"method": "GET", "provider": "other"}
    assert [record["plugins"][0]["calls"] for record in records if record.get("rpc") == "put" and record["stage"] == "decided"] == [
        [{**call, "path": "/a", "status": 200}], [{**call, "path": "/a", "status": 200, "cached": True}],
        [{**call, "path": "/b", "status": 200}], [{**call, "path": "/c", "status": 200}]]
    assert "providers = " in shown
    assert "-secret" not in audit_file.read_text() + member.log_text() + shown


def test_the_path_of_a_call_does_not_show_a_key_that_the_audit_hides(binary, tmp_path, other):
    audit = """[[plugin]]
    name = "audit-log"
    failure.audit = "closed"
    config = { hash_key = "0123456789abcdef", key_hash = ["/ask/hashed"], rules = [{ level = "metadata", prefixes = ["/ask/omitted"] }] }"""
    with member_with(tmp_path, other, more=audit) as member:
        for key in (b"/ask/hashed", b"/ask/omitted", b"/ask/shown"):
            member.client().put(key)
    [audit_file] = tmp_path.glob("**/audit.jsonl")
    records = [json.loads(line) for line in audit_file.read_text().splitlines()]
    assert [record["plugins"][0]["calls"][0].get("path") for record in records
            if record.get("rpc") == "put" and record["stage"] == "decided"] == [None, None, "/shown"]


def test_a_wait_repeats_neither_a_warning_nor_a_difference(binary, tmp_path, other):
    plugins = Plugins(tmp_path)
    plugins.write("trial", ["admit_validate"], 'return { admit_validate = function() return false, "no" end }', "priority = 10")
    plugins.write("next", ["admit_validate"], "return { admit_validate = function() end }", "priority = 10")
    plugins.write("ask", ["admit_validate"], ASK_FOR_KEY, 'providers = ["other"]\npriority = 20')
    member = Server(tmp_path, config=plugins.bind("""
        [[plugin]]
        name = "trial"
        mode = "warn"
        [[plugin]]
        name = "next"
        mode = "shadow"
        shadow_of = "trial"
        [[plugin]]
        name = "ask"
        providers.other.url = "%s"
        """ % other.url)).start()
    for key in (b"/ask/a", b"/ask/b"):
        member.client().put(key)
    assert "2 differences" in moonctl(member, "plugin", "status").stdout
    member.stop()
    assert member.log_text().count("would deny") == 2


def test_procedures_timers_and_jobs_ask_and_write(binary, tmp_path, other):
    lua = """
    local function copy(name) return function() kv.put("/copy/" .. name, provider.get("other", "/" .. name).path) end end
    return { procedures = { now = copy("procedure") }, timers = { tick = copy("timer") }, jobs = { once = copy("job") } }
    """
    other.respond = lambda call: (200, {"path": call.path})
    manifest = 'writes = ["/copy/"]\n[procedures.now]\n[timers.tick]\nevery = "1s"\n[jobs.once]'
    with member_with(tmp_path, other, lua, [], manifest, 'cache = "0s"') as member:
        moonctl(member, "call", "ask/now")
        moonctl(member, "plugin", "run", "ask/once")
        eventually(lambda: [kv.value for kv in member.client().prefix(b"/copy/").kvs] == [b"/job", b"/procedure", b"/timer"])


def test_conflicts_repeat_neither_the_call_nor_the_count(binary, tmp_path, other):
    lua = """
    return { admit_mutate = function(req)
      local runs = store.incr("runs")
      local total = tonumber((kv.get("/total") or { value = 0 }).value)
      provider.get("other", { req.key })
      kv.put("/total", total + 1)
      kv.put("/runs/" .. runs, "")
    end }
    """
    manifest = 'capabilities = ["kv.read", "store"]\nwrites = ["/total", "/runs/"]'
    with member_with(tmp_path, other, lua, ["admit_mutate"], manifest, 'cache = "0s"\ntimeout = "30s"') as member:
        clients = [member.client() for _ in range(4)]
        for put in [client.future("KV.Put", key=b"/k/%d" % number, timeout=60) for number, client in enumerate(clients * 15)]:
            put.result()
        assert clients[0].get(b"/total").value == b"60"
        assert sorted(call.path for call in other.calls) == sorted("/%%2Fk%%2F%d" % number for number in range(60))
        assert {kv.key for kv in clients[0].prefix(b"/runs/").kvs} == {b"/runs/%d" % number for number in range(1, 61)}


def test_a_call_about_a_key_that_keeps_changing_is_not_given_up(binary, tmp_path, other):
    lua = """
    return { admit_validate = function(req)
      if req.key == "/asks" then provider.get("other", { kv.get("/counter").value }) end
    end }
    """
    with member_with(tmp_path, other, lua, manifest='capabilities = ["kv.read"]', options='timeout = "30s"') as member:
        client = member.client()

        def change_the_counter(call):
            client.put(b"/counter", b"%d" % min(int(call.path[1:]) + 1, 6))
            return allow(call)

        other.respond = change_the_counter
        client.put(b"/counter", b"1")
        client.put(b"/asks")
        assert len(other.calls) == 6


INTROSPECTION = """
return {
  authn = function(cred)
    local found = provider.get("other", "/me", { bearer = cred.token or cred.password })
    if found then return { user = found.user, roles = { "shop" }, external = true, bearer = true } end
  end,
  authz = function(req, id)
    return id.user == "root" or req.rpc == "status" or provider.get("other", { "may", id.user or "nobody", req.rpc }) ~= nil
  end,
}
"""


class Directory:
    """Knows the tokens of two users, and denies the paths in `denied`."""

    def __init__(self):
        self.users, self.denied = {"Bearer token-of-ann": "ann", "Bearer token-of-bob": "bob"}, set()

    def __call__(self, call):
        if call.path != "/me":
            return 403 if call.path in self.denied else 200, {}
        user = self.users.get(call.headers["Authorization"])
        return (200, {"user": user}) if user else (401, b"")


@pytest.mark.parametrize("has_users", [False, True], ids=["plugins alone", "with users"])
@pytest.mark.parametrize("cache", ["0s", "1h"])
def test_authn_and_authz_wait_on_every_path(binary, tmp_path, other, has_users, cache):
    other.respond = directory = Directory()
    directory.denied = {"/may/bob/put", "/may/bob/auth_enable"}
    with member_with(tmp_path, other, INTROSPECTION, ["authn", "authz"], options='cache = "%s"' % cache, flags=FLAGS) as member:
        if has_users:
            add_role(switch_on(member.client()), "shop", (BOTH, b"/shop/", b"/shop0"))
        ann, bob = ["--auth-jwt-token", "token-of-ann"], ["--auth-jwt-token", "token-of-bob"]
        assert moonctl(member, *ann, "auth", "can-i", "write", "/shop/a").stdout.strip() == "yes"
        assert moonctl(member, *bob, "auth", "can-i", "write", "/shop/a", check=False).stdout.startswith("no")
        assert [moonctl(member, *who, "plugin", "errors", check=False).returncode == 0 for who in (ann, bob)] == [not has_users, False]
        moonctl(member, "--user", "token:token-of-ann", "put", "/shop/a", "1")
        moonctl(member, *ann, "lock", "/shop/lock", "true")
        client = member.client()
        put = lambda token: client.call("KV.Put", key=b"/shop/a", metadata=bearing(token))
        put("token-of-ann")
        assert [failure(put, token)[0] for token in ("token-of-bob", "unknown")] == ["PERMISSION_DENIED", "UNAUTHENTICATED"]
        assert "token-of" not in member.log_text()


@pytest.mark.parametrize("has_users", [False, True], ids=["plugins alone", "with users"])
def test_a_provider_that_is_down_does_not_make_a_credential_invalid(binary, tmp_path, other, has_users):
    other.respond = Directory()
    with member_with(tmp_path, other, INTROSPECTION, ["authn", "authz"], options='cache = "0s"', flags=FLAGS) as member:
        if has_users:
            add_role(switch_on(member.client()), "shop", (BOTH, b"/shop/", b"/shop0"))

        def codes(token):
            return [failure(member.client(metadata=bearing(token)).put, b"/shop/a")[0],
                    failure(member.client().call, "Auth.Authenticate", name="token", password=token)[0]]

        assert codes("unknown") == ["UNAUTHENTICATED", "INVALID_ARGUMENT"]
        other.respond = lambda call: (503, b"")
        assert codes("token-of-ann") == ["UNAVAILABLE", "INVALID_ARGUMENT"]
        with member.client(metadata=ANN).watch() as stream:
            stream.create(b"/shop/a")
            assert stream.ended() == ("UNAVAILABLE", "moonraft: the system that checks credentials does not respond; try again")


def test_a_watch_survives_its_review_until_the_provider_says_no(binary, tmp_path, other):
    other.respond = directory = Directory()
    with member_with(tmp_path, other, INTROSPECTION, ["authn", "authz"], options='cache = "0s"') as member:
        client = member.client(metadata=bearing("token-of-ann"))
        with client.watch() as stream:
            stream.open(b"/a")
            eventually(lambda: sum(call.path == "/may/ann/watch" for call in other.calls) >= 2)
            client.put(b"/a")
            assert len(stream.events(1)) == 1
            directory.denied.add("/may/ann/watch")
            assert "permission denied" in stream.next(timeout=30).cancel_reason


ANN = bearing("token-of-ann")


def test_a_long_first_message_of_a_stream_waits_for_authn(binary, tmp_path, other):
    other.respond = Directory()
    with member_with(tmp_path, other, INTROSPECTION, ["authn", "authz"], options='cache = "0s"') as member:
        with member.client(metadata=ANN).watch() as stream:
            stream.create(b"/a" * 5000, watch_id=1)
            stream.create(b"/b", watch_id=2)
            assert [(reply.watch_id, reply.canceled) for reply in (stream.next(), stream.next())] == [(1, False), (2, False)]
        lease = member.client(metadata=ANN).call("Lease.LeaseGrant", TTL=60).ID
        member.client(metadata=ANN).call("Election.Campaign", name=b"/e", lease=lease, value=b"x" * 10000)
        with member.client(metadata=bearing("unknown")).watch() as stream:
            stream.create(b"/a" * 5000)
            assert stream.ended()[0] == "UNAUTHENTICATED"


def test_an_administrator_gets_the_details_although_the_provider_must_be_asked(binary, tmp_path, other):
    other.respond = directory = Directory()
    directory.denied = {"/may/bob/auth_enable"}
    with member_with(tmp_path, other, INTROSPECTION, ["authn", "authz"], options='cache = "0s"',
                     more='[[plugin]]\nname = "audit-log"\nfailure.audit = "closed"') as member:
        member.client(metadata=ANN).put(b"/a")
        for user, is_administrator in (("ann", True), ("bob", False)):
            login = ["--auth-jwt-token", "token-of-" + user]
            assert ("decisions" in moonctl(member, *login, "put", "/a", "1", "--dry-run", "-w", "json").stdout) == is_administrator
            assert ("ann" in moonctl(member, *login, "history", "/a").stdout) == is_administrator


def test_a_token_that_a_provider_checks_needs_no_quorum(binary, tmp_path, other):
    other.respond = Directory()
    plugins = Plugins(tmp_path / "pushed")
    package = plugins.write("ask", ["authn", "authz"], INTROSPECTION, 'providers = ["other"]')
    replace(tmp_path / "bindings.toml", '[[plugin]]\nname = "ask"\nproviders.other = { url = "%s", cache = "0s" }' % other.url)
    with Cluster(tmp_path, 2, CLUSTER_FLAGS) as cluster:
        [left] = cluster.start().followers()
        for command in (["push", package, "--bindings", tmp_path / "bindings.toml"], ["activate"]):
            run([moonctl_binary(), "--endpoints", left.address, "plugin", *command], timeout=60)
        cluster.leader().kill()
        Client(left.address, ANN).range(b"/a", serializable=True)
        assert failure(Client(left.address, bearing("unknown")).range, b"/a", serializable=True)[0] == "UNAUTHENTICATED"


@pytest.mark.long
def test_the_reviews_of_many_streams_do_not_stay_in_step_after_a_reload(binary, tmp_path, other):
    times = []
    other.respond = lambda call: times.append(time.monotonic()) or allow(call)
    lua = 'return { authz = function(req) if req.rpc == "watch" then provider.get("other", { req.key }) end end }'
    with member_with(tmp_path, other, lua, ["authz"], options='cache = "0s"') as member:
        client = member.client()
        streams = [client.watch() for _ in range(30)]
        for number, stream in enumerate(streams):
            stream.open(b"/%d" % number)
        eventually(lambda: len(times) >= 2 * len(streams))
        reload(member)
        eventually(lambda: len(times) >= 4 * len(streams), 30)
        assert times[4 * len(streams) - 1] - times[3 * len(streams)] > 1.5
        for stream in streams:
            stream.close()
