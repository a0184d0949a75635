"""Every change keeps its author, and history, feeds and the audit of writes all name it, whatever happens to a member."""

import json
import shutil
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from accounts import FLAGS as CHEAP_HASHES
from accounts import add_user, sign_in, switch_on
from authors import audit, ctl, has_noted_its_first_record, history
from cluster import Cluster
from clusters import FLAGS
from cookbook import FOLDER
from feeds import Writer
from harness import ROOT, SERVER_BINARY, Server, eventually, prefix_end, put_op, run
from receivers import Webhook

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]

AUDIT = '[[plugin]]\nname = "audit-log"\n[plugin.config]\n'
FEED = '[[plugin]]\nname = "change-feed"\n[plugin.config]\nold_values = true\nurl = "%s"\n'
#: A debug build gets a smaller load.
IS_FAST = "debug" not in str(SERVER_BINARY)
PROCEDURE = """
declare { writes = { "/full/" } }
return { procedures = { write = function() kv.put("/full/called", "value") end } }
"""
USERS = ["ann", "bob", "cy", "dee", "eve"]


def configured(directory, bindings, settings=""):
    config = directory / "node.toml"
    config.write_text('[plugins]\nfolder = "%s"\n%s\n%s' % (ROOT / "plugins", settings, bindings))
    return config


def cluster_with(directory, bindings, size=3):
    return Cluster(directory, size, flags=[*FLAGS, *CHEAP_HASHES, "--config", str(configured(directory, bindings))], proxied=False)


@pytest.fixture
def webhook(binary):
    with Webhook() as made:
        yield made


@pytest.fixture
def start(tmp_path, binary):
    members = []

    def started(bindings="", settings=""):
        members.append(Server(tmp_path, config=configured(tmp_path, bindings, settings), flags=CHEAP_HASHES))
        return members[0].start()
    yield started
    members[0].stop()


def received(webhook):
    return [event["data"] for event in list(webhook.events)]


def await_writes(writer):
    goal = len(writer.acknowledged) + 100
    eventually(lambda: len(writer.acknowledged) > goal, 60)


def written_keys(records):
    return {op["key"].encode() for record in records if record["stage"] == "completed" for op in record.get("ops", [])}


def test_history_the_feed_and_the_audit_name_every_author_after_a_disk_is_deleted(tmp_path, webhook):
    each = 2_000 if IS_FAST else 250
    with cluster_with(tmp_path, AUDIT + FEED % webhook.url) as cluster:
        leader, lost = cluster.start().wait_leader(), cluster.followers()[0]
        for user in USERS:
            add_user(leader.client, user, ("WRITE", b"/k/", b"/k0"))
        switch_on(leader.client)

        def write(user):
            with sign_in(lost.address, user) as client:
                return {client.put(b"/k/%d" % (number % 50), user.encode()).header.revision: user for number in range(each)}
        with ThreadPoolExecutor(len(USERS)) as pool:
            expected = {revision: user for part in pool.map(write, USERS) for revision, user in part.items()}
        lost.kill()
        lost.wipe()

        versions = history(leader, "/k/", "--prefix", "--limit=1000", user="root")
        assert {version["revision"]: version["user"] for version in versions} == expected and len(versions) == len(expected)
        eventually(lambda: {change["revision"]: change["user"] for change in received(webhook)} == expected, 60)
        records, gaps = audit(leader, "--prefix=/k/", "--rpc=put", user="root")
        assert {record["revision"]: record["user"] for record in records} == expected and len(records) == len(expected)
        assert all(record["rebuilt"] for record in records) and {gap["member"] for gap in gaps} == {lost.name}
        ids = {version["revision"]: version["request_id"] for version in versions}
        assert ids == {record["revision"]: record["id"] for record in records}
        assert ids == {change["revision"]: change["request_id"] for change in received(webhook)}
        assert audit(leader, "--id", records[7]["id"], user="root")[0] == [records[7]]
        assert Counter(record["user"] for record in audit(leader, "--by=cy", "--writes", user="root")[0]) == {"cy": each}


def test_a_change_has_the_id_of_its_audit_record(start):
    member = start(AUDIT)
    ctl(member, "put", "/k", "1")
    record, = eventually(lambda: [each for each in audit(member, "--prefix=/k")[0] if each["stage"] == "completed"])
    assert "rebuilt" not in record and history(member, "/k")[0]["request_id"] == record["id"]


@pytest.mark.parametrize("form", ["moonraft", "etcd"])
def test_authors_survive_a_compaction_a_defragmentation_and_a_restore(start, tmp_path, form):
    member = start()
    with member.client() as root:
        add_user(root, "ann", ("READWRITE", b"/", b"0"))
        switch_on(root)
        root.put(b"/k", b"first")
        ctl(member, "put", "/k", "words " * 1000, user="ann")
        root.compact(root.put(b"/other").header.revision, physical=True)
        for first in range(0, 2_000, 100):
            root.txn(success=[put_op(b"/many/%d" % number) for number in range(first, first + 100)])
        root.delete(b"/many/", prefix_end(b"/many/"))
    ctl(member, "defrag", user="root")
    ctl(member, "snapshot", "save", tmp_path / "backup", "--format", form, user="root")
    member.stop()
    shutil.rmtree(member.data)
    run([SERVER_BINARY, "snapshot", "restore", tmp_path / "backup", "--bump-revision=0", "--data-dir", member.data, "--name", member.name,
         "--initial-cluster=%s=%s" % (member.name, member.peer_url), "--initial-advertise-peer-urls", member.peer_url])
    member.spawn()
    versions = eventually(lambda: ctl(member, "get", "/k", user="root", check=False).returncode == 0 and history(member, "/k", user="root"), 30)
    assert [version["user"] for version in versions] == ["ann"]
    # These records, and above all the deletes, are no longer in memory.
    versions = history(member, "/many/", "--prefix", "--limit=1000", user="root")
    assert Counter((version["user"], version["deleted"]) for version in versions) == {("root", True): 2_000, ("root", False): 2_000}


def test_a_crash_leaves_no_acknowledged_write_without_a_record(start):
    member = start(AUDIT)
    writer = Writer([member.address], b"/k/", size=10)
    for stop in range(1, 4):
        await_writes(writer)
        member.kill()
        member.start()
        eventually(lambda stops=stop: len(audit(member, "--rpc=summary")[1]) == stops, 20)
    keys = set(writer.finish())
    file = member.data / "sinks/audit/audit.jsonl"
    eventually(lambda: keys <= written_keys(map(json.loads, file.read_text().split("\n")[:-1])), 20)
    records, gaps = audit(member, "--prefix=/k/")
    assert keys <= written_keys(records) and len({record["id"] for record in records}) == len(records)
    assert all("uncleanly" in gap["message"] for gap in gaps)
    assert '"lost records": 3' in run([SERVER_BINARY, "audit", "verify", file]).stdout

    member.stop()
    member.start()
    ctl(member, "put", "/last", "")
    eventually(lambda: audit(member, "--prefix=/last")[0])
    assert len(audit(member, "--rpc=summary")[1]) == 3, "a clean stop is no gap"


def test_a_member_that_returns_before_its_cluster_waits_with_the_rebuild(tmp_path, binary):
    with cluster_with(tmp_path, AUDIT) as cluster:
        cluster.start().wait_leader()
        first = cluster.followers()[0]
        others = [member for member in cluster.list() if member is not first]
        first.client.put(b"/k")
        for member in cluster.list():
            member.kill()
        file = first.data / "sinks/audit/audit.jsonl"
        file.unlink(missing_ok=True)
        first.spawn()
        eventually(lambda: file.exists() and "lost records" in file.read_text(), 30)
        # Nothing announces that its audit has gone on for some seconds without a leader.
        time.sleep(2.5)
        for member in others:
            member.spawn()
        eventually(lambda: b"/k" in written_keys(map(json.loads, file.read_text().split("\n")[:-1])), 30)


def lose_the_audit_files(member):
    eventually(lambda: has_noted_its_first_record(member))
    member.stop()
    shutil.rmtree(member.data / "sinks")
    member.start()


def test_a_rebuilt_record_shows_no_more_than_its_original(start, tmp_path):
    member = start(AUDIT + """level = "full"
hash_key = "a key of sixteen bytes"
key_hash = ["/hashed/"]
rules = [{ level = "metadata", rpcs = ["call"] }, { level = "none", prefixes = ["/none/"] }, { level = "metadata", prefixes = ["/metadata/"] }, { level = "keys", prefixes = ["/keys/"] }]
""")
    (tmp_path / "writer.lua").write_text(PROCEDURE)
    ctl(member, "plugin", "apply", tmp_path / "writer.lua")
    for prefix in ("/none/", "/metadata/", "/keys/", "/hashed/", "/full/"):
        ctl(member, "put", prefix + "name", "value of " + prefix[1:-1])
    ctl(member, "del", "/full/name")
    ctl(member, "call", "writer/write")

    def shown():
        return [(each["id"], each["rpc"], [{name: op[name] for name in op if name != "deleted"} for op in each.get("ops", [])], "rebuilt" in each)
                for each in audit(member, "--writes")[0] if each["stage"] == "completed" and each["rpc"] in ("put", "delete_range", "txn", "call")]
    originals = eventually(lambda: len(found := shown()) == 6 and found)
    lose_the_audit_files(member)
    assert shown() == [(*original[:3], True) for original in originals]
    # These records usually have earlier times than the first record of the member, because they know only their second.
    first, second = (record for record in audit(member, "--rpc=put")[0] if record["revision"] in (3, 4))
    assert audit(member, "--rpc=put", "--until", second["time"])[0] == [first]


def test_a_rebuilt_record_has_no_value_that_may_come_from_a_secret(start, tmp_path):
    member = start(AUDIT + 'level = "full"', 'secret-prefixes = ["/secret/"]')
    (tmp_path / "render.lua").write_text(
        'rule.mutate("/render", function(change) if change.new then change.new.value = kv.get("/secret/db").value:upper() end end)')
    ctl(member, "plugin", "apply", tmp_path / "render.lua")
    ctl(member, "put", "/secret/db", "hunter-two")
    ctl(member, "put", "/render", "x")
    lose_the_audit_files(member)
    ops = [op for record in audit(member, "--rpc=put")[0] for op in record["ops"]]
    assert [op["key"] for op in ops] == ["/secret/db", "/render"]
    assert not any("value" in op or "value_hash" in op for op in ops)


@pytest.mark.parametrize("selection, has_keys", [
    ('config.rules = [{ level = "keys", roles = ["dev"] }, { level = "none" }]', False), ('match.roles = ["dev"]', False),
    ('config.rules = [{ level = "keys", roles = ["dev"] }, { level = "keys" }]', True)])
def test_a_record_is_rebuilt_although_its_level_depends_on_roles(start, selection, has_keys):
    member = start(f"""[[plugin]]
name = "auth"
config.tokens = [{{ user = "tina", roles = ["dev"], secret = "the long token of tina" }}]
config.rules = [{{ prefix = "", access = "readwrite", users = ["tina"] }}]
[[plugin]]
name = "audit-log"
{selection}""")
    with member.client(metadata=[("token", "the long token of tina")]) as client:
        client.put(b"/key")
    lose_the_audit_files(member)
    records, _ = audit(member, "--rpc=put", "--auth-jwt-token", "the long token of tina")
    assert [(record["user"], "ops" in record) for record in records] == [("tina", has_keys)]


@pytest.mark.parametrize("case", ["follower", "leader", "the others restart"])
def test_the_receiver_gets_the_records_that_a_lost_member_had_not_sent(tmp_path, webhook, case):
    with cluster_with(tmp_path, AUDIT + 'url = "%s"' % webhook.url) as cluster:
        leader = cluster.start().wait_leader()
        lost = leader if case == "leader" else cluster.followers()[0]
        lost.client.put(b"/sent")
        eventually(lambda: b"/sent" in written_keys(received(webhook)))
        webhook.answer = lambda _: 503
        keys = {b"/k/%d" % number for number in range(100)}
        for key in keys:
            lost.client.put(key)
        lost.kill()
        lost.wipe()
        for member in cluster.serving() if case == "the others restart" else []:
            assert member.terminate(60) == 0
            member.spawn()
        webhook.answer = lambda _: 204
        eventually(lambda: keys <= written_keys(received(webhook)), 90)
        assert gaps_at(webhook) == {lost.name}


def gaps_at(webhook):
    return {each["details"]["member"] for each in received(webhook) if each["rpc"] == "summary"}


def test_a_member_that_stops_cleanly_leaves_no_gap(tmp_path, webhook):
    with cluster_with(tmp_path, AUDIT + 'url = "%s"' % webhook.url, size=5) as cluster:
        cluster.start().wait_leader()
        stopped, killed = cluster.followers()[:2]
        stopped.client.put(b"/first")
        assert stopped.terminate(60) == 0
        killed.client.put(b"/later")
        # The leader notices the silence of this one after that of the first.
        killed.kill()
        eventually(lambda: killed.name in gaps_at(webhook), 90)
        assert gaps_at(webhook) == {killed.name}


def test_a_feed_gets_a_large_delete_whole_with_its_old_values_but_no_secret(start, webhook):
    count = 100_000 if IS_FAST else 5_000
    member = start(FEED % webhook.url, 'secret-prefixes = ["/k/00000"]')
    with member.client() as client:
        for first in range(0, count, 100):
            client.txn(success=[put_op(b"/k/%06d" % number, b"old %d" % number) for number in range(first, first + 100)])
        eventually(lambda: len(webhook.events) >= count, 120)
        # After the restart, the feed reads the delete from the history.
        webhook.answer = lambda _: 503
        client.delete(b"/k/", prefix_end(b"/k/"))
    member.kill()
    webhook.answer = lambda _: 204
    member.start()
    eventually(lambda: webhook.events[-1]["subject"] == "/k/%06d" % (count - 1) and webhook.events[-1]["type"] == "moonraft.delete", 120)
    deletes = [change for change in received(webhook) if change["type"] == "delete"]
    assert {change["key"]: change["old"].get("value") for change in deletes} \
        == {"/k/%06d" % number: None if number < 10 else "old %d" % number for number in range(count)}
    assert {(change["cause"], change["request_id"]) for change in deletes} == {("client", deletes[0]["request_id"])}


def test_a_pipeline_reaches_both_receivers_although_the_leader_is_killed(tmp_path, binary):
    with Webhook() as archive, Webhook() as alerts, Cluster(tmp_path, flags=FLAGS, proxied=False) as cluster:
        script = (FOLDER / "pipeline.lua").read_text()
        script = script.replace("http://127.0.0.1:8081/changes", archive.url).replace("http://127.0.0.1:8082/deletes", alerts.url)
        (tmp_path / "pipeline.lua").write_text(script)
        leader, other = cluster.start().wait_leader(), cluster.followers()[0]
        ctl(other, "plugin", "apply", tmp_path / "pipeline.lua")
        other.client.put(b"/teams/", b"guests")
        other.client.put(b"/customers/first", b'{"card": "4111", "name": "old"}')
        other.client.put(b"/customers/first", b'{"card": "4111", "name": "new"}')
        other.client.delete(b"/customers/first")
        writer = Writer([member.address for member in cluster.followers()], b"/customers/", size=10)
        await_writes(writer)
        leader.kill()
        await_writes(writer)
        keys = {key.decode() for key in writer.finish()} | {"/customers/first"}
        other.client.delete(b"/customers/", prefix_end(b"/customers/"))
        for receiver in (archive, alerts):
            eventually(lambda receiver=receiver: keys <= {change["key"] for change in received(receiver)}, 60)
        changes = list({(event["source"], event["id"]): event["data"] for event in archive.events}.values())
        old, new = ({"value": {"name": name}} for name in ("old", "new"))
        assert [(each.get("old"), each.get("new"), each["team"]) for each in changes if each["key"] == "/customers/first"] \
            == [(None, old, "guests"), (old, new, "guests"), (new, None, "guests")]
        assert all(each["author"]["request_id"] for each in changes)
        assert max(Counter(event["data"]["key"] for event in {each["id"]: each for each in alerts.events}.values()).values()) == 1
