"""From a rejected request to its record: the client's error names it, `moonraft audit query` finds it, on one member and on
three. And what audit files must never have, and when a write must not happen.

Method: etcdctl and python clients against members with the bundled plugin `audit-log` and a small policy; the files are
read from outside, with the command line and as bytes.
"""

import contextlib
import itertools
import json
import re
import shutil
import time

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS
from harness import ETCDCTL_35, ROOT, SERVER_BINARY, Server, compare, delete_op, eventually, failure, put_op, refused, run, txn_op
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

#: Rejects by a value, with the value in its text; writes a feed as well as it can.
POLICY = """
local out
return {
  init = function() out = sink.open{ path = "feed.jsonl" } end,
  authz = function(req) return #req == 0 or req:op(1).key:find("^/closed/") == nil, "closed" end,
  admit_validate = function(req)
    for _, op in req:ops() do
      if op.kind == "put" and op.value:find("^bad") then return false, "no such value: " .. op.value end
    end
  end,
  on_event = function(batch)
    for _, event in ipairs(batch) do
      if event.key then
        local now = kv.get(event.key)
        out:write(json.encode{ key = event.key, value = event.value, now = now and now.value })
      end
    end
  end,
}
"""
HOOKS = ["init", "authz", "admit_validate", "on_event"]
CAPABILITIES = 'capabilities = ["file.append", "kv.read"]\n'


def bind(plugins, settings="", audit=""):
    """Binds the policy and `audit-log`; `settings` goes to [plugins], `audit` to the plugin's configuration."""
    plugins.write("policy", HOOKS, POLICY, CAPABILITIES)
    shutil.copytree(ROOT / "plugins/audit-log", plugins.folder / "audit-log", dirs_exist_ok=True)
    plugins.config.write_text(
        '[plugins]\nfolder = "%s"\n%s\n[[plugin]]\nname = "policy"\n\n[[plugin]]\nname = "audit-log"\n[plugin.config]\n%s\n'
        % (plugins.folder, settings, audit))
    return plugins.config


def refusal(call, *arguments):
    """The text of a call that must fail, and the id in its trailing metadata."""
    with pytest.raises(grpc.RpcError) as caught:
        call(*arguments)
    return caught.value.details(), dict(caught.value.trailing_metadata()).get("moonraft-request-id")


def query(*arguments, check=True):
    return run([SERVER_BINARY, "audit", "query", *arguments], check=check)


def found(*arguments):
    """The records that a query finds by now; the newest are written within a moment."""
    return [json.loads(line) for line in query("--json", *arguments, check=False).stdout.splitlines()]


def etcdctl(member, *arguments):
    return run([ETCDCTL_35, "--endpoints", member.address, *arguments], env={"ETCDCTL_API": "3"}, check=False)


def test_a_rejection_leads_to_its_record(tmp_path, binary):
    member = Server(tmp_path, config=bind(Plugins(tmp_path))).start()
    with member.client() as client:
        sinks = member.data / "sinks"
        # What etcdctl prints is enough to find the record.
        error = etcdctl(member, "put", "/a", "bad idea").stderr
        id = re.search(r"plugin policy: no such value: <value> (\[id \S+\])", error).group(1)
        eventually(lambda: len(found("--id", id, sinks)) == 2)
        text = query("--id", id, sinks).stdout
        assert re.search(r"result +refused, InvalidArgument: plugin policy: no such value", text), text
        assert "put /a (8 bytes)" in text and "policy  admit_validate  deny" in text and "bad idea" not in text
        # Clients compare etcd's texts, so they stay; the id is beside them.
        text, id = refusal(client.put, b"/closed/a", b"v")
        assert text == "etcdserver: permission denied" and id
        record = eventually(lambda: found("--id", id, sinks))[0]
        assert record["ops"][0]["key"] == "/closed/a" and record["allowed"] is False
        assert [p["text"] for p in record["plugins"] if p["verdict"] == "deny"] == ["closed"]
        # Other errors keep their texts, too.
        assert refusal(client.put, b"", b"v")[0] == "etcdserver: key is not provided"
        # "Why was this rejected an hour ago?"
        client.put(b"/a", b"good")
        eventually(lambda: len(found("--prefix", "/a", "--config", member.config, "--data-dir", member.data)) == 4)
        lines = query("--refused", "--since", "1h", "--prefix", "/", sinks).stdout.splitlines()
        assert [line.split("  ")[1] for line in lines] == ["refused"] * 2, lines
        nothing = query("--until", "1h", sinks, check=False)
        assert nothing.returncode == 1 and "no record fits" in nothing.stderr
        member.stop()


@pytest.fixture
def members(tmp_path, binary):
    with Cluster(tmp_path, 3, FLAGS, token="audit") as made:
        for member in made.list():
            member.flags = ["--config", str(bind(
                Plugins(member.directory), 'secret-prefixes = ["/secrets/"]', 'level = "full"'))]
        yield made.start()


def test_the_id_names_the_member(members):
    ids = {}
    for member in members.list():
        text, id = refusal(member.client.put, b"/" + member.name.encode(), b"bad")
        assert text.endswith("[id %s]" % id) and id.startswith(member.name + "/")
        ids[member.name] = id
    directories = [member.data / "sinks" for member in members.list()]
    eventually(lambda: len(found("--refused", *directories)) == 6)
    for name, id in ids.items():
        assert {record["ops"][0]["key"] for record in found("--id", id, *directories)} == {"/" + name}
    elsewhere = query("--id", ids["m2"], directories[0], check=False)
    assert elsewhere.returncode == 1 and "the files of the member m2 have it" in elsewhere.stderr
    # The requests of which an election consists have ids, too.
    text, id = refusal(lambda: members.list()[0].client.call("Election.Campaign", name=b"e", value=b"bad"))
    assert text.endswith("[id %s]" % id)


SECRETS = [b"hunter2", b"correct horse battery", b"bad: s3cr3t-refused", b"only-compared-t0ken", b"in-a-n3sted-txn",
           b"with-l3ase"]


def test_no_secret_value_is_in_any_file(members):
    """All members write everything they may, at the level `full`; the policy puts values into texts and into a feed."""
    first, second, third = (member.client for member in members.list())
    short, long, bad, compared, nested, leased = SECRETS
    first.put(b"/secrets/a", short)
    second.put(b"/secrets/a", long, prev_kv=True)
    assert third.get(b"/secrets/a").value == long
    with refused("INVALID_ARGUMENT", "plugin policy: no such value: <value>"):
        second.put(b"/secrets/a", bad)
    is_equal = [compare(b"/secrets/a", "VALUE", "EQUAL", compared), compare(b"/", "VALUE", "EQUAL", compared, b"0")]
    third.txn(is_equal, [put_op(b"/a", b"v")], [txn_op((), [put_op(b"/secrets/b", nested)]), put_op(b"/open", b"not-hidden")])
    lease = first.grant(60).ID
    first.put(b"/secrets/c", leased, lease=lease)
    second.revoke(lease)
    second.txn((), [delete_op(b"/secrets/", b"/secrets0", prev_kv=True), put_op(b"/last", b"done")])
    for member in members.list():
        eventually(lambda: "/last" in (member.data / "sinks/feed.jsonl").read_text())
        assert member.terminate() == 0
        written = {path.name: path.read_bytes() for path in (member.data / "sinks").rglob("*") if path.is_file()}
        written["log"] = member.log_path.read_bytes()
        assert b"not-hidden" in written["feed.jsonl"] and b"/secrets/b" in written["feed.jsonl"]
        for name, content in written.items():
            assert not [secret for secret in SECRETS if secret in content], (member.name, name)
    everything = b"".join(path.read_bytes() for path in members.directory.rglob("audit.jsonl"))
    assert b"not-hidden" in everything and everything.count(b"/secrets/") >= 10


REQUIRED = '[plugin.failure]\naudit = "closed"\n'


def test_no_write_without_a_record(tmp_path, binary):
    plugins = Plugins(tmp_path)
    second = '\n[[plugin]]\nname = "audit-log"\nid = "copy"\norder = 901\n[plugin.config]\npath = "copy/b.jsonl"\nmax_bytes = "4KiB"\n'
    config = bind(plugins, 'audit-rule = "any"', 'max_bytes = "4KiB"\n')
    run([SERVER_BINARY, "check", "--config", config], check=False)
    checked = run([SERVER_BINARY, "check", "--config", config], check=False)
    assert checked.returncode != 0 and "every write would be rejected" in checked.stderr
    config.write_text(config.read_text() + REQUIRED + second + REQUIRED)
    member = Server(tmp_path, config=config).start()
    sinks = member.data / "sinks"

    def fill(client):
        """Enough writes for a new file, which cannot be made where a file blocks the directory."""
        return {failure_or_ok(client, b"/fill", b"x") for _ in range(40)}

    def block(name):
        """The member may create the directory again in between."""
        for attempt in itertools.count():
            (sinks / name).rename(tmp_path / ("%s-%d" % (name, attempt)))
            with contextlib.suppress(FileExistsError):
                return (sinks / name).touch(exist_ok=False)

    with member.client() as client:
        assert fill(client) == {"OK"}
        block("audit")
        assert fill(client) == {"OK"}, "the other file has every record"
        block("copy")
        assert "FAILED_PRECONDITION" in fill(client)
        code, text = failure(client.put, b"/never", b"written")
        assert code == "FAILED_PRECONDITION" and text.endswith("the audit record cannot be written")
        assert client.get(b"/never") is None if reads(client) else True
        (sinks / "copy").unlink()
        eventually(lambda: failure_or_ok(client, b"/again", b"v") == "OK")
    member.stop()


def failure_or_ok(client, key, value):
    try:
        client.put(key, value)
        return "OK"
    except grpc.RpcError as error:
        return error.code().name


def reads(client):
    """Reads need a record as well, if the plugin is bound to them."""
    try:
        client.get(b"/never")
        return True
    except grpc.RpcError:
        return False


def test_checkpoints_are_signed(tmp_path, binary):
    private, public, other = (tmp_path / name for name in ("sign.pem", "sign.pub", "other.pub"))
    run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", private])
    run(["openssl", "pkey", "-in", private, "-pubout", "-out", public])
    run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", tmp_path / "other.pem"])
    run(["openssl", "pkey", "-in", tmp_path / "other.pem", "-pubout", "-out", other])
    config = bind(Plugins(tmp_path), "", 'max_bytes = "4KiB"\nmax_files = 1000\nsign_key = { file = "%s" }\ncheckpoint = "1s"' % private)
    member = Server(tmp_path, config=config).start()
    path = member.data / "sinks/audit/audit.jsonl"

    def verify(key, file=path):
        return run([SERVER_BINARY, "audit", "verify", "--public-key", key, file], check=False)

    with member.client() as client:
        for number in range(30):
            client.put(b"/k/%d" % number, b"v")
            # Records that wait are written together, into one file however many they are.
            if number % 10 == 9:
                eventually(lambda: len(found("--prefix", "/k/", path.parent)) == 2 * (number + 1), 20)
        eventually(lambda: "signed up to record" in verify(public).stdout, 10)
        member.kill()
    member.start()
    with member.client() as client:
        client.put(b"/after", b"v")
        eventually(lambda: len(found("--prefix", "/after", "--rpc", "put", path.parent)) == 2, 20)
    assert member.terminate() == 0
    done = verify(public)
    assert done.returncode == 0 and re.search(r"records hold, 1 to (\d+)\n(.*\n)*signed up to record \1 at", done.stdout), done
    assert len(list(path.parent.iterdir())) > 3, "rotated files are part of the chain"
    assert "signed with another key" in verify(other).stderr
    forged = tmp_path / "forged.jsonl"
    # A rotation just before a checkpoint can leave each of them alone in its file.
    texts = [file.read_text().splitlines(keepends=True) for file in path.parent.glob("*.jsonl")]
    records = [[line for line in lines if '"checkpoint"' not in line] for lines in texts]
    for some, lines in zip(records, texts):
        if 0 < len(some) < len(lines):
            forged.write_text("".join(some))
            assert verify(public, forged).returncode != 0
