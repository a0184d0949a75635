"""An operator sees and steers the sinks of all members, and no outbox is left in silence.

Method: the bundled plugins, `moonctl sink`, and a webhook in this process that fails on demand.
"""

import json
import shutil
import subprocess
import time

import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import ROOT, Server, eventually, moonctl_binary
from plugin_files import reload
from receivers import Webhook
from remote_sinks import started

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]

SINK = "audit-log/webhook"
TOKEN = "t0ken-in-the-url"


def ctl(member, *arguments, status=0):
    done = subprocess.run([moonctl_binary(), "--endpoints", member.address, *arguments], capture_output=True, text=True)
    assert status is None or done.returncode == status, done.stdout + done.stderr
    return done


def sink(member, *arguments, **options):
    return json.loads(ctl(member, "sink", *arguments, "-w", "json", **options).stdout)


def put(member, *keys):
    for key in keys:
        ctl(member, "put", key, "1")


def audit_log(directory, hook, binding="audit-log"):
    path = directory / "node.toml"
    path.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\nid = "%s"\n[plugin.config]\n'
                    'url = "%s/%s"\nbatch = 4\n' % (ROOT / "plugins", binding, hook.url, TOKEN))
    return path


def recorded(hook, rpc):
    """The distinct records of results that have arrived."""
    records = [event["data"] for event in list(hook.events)]
    return list({each["id"]: each for each in records if each.get("rpc") == rpc and each["stage"] == "completed"}.values())


def not_found(request):
    """As many servers do, it repeats the path."""
    body = b"Cannot POST " + request.path.encode()
    request.wfile.write(b"HTTP/1.1 404 Not Found\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


def test_status_and_test_cover_all_members_and_hide_the_url(tmp_path, binary):
    with Webhook() as hook, Cluster(tmp_path, flags=[*FLAGS, "--config", str(audit_log(tmp_path, hook))]) as cluster:
        cluster.start()
        leader, (follower, away) = leader_and_followers(cluster)
        eventually(lambda: len(sink(leader, "status", status=None)) == 3)
        assert [each["response"] for each in sink(leader, "test", SINK)] == ["HTTP 204"] * 3
        assert eventually(lambda: recorded(hook, "sink_test"))[0]["name"] == SINK

        hook.answer = not_found
        put(follower, "/a")
        eventually(lambda: sink(leader, "status", "--member", follower.name)[0]["state"] == "down")
        for done in ctl(leader, "sink", "status"), ctl(leader, "sink", "test", SINK, status=1):
            assert "Cannot POST" in done.stdout and TOKEN not in done.stdout

        assert "there is no sink a/b" in ctl(leader, "sink", "replay", "a/b", status=1).stderr
        assert "PLUGIN/NAME" in ctl(leader, "sink", "replay", SINK, "--from=../..", status=1).stderr
        assert "no such member" in ctl(leader, "sink", "status", "--member=nobody", status=1).stderr
        away.kill()
        done = ctl(leader, "sink", "status", status=1)
        assert "no result from " + away.name in done.stderr and follower.name in done.stdout


def test_a_replay_survives_a_crash(tmp_path, binary):
    with Webhook() as hook:
        hook.answer = lambda request: 400 if b'"key":"/config/bad"' in request.body else 204
        member = started(tmp_path, url=hook.url)
        put(member, "/config/a", "/config/bad", "/config/c")
        letter, = eventually(lambda: sink(member, "dead-letters"), 20)
        assert letter["reason"] == "HTTP 400"
        eventually(lambda: sink(member, "status")[0]["waiting"] == 0)
        member.stop()  # It saves the position of the feed, so only the replay can send the change.

        hook.answer = lambda request: 503
        member.start()
        assert "queued 1 record" in ctl(member, "sink", "replay", "change-feed/webhook").stdout
        member.kill()
        hook.answer = lambda request: 204
        member.start()
        eventually(lambda: json.loads(letter["record"]) in hook.events)
        assert sink(member, "dead-letters") == []
        member.stop()


@pytest.mark.long
def test_the_outbox_of_a_renamed_binding_is_reported_and_can_be_sent(tmp_path, binary):
    with Webhook() as hook:
        hook.answer = lambda request: 503
        member = Server(tmp_path, config=audit_log(tmp_path, hook)).start()
        put(member, "/a")
        eventually(lambda: hook.requests)
        audit_log(tmp_path, hook, binding="trail")
        reload(member)
        eventually(lambda: "No sink sends the outbox " + SINK in ctl(member, "doctor", status=None).stdout, 30)
        assert "an outbox has records that no sink sends" in member.log_text()
        hook.answer = lambda request: 204
        ctl(member, "sink", "replay", "trail/webhook", "--from", SINK)
        eventually(lambda: recorded(hook, "put"))
        assert [each["sink"] for each in sink(member, "status")] == ["trail/webhook"]
        member.stop()


@pytest.mark.long
@pytest.mark.parametrize("receiver_works", [True, False])
def test_a_removed_member_delivers_its_outbox_or_says_how_to_send_it(tmp_path, binary, receiver_works):
    with Webhook() as hook, Cluster(tmp_path, flags=[*FLAGS, "--config", str(audit_log(tmp_path, hook))]) as cluster:
        hook.answer = lambda request: time.sleep(0.5) or (204 if receiver_works else 503)
        cluster.start()
        leader, (leaving, _) = leader_and_followers(cluster)
        for number in range(80):
            leaving.client.put(b"/k/%d" % number, b"1")
        eventually(lambda: ctl(leader, "member", "remove", "%x" % leaving.id, status=None).returncode == 0, 20)
        leaving.process.wait(60)
        assert ("undelivered records stay in the outbox" in leaving.log_text()) != receiver_works
        if not receiver_works:
            hook.answer = lambda request: 204
            shutil.copytree(leaving.data / "sinks/outbox" / SINK, leader.data / "sinks/outbox/audit-log/left")
            ctl(leader, "sink", "replay", SINK, "--from", "audit-log/left")
        eventually(lambda: len(recorded(hook, "put")) == 80, 20)
