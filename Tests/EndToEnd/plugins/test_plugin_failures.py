"""Every error of a hook, timer or job shows in `plugin errors`, `plugin status`, a metric and doctor, without stored values."""

import json
from urllib.request import urlopen

import pytest

from harness import Server, eventually, moonctl_binary, run
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

VALUE = b"zq7-stored-xk42-wv"
TIMER = 'writes = ["/prod/"]\n[timers.tick]\nevery = "1s"\n'
GUARD = """return { admit_validate = function(req)
  local lock = kv.get("/lock")
  if lock and req.key == "/prod/beat" then return false, "closed by " .. lock.value end
end }"""


@pytest.fixture
def plugins(tmp_path):
    return Plugins(tmp_path)


@pytest.fixture
def start(tmp_path, plugins):
    started = []

    def start(*names):
        bindings = "".join('[[plugin]]\nname = "%s"\norder = %d\n' % (name, order) for order, name in enumerate(names))
        started.append(Server(tmp_path, config=plugins.bind(bindings)).start())
        return started[-1]

    yield start
    for member in started:
        member.stop()


def moonctl(member, *arguments):
    return " ".join(run([moonctl_binary(), *member.ctl_flags, *arguments], check=False, timeout=60).stdout.split())


def errors(member, *arguments):
    return json.loads(moonctl(member, "plugin", "errors", *arguments, "-w", "json"))


def counted(member, plugin, hook):
    """The metric of errors, by reason."""
    start = 'moonraft_plugin_errors_total{plugin="%s",hook="%s",reason="' % (plugin, hook)
    lines = urlopen("http://%s/metrics" % member.address, timeout=30).read().decode().splitlines()
    return {line[len(start):].split('"')[0]: float(line.split()[-1]) for line in lines if line.startswith(start)}


def shown(member, plugin, hook, reason, text):
    """Waits for an error, checks that it is counted and has no stored value, and returns it."""
    found = eventually(lambda: [each for each in errors(member) if (each["plugin"], each["hook"]) == (plugin, hook)], 30)[-1]
    assert found["error"].startswith(reason + ": ") and text in found["error"]
    assert list(counted(member, plugin, hook)) == [reason]
    listed = json.load(urlopen("http://%s/plugins" % member.address, timeout=30))
    assert next(each["errors"] for each in listed if each["id"] == plugin) > 0
    assert VALUE[:10].decode() not in json.dumps([found, listed])
    return found


def test_a_timer_whose_write_is_rejected(plugins, start):
    plugins.write("guard", ["admit_validate"], GUARD, 'capabilities = ["kv.read"]')
    plugins.write("beat", [], 'return { timers = { tick = function() kv.put("/prod/beat", "1") end } }', TIMER)
    member = start("guard", "beat")
    with member.client() as client:
        client.put(b"/lock", VALUE)
        found = shown(member, "beat", "timer", "step", "plugin guard: closed by <value>")
        assert found["subject"] == "beat/tick" and errors(member, found["id"]) == [found]
        assert "plugin guard: closed by <value>" in moonctl(member, "plugin", "status")
        assert not counted(member, "guard", "admit_validate") and VALUE.decode() not in member.log_text()
        eventually(lambda: "The plugin beat has failed" in moonctl(member, "doctor"), 60, 0.5)
        client.delete(b"/lock")
        eventually(lambda: "It fails" not in moonctl(member, "plugin", "status"), 70, 0.5)


def test_a_job_whose_write_is_rejected(plugins, start):
    plugins.write("guard", ["admit_validate"], 'return { admit_validate = function() return false, "closed" end }')
    plugins.write("once", [], 'return { jobs = { fill = function() kv.put("/prod/a", "1") end } }', 'writes = ["/prod/"]\n[jobs.fill]\n')
    member = start("guard", "once")
    assert "It fails: plugin guard: closed" in moonctl(member, "plugin", "run", "once/fill")
    assert shown(member, "once", "job", "step", "plugin guard: closed")["subject"] == "once/fill"


def test_an_error_in_a_timer_counts_once(plugins, start):
    plugins.write("beat", [], 'return { timers = { tick = function() error("broken") end } }', TIMER)
    member = start("beat")
    eventually(lambda: "It fails" in moonctl(member, "plugin", "status"), 30)
    assert shown(member, "beat", "timer", "lua", "broken")["traceback"]


@pytest.mark.parametrize("hook, body", [
    ("on_event", 'for _, event in ipairs(arg) do if event.type == "put" then error("broken " .. event.value) end end'),
    ("audit", 'error("broken")'), ("metrics_collect", 'error("broken")'), ("health", 'error("broken")')])
def test_a_hook_that_no_request_waits_for(plugins, start, hook, body):
    plugins.write("aside", [hook], "return { %s = function(arg) %s end }" % (hook, body), 'failure.audit = "open"' * (hook == "audit"))
    member = start("aside")
    with member.client() as client:
        for _ in range(2):
            client.put(b"/a", VALUE)
    eventually(lambda: counted(member, "aside", hook).get("lua", 0) > 1, 30)
    assert shown(member, "aside", hook, "lua", "broken")["traceback"]
    assert len(errors(member)) == 1, "a repeated error is listed once"


@pytest.mark.parametrize("body, reason, text", [('error("broken")', "lua", "broken"), ("return { user = 5 }", "result", "user must be")])
def test_authn(plugins, start, body, reason, text):
    plugins.write("door", ["authn"], """return { authn = function()
      if store.incr("calls") == 1 then %s end
      return { user = "root", roles = { "root" } }
    end }""" % body, 'capabilities = ["store"]')
    member = start("door")
    token = ["--auth-jwt-token", "a-token"]
    moonctl(member, *token, "get", "/a")
    [found] = errors(member, *token)
    assert found["hook"] == "authn" and found["error"].startswith(reason + ": ") and text in found["error"]
    assert counted(member, "door", "authn") == {reason: 1}


def test_a_format(plugins, start):
    plugins.write("feed", ["init", "on_event"], """
      local function encode(records) error("broken " .. records[1].json) end
      return { init = function() sink.open{ url = "http://127.0.0.1:1/", format = { encode = encode } }:changes{ values = true } end,
        on_event = hook.changes }""", 'capabilities = ["network"]')
    member = start("feed")
    with member.client() as client:
        client.put(b"/a", VALUE)
    assert shown(member, "feed", "format", "lua", "broken")["subject"] == "feed/webhook"


def test_a_vm_that_cannot_be_rebuilt(plugins, start):
    plugins.write("spent", ["init", "on_event"], """return {
      init = function() if store.get("spent") then error("no second start") end end,
      on_event = function(events)
        if events[#events].type == "put" then store.set("spent", "1") while true do end end
      end }""", 'capabilities = ["store"]')
    member = start("spent")
    with member.client() as client:
        client.put(b"/a")
    eventually(lambda: "no second start" in moonctl(member, "plugin", "errors"), 30)
    assert counted(member, "spent", "on_event")["lua"] > 0
