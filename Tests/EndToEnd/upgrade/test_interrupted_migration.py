"""A migration that is interrupted at any point, or that finds the disk full, loses nothing, and a later start finishes it.

Method: from the nth write, sync, rename or resize on, the disk takes nothing more (faultfs.c), and the member is killed. That is
repeated for each n, until the member has become ready before it.
"""

import itertools
import os
import shutil

import pytest
import stored_files
from fixture_files import WITHOUT_CONTENT, fingerprints, unpack
from releases import EARLIER_FORMATS, MIGRATED_FORMAT
from sole_member import SoleMember
from wholeness import MIGRATED, MIGRATING, assert_whole

import faultfs
from harness import eventually
from volumes import mount  # noqa: F401

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(900), pytest.mark.parametrize("number", EARLIER_FORMATS, ids="format-{}".format)]
EVERY_CHANGE = faultfs.WRITE | faultfs.SYNC | faultfs.RENAME | faultfs.RESIZE
READY = '"msg":"ready"'


def member_in(directory):
    """Its data directory has an absolute path, which the faulty disk and the small one need."""
    return SoleMember(directory, flags=["--data-dir", str(directory / "data")])


def interrupt(directory, changes):
    """Starts a member whose disk takes this many changes. Returns its log."""
    disk = faultfs.Control(directory / "faultfs")
    disk.journals = False
    disk.fail(EVERY_CHANGE, after=changes)
    member = member_in(directory)
    member.env.update(disk.environment())
    member.spawn()
    eventually(lambda: disk.counts()[1] or not member.alive() or READY in member.log_text(), 60, 0.005)
    member.kill()
    return member.log_text()


def state(data):
    """What an interruption has left, without the files that differ in each run or only reserve space."""
    return tuple(sorted((path.relative_to(data), mark) for path, mark in fingerprints(data).items()
                        if path.name not in {"lock", "lock.mdb", "events", *WITHOUT_CONTENT}))


@pytest.mark.release_speed
def test_a_migration_can_end_at_any_change_to_the_disk(number, tmp_path):
    unfinished, opened = 0, set()
    for changes in itertools.count():
        directory = tmp_path / str(changes)
        answers = unpack("format-%d" % number, directory)
        log = interrupt(directory, changes)
        unfinished += MIGRATING in log and MIGRATED not in log
        if (left := state(directory / "data")) not in opened:
            opened.add(left)
            member = SoleMember(directory).start()
            assert_whole(member, number, answers["data"])
            member.kill()
        shutil.rmtree(directory)
        if READY in log:
            break
    assert unfinished, "no run ended within the migration"


def test_a_migration_on_a_full_disk_changes_nothing_until_there_is_room(number, tmp_path, mount):  # noqa: F811
    answers = unpack("format-%d" % number, tmp_path / "fixture")
    member = member_in(tmp_path)
    volume = mount(member, 24)
    shutil.copytree(tmp_path / "fixture/data", volume.path, dirs_exist_ok=True)
    volume.fill()
    neighbour, refusals = volume.path / "neighbour", 0
    while True:
        member.spawn()
        eventually(lambda: not member.alive() or MIGRATED in member.log_text(), 60)
        member.kill()
        if MIGRATED in member.log_text():
            break
        refusals += 1
        assert stored_files.database(volume.path) == stored_files.database(tmp_path / "fixture/data")
        os.truncate(neighbour, neighbour.stat().st_size - (4096 << refusals))
    # Format 2 changes in place, and finds free pages in its file.
    assert refusals or number == 2, "the migration needed no room"

    volume.free()
    assert_whole(member.start(), number, answers["data"])
    assert member.terminate(60) == 0
    assert stored_files.database_format(volume.path) >= MIGRATED_FORMAT
