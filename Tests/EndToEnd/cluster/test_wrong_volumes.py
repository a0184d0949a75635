"""A member whose volume was rolled back, damaged or cloned never serves another past, and its files are kept.

Method: copy data directories of members with peer TLS, then follow docs/operating/recovery.md as printed.
"""

import pytest

from harness import run_to_end
from mistakes import Operator, Site, alarms, copy_volume, corrupt, holds, read, says, until, write

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]
BOTH = pytest.mark.parametrize("is_managed", [True, pytest.param(False, marks=pytest.mark.long)], ids=["managed", "by hand"])


def take_snapshot(site, member):
    """A copy of the member's volume, as it is now."""
    member.stop()
    older = copy_volume(member.data, site.directory / "older")
    member.spawn()
    return older


def lose_writes(site):
    """One member lags, another is rolled back, and the two go on without the leader, which then returns."""
    ids = site.form(3)
    before = write(site[0], b"key/before/")
    old_leader, reset, lagging = site.roles()
    older = take_snapshot(site, reset)
    site.settle(3)
    lagging.kill()
    lost = write(old_leader, b"key/lost/", 20)
    old_leader.kill()
    reset.kill()
    copy_volume(older, reset.data)
    reset.spawn()
    lagging.spawn()
    after = write(reset, b"key/after/")
    old_leader.spawn().serves_nobody("other_history", "has committed other entries", "only copy", '"Two lineages"')
    until(lambda: alarms(reset) == corrupt(ids[old_leader.name]))
    after.update(write(lagging, b"key/despite-the-alarm/"))
    assert read(reset, b"key/") == before | after and reset.is_ready() and lagging.is_ready()
    return old_leader, [reset, lagging], before | lost | after


@BOTH
def test_a_member_with_writes_that_a_majority_forgot_serves_nobody_and_the_writes_can_be_recovered(tmp_path, is_managed):
    site = Site(tmp_path, is_managed)
    old_leader, (via, _), everything = lose_writes(site)
    operator = Operator(tmp_path, site)
    seen = operator.look(old_leader, via)
    assert "this member belongs to another lineage" in seen and "alarm:CORRUPT" in seen

    kept = operator.replace_data(old_leader, via)
    site.settle(3)
    operator.recover_writes(kept, via)
    operator.disarm(via)
    assert [read(member, b"key/") for member in site[:3]] == [everything] * 3
    assert alarms(via) == set()


@pytest.mark.long
@BOTH
def test_the_operator_can_keep_the_side_that_has_stopped_serving(tmp_path, is_managed):
    site = Site(tmp_path, is_managed)
    old_leader, others, everything = lose_writes(site)
    operator = Operator(tmp_path, site)
    kept, _ = operator.continue_with(old_leader, others)
    site.settle(3)
    assert len(read(others[0], b"key/lost/")) == 20 and read(others[0], b"key/after/") == {}
    operator.recover_writes(kept, old_leader)
    assert read(others[0], b"key/") == everything and alarms(old_leader) == set()


@pytest.mark.long
def test_by_hand_a_volume_from_before_the_growth_ends_and_is_replaced(tmp_path):
    site = Site(tmp_path, is_managed=False)
    first, operator = site[0], Operator(tmp_path, site)
    site.form(1)
    written = write(first, b"key/old/")
    first.stop()
    alone = copy_volume(first.data, tmp_path / "alone")
    site.configure(3)
    operator.continue_with(first, site[1:3])
    first.kill()
    written.update(write(site[1], b"key/new/"))
    copy_volume(alone, first.data)
    status, output = run_to_end(first, 60)
    assert status and "older copy from the time when this member was alone" in output

    operator.replace_data(first, site[1])
    assert read(first, b"key/") == written


def test_a_volume_from_before_the_growth_does_not_serve_alone(tmp_path):
    site = Site(tmp_path)
    first = site[0]
    site.form(1)
    old = write(first, b"key/old/")
    first.stop()
    alone = copy_volume(first.data, tmp_path / "alone")
    ids = site.form(3)
    new = write(first, b"key/new/")
    first.kill()
    new.update(write(site[1], b"key/meanwhile/"))
    copy_volume(alone, first.data)

    assert read(first.spawn(), b"key/", serializable=True) == old | new, "its first response"
    assert site.settle(3)["m1"] != ids["m1"]
    assert "older copy from the time when this member was alone" in first.log_text()
    assert holds(first.data / "member.removed", old[b"key/old/000"])
    assert alarms(first) == set()


def flip_roster(member, _):
    content = (member.data / "member/roster").read_bytes()
    (member.data / "member/roster").write_bytes(bytes([content[0] ^ 1]) + content[1:])


def delete_log(member, _):
    for path in member.data.glob("member/wal/*.wal"):
        path.unlink()


def roll_back(member, older):
    copy_volume(older, member.data)


def test_a_managed_member_with_an_outdated_or_damaged_directory_joins_again_and_keeps_only_the_copies_that_matter(tmp_path):
    site = Site(tmp_path)
    site.form(3)
    leader, member, _ = site.roles()
    written = write(leader, b"key/first/")
    older = take_snapshot(site, member)
    for count, harm in enumerate([roll_back, flip_roster, delete_log], 1):
        old_id = site.settle(3)[member.name]
        written.update(write(member, b"key/%d/" % count))
        member.stop()
        harm(member, older)
        says(member.spawn(), "set the removed member aside", count)
        assert site.settle(3)[member.name] != old_id and member.alive()
        assert read(member, b"key/") == written
    says(member, "because this member has all of its entries", 2)
    copies = sorted(member.data.glob("member.removed*"))
    assert [copy.name for copy in copies] == ["member.removed"]
    assert all(holds(copy, written[b"key/first/000"]) for copy in copies)
    assert alarms(leader) == set()

    with leader.client() as client:
        client.delete(b"key/3/000")
    operator = Operator(tmp_path, site)
    operator.recover_writes(operator.directory_of(copies[0] / "db/data.mdb"), leader)
    assert read(leader, b"key/") == written


def test_by_hand_a_member_that_was_rolled_back_ends_and_is_replaced(tmp_path):
    site = Site(tmp_path, is_managed=False)
    ids = site.form(3)
    leader, member, _ = site.roles()
    older = take_snapshot(site, member)
    written = write(member, b"key/")
    member.stop()
    roll_back(member, older)
    status, output = run_to_end(member, 60)
    assert status and "an older copy" in output and "moonctl member replace %x" % ids[member.name] in output

    Operator(tmp_path, site).replace_data(member, leader)
    assert site.settle(3)[member.name] != ids[member.name] and read(member, b"key/") == written


@BOTH
def test_a_cloned_volume_does_not_vote_for_its_owner(tmp_path, is_managed):
    site = Site(tmp_path, is_managed)
    ids = site.form(3)
    leader, owner, clone = site.roles()
    written = write(owner, b"key/")
    copy = take_snapshot(site, owner)
    site.settle(3)
    clone.kill()
    copy_volume(copy, clone.data)

    says(clone.spawn(), "the data directory belongs to member %x (%s)" % (ids[owner.name], owner.name))
    assert "A volume was cloned" in clone.log_text()
    if is_managed:
        kept = clone.data / "member.removed"
    else:
        assert clone.process.wait(30) == 1
        kept = Operator(tmp_path, site).replace_data(clone, leader)
    new = site.settle(3)
    assert [name for name in ids if ids[name] != new[name]] == [clone.name]
    assert read(clone, b"key/") == written and holds(kept, written[b"key/000"])
    assert alarms(leader) == set()
