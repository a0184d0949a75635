"""A webhook's receiver gets every change or hears of the gap, also behind a proxy and beside a receiver that hangs.

Method: the bundled plugin change-feed. Tests/Unit/Modules/RemoteSinks has the variations.
"""

import gzip
import subprocess
import threading

import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import ROOT, Server, eventually, moonctl_binary, run
from receivers import Webhook
from remote_sinks import configure, started
from restores import restored

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]


def put(member, key, value=b"1"):
    with member.client() as client:
        return client.put(key.encode(), value).header.revision


def gaps(hook):
    return [event["data"] for event in list(hook.events) if event["type"] == "moonraft.gap"]


def test_an_outage_loses_nothing_and_a_rejected_change_leaves_a_gap(tmp_path, binary):
    with Webhook() as hook:
        hook.answer = lambda _: 400
        member = started(tmp_path, url=hook.url)
        put(member, "/config/a")
        eventually(lambda: "sink cannot deliver" in member.log_text())
        hook.answer = lambda request: 413 if len(request.body) > 100_000 else 204
        revision = put(member, "/config/large", b"x" * 100_000)
        eventually(lambda: gaps(hook), 20)
        assert hook.keys() == ["/config/a"]
        assert [(gap["from"], gap["to"], gap["reason"]) for gap in gaps(hook)] == [(revision, revision, "rejected")]
        member.stop()


def test_a_rejected_gap_is_repeated_after_a_restart(tmp_path, binary):
    with Webhook() as hook:
        hook.answer = lambda request: 413 if len(request.body) > 100_000 else 400 if b"moonraft.gap" in request.body else 204
        member = started(tmp_path, url=hook.url)
        revision = put(member, "/config/large", b"x" * 100_000)
        put(member, "/config/a")
        eventually(lambda: "/config/a" in hook.keys(), 20)
        put(member, "/config/b")
        eventually(lambda: "/config/b" in hook.keys(), 20)
        member.terminate()
        hook.answer = lambda request: 413 if len(request.body) > 100_000 else 204
        member.start()
        eventually(lambda: [gap["from"] for gap in gaps(hook)] == [revision], 20)
        member.stop()


@pytest.mark.parametrize("flags", [[], pytest.param(["--bump-revision", "0"], marks=pytest.mark.long)])
def test_a_restore_is_one_gap_even_if_the_receiver_is_away_at_first(tmp_path, binary, flags):
    old, backup = Server(tmp_path).start(), tmp_path / "backup.db"
    put(old, "/config/old")
    subprocess.run([moonctl_binary(), *old.ctl_flags, "snapshot", "save", backup], check=True, capture_output=True)
    old.stop()
    with Webhook() as hook:
        hook.close()
        member = restored(tmp_path, backup, *flags)
        member.config = configure(tmp_path, url=hook.url)
        put(member.start(), "/config/a")
        member.terminate()
        hook.open()
        member.start()
        eventually(lambda: hook.keys() == ["/config/a"])
        member.terminate()
        put(member.start(), "/config/b")
        eventually(lambda: "/config/b" in hook.keys())
        assert [gap["reason"] for gap in gaps(hook)] == ["restored"] and hook.events[0]["type"] == "moonraft.gap"
        member.stop()


@pytest.mark.long
def test_each_restore_of_the_same_backup_is_a_gap_with_its_own_id(tmp_path, binary):
    old, backup = Server(tmp_path).start(), tmp_path / "backup.db"
    subprocess.run([moonctl_binary(), *old.ctl_flags, "snapshot", "save", backup], check=True, capture_output=True)
    old.stop()
    with Webhook() as hook:
        for count in 1, 2:
            member = restored(tmp_path, backup, name="r%d" % count)
            member.config = configure(tmp_path, url=hook.url)
            member.start()
            eventually(lambda count=count: len({event["id"] for event in list(hook.events)}) == count)
            member.stop()


@pytest.mark.long
@pytest.mark.parametrize("has_shared_set", [False, True])
def test_a_forced_new_cluster_is_a_gap(tmp_path, binary, has_shared_set):
    with Webhook() as hook, Cluster(
            tmp_path, flags=[*FLAGS, "--config", str(configure(tmp_path, url=hook.url))]) as cluster:
        cluster.start()
        leader, (survivor, other) = leader_and_followers(cluster)
        if has_shared_set:
            for command in ["push", ROOT / "plugins/audit-log"], ["activate"]:
                run([moonctl_binary(), "--endpoints", leader.address, "plugin", *command], timeout=60)
        survivor.client.put(b"/config/kept", b"1")
        survivor.kill()
        leader.client.put(b"/config/lost", b"1")
        eventually(lambda: "/config/lost" in hook.keys())
        leader.kill()
        other.kill()
        hook.close()
        survivor.flags = [*survivor.flags, "--force-new-cluster"]
        survivor.spawn()
        # The receiver is down until the member has restarted without the flag.
        eventually(survivor.status, 30)
        survivor.client.put(b"/config/new", b"1")
        survivor.terminate()
        survivor.flags.pop()
        hook.open()
        survivor.spawn()
        eventually(lambda: any(event.get("subject") == "/config/new" for event in list(hook.events)), 30)
        assert [gap["reason"] for gap in gaps(hook)] == ["restored"]
        assert len({event["id"] for event in hook.events}) >= len(set(hook.keys())) + 1


def test_a_proxy_gets_the_compressed_requests(tmp_path, binary):
    with Webhook() as proxy:
        proxy.answer = lambda request: request.reply(204)
        config = configure(tmp_path, url="http://nowhere.invalid/in", gzip=True)
        member = Server(tmp_path, config=config, env={"http_proxy": "http://127.0.0.1:%d" % proxy.port}).start()
        put(member, "/config/a")
        request = eventually(lambda: proxy.requests and proxy.requests[0])
        assert request.path == "http://nowhere.invalid/in" and request.headers["content-encoding"] == "gzip"
        assert b"/config/a" in gzip.decompress(request.body)
        member.stop()


@pytest.mark.long
def test_a_receiver_that_hangs_delays_neither_another_nor_a_stop(tmp_path, binary):
    with Webhook() as hanging, Webhook() as hook:
        released = threading.Event()
        hanging.answer = lambda _: released.wait(100) and None
        config = configure(tmp_path, url=hanging.url, timeout="5m")
        config.write_text(
            config.read_text() + '[[plugin]]\nname = "change-feed"\nid = "other"\n[plugin.config]\nurl = "%s"\n' % hook.url)
        member = Server(tmp_path, config=config).start()
        put(member, "/config/a")
        eventually(lambda: hanging.requests)
        put(member, "/config/b")
        eventually(lambda: hook.keys() == ["/config/a", "/config/b"])
        assert member.terminate() == 0
        released.set()
