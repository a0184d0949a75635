"""Stored values that are hard to read, hooks that are switched off and series that have ended all show as what they are."""

import json
import urllib.request

import pytest

from harness import ROOT, Server, eventually, failure, moonctl_binary, run
from plugin_files import Plugins, reload

pytestmark = pytest.mark.moonraft

UNIQUE = """[[plugin]]
name = "index"
path = "%s"
config = { kind = "unique", source = "/users/", prefix = "/emails/", by = "email" }
""" % (ROOT / "plugins/index")
INSTANCES = """
return { metrics_collect = function()
  for pair in kv.pairs{ prefix = "/registry/", keys_only = true } do
    metric.instances:inc(1, pair.key:match("^/registry/([^/]*)"))
  end
end }
"""


@pytest.fixture
def member(tmp_path):
    plugins = Plugins(tmp_path)
    made = Server(tmp_path, config=plugins.bind("")).start()
    made.plugins = plugins
    yield made
    made.kill()


def bind(member, text):
    member.plugins.bind(text)
    reload(member)


def moonctl(member, *arguments):
    return " ".join(run([moonctl_binary(), *member.ctl_flags, *arguments], check=False, timeout=60).stdout.split())


def test_values_from_before_an_index_keep_their_unique_field(member):
    client = member.client()
    parts = {"large": json.dumps("x" * 1_500_000), "deep": "[" * 5000 + "]" * 5000, "cut": r'"\ud83d"'}
    for name, part in parts.items():
        client.put(b"/users/" + name.encode(), ('{"other": %s, "email": "%s"}' % (part, name)).encode())
    client.put(b"/users/twin", b'{"email": "cut"}')
    client.put(b"/users/broken", b"{")
    bind(member, UNIQUE)
    eventually(lambda: json.load(urllib.request.urlopen(member.url + "/plugins"))[0]["status"]["derived"][0]["state"] == "ready", 30)
    for name in parts:
        assert "this email is in use" in failure(client.put, b"/users/new", json.dumps({"email": name}).encode())[1]
    assert moonctl(member, "plugin", "verify") == (
        '"/users/broken" the value is not JSON: expected a key at byte 2 "/users/twin" this email is in use '
        '4 keys below "/emails/": 0 differences')
    client.put(b"/users/large", b'{"email": "other"}')
    client.put(b"/users/new", ('{"other": %s, "email": "large"}' % parts["large"]).encode())


def test_verify_fails_until_a_stored_duplicate_is_corrected(member):
    client = member.client()
    for name in (b"ann", b"twin"):
        client.put(b"/users/" + name, b'{"email": "same"}')
    bind(member, UNIQUE)
    verify = [moonctl_binary(), *member.ctl_flags, "plugin", "verify"]
    done = eventually(lambda: "/users/twin" in (result := run(verify, check=False)).stdout and result, 30)
    assert done.returncode == 1 and "Correct or delete them" in done.stderr
    client.put(b"/users/twin", b'{"email": "other"}')
    assert "0 differences" in run(verify).stdout


def test_a_plugin_that_is_switched_off_shows_in_the_log_and_in_doctor(member):
    member.plugins.write("flaky", ["admit_validate"], "return { admit_validate = function() error('broken') end }",
                         'failure.admit_validate = "open"\n')
    bind(member, '[[plugin]]\nname = "flaky"\n')
    client = member.client()
    for _ in range(5):
        client.put(b"/a", b"")
    eventually(lambda: "plugin is switched off after errors" in member.log_text())
    eventually(lambda: "The plugin flaky is switched off after errors" in moonctl(member, "doctor"), 20)


def test_a_gauge_does_not_outlive_its_keys(member):
    member.plugins.write("instances", ["metrics_collect"], INSTANCES,
                         'capabilities = ["kv.read", "metrics"]\nmetrics.instances = { type = "gauge", labels = ["service"] }\n')
    bind(member, '[[plugin]]\nname = "instances"\n')

    def series():
        page = urllib.request.urlopen(member.url + "/metrics", timeout=30).read().decode()
        return [line for line in page.splitlines() if line.startswith("moonraft_instances{")]

    client = member.client()
    client.put(b"/registry/db/1", b"")
    eventually(lambda: series() == ['moonraft_instances{plugin="instances",service="db"} 1'])
    client.call("KV.DeleteRange", key=b"/registry/db/1")
    eventually(lambda: series() == [])
