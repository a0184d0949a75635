"""Members of the previous version and of this one in one cluster, as during an upgrade.

Method: a cluster of the previous version takes the new one member by member, while clients write to all members.
MOONRAFT_PREVIOUS_BIN names the previous server; without it there is nothing to test.
"""

import json
import os
import re

import grpc
import pytest

from accounts import password, switch_on
from cluster import Cluster
from clusters import accepts, settled
from harness import SERVER_BINARY, eventually, moonctl_binary, refused, run

PREVIOUS = os.environ.get("MOONRAFT_PREVIOUS_BIN", "")

needs_previous = pytest.mark.skipif(
    not os.access(PREVIOUS, os.X_OK), reason="set MOONRAFT_PREVIOUS_BIN to the server of the previous version")
pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


def hashes(cluster, revision):
    return {m.client.call("Maintenance.HashKV", revision=revision).hash for m in cluster.serving()}


def write_everywhere(cluster, stage):
    """Every member takes writes, transactions and leases, and all of them show the result."""
    for member in cluster.serving():
        eventually(lambda: accepts(member), 20)
        client = member.client
        lease = client.grant(600).ID
        key = ("%s/%s" % (stage, member.name)).encode()
        client.put(key, b"value", lease=lease)
        client.delete(b"none")
    written = {m: m.client.prefix(stage.encode()).kvs for m in cluster.serving()}
    assert {len(kvs) for kvs in written.values()} == {len(cluster.serving())}
    revision = max(m.client.revision() for m in cluster.serving())
    assert len(hashes(cluster, revision)) == 1


def replace(member, binary):
    member.terminate()
    member.binary = binary
    member.spawn()


@needs_previous
def test_an_upgrade_member_by_member(tmp_path):
    with Cluster(tmp_path, 3, binary=PREVIOUS) as cluster:
        cluster.start()
        write_everywhere(cluster, "old")
        with cluster.list()[2].client.watch() as watch:
            watch.open(b"after", b"aftes")
            for member in cluster.list()[:2]:
                replace(member, SERVER_BINARY)
                cluster.wait_leader()
                write_everywhere(cluster, "after-" + member.name)
            # The member that still runs the previous version has seen everything that the others wrote.
            assert {event.kv.key for event in watch.events(6)} == {
                b"after-%s/%s" % (upgraded, at) for upgraded in (b"m1", b"m2") for at in (b"m1", b"m2", b"m3")}
        # What the previous version cannot apply has to wait for the last member.
        with refused("FAILED_PRECONDITION"):
            cluster.list()[0].client.call("Auth.RoleAdd", name="reader")
        replace(cluster.list()[2], SERVER_BINARY)
        cluster.wait_leader()
        write_everywhere(cluster, "new")

        def role_is_added():
            try:
                settled(cluster.list()[0].client.call, "Auth.RoleAdd", name="reader")
                return True
            except grpc.RpcError:
                return False
        eventually(role_is_added, 20)


@needs_previous
def test_a_member_can_go_back_during_the_upgrade(tmp_path):
    with Cluster(tmp_path, 3, binary=PREVIOUS) as cluster:
        cluster.start()
        write_everywhere(cluster, "old")
        first = cluster.list()[0]
        for stage, binary in (("mixed", SERVER_BINARY), ("back", PREVIOUS)):
            replace(first, binary)
            cluster.wait_leader()
            write_everywhere(cluster, stage)


@needs_previous
def test_a_set_gets_its_author_once_all_members_can_store_it(tmp_path):
    package = tmp_path / "mine"
    run([moonctl_binary(), "plugin", "new", package])
    with Cluster(tmp_path, 3, binary=PREVIOUS) as cluster:
        first, second, last = cluster.start().list()
        if "newest 31" not in run([PREVIOUS, "version"]).stdout:
            pytest.skip("the previous version must have shared plugins, but no authors")

        def plugin(*arguments, via=first, check=True):
            login = "--user=root:" + password("root")
            return run([moonctl_binary(), "--endpoints=" + via.address, login, "plugin", *arguments], check=check,
                       timeout=60)

        def authors(member):
            return [one.get("author") for one in json.loads(plugin("list", "-w", "json", via=member).stdout)["sets"]]

        def upgrade(member):
            replace(member, SERVER_BINARY)
            eventually(lambda: all(plugin("list", via=m, check=False).returncode == 0 for m in cluster.list()), 60)

        switch_on(first.client)
        plugin("push", package)
        upgrade(first)
        upgrade(second)
        plugin("push", package)
        plugin("activate")
        assert "upgrade all members" in plugin("push", package, "-m", "why", check=False).stderr
        assert authors(first) == authors(last) == [None, None]
        upgrade(last)
        eventually(lambda: plugin("push", package, "-m", "why", check=False).returncode == 0, 20)
        assert authors(last) == [None, None, "root"]


def test_version_names_the_formats():
    said = run([SERVER_BINARY, "version"]).stdout
    assert said.splitlines()[0] == run([SERVER_BINARY, "--version"]).stdout.splitlines()[0]
    for name in ("commit", "oldest peer", "peer protocol", "commands", "data directory", "snapshots"):
        assert re.search(r"^%s {2,}\S" % name, said, re.MULTILINE), name
