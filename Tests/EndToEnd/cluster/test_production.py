"""Features work where they meet: mutual TLS, users, all bundled plugins and backups on three members, one of them down.

Method: the production profile (production.py). The main suites run on it too; see the mark `profiles`.
"""

import json

import pytest

from accounts import BOTH, DENIED, add_user
from backup_files import backups, flags, revision
from harness import ROOT, SERVER_BINARY, eventually, failure, run
from production import Production

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


@pytest.fixture(scope="module")
def production(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("production")
    with Production(directory, flags(directory / "backups", 1000)) as made:
        with made.start().follower().client() as root:
            add_user(root, "guest", (BOTH, b"/policy/", b"/policy0"))
        yield made


def assert_policies_hold(member, mark):
    with member.client("guest") as guest, member.stranger() as stranger:
        guest.put(b"/policy/json/" + mark, b"{}")
        assert failure(guest.put, b"/policy/json/bad", b"no json")[0] == "INVALID_ARGUMENT"
        assert failure(guest.range, b"/policy/hidden/a") == failure(guest.range, b"/elsewhere") == DENIED
        guest.put(b"/policy/few/1"), guest.put(b"/policy/few/2")
        assert failure(guest.put, b"/policy/few/3")[0] == "FAILED_PRECONDITION"
        assert failure(stranger.range, b"/policy/few/1") == DENIED


def test_the_profile_binds_every_bundled_plugin(production):
    bound = {entry["name"] for entry in json.loads(production.ctl("plugin", "bound", "-w", "json").stdout)}
    assert bound == {manifest.parent.name for manifest in (ROOT / "plugins").glob("*/plugin.toml")}


def test_every_member_applies_the_policies_audits_and_feeds(production):
    for member in production.members:
        key = "/policy/json/" + member.name
        assert_policies_hold(member, member.name.encode())
        eventually(lambda: key in production.changes.keys(), 20)
        audit = member.data / "sinks/audit/audit.jsonl"
        assert any(key in line and '"guest"' in line for line in audit.read_text().splitlines())


def test_a_saved_snapshot_is_whole(production, tmp_path):
    production.ctl("snapshot", "save", tmp_path / "saved.db")
    run([SERVER_BINARY, "snapshot", "verify", tmp_path / "saved.db"])


def test_without_the_leader_backups_go_on_and_restore_users_and_policies(production, tmp_path):
    production.leader().kill()
    survivor = production.leader()
    assert_policies_hold(survivor, b"after")
    with survivor.client() as root:
        expected = root.revision()
    directory = production.directory / "backups"
    backup = eventually(lambda: [file for file in backups(directory)[-1:] if revision(file) >= expected], 60, 0.5)[0]

    with Production(tmp_path) as restored:
        for member in restored.members:
            run([SERVER_BINARY, "snapshot", "restore", backup, *member.command()[1:]])
        member = restored.spawn().follower()
        with member.client("guest") as guest:
            assert guest.get(b"/policy/json/after").value == b"{}"
        assert_policies_hold(member, b"restored")
