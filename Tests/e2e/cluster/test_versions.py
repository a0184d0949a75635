"""A cluster of the previous release takes this one, one member at a time, as UPGRADING.md says.

Method: the production profile runs on a real build of the previous release, with its own plugins. A client
writes all the time, the members keep an encrypted archive, and their audit records wait for a receiver that is down.
MOONRAFT_PREVIOUS names that build; `make test-upgrade` makes it.
"""

import itertools
import json
import os
import re
import threading
from pathlib import Path

import grpc
import pytest

from accounts import BOTH, add_user
from archives import age_key, archived_keys, await_revision
from gateway import ask
from harness import NOT_APPLICABLE, SERVER_BINARY, eventually, refused, run
from production import BINDINGS, Production, Release
from receivers import Webhook
from shop import ctl, write_plugin

PREVIOUS = Path(os.environ.get("MOONRAFT_PREVIOUS", "none"))

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(360)]


@pytest.fixture
def log_store():
    with Webhook() as receiver:
        receiver.close()
        yield receiver


@pytest.fixture
def production(tmp_path, log_store):
    if not (PREVIOUS / "bin/moonraft").exists():
        pytest.skip(NOT_APPLICABLE + "needs a build of the previous release; run `make test-upgrade`")
    release = Release(PREVIOUS / "bin/moonraft", PREVIOUS / "bin/moonctl", PREVIOUS / "plugins")
    assert run([release.server, "version"]).stdout != run([SERVER_BINARY, "version"]).stdout
    flags = ["--backup.folder", str(tmp_path / "archive"), "--backup.recipients", age_key(tmp_path / "key")]
    bindings = BINDINGS.replace('name = "audit-log"', 'name = "audit-log"\nconfig.url = "%s"' % log_store.url)
    with Production(tmp_path, flags, release) as made:
        with made.start(bindings).members[0].client() as root:
            add_user(root, "ann", (BOTH, b"/shop/", b"/shop0"))
            await_revision(root.put(b"/shop/first").header.revision, tmp_path / "archive")
        yield made


class Writer:
    """Inside `with`, it puts new keys through each member in turn, and remembers the revisions that it was told."""

    def __init__(self, members):
        self.members, self.acknowledged, self.numbers = members, {}, itertools.count()

    def write(self):
        for member in itertools.takewhile(lambda _: not self.is_stopping, itertools.cycle(self.members)):
            try:
                with member.client("ann") as client:
                    for key in (b"/shop/load/%d" % number for number in itertools.islice(self.numbers, 20)):
                        self.acknowledged[key] = client.put(key, key * 10).header.revision
            except grpc.RpcError:
                continue

    def wait_for_more(self):
        count = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) > count + 100, 30)

    def __enter__(self):
        self.is_stopping, self.thread = False, threading.Thread(target=self.write, daemon=True)
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_stopping = True
        self.thread.join()


HOLD = {"MOONRAFT_CLUSTER_MAX_FEATURE_LEVEL": "0.6"}


def restart(member, binary, variables=None):
    assert member.terminate(30) == 0, member.tail()
    member.program = binary
    member.env = {name: value for name, value in member.env.items() if name not in HOLD} | (variables or {})
    member.spawn()
    member.wait_ready()


def can_go_back(member):
    return "\nmoonraft_feature_level_pending 1\n" in ask(member, "/metrics", method="GET")[1]


def check(production, writer):
    """Every member has every acknowledged write and the same history, and enforces users and plugins."""
    revision, hashes = max(writer.acknowledged.values()), set()
    for member in production.members:
        with member.client() as root, member.client("ann") as ann:
            stored = {pair.key: pair.mod_revision for pair in root.prefix(b"/shop/load/", keys_only=True).kvs}
            assert writer.acknowledged.items() <= stored.items()
            hashes.add(root.call("Maintenance.HashKV", revision=revision).hash)
            with refused("PERMISSION_DENIED"):
                ann.put(b"/elsewhere")
            with refused("INVALID_ARGUMENT"):
                root.put(b"/policy/json/a", b"{")
    assert len(hashes) == 1


def check_audit(log_store, writer):
    """The receiver returns, and gets a record of every acknowledged write."""
    def missing():
        operations = (op for event in list(log_store.events) for op in event["data"].get("ops", []))
        return {key.decode() for key in writer.acknowledged} - {op["key"] for op in operations}

    assert missing(), "no record has waited"
    log_store.open()
    eventually(lambda: not missing(), 60, 0.5)
    log_store.close()


def check_archive(production, writer, program):
    """The program verifies the whole archive. Its oldest and its newest write can be restored, each with what preceded it."""
    archive = (production.directory / "archive", "--identity", production.directory / "key")
    revisions = sorted(writer.acknowledged.values())
    await_revision(revisions[-1], archive[0])
    run([program, "backup", "verify", "--all", *archive], timeout=120)
    for point in (revisions[0], revisions[-1]):
        restored = archived_keys("r%d" % point, *archive)
        assert {key: key * 10 for key, revision in writer.acknowledged.items() if revision <= point}.items() <= restored.items()


def test_a_rolling_upgrade_loses_nothing_and_then_has_the_new_features(production, log_store):
    first, second, last = production.members
    with last.client() as root, Writer(production.members) as writer:
        lease = root.grant(600).ID
        root.put(b"/shop/leased", lease=lease)
        ctl(second, "put", "/shop/price", "20", user="ann")
        with root.watch() as watch:
            watch.open(b"/shop/mixed")
            for member in (first, second):
                writer.wait_for_more()
                restart(member, SERVER_BINARY)
                ctl(member, "put", "/shop/mixed", member.name)
            assert [event.kv.value for event in watch.events(2)] == [b"m1", b"m2"]

        assert "Would be rejected" in ctl(first, "put", "/policy/json/a", "{", "--dry-run", check=False).stdout
        assert "missing" not in ctl(first, "audit").stderr
        package = write_plugin(production.directory)
        ctl(first, "plugin", "push", package, "-m", "why")
        assert can_go_back(first) and can_go_back(second)

        restart(last, SERVER_BINARY)
        eventually(lambda: not any(map(can_go_back, production.members)), 20)
        writer.wait_for_more()
    check(production, writer)
    check_audit(log_store, writer)
    check_archive(production, writer, SERVER_BINARY)

    for command in ("activate", "rollback"):
        ctl(last, "plugin", command)
    ctl(last, "plugin", "activate", "2")
    with last.client() as root:
        root.put(b"/shop/items/a")
        assert root.get(b"/index/shop/items/a").value == b"listed"
        assert list(root.time_to_live(lease, keys=True).keys) == [b"/shop/leased"]
    # The previous release has written this audit record.
    assert json.loads(ctl(last, "history", "/shop/price", "-w", "json").stdout)["versions"][0]["user"] == "ann"
    for member in production.members:
        run([SERVER_BINARY, "audit", "verify", member.data / "sinks/audit/audit.jsonl"])


def test_a_held_upgrade_is_rolled_back_by_a_rolling_restart(production, log_store):
    """The steps are those of "Upgrade" in docs/operating/cluster.md. The variable stays for the way back."""
    writer = Writer(production.members)

    def roll(binary, variables):
        for member in production.members:
            writer.wait_for_more()
            restart(member, binary, variables)
        writer.wait_for_more()

    with writer:
        roll(SERVER_BINARY, HOLD)
        assert all(map(can_go_back, production.members))
        roll(production.release.server, HOLD)
    check(production, writer)
    check_audit(log_store, writer)
    check_archive(production, writer, production.release.server)

    with writer:
        roll(SERVER_BINARY, HOLD)
        roll(SERVER_BINARY, None)
        eventually(lambda: not any(map(can_go_back, production.members)), 20)
    check(production, writer)
    check_audit(log_store, writer)
    check_archive(production, writer, SERVER_BINARY)


def test_the_previous_release_is_rejected_after_the_point_of_no_return(production):
    first, _, last = production.members
    for member in production.members:
        restart(member, SERVER_BINARY)
    eventually(lambda: not any(map(can_go_back, production.members)), 20)
    assert last.terminate(30) == 0
    last.program = production.release.server
    last.spawn()
    eventually(lambda: "run a later release" in last.log_text(), 20)
    with first.client() as root:
        root.put(b"/shop/after")
    last.kill()
    last.program = SERVER_BINARY
    last.spawn()
    last.wait_ready()
    with last.client() as root:
        assert root.get(b"/shop/after")


def test_version_names_the_formats():
    said = run([SERVER_BINARY, "version"]).stdout
    assert said.splitlines()[0] == run([SERVER_BINARY, "--version"]).stdout.splitlines()[0]
    for name in ("commit", "oldest peer", "peer protocol", "commands", "feature levels", "data directory", "snapshots"):
        assert re.search(r"^%s {2,}\S" % name, said, re.MULTILINE), name
