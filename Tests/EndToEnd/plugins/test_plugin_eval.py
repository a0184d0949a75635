"""`moonctl plugin eval` reads the keys of a running member for its administrators, and leaves a record of the code.

Method: one member with the bundled audit plugin. EvaluationTests has the sandbox and the limits.
"""

import json
import subprocess

import pytest

from accounts import FLAGS, add_user, password, switch_on
from harness import Server, eventually, moonctl_binary, run
from plugin_files import Plugins, without_tests

pytestmark = pytest.mark.moonraft


@pytest.fixture
def member(tmp_path):
    audit = without_tests("audit-log", tmp_path)
    config = Plugins(tmp_path).bind('secret-prefixes = ["/secrets/"]\n[[plugin]]\nname = "audit-log"\npath = "%s"\n' % audit)
    server = Server(tmp_path, flags=FLAGS, config=config).start()
    yield server
    server.stop()


def command(member, *arguments):
    return [moonctl_binary(), *member.ctl_flags, *arguments]


def evaluate(member, *arguments, **options):
    return run(command(member, "plugin", "eval", *arguments), check=False, **options)


def records(member, count, *flags):
    def found():
        lines = run(command(member, "audit", "--rpc=plugin_eval", "-w", "json", *flags)).stdout.splitlines()
        return len(lines) == count and [json.loads(line) for line in lines]
    return eventually(found)


def test_it_reads_keys_but_no_secret_values_and_writes_nothing(member):
    client = member.client()
    client.put(b"/secrets/a", b"hunter2")
    revision = client.put(b"/a", b'{"ports": [80, 443]}').header.revision
    assert evaluate(member, 'json.decode(kv.get("/a").value)').stdout == "{ ports = { 80, 443 } }\n"
    done = evaluate(member, stdin='for pair in kv.pairs{ prefix = "/s" } do print(pair.key, pair.value) end\nkv.put("/b", "")')
    assert (done.returncode, done.stdout) == (1, "/secrets/a\tnil\n") and "eval:2:" in done.stderr
    response = json.loads(evaluate(member, "-w", "json", "print(1) return 2").stdout)
    assert (response["output"], response["result"], response["header"]["revision"]) == ("1\n", "2", revision)


def test_a_member_without_plugins_runs_it_too(tmp_path):
    server = Server(tmp_path).start()
    try:
        assert evaluate(server, "kv.revision()").stdout == "1\n"
    finally:
        server.stop()


def test_only_administrators_may_use_it_and_each_attempt_is_recorded(member):
    add_user(switch_on(member.client()), "ann", ("READWRITE", b"\0", b"\0"))
    root = "--user=root:" + password("root")
    assert "permission denied" in evaluate(member, "--user=ann:" + password("ann"), "1").stderr
    assert evaluate(member, root, "2").stdout == "2\n"
    assert evaluate(member, root, "error(3)").returncode == 1
    assert [(r["user"], r["name"], r["allowed"], r.get("details")) for r in records(member, 3, root)] == [
        ("ann", "1", False, None), ("root", "2", True, None), ("root", "error(3)", True, {"failed": True})]


def test_padding_does_not_hide_the_end_of_the_code_from_the_audit(member):
    end = "]] return 'é'"
    code = "--[[" + "\x01" * (8192 - 4 - len(end.encode())) + end
    assert evaluate(member, stdin=code).stdout == "é\n"
    assert "".join(records(member, 1)[0]["details"]["source"]) == code
    assert "more than 8192 bytes" in evaluate(member, stdin=code + " ").stderr


def test_an_endless_loop_stops_no_client_and_only_one_runs_at_a_time(member):
    client = member.client()
    # Each turn takes long and costs few instructions, so the loop lasts for its whole budget of time.
    endless = "local text = ('x'):rep(1 << 20) while true do local _ = text .. text end"
    loops = [subprocess.Popen(command(member, "plugin", "eval", endless), stderr=subprocess.PIPE, text=True) for _ in range(2)]
    eventually(lambda: any(loop.poll() is not None for loop in loops))
    assert client.put(b"/a", b"v") and any(loop.poll() is None for loop in loops)
    errors = " ".join(loop.communicate()[1] for loop in loops)
    assert "busy with another evaluation" in errors and "the time budget is spent" in errors
    assert evaluate(member, "1").stdout == "1\n"
