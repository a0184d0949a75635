"""Sinks beyond files: changes and audit records reach webhooks and syslog servers, whatever happens on the way.

Method: the bundled plugin change-feed and small plugins of the tests; receivers in this process that fail on demand.
"""

import base64
import hashlib
import hmac
import json
import re
import signal
import time
import urllib.request
from pathlib import Path

import pytest

from certificates import Authority
from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from feeds import Writer, verbose
from harness import ROOT, Server, eventually, put_op
from live_files import lines_in
from plugin_files import reload
from receivers import Syslog, Webhook
from remote_sinks import configure, started

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]

AUDIT = {
    "plugin.toml": 'name = "trail"\nversion = "1.0.0"\napi = "1"\nhooks = ["init", "audit"]\ncapabilities = ["network"]\n'
                   '[config.url]\ntype = "string"\n',
    "init.lua": 'local M, out = {}, nil\nfunction M.init(conf) out = sink.open{ url = conf.url, batch = 50 } end\n'
                'function M.audit(rec) return out:write(rec:json{ level = "keys" }) end\nreturn M\n',
}


def put(member, keys):
    with member.client() as client:
        # In parts, so that no request waits until its time is over.
        for start in range(0, len(keys), 1000):
            for call in [client.future("KV.Put", key=key.encode(), value=b"1") for key in keys[start:start + 1000]]:
                call.result()


def metric(member, name, plugin="change-feed"):
    text = urllib.request.urlopen(member.url + "/metrics", timeout=5).read().decode()
    return next(float(line.split()[-1]) for line in text.splitlines()
                if line.startswith('moonraft_plugin_sink_%s{plugin="%s"' % (name, plugin)))


def recipe(directory, url):
    """The recipe of the cookbook, but for the port."""
    block = (ROOT / "Examples/recipes/webhook.toml").read_text()
    assert "http://127.0.0.1:9000/changes" in block
    path = directory / "node.toml"
    path.write_text('[plugins]\nfolder = "%s"\n' % (ROOT / "plugins") + block.replace(
        "http://127.0.0.1:9000/changes", url))
    return path


@pytest.mark.parametrize("url", ["http://nowhere.invalid/in", "udp://nowhere.invalid"])
def test_a_name_that_does_not_resolve_is_logged(tmp_path, binary, url):
    member = started(tmp_path, **{"url" if url.startswith("http") else "syslog": url})
    put(member, ["/config/a"])
    eventually(lambda: '"msg":"cannot resolve nowhere.invalid' in member.log_text(), 20)
    member.stop()


def test_three_members_send_every_change_once(tmp_path, binary):
    with Webhook() as hook, Cluster(
            tmp_path, flags=[*FLAGS, "--config", str(recipe(tmp_path, hook.url))]) as cluster:
        cluster.start()
        cluster.wait_leader()
        keys = ["/config/%03d" % number for number in range(300)]
        for number, key in enumerate(keys):
            cluster.list()[number % 3].client.put(key.encode(), b"1")
            cluster.list()[0].client.put(b"/other/" + key.encode(), b"1")
        cluster.list()[1].client.delete(b"/config/000")
        eventually(lambda: len(hook.events) >= 301, 20)
        time.sleep(1.5)
        assert hook.keys() == keys
        assert hook.events[-1]["type"] == "moonraft.delete" and hook.events[-1]["subject"] == "/config/000"
        assert len({event["source"] for event in hook.events}) == 1


@pytest.mark.long
def test_nothing_is_lost_over_ten_kills_of_the_leader(tmp_path, binary):
    with Webhook() as hook, Cluster(
            tmp_path, flags=[*FLAGS, "--config", str(configure(tmp_path, url=hook.url))]) as cluster:
        cluster.start()
        cluster.wait_leader()
        writer = Writer([member.address for member in cluster.list()], b"/config/", size=100)
        for _ in range(10):
            time.sleep(1)
            leader, _ = leader_and_followers(cluster)
            leader.kill()
            cluster.wait_leader()
            leader.spawn()
        acknowledged = [key.decode() for key in writer.finish()]
        assert len(acknowledged) > 100
        cluster.wait_leader()
        eventually(lambda: set(acknowledged) <= set(hook.keys()), 40)
        # Repeated events have the ids that they had before, and each comes for the first time in order.
        first = {}
        for event in hook.events:
            first.setdefault(event["id"], int(event["id"].split(".")[0]))
        assert list(first.values()) == sorted(first.values())
        assert len(hook.events) < 3 * len(first)
        assert not [event for event in hook.events if event["type"] == "moonraft.gap"]


def test_a_receiver_that_fails_in_every_way_gets_everything(tmp_path, binary):
    with Webhook() as hook:
        member = started(tmp_path, url=hook.url, timeout="1s")
        troubles = [
            lambda request: 500,
            lambda request: request.wfile.write(b"nonsense\r\n\r\n") and None,
            lambda request: request.connection.close(),
            lambda request: time.sleep(1.5),
            lambda request: request.reply(302, Location="/elsewhere"),
            lambda request: request.reply(429, Retry_After="1"),
            lambda request: request.reply(307, Location="/hook/") if request.path == "/hook" else 200,
        ]
        turn = iter(troubles)
        hook.answer = lambda request: next(turn, lambda _: 204)(request)
        keys = ["/config/%03d" % number for number in range(100)]
        put(member, keys)
        eventually(lambda: set(keys) <= set(hook.keys()), 40)
        eventually(lambda: metric(member, "failures_total") >= 5 and metric(member, "up") == 1)
        eventually(lambda: "sink cannot deliver" in member.log_text() and "sink delivers again" in member.log_text())
        member.stop()


def test_a_redirect_to_a_receiver_that_is_gone_is_forgotten(tmp_path, binary):
    with Webhook() as hook, Webhook() as other:
        hook.answer = lambda request: request.reply(307, Location=other.url)
        member = started(tmp_path, url=hook.url)
        put(member, ["/config/a"])
        eventually(lambda: other.keys() == ["/config/a"])
        hook.answer = lambda _: 204
        other.close()
        put(member, ["/config/b"])
        eventually(lambda: hook.keys() == ["/config/b"])
        member.stop()


def test_a_receiver_that_is_away_delays_and_loses_nothing(tmp_path, binary):
    with Webhook() as hook:
        member = started(tmp_path, url=hook.url)
        put(member, ["/config/before"])
        eventually(lambda: hook.keys() == ["/config/before"])
        hook.close()
        keys = ["/config/%05d" % number for number in range(12_000)]
        put(member, keys)
        eventually(lambda: "Connection refused" in verbose(member))
        assert metric(member, "up") == 0
        # The member goes on, restarts with what waits, and can be stopped at once.
        member.kill()
        member.start()
        begun = time.monotonic()
        assert member.terminate() == 0
        assert time.monotonic() - begun < 5
        member.start()
        hook.open()
        eventually(lambda: set(keys) <= set(hook.keys()), 60)
        eventually(lambda: "feed change-feed: up to date" in verbose(member))
        member.stop()


def test_only_the_rejected_event_becomes_a_dead_letter(tmp_path, binary):
    with Webhook() as hook:
        hook.answer = lambda request: 400 if b"/config/050" in request.body else 204
        member = started(tmp_path, url=hook.url)
        keys = ["/config/%03d" % number for number in range(100)]
        put(member, keys)
        eventually(lambda: set(hook.keys()) == set(keys) - {"/config/050"}, 20)
        eventually(lambda: metric(member, "dead_letters_total") == 1)
        letters = (member.data / "sinks/dead-letters/change-feed/webhook.jsonl").read_text().splitlines()
        assert [json.loads(line)["subject"] for line in letters] == ["/config/050"]
        member.stop()


def test_requests_are_signed_and_carry_headers(tmp_path, binary):
    key = base64.b64encode(b"0123456789abcdef01234567").decode()
    with Webhook() as hook:
        member = started(tmp_path, url=hook.url, secret="whsec_" + key, batch=1)
        put(member, ["/config/a"])
        request = eventually(lambda: hook.requests and hook.requests[0])
        headers = request.headers
        signed = ("%s.%s." % (headers["webhook-id"], headers["webhook-timestamp"])).encode() + request.body
        code = base64.b64encode(hmac.new(base64.b64decode(key), signed, hashlib.sha256).digest()).decode()
        assert headers["webhook-signature"] == "v1," + code
        assert abs(int(headers["webhook-timestamp"]) - time.time()) < 10
        assert headers["content-type"] == "application/cloudevents+json"
        assert json.loads(request.body)["data"]["key"] == "/config/a"
        member.stop()


def test_tls_with_a_client_certificate(tmp_path, binary):
    authority = Authority(tmp_path / "tls")
    certificate = authority.server()
    own = authority.issue("member")
    with Webhook(certificate=certificate, authority=authority.path("ca.crt")) as hook:
        member = started(tmp_path, url=hook.url, ca=authority.path("ca.crt"), certificate=own[0], key=own[1])
        put(member, ["/config/a"])
        eventually(lambda: hook.keys() == ["/config/a"])
        member.stop()
        # An untrusted certificate is not accepted.
        other = Authority(tmp_path / "other", name="another authority")
        configure(tmp_path, url=hook.url, ca=other.path("ca.crt"), certificate=own[0], key=own[1])
        member.start()
        put(member, ["/config/c"])
        eventually(lambda: "webhook: TLS" in verbose(member))
        assert "/config/c" not in hook.keys()
        member.stop()


@pytest.mark.parametrize("kind", ["unix", "udp", "tcp", "tls"])
def test_syslog(tmp_path, binary, kind):
    options, certificate = {}, None
    if kind == "tls":
        authority = Authority(tmp_path / "tls")
        certificate, options = authority.server(), {"ca": authority.path("ca.crt")}
    with Syslog(kind, path=tmp_path / "log", certificate=certificate) as server:
        member = started(tmp_path, syslog=server.address, **options)
        keys = ["/config/%03d" % number for number in range(200)]
        put(member, keys)
        eventually(lambda: len(server.messages) >= 200, 20)
        pattern = r"<134>1 \d{4}-\d\d-\d\dT[\d:.]+Z \S+ moonraft \d+ change-feed - (\{.*\})"
        if kind == "unix":
            pattern = r"<134>\w{3} [ \d]\d [\d:]{8} moonraft\[\d+\]: (\{.*\})"
        found = [json.loads(re.fullmatch(pattern, message).group(1)) for message in server.messages]
        revisions = [data["revision"] for data in found]
        assert revisions == sorted(revisions) and {data["key"] for data in found} == set(keys)
        member.stop()


def test_audit_records_survive_a_kill_while_the_receiver_is_away(tmp_path, binary):
    for name, text in AUDIT.items():
        (tmp_path / "plugins/trail").mkdir(parents=True, exist_ok=True)
        (tmp_path / "plugins/trail" / name).write_text(text)
    with Webhook() as hook:
        config = tmp_path / "moonraft.toml"
        config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "trail"\n[plugin.match]\nrpcs = ["put"]\n'
                          '[plugin.config]\nurl = "%s"\n' % (tmp_path / "plugins", hook.url))
        member = Server(tmp_path, config=config).start()
        put(member, ["/a"])
        eventually(lambda: len(hook.events) == 2)
        hook.close()
        keys = ["/%03d" % number for number in range(200)]
        put(member, keys)
        member.kill()
        member.start()
        hook.open()
        seen = lambda: {event["data"]["ops"][0]["key"] for event in hook.events  # noqa: E731
                        if event["data"]["stage"] == "decided"}
        eventually(lambda: set(keys) <= seen(), 40)
        assert {event["type"] for event in hook.events} == {"moonraft.audit"}
        # The killed node had not passed on all records of results yet. Each record has an id of its own.
        decided = {event["id"] for event in hook.events if event["data"]["stage"] == "decided"}
        assert len(decided) >= len(keys)
        member.stop()


def test_the_audit_log_goes_to_a_webhook_and_to_syslog(tmp_path, binary):
    with Webhook() as hook, Syslog("tcp") as syslog:
        config = tmp_path / "moonraft.toml"
        config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\n[plugin.config]\nurl = "%s"\n'
                          'syslog = "%s"\nrules = [{ level = "none", prefixes = ["/quiet/"] }]\n'
                          % (ROOT / "plugins", hook.url, syslog.address))
        member = Server(tmp_path, config=config).start()
        keys = ["/%03d" % number for number in range(100)]
        put(member, ["/quiet/a", *keys])
        eventually(lambda: sum(event["data"]["rpc"] == "put" for event in hook.events) >= 200
                   and sum('"rpc":"put"' in message for message in syslog.messages) >= 200, 20)
        # The file is complete after a stop.
        assert member.terminate() == 0
        for records in ([event["data"] for event in hook.events],
                        [json.loads(message[message.index("{"):]) for message in syslog.messages],
                        [json.loads(line) for line in lines_in(member.data / "sinks/audit", "audit.jsonl")]):
            puts = [record for record in records if record["rpc"] == "put"]
            assert sorted(record["ops"][0]["key"] for record in puts) == sorted(keys * 2)
            assert {record["stage"] for record in puts} == {"decided", "completed"}


@pytest.mark.long
def test_a_backlog_reaches_the_webhook_fast(tmp_path, binary):
    """The rate at which a backlog of changes reaches the webhook, in transactions of 100 changes."""
    count = 60_000
    with Webhook() as hook:
        hook.close()
        member = started(tmp_path, url=hook.url)
        with member.client() as client:
            for start in range(0, count, 100):
                client.txn(success=[put_op(b"/config/%06d" % number, b"x" * 50) for number in range(start, start + 100)])
        hook.open()
        eventually(lambda: hook.events, 40)
        begun, first = time.monotonic(), len(hook.events)
        # Changes can arrive twice.
        eventually(lambda: len(set(hook.keys())) == count, 60)
        rate = (count - first) / (time.monotonic() - begun)
        assert rate > 1_000, rate  # A debug build on a busy machine.
        member.stop()


def test_the_next_leader_sends_what_the_last_one_could_not(tmp_path, binary):
    """The webhook is away while the leader changes twice, once by a kill and once in order."""
    with Webhook() as hook, Cluster(
            tmp_path, flags=[*FLAGS, "--config", str(configure(tmp_path, url=hook.url))]) as cluster:
        cluster.start()
        leader, _ = leader_and_followers(cluster)
        revision = leader.client.put(b"/config/before", b"1").header.revision
        eventually(lambda: hook.keys() == ["/config/before"])
        # Until all members know that this change has arrived, the next leader would repeat it.
        positions = [member.data / "sinks/.positions" for member in cluster.list()]
        eventually(lambda: all("\nchange-feed %d\n" % (revision + 1) in file.read_text() for file in positions), 20)
        hook.close()
        keys = []
        for turn in range(3):
            for number in range(100):
                keys.append("/config/%d/%03d" % (turn, number))
                leader.client.put(keys[-1].encode(), b"1", timeout=5)
            if turn == 0:
                leader.kill()
            if turn == 1:
                leader.terminate()
            if turn < 2:
                cluster.wait_leader()
                leader.spawn()
                leader, _ = leader_and_followers(cluster)
        hook.open()
        eventually(lambda: hook.keys()[-1] == keys[-1], 40)
        time.sleep(1)
        assert hook.keys() == ["/config/before", *keys]


def test_a_reload_moves_what_waits_to_the_new_address(tmp_path, binary):
    with Webhook() as first, Webhook() as second:
        member = started(tmp_path, url=first.url)
        first.close()
        keys = ["/config/%03d" % number for number in range(50)]
        put(member, keys)
        eventually(lambda: "Connection refused" in verbose(member))
        configure(tmp_path, url=second.url)
        member.signal(signal.SIGHUP)
        eventually(lambda: set(keys) <= set(second.keys()), 20)
        member.stop()


def test_a_webhook_that_opens_late_after_a_failed_reload_loses_nothing(tmp_path, binary):
    authority = Authority(tmp_path / "tls")
    trusted, certificate = tmp_path / "trusted.crt", Path(authority.path("ca.crt")).read_text()
    trusted.write_text(certificate)
    with Webhook(certificate=authority.server()) as hook:
        member = started(tmp_path, url=hook.url, ca=str(trusted))
        trusted.write_text("")
        assert "the old set stays" in reload(member)
        put(member, ["/config/a"])
        eventually(lambda: "cannot open the sink" in member.log_text())
        trusted.write_text(certificate)
        eventually(lambda: hook.keys() == ["/config/a"], 20)

        # The position of the feed must wait for the receiver again, or the restart would skip this change.
        hook.close()
        put(member, ["/config/b"])
        eventually(lambda: "Connection refused" in verbose(member))
        member.stop()
        hook.open()
        member.start()
        eventually(lambda: "/config/b" in hook.keys(), 20)
        member.stop()


def test_lines_that_are_given_up_are_dead_letters(tmp_path, binary):
    with Webhook() as hook:
        hook.answer = lambda request: 500
        member = started(tmp_path, url=hook.url, give_up="1s")
        put(member, ["/config/a"])
        letters = member.data / "sinks/dead-letters/change-feed/webhook.jsonl"
        eventually(letters.exists, 20)
        hook.answer = lambda request: 204
        put(member, ["/config/b"])
        eventually(lambda: hook.keys() == ["/config/b"])
        assert json.loads(letters.read_text())["subject"] == "/config/a"
        member.stop()
