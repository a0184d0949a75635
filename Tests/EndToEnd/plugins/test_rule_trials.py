"""Rules work in every way of trying a policy without effect, and get the same changes there as from a client."""

import json
import re
import urllib.request

import pytest

from harness import SERVER_BINARY, Server, moonctl_binary, prefix_end, run
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

COUNTER = """rule.validate("/n/", function(change)
  if not change.new then return change.key ~= "/n/kept", "it stays" end
  if not tonumber(change.new.value) then return false, "not a number" end
  if change.old and tonumber(change.new.value) < (tonumber(change.old.value) or 0) then return false, "it only grows" end
end)"""

OBSERVER = """declare { metrics = { steps_total = { type = "counter", help = "Steps." } } }
rule.observe("/n/", function(change)
  if change.old and change.new then metric.steps_total:inc(change.new.json - change.old.json) end
end)"""

OBSERVER_TEST = """test("counts the steps", function(t)
  local p = t.plugin{ kv = { ["/n/a"] = "1" } }
  p:write{ rpc = "put", key = "/n/a", value = "4" }
  p:write{ rpc = "put", key = "/other", value = "9" }
  t.equal(p:metric("steps_total"), 3)
end)
test("fails on text", function(t)
  t.plugin{ kv = { ["/n/a"] = "1" } }:write{ rpc = "put", key = "/n/a", value = "text" }
end)"""


@pytest.fixture
def plugins(tmp_path):
    made = Plugins(tmp_path)
    made.folder.mkdir(exist_ok=True)
    (made.folder / "counter.lua").write_text(COUNTER)
    (made.folder / "lenient.lua").write_text('rule.validate("/n/", function() end)')
    return made


@pytest.fixture
def start(tmp_path, plugins):
    """start(bindings): a member with a history that the rule `counter` has three objections to."""
    members = []

    def start(bindings):
        member = Server(tmp_path, config=plugins.bind(bindings)).start()
        members.append(member)
        with member.client() as client:
            for key, value in (b"/n/kept", b"1"), (b"/n/a", b"2"), (b"/n/a", b"1"):
                client.put(key, value)
            client.delete(b"/n/", prefix_end(b"/n/"))
            client.put(b"/n/a", b"5")
            client.put(b"/n/text", b"five")
        return member

    yield start
    for member in members:
        member.stop()


def ctl(member, *arguments):
    done = run([moonctl_binary(), "--endpoints", member.address, *arguments], check=False)
    return done.stdout + done.stderr


def test_a_replay_and_the_scans(start, plugins):
    member = start('[[plugin]]\nname = "counter"\nmode = "audit"\n')
    assert re.findall(r"/n/\w+|not a number", ctl(member, "plugin", "scan", "--live")) == ["/n/text", "not a number"]
    member.terminate()
    for verb, expected in ("replay", ["it only grows", "it stays", "not a number"]), ("scan", ["not a number"]):
        text = run([SERVER_BINARY, "plugin", verb, plugins.folder / "counter.lua", member.data]).stdout
        assert re.findall("refused by counter: (.*)", text) == expected


def test_a_dry_run_and_an_evaluation(start):
    member = start('[[plugin]]\nname = "counter"\nmode = "warn"\n')
    assert "it only grows" in ctl(member, "put", "/n/a", "4", "--dry-run")
    assert "counter" not in json.dumps(json.loads(ctl(member, "put", "/n/a", "6", "--dry-run", "-w", "json")).get("warnings"))
    assert ctl(member, "plugin", "eval", 'return kv.get("/n/a").value').strip() == "5"


def test_a_shadow(start):
    member = start('[[plugin]]\nname = "lenient"\n[[plugin]]\nname = "counter"\nshadow_of = "lenient"\n')
    with urllib.request.urlopen(member.url + "/metrics") as page:
        assert 'shadow_differences_total{plugin="counter",hook="admit_validate"} 3\n' in page.read().decode()


def test_the_patterns_of_clients(plugins):
    (plugins.folder / "guard.lua").write_text('rule.validate("/locks/", function(change) return change.new ~= nil, "no deletes" end)')
    assert "no deletes" in run([moonctl_binary(), "plugin", "patterns", plugins.folder / "guard.lua"], check=False).stdout


def test_the_writes_of_a_test_are_observed(plugins):
    (plugins.folder / "steps.lua").write_text(OBSERVER)
    (plugins.folder / "steps_test.lua").write_text(OBSERVER_TEST)
    text = run([moonctl_binary(), "plugin", "test", plugins.folder / "steps.lua"], check=False).stdout
    assert "ok    steps_test.lua: counts the steps" in text and "1 passed, 1 failed" in text
    assert "rule.observe: " in text and "steps.lua:3" in text
