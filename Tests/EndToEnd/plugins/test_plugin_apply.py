"""`moonctl plugin apply`, `mode`, `remove` and `pull` change one plugin of the active set, and no other."""

import json
import os
import shutil
import subprocess

import pytest

import plugin_sets
from clusters import endpoints
from harness import eventually, failure, moonctl_binary
from plugin_sets import LIMIT, ONE_MEMBER

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150), ONE_MEMBER]
shared = plugin_sets.shared

GUARD = """rule.validate("/prod/", function(change)
  if not change.new then return false, "no deletes in /prod/" end
end)
"""


def limit(shared, name="limit", most=5, manifest=""):
    return str(shared.plugins.write(name, ["admit_validate"], LIMIT % most, manifest))


def active(shared):
    """The active set; None if there is none."""
    return next((each for each in shared.list()["sets"] if each["state"] == "active"), None)


def names(shared):
    return [package["name"] for package in active(shared)["packages"]]


def test_apply_reports_and_activates(shared):
    client = shared.cluster.list()[0].client
    lease = client.call("Lease.LeaseGrant", TTL=600).ID
    for key, attached in ((b"/a/1", lease), (b"/a/long", 0), (b"/b/long", lease)):
        client.put(key, b"v", lease=attached)
    match = '[match]\nprefixes = ["/a/"]\n'
    path = limit(shared, manifest=match)
    tried = shared.ctl("apply", path, "--dry-run").stdout
    assert "2 stored keys below its prefixes: 1 would be rejected, 1 with a lease" in tried
    assert '"/a/long": too long' in tried and "admit_validate" in tried and not shared.list()["sets"]
    assert "Set 1 is active" in shared.ctl("apply", path, "-m", "why").stdout
    assert failure(client.put, b"/a/long")[1] == "plugin limit: too long" and active(shared)["message"] == "why"
    assert shared.ctl("apply", path).stdout == "limit is unchanged\n" and len(shared.list()["sets"]) == 1
    assert "1 would be rejected" in shared.ctl("apply", path, "--dry-run").stdout
    changed = shared.ctl("apply", limit(shared, most=9, manifest=match)).stdout
    assert "--- init.lua (active)\n+++ init.lua (new)" in changed and "0 would be rejected" in changed
    client.put(b"/a/long")


def test_apply_stores_nothing_that_fails_its_check_or_its_tests(shared):
    misspelt = shared.plugins.write("typo", ["admit_validate"], "return { admit_validate = function() return nosuch(1) end }")
    assert "nosuch" in shared.refusal("apply", str(misspelt))
    path = limit(shared)
    (shared.plugins.folder / "limit/tests").mkdir()
    (shared.plugins.folder / "limit/tests/limit_test.lua").write_text('error("broken")')
    assert "broken" in shared.refusal("apply", path)
    assert not shared.list()["sets"]


def test_apply_builds_on_the_active_set_and_keeps_the_binding(shared):
    table = '[[plugin]]\nname = "limit"  # ours\nmode = "warn"\n'
    shared.ctl("apply", limit(shared), shared.bindings(table))
    shared.push("draft", "admit_validate", LIMIT % 1)
    assert "Set 2 is not active" in shared.ctl("apply", limit(shared, most=6)).stdout
    assert names(shared) == ["limit"] and active(shared)["bindings"] == table
    for foreign in (table, '[[plugin]]\nname = "other"\nid = "limit"\n'):
        assert "another plugin" in shared.refusal("apply", limit(shared, "other"), shared.bindings(foreign))
    shared.ctl("apply", limit(shared, "other"), "--mode=audit")
    assert active(shared)["bindings"].startswith(table) and 'mode = "audit"' in active(shared)["bindings"]


def test_apply_does_not_undo_an_activation_during_its_scan(shared, tmp_path):
    shared.push("theirs", "admit_validate", LIMIT % 9)
    # moonctl runs the moonraft beside it. This one waits before the scan, until the test lets it go on.
    programs = tmp_path / "programs"
    programs.mkdir()
    shutil.copy(moonctl_binary(), programs / "moonctl")
    os.mkfifo(programs / "go")
    real = os.path.join(os.path.dirname(os.path.realpath(moonctl_binary())), "moonraft")
    (programs / "moonraft").write_text(
        '#!/bin/sh\nif [ "$2" = survey ]; then touch "%s/waits"; read line <"%s/go"; fi\nexec "%s" "$@"\n' % (programs, programs, real))
    (programs / "moonraft").chmod(0o755)
    with subprocess.Popen([programs / "moonctl", endpoints(shared.cluster), "plugin", "apply", limit(shared)],
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as mine:
        eventually((programs / "waits").exists, 60)
        try:
            shared.ctl("activate")
        finally:
            (programs / "go").write_text("\n")
        assert "in the meantime" in mine.communicate()[1] and mine.returncode == 1
    assert names(shared) == ["theirs"] and len(shared.list()["sets"]) == 1


def test_only_policies_are_scanned_and_a_failed_scan_is_a_warning(shared):
    quiet = shared.ctl("apply", str(shared.plugins.write("quiet", ["init"], "return { init = function() end }")))
    assert "stored key" not in quiet.stdout + quiet.stderr
    path = shared.plugins.write("shy", ["authz"], 'return { authz = function(req) if req.rpc == "snapshot" then return false end end }')
    shared.ctl("apply", str(path))
    done = shared.ctl("apply", limit(shared))
    assert "Warning: cannot scan the stored keys" in done.stderr and "Set 3 is active" in done.stdout


def test_mode_and_remove_change_one_binding(shared):
    table = '[[plugin]]\nname = "b"\n%s# why\n[plugin.match]\nprefixes = ["warn"]\n'
    first = '[[plugin]]\nname = "a"\n'
    shared.ctl("push", limit(shared, "a"), limit(shared, "b"), shared.bindings(table % "" + first))
    shared.ctl("activate")
    assert [row["id"] for row in json.loads(shared.ctl("bound", "-w", "json").stdout)] == ["a", "b"]
    assert failure(shared.cluster.list()[0].client.put, b"warn-long")[1] == "plugin a: too long"
    for mode in ("warn", "off"):
        shared.ctl("mode", "b", mode)
        assert active(shared)["bindings"] == table % ('mode = "%s"\n' % mode) + "\n" + first
    assert "already" in shared.ctl("mode", "b", "off").stdout
    assert shared.ctl("mode", "b", "loud", check=False).returncode != 0
    for command in (["mode", "c", "warn"], ["remove", "c"], ["pull", "c"]):
        assert 'no plugin "c"' in shared.refusal(*command)
    shared.ctl("push", limit(shared, "b", 7), "--shadow")
    shared.ctl("activate")
    shared.ctl("remove", "b")
    assert names(shared) == ["a"] and active(shared)["bindings"] == first
    shared.ctl("remove", "a")
    assert active(shared) is None
    shared.ctl("rollback")
    assert names(shared) == ["a"]


def test_pull_overwrites_nothing(shared, tmp_path):
    shared.ctl("apply", limit(shared))
    target = tmp_path / "pulled"
    shared.ctl("pull", "limit", str(target))
    assert "unchanged" in shared.ctl("apply", str(target / "limit")).stdout
    assert "up to date" in shared.ctl("pull", "limit", str(target)).stdout
    (target / "limit/init.lua").write_text("mine")
    (target / "limit/README.md").unlink()
    assert "init.lua differs" in shared.refusal("pull", "limit", str(target))
    assert (target / "limit/init.lua").read_text() == "mine" and not (target / "limit/README.md").exists()


def test_one_file_is_a_plugin(shared, tmp_path):
    client = shared.cluster.list()[0].client
    client.put(b"/prod/a", b"v", lease=client.call("Lease.LeaseGrant", TTL=600).ID)
    client.put(b"/test/a", b"v")
    guard = shared.plugins.folder / "guard.lua"
    guard.write_text('rule.validate("/prod/", function(change) return change.new.value ~= "" end)')
    assert "nil" in shared.refusal("apply", str(guard))
    guard.write_text(GUARD)
    guard.with_name("guard_test.lua").write_text("-- none yet\n")
    assert "requests" in shared.ctl("scan", "--live", str(guard)).stdout
    applied = shared.ctl("apply", str(guard)).stdout
    assert "1 stored key below its prefixes" in applied and "1 with a lease" in applied
    assert "no deletes" in failure(client.delete, b"/prod/a")[1]
    shared.ctl("pull", "guard", str(tmp_path / "pulled"))
    pulled = sorted((tmp_path / "pulled").iterdir())
    assert [file.name for file in pulled] == ["guard.lua", "guard_test.lua"] and pulled[0].read_text() == GUARD
    assert "Left out" in shared.ctl("push", *map(str, pulled)).stderr


def test_the_help_begins_with_the_everyday_commands(shared):
    text = shared.ctl("--help").stdout
    assert text.index("\n  apply ") < text.index("\n  pull ") < text.index("\n  check ") < text.index("\n  push ")
