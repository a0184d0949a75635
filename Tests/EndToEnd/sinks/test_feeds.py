"""A change feed loses nothing: large values, rejections, kills, reloads, changes of leader, and what it says when it must.

Method: Examples/recipes/feed.lua, with a switch that makes it reject; a reader that compares the
feed's files with what was acknowledged.
"""

import base64
import re
import signal
import time
import urllib.request

import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from cookbook import copy_recipe
from feeds import Writer, lines, verbose
from harness import Server, eventually, put_op

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

#: The feed rejects while the key /closed exists, and its hook fails on the value "poison".
SWITCH = """function M.on_event(batch)
  if kv.get("/closed") then return false, "the sink is closed" end
  for _, event in ipairs(batch) do
    if event.value == "poison" then for i = 1, 1e7 do end end
  end
"""


def install(directory, switch=True):
    """Writes the recipe's plugin and a configuration that binds it; returns the configuration's path."""
    config = '[plugins]\nfolder = "%s"\n' % (directory / "plugins") + copy_recipe(directory, "Change feed with reasons")
    if switch:
        script = directory / "plugins/feed.lua"
        script.write_text(script.read_text().replace("function M.on_event(batch)\n", SWITCH))
    (directory / "moonraft.toml").write_text(config)
    return directory / "moonraft.toml"


def changes(data):
    """Revision by key of the puts in a feed. Each revision comes for the first time after all that are lower."""
    seen, highest = {}, 0
    for record in lines(data):
        revision = int(record["id"].split(".")[0])
        if record["type"] == "put":
            key = base64.b64decode(record["key"])
            if key not in seen:
                assert revision >= highest, "%s came late" % record["id"]
            seen[key] = revision
        highest = max(highest, revision)
    return seen


def holds(data, keys):
    return lambda: set(keys) <= set(changes(data))


@pytest.fixture
def feed(tmp_path, binary):
    member = Server(tmp_path, config=install(tmp_path)).start()
    yield member
    assert member.alive(), member.tail()
    member.stop()


def metric(server, name):
    text = urllib.request.urlopen(server.url + "/metrics", timeout=5).read().decode()
    return next(float(line.split()[1]) for line in text.splitlines() if line.startswith(name + '{plugin="feed"}'))


def test_large_values_arrive(feed):
    with feed.client() as client:
        keys = [b"/shop/%03d" % number for number in range(300)]
        for call in [client.future("KV.Put", key=key, value=b"x" * 20_000) for key in keys]:
            call.result()
        client.put(b"/shop/largest", b"x" * 1_500_000)
        eventually(holds(feed.data, keys + [b"/shop/largest"]), 20)
    value = next(r["value"] for r in lines(feed.data) if r["key"] == base64.b64encode(b"/shop/largest").decode())
    assert base64.b64decode(value) == b"x" * 1_500_000
    assert metric(feed, "moonraft_plugin_event_skipped_total") == 0


def test_nothing_is_lost_by_kill_9(feed):
    """Three kills in the middle of the load; the first comes before any position is a second old."""
    acknowledged = []
    for turn in range(3):
        writer = Writer([feed.address], b"/shop/%d/" % turn)
        time.sleep((0.3, 1.5, 0.8)[turn])
        if turn:
            eventually(lambda: len(writer.acknowledged) > 50, 20)
        feed.kill()
        acknowledged += writer.finish()
        feed.start()
    assert len(acknowledged) > 100
    eventually(holds(feed.data, acknowledged), 20)
    assert not [r for r in lines(feed.data) if r["type"] == "gap"]


def test_a_rejection_delays_and_loses_nothing(feed):
    """Over the rejection the feed falls behind the bus, is restarted and reloaded."""
    with feed.client() as client:
        client.put(b"/closed", b"")
        keys = [b"/shop/%04d" % number for number in range(5_000)]
        client.put_all((key, b"x" * 5_000) for key in keys)
        text = eventually(lambda: "behind: the plugin does not take the events" in verbose(feed) and verbose(feed))
        assert "the sink is closed" not in text
        eventually(lambda: "the sink is closed" in feed.log_text())
        assert re.search(r"feed feed: \d+ revisions and \d+ s behind", text)
        # The feed hears of a write after its client.
        eventually(lambda: metric(feed, "moonraft_plugin_event_lag_revisions") >= 5_000)
    assert feed.terminate() == 0
    feed.start()
    feed.signal(signal.SIGHUP)
    with feed.client() as client:
        client.delete(b"/closed")
    eventually(holds(feed.data, keys), 45)
    eventually(lambda: "feed feed: up to date" in verbose(feed))
    assert metric(feed, "moonraft_plugin_event_lag_revisions") == 0


def test_a_feed_whose_binding_was_away_misses_nothing(feed):
    """A binding that moves from a file to the cluster's set is away for a moment."""
    bound = feed.config.read_text()
    with feed.client() as client:
        client.put(b"/shop/before", b"")
        eventually(holds(feed.data, [b"/shop/before"]))
        feed.config.write_text(bound[:bound.index("[[plugin]]")])
        feed.signal(signal.SIGHUP)
        eventually(lambda: "feed feed" not in verbose(feed))
        client.put(b"/shop/away", b"")
        feed.config.write_text(bound)
        feed.signal(signal.SIGHUP)
        eventually(holds(feed.data, [b"/shop/away"]))


def test_compacted_history_is_reported(feed):
    with feed.client() as client:
        client.put(b"/shop/before", b"")
        eventually(holds(feed.data, [b"/shop/before"]))
        client.put(b"/closed", b"")
        feed.kill()
        feed.start()
    with feed.client() as client:
        for _ in range(20):
            last = client.put(b"/shop/again", b"").header.revision
        # This commits the backend. What is there is not replayed from the log, and so is in history only.
        client.call("Maintenance.Hash")
    feed.kill()
    feed.start()
    with feed.client() as client:
        client.compact(last)
        client.delete(b"/closed")
        client.put(b"/shop/after", b"")
        eventually(holds(feed.data, [b"/shop/after"]), 40)
    gap = next(r for r in lines(feed.data) if r["type"] == "gap")
    assert gap["to"] == last - 1 and gap["reason"] == "compacted"
    assert "events were compacted before a plugin received them" in feed.log_text()
    assert metric(feed, "moonraft_plugin_event_gaps_total") == 1


def test_an_event_that_breaks_the_budget_is_left_out_with_a_record(feed):
    with feed.client() as client:
        calls = [client.future("KV.Put", key=b"/shop/%03d" % n, value=b"poison" if n == 50 else b"x") for n in range(100)]
        revision = calls[50].result().header.revision
        client.txn(success=[put_op(b"/shop/a", b"x"), put_op(b"/shop/b", b"poison"), put_op(b"/shop/c", b"x")])
        eventually(holds(feed.data, [b"/shop/%03d" % n for n in range(100) if n != 50] + [b"/shop/a", b"/shop/c"]), 40)
    skipped = [r for r in lines(feed.data) if r["type"] == "gap"]
    assert [r["from"] for r in skipped][0] == revision and len(skipped) == 2
    assert skipped[1]["id"].endswith(".1.gap") and {r["reason"] for r in skipped} == {"skipped"}
    assert metric(feed, "moonraft_plugin_event_skipped_total") == 2
    assert "skipped an event because the plugin's hook fails on it" in feed.log_text()


def test_every_member_has_the_whole_feed(tmp_path, binary):
    """The leader is killed, a follower is killed and misses a snapshot's worth of changes: all three files are whole."""
    config = install(tmp_path, switch=False)
    with Cluster(tmp_path, flags=[*FLAGS, "--config", str(config)]) as cluster:
        cluster.start()
        cluster.wait_leader()
        writer = Writer([member.address for member in cluster.list()], b"/shop/", size=500)
        time.sleep(1)
        leader, followers = leader_and_followers(cluster)
        for victim in (leader, followers[0]):
            victim.kill()
            time.sleep(1.5)
            victim.spawn()
            cluster.wait_leader()
        eventually(lambda: len(writer.acknowledged) > 100, 20)
        acknowledged = writer.finish()
        assert len(acknowledged) > 100
        for member in cluster.list():
            eventually(holds(member.data, acknowledged), 30)
