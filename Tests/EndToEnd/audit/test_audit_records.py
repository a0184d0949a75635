"""The audit says what happened, and nobody can wash it away or cut it.

Method: members with the bundled plugin `audit-log`; clients, `moonctl` and signals cause the records, which are read from
the files, from a webhook, and from Debian's rsyslog.
"""

import itertools
import json
import os
import shutil
import subprocess
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from accounts import FLAGS, add_user, bearing, sign_in, switch_on, token
from cluster import Cluster
from clusters import FLAGS as CLUSTER_FLAGS
from harness import (ROOT, SERVER_BINARY, Server, compare, delete_op, eventually, failure, free_port, moonctl_binary, put_op,
                     range_op, run, txn_op)
from plugin_files import reload, without_tests
from plugin_sets import LIMIT, Shared
from receivers import Webhook

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

REQUIRED_PUTS = '[plugin.failure]\naudit = "closed"\n[plugin.match]\nrpcs = ["put"]\nstages = ["decided"]\n'


def audited(directory, config="", more=""):
    path = directory / "moonraft.toml"
    path.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\n[plugin.config]\n%s\n%s'
                    % (ROOT / "plugins", config, more))
    return Server(directory, flags=FLAGS, config=path)


def records(member, rpc, stage="completed"):
    path = member.data / "sinks/audit/audit.jsonl"
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    return [record for record in map(json.loads, lines) if record["rpc"] == rpc and record["stage"] == stage]


def wait_for(member, rpc, count=1, stage="completed"):
    eventually(lambda: len(records(member, rpc, stage)) >= count, 20)
    return records(member, rpc, stage)


def query(member, *arguments):
    return run([SERVER_BINARY, "audit", "query", *arguments, member.data / "sinks"]).stdout


def paths(record, field="ops"):
    return [op["path"] for op in record.get(field, [])]


@pytest.fixture
def member(tmp_path, binary):
    made = audited(tmp_path).start()
    yield made
    made.stop()


# What happened

def test_the_loser_of_create_if_absent_is_not_shown_as_a_writer(member):
    with member.client() as client:
        for _ in range(2):
            client.txn([compare(b"/leader", "CREATE", "EQUAL", 0)], [put_op(b"/won", b"me")])
            client.put(b"/leader")
    winner, loser = wait_for(member, "txn", 2)
    assert (winner["branch"], paths(winner)) == ("success", ["compare.0", "success.0"])
    assert (loser["branch"], paths(loser), paths(loser, "skipped")) == ("failure", ["compare.0"], ["success.0"])
    first, second = query(member, "--prefix", "/won").splitlines()
    assert "put /won" in first and "put" not in second and "(failure branch)" in second
    assert "put" not in query(member, "--id", loser["id"])


def test_the_audit_of_a_prefix_tells_who_revoked_its_keys_and_nothing_about_other_leases(tmp_path, binary):
    member = audited(tmp_path, more='[plugin.match]\nprefixes = ["/prod/"]\nrpcs = ["delete_range"]\n'
                                    '[plugin.failure]\naudit = "closed"\n').start()
    with member.client() as client:
        for keys in ([], [b"/test/a"], [b"/prod/leader"], [b"/prod/%04d" % number for number in range(1001)]):
            lease = client.grant(600).ID
            for first in range(0, len(keys), 100):
                client.txn((), [put_op(key, lease=lease) for key in keys[first:first + 100]])
            client.revoke(lease)
    for stage in ("decided", "completed"):
        assert [record["ops"] for record in wait_for(member, "lease_revoke", 2, stage)] == [
            [{"kind": "delete_range", "key": "/prod/leader"}],
            [{"kind": "delete_range", "key": "/prod/0000", "range_end": "/prod/1000\0"}]]
    assert "lease_revoke" in query(member, "--prefix", "/prod/leader")
    member.stop()


def test_a_required_audit_does_not_make_the_revocation_of_a_busy_lease_try_again(tmp_path, binary):
    member = audited(tmp_path, more='[plugin.match]\nprefixes = ["/prod/"]\n[plugin.failure]\naudit = "closed"\n').start()
    with member.client() as client, ThreadPoolExecutor(4) as pool:
        lease, numbers = client.grant(600).ID, itertools.count()

        def put_until_revoked():
            for number in numbers:
                client.put(b"/prod/%d" % number, lease=lease)

        for _ in range(4):
            pool.submit(put_until_revoked)
        eventually(lambda: client.prefix(b"/prod/").count > 8)
        client.revoke(lease)
    assert [record["code"] for record in wait_for(member, "lease_revoke")] == [0]
    member.stop()


def test_a_rule_for_deletes_records_a_revoked_key_behind_more_keys_than_a_record_holds(tmp_path, binary):
    member = audited(tmp_path, 'max_record = "4KiB"\nlevel = "none"\nkey_hash = ["/prod/0"]\n'
                               'rules = [{ level = "keys", prefixes = ["/prod/"], rpcs = ["delete_range"] }]').start()
    keys = [b"/prod/0-hashed", *(b"/prod/a%040d" % number for number in range(100)), b"/prod/leader", b"/unaudited"]
    with member.client() as client:
        lease = client.grant(600).ID
        client.txn((), [put_op(key, lease=lease) for key in keys])
        client.revoke(lease)
    shown, hashed = wait_for(member, "lease_revoke")[0]["ops"]
    assert (shown["key"], shown["range_end"]) == (keys[1].decode(), "/prod/leader\0") and "key" not in hashed
    assert "lease_revoke" in query(member, "--prefix", "/prod/leader")
    member.stop()


def test_the_range_of_a_large_lease_names_no_key_that_a_rule_hides(tmp_path, binary):
    member = audited(tmp_path, 'rules = [{ level = "metadata", prefixes = ["/a/", "/z/"] }]').start()
    with member.client() as client:
        for ends in ([b"/a/hidden", b"/z/hidden"], [b"/b/shown", b"/z/hidden"], [b"/a/hidden", b"/y/shown"]):
            lease, keys = client.grant(600).ID, ends + [b"/m/%d" % number for number in range(999)]
            for first in range(0, len(keys), 100):
                client.txn((), [put_op(key, lease=lease) for key in keys[first:first + 100]])
            client.revoke(lease)
    assert [(op["key"], op["range_end"]) for record in wait_for(member, "lease_revoke", 3) for op in record["ops"]] == [
        ("/a/", "/z0"), ("/b/shown", "/z0"), ("/a/", "/y/shown\0")]
    assert "hidden" not in (member.data / "sinks/audit/audit.jsonl").read_text()
    assert query(member, "--prefix", "/m/500").count("lease_revoke") == 3
    member.stop()


def test_a_revocation_that_no_rule_selects_succeeds_without_a_record(tmp_path, binary):
    member = audited(tmp_path, 'level = "none"\nrules = [{ level = "none", prefixes = ["/prod/beat/"] }, '
                               '{ level = "keys", prefixes = ["/prod/"] }]', '[plugin.failure]\naudit = "closed"\n').start()
    with member.client() as client:
        for key in (b"/test/a", b"/prod/beat/a", b"/prod/a"):
            lease = client.grant(600).ID
            client.put(key, lease=lease)
            client.revoke(lease)
    assert [record["ops"][0]["key"] for record in wait_for(member, "lease_revoke", stage="decided")] == ["/prod/a"]
    member.stop()


def test_nested_transactions_reads_and_deletes_say_what_ran(member):
    never = [compare(b"/none", "VERSION", "EQUAL", 5)]
    with member.client() as client:
        lease = client.grant(60).ID
        for key in (b"/a/1", b"/a/2", b"/b", b"/c/1", b"/c/2", b"/c/3"):
            client.put(key, lease=lease)
        inner = txn_op(never, [put_op(b"/x")], [delete_op(b"/a/", b"/a0"), delete_op(b"/none")])
        client.txn((), [range_op(b"/b"), inner], [txn_op(never, [put_op(b"/y")])])
        client.txn(never, [range_op(b"/a")], [range_op(b"/b")])
        client.delete(b"/b")
        client.delete(b"/b")
        client.revoke(lease)
    (revoked,) = wait_for(member, "lease_revoke")
    assert revoked["deleted"] == 3 and [op["key"] for op in revoked["ops"]] == ["/c/1", "/c/2", "/c/3"]
    nested, read = records(member, "txn")
    assert [(op["path"], op.get("deleted")) for op in nested["ops"]] == [
        ("success.0", None), ("success.1.compare.0", None), ("success.1.failure.0", 2), ("success.1.failure.1", 0)]
    assert paths(nested, "skipped") == ["success.1.success.0", "failure.0.compare.0", "failure.0.success.0"]
    assert (nested["deleted"], read["branch"], paths(read)) == (2, "failure", ["compare.0", "failure.0"])
    assert [record["deleted"] for record in records(member, "delete_range")] == [1, 0]


def test_elections_and_the_gateway_say_what_ran_too(member):
    with member.client() as client:
        leader = client.call("Election.Campaign", name=b"e", value=b"v").leader
        for _ in range(2):
            client.call("Election.Resign", leader=leader)
    urllib.request.urlopen(member.url + "/v3/kv/txn", b'{"success":[{"request_delete_range":{"key":"YQ=="}}]}').read()
    assert [(record["branch"], record.get("deleted")) for record in wait_for(member, "txn", 4)] == [
        ("success", None), ("success", 1), ("failure", None), ("success", 0)]


def test_lease_ids_are_the_text_that_moonctl_prints(tmp_path, binary):
    member = audited(tmp_path, 'level = "full"').start()
    lease = run([moonctl_binary(), "--endpoints", member.address, "lease", "grant", "60"]).stdout.split()[1]
    with member.client() as client:
        client.txn([compare(b"/a", "LEASE", "NOT_EQUAL", int(lease, 16))], [put_op(b"/a", lease=int(lease, 16))])
    assert [op["lease"] for op in wait_for(member, "txn")[0]["ops"]] == [lease, lease]
    assert records(member, "lease_grant")[0]["lease"] == lease and "lease " + lease in query(member, "--rpc", "lease_grant")
    member.stop()


def test_failed_logins_are_rejections(member):
    with member.client() as root, member.client() as stranger:
        switch_on(root)
        failure(token, stranger, "root", "guess")
        failure(stranger.call, "KV.Put", key=b"/a", metadata=bearing("made-up.1"))
    assert wait_for(member, "put")[0]["code"] == 16
    login, put = query(member, "--refused").splitlines()
    assert "authenticate root" in login and "put /a" in put and "guess" not in login


def test_a_reload_is_recorded_by_the_outgoing_plugins_too(member):
    text = member.config.read_text()
    member.config.write_text(text + "no_such_key = 1\n")
    assert "not reloaded" in reload(member)
    member.config.write_text(text)
    urllib.request.urlopen(urllib.request.Request(member.url + "/plugins/reload", b"", {"Content-Type": "application/json"}))
    member.config.write_text("plugin = []\n")
    reload(member)
    failed, done = wait_for(member, "plugin_reload", 2)
    assert (failed["name"], failed["code"]) == ("SIGHUP", 9) and "no_such_key" in failed["message"]
    digest = run([SERVER_BINARY, "plugin", "digest", ROOT / "plugins/audit-log"]).stdout.split()[0]
    assert (done["name"], done["code"], done["details"]["bindings"][0]["digest"]) == ("HTTP", 0, digest) and done["peer"]
    last = records(member, "plugin_reload", "decided")[-1]["details"]
    assert last["bindings"] == [] and last["previous_bindings"][0]["digest"] == digest


def test_a_setting_that_changes_by_sighup_is_recorded(member):
    text = member.config.read_text()
    for limit in (None, "5", "'invalid'", "5", "6"):
        member.config.write_text(("limits.max-txn-ops = %s\n" % limit if limit else "") + text)
        reload(member)
    assert [(record["name"], record["details"]["changes"]) for record in wait_for(member, "config_apply", 2)] == [
        ("SIGHUP", "limits.max-txn-ops: 128 -> 5"), ("SIGHUP", "limits.max-txn-ops: 5 -> 6")]


def test_every_change_of_the_shared_set_names_its_user_set_and_digests(tmp_path, binary):
    with Cluster(tmp_path, 3, [*CLUSTER_FLAGS, *FLAGS], token="audited-sets") as cluster:
        shared = Shared(cluster.start(), tmp_path / "pushed")
        asked = cluster.list()[0]
        switch_on(asked.client)

        def ctl(*arguments, check=True):
            return shared.ctl(*arguments, "--user", "root:secret of root", via=asked, check=check)

        ctl("push", str(without_tests("audit-log", tmp_path)))
        ctl("activate")
        ctl("push", str(shared.plugins.write("limit", ["admit_validate"], LIMIT % 8)))
        for command in ("activate", "rollback", "deactivate"):
            ctl(command)
        calls = [wait_for(asked, "plugin_" + call)[-1] for call in ("push", "activate", "rollback", "deactivate")]
        assert [(call["user"], call["details"]["set"], len(call["details"]["packages"])) for call in calls] == [
            ("root", 2, 2), ("root", 2, 2), ("root", 1, 1), ("root", 0, 0)]
        digests = {package["digest"] for package in calls[0]["details"]["packages"]}
        for member in cluster.list():
            ending = [record["details"] for record in wait_for(member, "plugin_switch", 3, "decided")]
            assert [(details["previous_set"], details["set"]) for details in ending] == [(1, 2), (2, 1), (1, 0)]
            assert {binding["digest"] for binding in ending[0]["bindings"]} == digests
        assert records(asked, "plugin_switch")[0]["user"] == "root", "the first set records who activated it"


def test_an_activation_that_a_member_rejects_is_recorded(member, tmp_path):
    shared = Shared(None, tmp_path / "pushed")
    package = shared.plugins.write("writer", ["init", "audit"], """return {
      init = function() sink.open{ path = "audit/audit.jsonl" } end, audit = function() end }""",
                                   'capabilities = ["file.append"]\n')
    shared.ctl("push", str(package), via=member)
    assert shared.ctl("activate", via=member, check=False).returncode == 1
    failed = wait_for(member, "plugin_switch")[0]
    assert failed["code"] == 9 and "audit.jsonl" in failed["message"] and failed["details"]["set"] == 1


def test_an_import_is_recorded(member):
    with member.client() as client:
        # Action "begin", from cluster ab, run 1.
        client.raw("/moonraftpb.Migration/Import", bytes([0x08, 1, 0x10, 0xAB, 1, 0x58, 1]))
    record = wait_for(member, "import")[0]
    assert (record["name"], record["code"], record["details"]["source_cluster"]) == ("begin", 0, "ab")
    assert not records(member, "snapshot")


def test_a_write_without_a_quorum_has_an_unknown_outcome(tmp_path, binary):
    config = audited(tmp_path).config
    with Cluster(tmp_path, 3, [*CLUSTER_FLAGS, "--config", str(config)], token="unknown") as cluster:
        leader = cluster.start().wait_leader()
        for follower in cluster.followers():
            follower.freeze()
        failure(leader.client.put, b"/maybe", b"v", timeout=30)
        assert wait_for(leader, "put")[0]["outcome"] == "unknown"
        assert "Z  unknown  " in query(leader, "--prefix", "/maybe")


# Nothing is washed away

def test_public_reads_without_a_login_are_summed_up(tmp_path, binary):
    guard = '[[plugin]]\nname = "auth"\n[plugin.config]\nanonymous = "allow"\ndefault = "allow"\n'
    member = audited(tmp_path, 'rules = [{ level = "keys" }]', guard).start()
    with member.client() as client:
        for _ in range(300):
            client.get(b"/public")
        client.put(b"/written", b"v")
    assert member.terminate() == 0
    reads = len(records(member, "range"))
    assert reads < 200 and reads + sum(record["details"]["count"] for record in records(member, "summary")) >= 300
    assert len(records(member, "put")) == 1


@pytest.mark.parametrize("binding", ["", '[plugin.failure]\naudit = "closed"\n'], ids=["optional", "required"])
def test_unauthenticated_clients_are_summed_up_but_users_never(tmp_path, binary, binding):
    member = audited(tmp_path, 'level = "full"', binding).start()
    with member.client() as root, member.client() as stranger:
        switch_on(root)
        add_user(root, "guest")
        with sign_in(member.address, "guest") as guest:
            for _ in range(150):
                failure(stranger.put, b"k" * 3000, b"v" * 3000)
                stranger.call("Auth.AuthStatus")
                failure(guest.put, b"/closed")
        for _ in range(20):
            failure(token, stranger, "root", "guess")
        token(stranger, "guest")
    assert member.terminate() == 0
    puts, logins = records(member, "put"), records(member, "authenticate")
    assert sum(record.get("user") == "guest" for record in puts) == 150 and logins[-1]["code"] == 0
    strangers = [record for record in puts if "user" not in record] + records(member, "auth_status") + [
        record for record in logins if record["code"]]
    summed = [record["details"] for record in records(member, "summary")]
    assert len(strangers) < 200 and len(strangers) + sum(details["count"] for details in summed) == 320
    assert max(len(json.dumps(record)) for record in strangers) < 2500
    assert {login["name"] for details in summed for login in details["logins"]} == {"root"}
    assert run([SERVER_BINARY, "audit", "verify", member.data / "sinks/audit/audit.jsonl"]).returncode == 0


def test_a_collector_sees_a_gap_and_no_number_twice(tmp_path, binary):
    with Webhook() as hook:
        hook.answer = lambda request: 400 if b"/unwanted" in request.body else 204
        member = audited(tmp_path, 'url = "%s"' % hook.url, '[plugin.match]\nrpcs = ["put"]\nstages = ["decided"]\n').start()

        def put(*keys):
            with member.client() as client:
                for key in keys:
                    client.put(key.encode())
            eventually(lambda: keys[-1] in numbered().values(), 20)

        def numbered():
            records = [event["data"] for event in list(hook.events)]
            assert len({record["seq"] for record in records}) == len({record["hash"] for record in records})
            return {record["seq"]: record["ops"][0]["key"] for record in records if record["stage"] == "decided"}

        put("/a", "/unwanted", "/b")
        reload(member)
        put("/c")
        member.kill()
        member.start()
        put("/d")
        # The notice of the crash and the rebuilt records have numbers too.
        *before, (number, key) = sorted(numbered().items())
        assert before == [(1, "/a"), (3, "/b"), (4, "/c")] and number > 4 and key == "/d"
        member.stop()


def test_the_records_of_lone_puts_share_requests(tmp_path, binary):
    with Webhook() as hook:
        member = audited(tmp_path, 'path = ""\nurl = "%s"' % hook.url, REQUIRED_PUTS).start()
        start = time.monotonic()
        with member.client() as client:
            for _ in range(100):
                client.put(b"/key")
        eventually(lambda: len(hook.events) >= 100, 20)
        # Each batch has waited for 10 ms, so a slow machine only raises this bound.
        assert len(hook.requests) <= (time.monotonic() - start) / 0.01 + 1
        member.stop()


# A real syslog server

RSYSLOG = """
global(workDirectory="{directory}" processInternalMessages="on")
module(load="imuxsock" SysSock.Name="{directory}/log")
module(load="imudp")
module(load="imtcp")
input(type="imudp" address="127.0.0.1" port="{port}")
input(type="imtcp" address="127.0.0.1" port="{port}")
template(name="fields" type="string" string="%programname%|%syslogfacility%|%msg%\\n")
action(type="omfile" file="{directory}/messages" template="fields")
"""


@pytest.fixture
def rsyslog():
    """rsyslogd with its default parsers and size limit. Yields its directory and port."""
    unpacked = ROOT / ".build-rsyslog"
    program = shutil.which("rsyslogd", path=str(unpacked / "usr/sbin"))
    if not program:
        pytest.skip("no rsyslog; scripts/install-deps.sh --test unpacks it")
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory() as name:
        directory, port = Path(name), free_port()
        (directory / "rsyslog.conf").write_text(RSYSLOG.format(directory=directory, port=port))
        modules = next(unpacked.glob("usr/lib/*/rsyslog"))
        with subprocess.Popen([program, "-n", "-iNONE", "-f", directory / "rsyslog.conf"],
                              env={**os.environ, "RSYSLOG_MODDIR": "%s/" % modules}) as process:
            try:
                # It writes its own first message when its inputs are open.
                eventually((directory / "messages").exists, 20)
                yield directory, port
            finally:
                process.terminate()


@pytest.mark.parametrize("kind", ["unix", "udp", "tcp"])
def test_rsyslog_gets_whole_numbered_records(tmp_path, binary, rsyslog, kind):
    directory, port = rsyslog
    address = "%s/log" % directory if kind == "unix" else "%s://127.0.0.1:%d" % (kind, port)
    member = audited(tmp_path, 'syslog = "%s"\nlevel = "full"' % address,
                     '[plugin.match]\nrpcs = ["put", "txn"]\nstages = ["completed"]\n').start()
    with member.client() as client:
        client.put(b"k" * 20_000, b"v" * 20_000)
        # This one fills a message to its limit.
        client.txn((), [put_op("/ü/%03d".encode() % number, b"v") for number in range(128)])
        client.put(b"/last")

    def messages():
        lines = (directory / "messages").read_text().split("\n")[:-1]
        return [line.split("|", 2) for line in lines if not line.startswith("rsyslogd")]

    eventually(lambda: len(messages()) >= 3, 20)
    assert [(program, facility) for program, facility, _ in messages()] == [("moonraft", "13")] * 3
    long, many, last = (json.loads(text) for _, _, text in messages())
    assert [record["seq"] for record in (long, many, last)] == [1, 2, 3]
    assert long["ops"][0]["key_size"] == 20_000 and len(many["ops"]) + many["writes_omitted"] == 128
    assert len(wait_for(member, "txn")[0]["ops"]) == 128, "the file has room for all"
    member.stop()
