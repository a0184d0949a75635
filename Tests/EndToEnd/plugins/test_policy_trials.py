"""A policy can be tried before it decides: over an audit trail, over the history and the keys of a node, as a warning, and in
the shadow of the active version.

Method: small plugins on one member; `moonraft plugin replay` and `scan` on what the member left; moonctl and etcdctl as
users run them.
"""

import json
import re
import urllib.request

import pytest

from gateway import ask, b64
from harness import (ETCDCTL_35, ROOT, SERVER_BINARY, Server, delete_op, eventually, moonctl_binary, put_op,
                     run)
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

SMALL = """
return { admit_validate = function(req, id)
  for _, op in req:ops() do
    if op.kind == "put" and #op.value > %d then return false, "larger than %d bytes" end
  end
end }
"""

UNIQUE = """
return { admit_validate = function(req)
  if req.kind ~= "put" then return end
  for _, kv in ipairs(kv.range{ prefix = "/names/" }) do
    if kv.value == req.value and kv.key ~= req.key then return false, "the name is taken" end
  end
end }
"""

HINT = """
return { admit_validate = function(req) if req.key == "/warn/hint" then req:warn("Gr\u00f6\u00dfe 100%\\nplease") end end }
"""

ROOM = """
return { admit_validate = function(req)
  req:require{ prefix = "/room/", max_keys = 1, text = "Gr\u00f6\u00dfe 100%\\nplease" }
end }
"""

BINDINGS = """
[[plugin]]
name = "small"
mode = "%s"

[[plugin]]
name = "small"
id = "smaller"
path = "%s"
shadow_of = "small"

[[plugin]]
name = "hint"
order = 5

[[plugin]]
name = "room"
mode = "warn"
order = 6
match = { prefixes = ["/room/"] }

[[plugin]]
name = "audit-log"
path = "%s"
[plugin.config]
rules = [ { level = "full" } ]
"""


def trial(verb, *arguments, check=True):
    return run([SERVER_BINARY, "plugin", verb, *arguments], check=check)


@pytest.fixture(scope="module")
def plugins(tmp_path_factory, binary):
    made = Plugins(tmp_path_factory.mktemp("tried"))
    made.write("small", ["admit_validate"], SMALL % (8, 8))
    made.write("hint", ["admit_validate"], HINT)
    made.write("room", ["admit_validate"], ROOM)
    made.unique = made.write("unique", ["admit_validate"], UNIQUE, 'capabilities = ["kv.read"]\n')
    made.next = Plugins(tmp_path_factory.mktemp("next")).write("small", ["admit_validate"], SMALL % (4, 4))
    made.bind(BINDINGS % ("warn", made.next, ROOT / "plugins/audit-log"))
    return made


@pytest.fixture(scope="module")
def server(plugins, tmp_path_factory):
    member = Server(tmp_path_factory.mktemp("node"), config=plugins.config).start()
    yield member
    member.stop()


def test_warnings_reach_the_user(server, client):
    moonctl = [moonctl_binary(), "--endpoints", server.address]
    assert run([*moonctl, "put", "/warn/a", "short"]).stderr == ""
    done = run([*moonctl, "put", "/warn/a", "much longer"])
    assert (done.stdout, done.stderr) == ("OK\n", "Warning: plugin small: larger than 8 bytes\n")
    # Go clients fail a call whose trailers have a line break.
    assert run([*moonctl, "put", "/warn/hint", "v"]).stderr == "Warning: plugin hint: Gr\u00f6\u00dfe 100%\nplease\n"
    assert run([ETCDCTL_35, "--endpoints", server.address, "put", "/warn/hint", "v"]).stdout == "OK\n"
    # Cluster API and k3s take a member with an error in its status for sick.
    assert "errors" not in json.loads(run([*moonctl, "endpoint", "status", "-w", "json"]).stdout)[0]["Status"]
    assert "plugin small warns: larger than 8 bytes" in run([*moonctl, "plugin", "status"]).stdout


def test_conditions_warn_too(server, client):
    """They are evaluated when the write is applied, so a client that fails on the warning would not know of its write."""
    client.put(b"/room/a")
    moonctl = [moonctl_binary(), "--endpoints", server.address]
    assert run([*moonctl, "put", "/room/b", "v"]).stderr == "Warning: plugin room: Gr\u00f6\u00dfe 100%\nplease\n"
    assert run([ETCDCTL_35, "--endpoints", server.address, "put", "/room/c", "v"]).stdout == "OK\n"
    _, _, headers = ask(server, "/v3/kv/put", {"key": b64("/room/d")})
    assert headers["Grpc-Trailer-moonraft-plugin-warning"] == "room: Gr%C3%B6%C3%9Fe 100%25%0Aplease"
    assert "plugin room warns: Gr" in run([*moonctl, "plugin", "status"]).stdout


def test_the_shadow_is_compared(server, client):
    def differences():
        page = urllib.request.urlopen(server.url + "/metrics", timeout=5).read().decode()
        return int(re.search(r'^moonraft_plugin_shadow_differences_total{plugin="smaller",hook="admit_validate"} (\d+)',
                             page, re.M)[1])
    before = differences()
    client.put(b"/shadow/a", b"1234")
    client.put(b"/shadow/a", b"12345")
    client.txn(success=[put_op(b"/shadow/a", b"too long for both")])
    assert differences() == before + 1
    line = eventually(lambda: [line for line in server.log_text().splitlines()
                               if "decision differs" in line and "/shadow/a" in line])[-1]
    assert "small accepts, smaller rejects (larger than 4 bytes)" in line


def test_replay_and_scan(server, client, plugins, tmp_path):
    """What the member left is evaluated as if the policy had been active."""
    for key, value in (("a", "ann"), ("b", "bob"), ("c", "ann"), ("d", "a long name"), ("d", "dan")):
        client.put(b"/names/%s" % key.encode(), value.encode())
    client.delete(b"/names/c")
    client.put(b"/warn/a", b"much longer")
    client.put(b"/shadow/a", b"too long for both")
    run([moonctl_binary(), "--endpoints", server.address, "snapshot", "save", tmp_path / "backup.db"])
    text = trial("scan", plugins.next, tmp_path / "backup.db", "--show=0").stdout
    assert 'put "/shadow/a": refused by small: larger than 4 bytes' in text and "/names/" not in text
    # A running node's data directory is locked.
    busy = trial("scan", plugins.next, server.data, check=False)
    assert busy.returncode == 1 and "is using this data directory; stop the node, or name a backup" in busy.stderr

    server.terminate()
    audit = sorted((server.data / "sinks").rglob("*.jsonl"))
    for sources in ([server.data], [tmp_path / "backup.db"], [*audit, server.data]):
        # When /names/c was written, /names/a had the same value. Now both would pass.
        text = trial("replay", plugins.unique, *sources).stdout
        assert re.search(r'put "/names/c": refused by unique: the name is taken\n', text), text
        assert "1 would be refused" in text
    text = trial("replay", plugins.next, *audit, "--json", "--show=0").stdout
    findings = [json.loads(line) for line in text.splitlines()]
    assert {"/names/d", "/warn/a", "/shadow/a"} == {key for found in findings[:-1] for key in found["keys"]}
    assert findings[-1]["refused"] == len(findings) - 1
    assert trial("replay", plugins.unique, *audit, "--exit-code").returncode == 0
    assert trial("replay", plugins.next, *audit, "--exit-code", check=False).returncode == 2
    server.start()


STEPS = """
return { admit_validate = function(req)
  local op = req:op(1)
  local old = kv.get(op.key)
  return false, ("%s of %d, now %s of %d"):format(
    op.kind, kv.revision(), old and old.value or "nothing", old and old.mod_revision or 0)
end }
"""


def test_each_write_meets_the_state_before_it(plugins, tmp_path):
    """The history begins at the last compaction. Older keys are there, but are not evaluated."""
    steps = plugins.write("steps", ["admit_validate"], STEPS, 'capabilities = ["kv.read"]\n')
    member = Server(tmp_path).start()
    try:
        with member.client() as client:
            client.put(b"a", b"1")
            client.put(b"b", b"2")
            client.compact(client.delete(b"b").header.revision)
            client.put(b"a", b"3")
            client.txn(success=[delete_op(b"a"), put_op(b"b", b"4")])
            client.put(b"b", b"5")
            client.delete(b"b")
    finally:
        member.stop()
    text = trial("replay", steps, member.data).stdout
    assert [line.split("refused by steps: ")[1] for line in text.splitlines()[:4]] == [
        "put of 4, now 1 of 2", "delete_range of 5, now 3 of 5", "put of 6, now 4 of 6", "delete_range of 7, now 5 of 7"]
    assert text.splitlines()[4].startswith("4 requests: 4 would be refused")


def test_wrong_calls_say_what_is_missing(plugins, tmp_path):
    for arguments, part in (((), "needs the file or directory of a plugin"), ((plugins.next, tmp_path / "none"), "cannot open"),
                            ((plugins.next, tmp_path), "contains no member"),
                            ((plugins.next, tmp_path, "--show=x"), "'x' is invalid for '--show")):
        done = trial("replay", *arguments, check=False)
        assert done.returncode == 1 and part in done.stderr, done.stderr


PUT = {"id": "a", "stage": "completed", "time": "2026-01-01T00:00:00.000000Z", "rpc": "put", "code": 0,
       "ops": [{"kind": "put", "key": "/room/a", "value": "v"}]}


def test_replay_names_its_binding_and_an_empty_store(plugins, tmp_path):
    audit, bindings, room = tmp_path / "audit.jsonl", tmp_path / "plugins.toml", plugins.folder / "room"
    audit.write_text(json.dumps(PUT) + "\n")
    bindings.write_text('[[plugin]]\nname = "room"\nid = "hall"\n')
    notes = trial("replay", room, audit, "--config", bindings).stderr
    assert 'with the binding "hall" at %s:1' % bindings in notes and "the store, which is empty here" in notes
    notes = trial("replay", plugins.next, audit, "--config", bindings).stderr
    assert "plugins.toml does not bind this plugin, so it runs with its defaults" in notes and "empty" not in notes


def test_audit_query_takes_a_member(tmp_path, binary):
    config = ""
    for number in (1, 2):
        directory = tmp_path / ("n%d" % number)
        (directory / "sinks").mkdir(parents=True)
        (directory / "sinks/audit.jsonl").write_text(json.dumps({**PUT, "id": directory.name}, separators=(",", ":")) + "\n")
        config += ('[[cluster.member]]\nname = "%s"\ndata-dir = "%s"\npeer-urls = ["http://127.0.0.1:%d380"]\n'
                   'client-urls = ["http://127.0.0.1:%d379"]\n' % (directory.name, directory, number, number))
    (tmp_path / "cluster.toml").write_text(config)
    found = run([SERVER_BINARY, "audit", "query", "--config", tmp_path / "cluster.toml", "--member", "n2"]).stdout
    assert "[id n2]" in found and "[id n1]" not in found
    assert "[id n1]" in run([SERVER_BINARY, "audit", "query", "--prefix=", tmp_path / "n1/sinks"]).stdout
