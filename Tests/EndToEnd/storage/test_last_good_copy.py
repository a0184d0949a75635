"""No repair, shrink or rejoin destroys the last good copy, and none of them keeps a cluster from going on.

Method: flip bits in the databases of managed members with peer TLS. A low snapshot rate stands for a large database.
"""

import subprocess
from pathlib import Path

import pytest

from bitrot import metric
from harness import NOT_APPLICABLE, moonctl_binary, run
from mistakes import Operator, Site, alarms, commands, corrupt, damage, holds, read, says, until, write

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]
VALUE = b"a-value-that-gets-damaged"
SLOW_SNAPSHOTS = ["--peers.snapshot-rate", "1MiB"]
MIB = 1 << 20


def form(tmp_path, *flags):
    site = Site(tmp_path)
    for member in site:
        member.flags += flags
    site.form(3)
    return site


def put_value(member):
    with member.client() as client:
        until(lambda: client.put(b"key", VALUE))


def test_a_shrink_repairs_the_member_that_stays_before_it_removes_the_good_copies(tmp_path):
    site = form(tmp_path, "--corrupt-check-time", "1h")
    first = site[0]
    put_value(first)
    damage(first.data, VALUE)
    assert "repair started" not in first.log_text()
    site.configure(1)
    site.settle(1)
    assert read(first, b"key") == {b"key": VALUE} and alarms(first) == set()
    assert "repair finished" in first.log_text() and (first.data / "member/damaged.mdb").exists()
    assert any("a shrink waits until the members have verified" in member.log_text() for member in site[:3])
    for member in site[1:3]:
        assert member.waits_because("not among the first 1") and holds(member.data / "member", VALUE)


def test_a_restart_while_a_removed_member_joins_again_keeps_its_old_data(tmp_path):
    site = form(tmp_path, *SLOW_SNAPSHOTS)
    leader, member, _ = site.roles()
    write(leader, b"large/", 3, MIB)
    put_value(member)
    run([moonctl_binary(), *leader.ctl_flags, "member", "remove", "%x" % member.status().header.member_id])
    says(member, "set the removed member aside")
    until(lambda: list(member.data.glob("member/wal/*.wal")))
    member.kill()
    assert not holds(member.data / "member", VALUE), "the snapshot has not arrived"

    member.spawn()
    site.settle(3)
    kept, = member.data.glob("member.removed*")
    with leader.client() as client:
        client.delete(b"key")
    Operator(tmp_path, site).recover_writes(kept, leader)
    assert read(member, b"key") == {b"key": VALUE}


@pytest.mark.long
def test_two_of_three_voters_elect_a_leader_although_a_learner_was_added_during_a_repair(tmp_path):
    site = form(tmp_path, "--corrupt-check-time", "500ms", *SLOW_SNAPSHOTS)
    leader, damaged, third = site.roles()
    write(leader, b"large/", 15, MIB)
    put_value(leader)
    damage(damaged.data, VALUE)
    says(damaged, "repair started")
    site.configure(4)
    says(site[3].spawn(), "joining the cluster")
    third.kill()
    last = write(leader, b"last/")
    leader.kill()
    assert "repair finished" not in damaged.log_text()

    third.flags = [flag for flag in third.flags if flag not in SLOW_SNAPSHOTS]
    write(third.spawn(), b"again/")
    says(damaged, "repair finished")
    assert read(damaged, b"last/") == last and read(damaged, b"key") == {b"key": VALUE}


@pytest.mark.long
def test_two_managed_members_that_differ_repair_nothing_until_the_operator_has_chosen(tmp_path):
    site = Site(tmp_path)
    for member in site:
        member.flags += ["--corrupt-check-time", "1s"]
    ids = site.form(2)
    wrong, right = site[:2]
    put_value(wrong)
    damage(wrong.data, VALUE, keeps_checksum_right=True)
    until(lambda: alarms(right) == corrupt(*ids.values()))
    assert "alarm activated: CORRUPT" in right.page("/readyz")[1]
    assert not any("repair started" in member.log_text() for member in site[:2])

    operator = Operator(tmp_path, site)
    *_, disarm = commands("The members differ")
    operator.continue_with(right, [wrong], when_it_responds=lambda: operator.paste(disarm, via=right))
    assert read(wrong, b"key") == {b"key": VALUE} and alarms(right) == set()


@pytest.mark.long
def test_the_values_of_a_member_that_was_outvoted_can_be_read_out_of_its_old_database(tmp_path):
    site = form(tmp_path, "--corrupt-check-time", "1s")
    leader, outvoted, _ = site.roles()
    put_value(leader)
    # Copies of the first member count as independent only after all three have agreed.
    before = metric(leader, "moonraft_hash_comparisons_total")
    until(lambda: metric(leader, "moonraft_hash_comparisons_total") >= before + 12)
    damage(outvoted.data, VALUE, keeps_checksum_right=True)
    says(outvoted, "repair finished")
    assert read(outvoted, b"key") == {b"key": VALUE}

    operator = Operator(tmp_path, site)
    operator.recover_writes(operator.directory_of(outvoted.data / "member/damaged.mdb"), leader)
    assert read(leader, b"key") == {b"key": b"`" + VALUE[1:]}


def can_mount():
    try:
        return subprocess.run(["unshare", "--mount", "mount", "-t", "tmpfs", "none", "/mnt"], capture_output=True).returncode == 0
    except OSError:
        return False


@pytest.mark.skipif(not can_mount(), reason=NOT_APPLICABLE + "a small file system needs root and unshare")
def test_room_for_two_databases_is_enough_for_a_second_repair(tmp_path):
    site = Site(tmp_path)
    for member in site:
        member.flags += ["--corrupt-check-time", "500ms", "--snapshot-count", "5", "--snapshot-catchup-entries", "5"]
    small = site[2]
    small.data.mkdir()
    usual = small.command
    mount = 'mount -t tmpfs -o size=84m,mode=700 none "$0" && exec "$@"'
    small.command = lambda: ["unshare", "--mount", "sh", "-c", mount, str(small.data), *usual()]
    site.form(3)
    data = Path("/proc/%d/root%s" % (small.process.pid, small.data))
    write(site[0], b"large/", 30, MIB)
    put_value(site[0])

    for count in (1, 2):
        damage(data, VALUE)
        says(small, "repair finished", count)
        assert read(small, b"key") == {b"key": VALUE}
    assert "No space left" not in small.log_text() and (data / "member/damaged.mdb").exists()
