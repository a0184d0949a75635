"""Stored bytes do not change without a new format number.

Method: this release gets the requests and the plugins with which the fixture of the present format was made, and must store the same.
"""

import re
import shutil
from dataclasses import replace

import pytest
from fixture_files import unpack
from recording import record
from releases import HELD, MIGRATED_FORMAT, PRESENT_FORMAT, TODAY
from stored_bytes import describe

from harness import run

pytestmark = pytest.mark.moonraft

#: What has been added within the present format. The release that wrote the fixture ignores or preserves each.
ADDITIONS = [
    r"record user-origins.*",
    r"file data/sinks/\.audit-position",
    r"file archive/moonraft-address-N-N\.txt",
]
#: What only some runs store.
OCCASIONAL = [
    r"command 7( .*)?|bucket meta: leaseClock|bucket lease: \w+ #[34]",  # checkpoints of leases
    r"command 8( .*)?",  # moonctl asks for the alarms
    r"write set #[67]",  # a script runs again
    r"bucket meta: times #2",  # the clock steps
    r"file archive/moonraft-settings-.*",  # only 0.8 writes and reads these
    r"record auditors #1 #6",  # a later report about the audit files
]
ADVICE = """This release stores other bytes than the fixture of format %d:

%s

If the release that wrote the fixture ignores the change, and its members still reach the same state, add the place to ADDITIONS.
Otherwise undo the change, or give it a new format with a migration and a fixture (CONTRIBUTING.md, "Change a stored format").
Never write the fixture of a released format again to make this test pass."""


def matches(patterns, place):
    return any(re.fullmatch(pattern, place) for pattern in patterns)


def differences(old, new):
    for place in sorted(old.keys() | new.keys()):
        before, now = old.get(place, set()), new.get(place, set())
        is_excused = (not before and matches(ADDITIONS, place)) or (not (before and now) and matches(OCCASIONAL, place))
        if before != now and not is_excused:
            yield "%s\n    only in the fixture: %s\n    only now: %s" % (place, sorted(before - now), sorted(now - before))


def test_version_names_the_formats_and_the_newest_one_has_a_fixture():
    said = run([TODAY.moonraft, "version"]).stdout
    assert said.splitlines()[0] == run([TODAY.moonraft, "--version"]).stdout.splitlines()[0]
    for name in ("commit", "peer protocol", "commands", "feature levels", "data directory", "snapshots"):
        assert re.search(r"^%s {2,}\S" % name, said, re.MULTILINE), name
    assert re.search(r"^data directory .*database [^,\n]*\b%d\b" % PRESENT_FORMAT, said, re.MULTILINE)


@pytest.mark.parametrize("number", [MIGRATED_FORMAT, PRESENT_FORMAT], ids="format-{}".format)
def test_this_release_stores_what_the_fixture_of_its_format_has(number, tmp_path):
    fixture, today = tmp_path / "fixture", tmp_path / "today"
    unpack("format-%d" % number, fixture)
    shutil.copytree(TODAY.plugins / "change-feed", fixture / "packages/change-feed")
    record([replace(TODAY if number == PRESENT_FORMAT else HELD, plugins=fixture / "packages")], today)
    found = list(differences(describe(fixture), describe(today)))
    assert not found, ADVICE % (number, "\n".join(found))
