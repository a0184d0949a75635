"""A feed of the cluster's set has every change after the revision of its activation, on every member.

Method: clients write while the set is activated. One member is down, and misses a second activation, too.
"""

import re

import pytest

from cluster import Cluster
from clusters import FLAGS, accepts, hand_over, leader_and_followers
from cookbook import install
from feeds import Writer, lines
from harness import eventually, moonctl_binary, run
from plugin_files import without_tests
from receivers import Webhook

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]


def test_a_newly_activated_feed_misses_no_change(tmp_path, binary):
    recipe = tmp_path / "recipe"
    recipe.mkdir()
    bindings = install(recipe, ["Change feed with reasons"])
    with Webhook() as hook, Cluster(tmp_path, flags=FLAGS) as cluster:
        cluster.start()
        leader, (_, absent) = leader_and_followers(cluster)

        def plugin(*arguments):
            return run([moonctl_binary(), "--endpoints=" + leader.address, "plugin", *arguments], timeout=60).stdout

        def activate():
            plugin("push", recipe / "plugins/feed.lua", without_tests("change-feed", tmp_path), "--bindings", bindings)
            return int(re.search(r"after revision (\d+)", plugin("activate")).group(1))

        bindings.write_text(
            bindings.read_text() + '[[plugin]]\nname = "change-feed"\n[plugin.config]\nurl = "%s"\n' % hook.url)
        absent.kill()
        writers = [Writer([leader.address], b"/shop/%d/" % number, size=10) for number in range(4)]
        first = activate() + 1
        bindings.write_text(bindings.read_text() + "batch = 100\n")
        activate()
        for writer in writers:
            writer.finish()
        absent.spawn()
        last = leader.client.put(b"/shop/end").header.revision
        expected = ["%d.0" % revision for revision in range(first, last + 1)]
        for read in [lambda: list(hook.events)] + [lambda data=member.data: lines(data) for member in cluster.list()]:
            eventually(lambda: expected[-1] in [event["id"] for event in read()], 40, interval=0.3)
            assert list(dict.fromkeys(event["id"] for event in read())) == expected


def test_a_leader_that_missed_the_time_when_a_feed_was_on_loses_no_change(tmp_path, binary):
    bindings = tmp_path / "bindings.toml"
    with Webhook() as hook, Cluster(tmp_path, flags=FLAGS) as cluster:
        cluster.start()
        leader, (_, absent) = leader_and_followers(cluster)

        def switch(mode):
            bindings.write_text('[[plugin]]\nname = "change-feed"\nmode = "%s"\nmatch.leader = true\nconfig.url = "%s"\n'
                                % (mode, hook.url))
            for arguments in (["push", without_tests("change-feed", tmp_path), "--bindings", bindings], ["activate"]):
                run([moonctl_binary(), "--endpoints=" + leader.address, "plugin", *arguments], timeout=60)

        absent.kill()
        switch("enforce")
        switch("off")
        missed = leader.client.put(b"/while/off").header.revision
        absent.spawn()
        eventually(lambda: accepts(absent), 40)
        hand_over(leader, absent)
        switch("enforce")
        eventually(lambda: "%d.0" % missed in [event["id"] for event in hook.events], 40, interval=0.3)
