"""A restore and a forced new cluster each begin a new lineage. Only one lineage serves, and none reuses a revision.

Method: restore and force members with peer TLS, then follow docs/operating/recovery.md as printed.
"""

import re
import time

import pytest

from accounts import password
from harness import ROOT, SERVER_BINARY, failure, moonctl_binary, run
from mistakes import PAGE, Operator, Site, alarms, commands, copy_volume, corrupt, never, read, says, until, write
from plugin_files import without_tests

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]
BOTH = pytest.mark.parametrize("is_managed", [True, False], ids=["managed", "by hand"])


def test_the_page_has_the_sections_that_messages_name_and_tests_run_all_its_commands():
    headings = re.findall(r"^#+ (.*)$", PAGE.read_text(), re.MULTILINE)
    assert {"Two lineages", "A volume was cloned", "The members differ"} <= set(headings)
    tests = "".join(path.read_text() for path in (ROOT / "Tests/EndToEnd").glob("*/*.py"))
    assert [heading for heading in headings if commands(heading) and 'commands("%s")' % heading not in tests] == []


@pytest.mark.long
def test_a_member_that_is_restored_beside_its_cluster_admits_nobody(tmp_path):
    site = Site(tmp_path)
    restored, emptied, via = site[:3]
    site.form(5)
    written = write(restored, b"key/old/")
    backup = site.back_up("backup.db")
    written.update(write(restored, b"key/new/"))
    restored.lose_volume()
    run([SERVER_BINARY, "snapshot", "restore", backup, "--config", site.file, "--name", restored.name])
    restored.spawn().serves_nobody("other_history", "another cluster counts this member as its own", '"Two lineages"')

    emptied.lose_volume()
    until(emptied.spawn().is_ready)
    written.update(write(emptied, b"key/later/"))
    assert read(emptied, b"key/") == read(via, b"key/") == written
    restored.serves_nobody("other_history", "a backup was restored")
    assert alarms(via) == set()

    Operator(tmp_path, site).replace_data(restored, via)
    site.settle(5)
    assert read(restored, b"key/") == written


@pytest.mark.long
def test_old_members_that_win_against_a_restored_one_raise_an_alarm_for_its_writes(tmp_path):
    site = Site(tmp_path)
    restored, via, third = site[:3]
    ids = site.form(3)
    written = write(restored, b"key/old/")
    backup = site.back_up("backup.db")
    restored.lose_volume()
    restored.cut_off()
    run([SERVER_BINARY, "snapshot", "restore", backup, "--config", site.file, "--name", restored.name])
    written.update(write(restored.spawn(), b"key/restored/"))
    written.update(write(third, b"key/meanwhile/"))
    restored.reconnect()
    restored.serves_nobody("other_history", "a backup was restored")
    until(lambda: alarms(via) == corrupt(ids["m1"]))

    operator = Operator(tmp_path, site)
    kept = operator.replace_data(restored, via)
    site.settle(3)
    operator.recover_writes(kept, via)
    operator.disarm(via)
    assert read(restored, b"key/") == written


@pytest.mark.long
def test_by_hand_a_member_that_is_restored_beside_its_cluster_waits_and_is_replaced(tmp_path):
    site = Site(tmp_path, is_managed=False)
    restored, via = site[:2]
    site.form(3)
    backup = site.back_up("backup.db")
    written = write(restored, b"key/")
    restored.lose_volume()
    restored.flags += ["--initial-cluster-token", "restored"]
    run([SERVER_BINARY, "snapshot", "restore", backup, "--config", site.file, "--name", restored.name, *restored.flags])
    says(restored.spawn(), "cluster id mismatch")
    until(lambda: restored.page("/readyz")[0] == 503)
    written.update(write(via, b"key/later/"))

    Operator(tmp_path, site).replace_data(restored, via)
    assert read(restored, b"key/") == written


def add_policy(site):
    """Users, and a shared plugin that rejects some keys."""
    site.add_users()
    bindings = site.directory / "bindings.toml"
    bindings.write_text('[[plugin]]\nname = "key-validation"\nconfig.rules = [{ prefix = "json/", json = true }]\n')
    moonctl = [moonctl_binary(), *site[0].ctl_flags, "--user", "root:" + password("root"), "--command-timeout", "30s", "plugin"]
    run([*moonctl, "push", without_tests("key-validation", site.directory), "--bindings", bindings], timeout=60)
    run([*moonctl, "activate"], timeout=60)


@pytest.mark.parametrize("is_managed", [True, pytest.param(False, marks=pytest.mark.long)], ids=["managed", "by hand"])
def test_a_member_that_was_forced_inside_a_partition_concedes_and_no_write_of_either_side_is_lost(tmp_path, is_managed):
    site = Site(tmp_path, is_managed)
    ids = site.form(3)
    add_policy(site)
    forced, via, third = site[:3]
    common = write(forced, b"key/before/")
    forced.stop()
    forced.cut_off()
    usual = forced.flags
    forced.flags = usual + (["--cluster.force-new-cluster-on", "m1"] if is_managed else ["--force-new-cluster"])
    alone = write(forced.spawn(), b"key/alone/")
    majority = write(via, b"key/majority/")

    with forced.client() as client, client.watch() as watch:
        watch.open(b"key/")
        forced.reconnect()
        assert watch.ended(60)[0] == "UNAVAILABLE"
    forced.serves_nobody("other_history", "a new cluster was forced", '"Two lineages"')
    until(lambda: alarms(via) == corrupt(ids["m1"]))
    majority.update(write(third, b"key/despite-the-alarm/"))
    for member in (via, third):
        assert member.is_ready() and read(member, b"key/") == common | majority
        assert not list(member.data.glob("member.removed*"))

    operator = Operator(tmp_path, site)
    forced.flags = usual
    kept = operator.replace_data(forced, via)
    new = site.settle(3)
    assert [name for name in ids if ids[name] != new[name]] == ["m1"]
    operator.recover_writes(kept, via)
    operator.disarm(via)
    assert read(forced, b"key/") == common | majority | alone and alarms(via) == set()
    with forced.client() as client:
        assert "key-validation" in failure(client.put, b"json/key", b"{")[1]


def test_a_forced_member_concedes_although_the_others_have_removed_it_and_no_longer_dial_it(tmp_path):
    site = Site(tmp_path, is_managed=False)
    ids = site.form(3)
    forced, via = site[:2]
    write(forced, b"key/before/")
    forced.stop()
    forced.cut_off()
    forced.flags = forced.flags + ["--force-new-cluster"]
    write(forced.spawn(), b"key/alone/")
    with via.client() as client:
        until(lambda: client.call("Cluster.MemberRemove", ID=ids["m1"]))
    forced.reconnect()
    forced.serves_nobody("other_history", "a new cluster was forced")
    until(lambda: alarms(via) == corrupt(ids["m1"]))
    assert via.is_ready()

    for member in site[:3]:
        member.kill()
    forced.flags.remove("--force-new-cluster")
    forced.spawn().serves_nobody("other_history", '"Two lineages"')
    forced.stop()
    forced.flags.append("--force-new-cluster")
    assert len(read(forced.spawn(), b"key/alone/")) == 3


@pytest.mark.long
@BOTH
def test_old_members_without_writes_do_not_undo_a_recovery(tmp_path, is_managed):
    site = Site(tmp_path, is_managed)
    site.form(3)
    survivor, *old = site[:3]
    written = write(survivor, b"key/before/")
    survivor.stop()
    survivor.cut_off()
    survivor.flags += ["--cluster.force-new-cluster-on", "m1"] if is_managed else ["--force-new-cluster"]
    written.update(write(survivor.spawn(), b"key/after/"))
    assert read(old[0], b"key/after/") == {}
    survivor.reconnect()
    for member in old:
        says(member, "permanently removed")
    if is_managed:
        site.settle(3)
    assert read(survivor, b"key/") == written and alarms(survivor) == set()


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.long)], ids=["running", "restarted"])
def test_a_written_copy_of_an_old_volume_does_not_stop_a_cluster_that_has_had_no_write_since(tmp_path, restarts):
    site = Site(tmp_path)
    site.form(3)
    original, copy = site[0], site[3]
    written = write(original, b"key/")
    original.stop()
    copy_volume(original.data, copy.data)
    original.lose_volume()
    assert read(original.spawn(), b"key/") == written
    site.settle(3)
    copy.cut_off()
    copy.flags += ["--force-new-cluster"]
    write(copy.spawn(), b"key/staging/")
    for member in site[:3] if restarts else []:
        member.stop()
        member.spawn()
        site.settle(3)
    copy.reconnect()
    copy.serves_nobody("other_history")
    until(lambda: alarms(original))
    for member in site[:3]:
        assert member.is_ready() and read(member, b"key/") == written


def force_after_a_missed_write(site, *flags, meanwhile=lambda: None):
    """Forces the first member while it is cut off, and writes to it. Returns the writes of the others."""
    written = write(site[0], b"key/before/")
    site[0].stop()
    meanwhile()
    written.update(write(site[1], b"key/missed/"))
    time.sleep(1)  # The times of writes are whole seconds.
    site[0].cut_off()
    site[0].flags += flags
    write(site[0].spawn(), b"key/alone/")
    site[0].reconnect()
    return written


@pytest.mark.long
def test_the_leader_of_a_side_that_has_conceded_does_not_prevent_a_force(tmp_path):
    site = Site(tmp_path)
    site.form(5)
    winner, chosen = site[:2]
    usual = list(winner.flags)
    written = force_after_a_missed_write(site, "--force-new-cluster")
    for member in site[1:5]:
        member.serves_nobody("other_history")
    winner.lose_volume()
    winner.flags = usual

    site.configure(5, 'force-new-cluster-on = "m2"')
    never(lambda: "force-new-cluster is ignored" in chosen.log_text(), 3)
    chosen.kill()
    says(chosen.spawn(), "this member continues alone")
    winner.spawn()
    site.settle(5)
    assert read(winner, b"key/") == written


@pytest.mark.long
def test_a_forced_copy_of_a_removed_member_with_another_token_does_not_stop_the_cluster(tmp_path):
    site = Site(tmp_path, is_managed=False)
    ids = site.form(3)

    def remove():
        with site[1].client() as client:
            until(lambda: client.call("Cluster.MemberRemove", ID=ids["m1"]))
        time.sleep(3)  # Members dial a removed one for two more seconds, and do not report when they stop.

    force_after_a_missed_write(site, "--force-new-cluster", "--initial-cluster-token", "staging", meanwhile=remove)
    never(lambda: site[1].serving_state() == "other_history", 8)
    assert alarms(site[1]) == set()


@pytest.mark.long
def test_a_cluster_with_another_token_on_a_lost_address_does_not_prevent_a_force(tmp_path):
    site = Site(tmp_path)
    site.form(3)
    staging, lost, survivor = site[:3]
    written = write(survivor, b"key/")
    backup = site.back_up("backup.db")
    for member in (staging, lost):
        member.lose_volume()
    survivor.kill()
    run([SERVER_BINARY, "snapshot", "restore", backup, "--config", site.file, "--name", staging.name])
    staging.flags += ["--initial-cluster-token", "staging"]
    write(staging.spawn(), b"key/staging/")
    says(lost.spawn(), "it has another cluster.initial-token")

    site.configure(3, 'force-new-cluster-on = "m3"')
    survivor.spawn()
    assert read(survivor, b"key/") == read(lost, b"key/") == written and staging.is_ready()


@pytest.mark.parametrize("size, is_managed", [(1, True), pytest.param(3, False, marks=pytest.mark.long),
                                              pytest.param(3, True, marks=pytest.mark.long)],
                         ids=["one member", "three by hand", "three managed"])
def test_a_second_restore_uses_no_revision_of_the_first(tmp_path, size, is_managed):
    site = Site(tmp_path, is_managed)
    members, operator = site[:size], Operator(tmp_path, site)
    site.form(size)
    old = write(site[0], b"key/old/")
    older = site.back_up("older.db")
    new = write(site[0], b"key/new/")
    newer = site.back_up("newer.db")

    for backup, contents in [(newer, old | new), (older, old)]:
        write(site[0], b"key/unsaved/", 20)
        seen = site[0].status().header.revision
        operator.restore(backup, members)
        site.settle(size)
        assert [read(member, b"key/") for member in members] == [contents] * size
        revision, = {member.status().header.revision for member in members}
        assert seen < revision < 10 ** 14
        with members[-1].client() as client, client.watch() as watch:
            watch.open(b"key/", start_revision=seen + 1)
            ended = watch.next()
            assert ended.canceled and ended.compact_revision == revision


@pytest.mark.parametrize("returning", [pytest.param(1, marks=pytest.mark.long), 2])
def test_members_of_an_abandoned_restore_do_not_undo_the_next_one(tmp_path, returning):
    site = Site(tmp_path)
    site.form(3)
    written = write(site[0], b"key/old/")
    backup = site.back_up("backup.db")
    Operator(tmp_path, site).restore(backup, site[:3])
    site.settle(3)
    write(site[0], b"key/abandoned/")
    for member in site[:3]:
        member.kill()
    time.sleep(1)  # The times of writes are whole seconds.
    site[0].lose_volume()
    run([SERVER_BINARY, "snapshot", "restore", backup, "--config", site.file, "--name", site[0].name])
    written.update(write(site[0].spawn(), b"key/new/"))
    old = [member.spawn() for member in site[1:1 + returning]]
    for member in old:
        member.serves_nobody("other_history")
    until(lambda: alarms(site[0]))
    assert site[0].is_ready() and read(site[0], b"key/") == written


def test_a_member_that_returns_alone_with_a_smaller_size_names_the_way_out(tmp_path):
    site = Site(tmp_path)
    ids = site.form(3)
    written = write(site[0], b"key/")
    with site[0].client() as client:
        client.call("Maintenance.Hash")    # waits until the writes are on this member's disk
    for member in site[:3]:
        member.kill()
    site.configure(1)
    assert site[0].spawn().waits_because("set cluster.size back to 3 first")
    assert "cluster.force-new-cluster-on" in site[0].page("/readyz")[1]
    says(site[0], "set cluster.size back to 3 first")

    site.configure(3)
    for member in site[1:3]:
        member.spawn()
    assert site.settle(3) == ids
    site.configure(1)
    assert site.settle(1) == {"m1": ids["m1"]} and read(site[0], b"key/") == written


@BOTH
def test_the_survivor_of_a_lost_quorum_names_the_way_out(tmp_path, is_managed):
    site = Site(tmp_path, is_managed)
    ids = site.form(3)
    survivor, operator = site[2], Operator(tmp_path, site)
    written = write(survivor, b"key/")
    for member in site[:2]:
        member.lose_volume()
    assert survivor.waits_because("this member has no quorum")
    advice = survivor.page("/readyz")[1]
    assert "(m1)" in advice and "(m2)" in advice and ("force-new-cluster-on" if is_managed else "--force-new-cluster") in advice
    status, = commands("A wrong size, or no quorum")
    assert "RAFT INDEX" in operator.paste(status, via=survivor)

    operator.continue_with(survivor, site[:2])
    assert site.settle(3)["m3"] == ids["m3"]
    assert read(site[0], b"key/") == written and alarms(survivor) == set()
