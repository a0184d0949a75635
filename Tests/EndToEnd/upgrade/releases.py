"""The releases that have introduced a stored format, and where their programs are."""

import os
from dataclasses import dataclass, replace
from pathlib import Path

from harness import ROOT, SERVER_BINARY, moonctl_binary

#: For each format, the commit that wrote its fixture: that of 0.4, 0.5, 0.6, 0.7, 0.8 and 0.9.
COMMITS = {1: "212f34ea", 2: "989b3839", 3: "4b62418b", 4: "9547df1b", 5: "84f43f27", 6: "bd603efb"}
PRESENT_FORMAT = max(COMMITS)
#: What a migration makes, and what a cluster writes until its feature level rises.
MIGRATED_FORMAT = 5
EARLIER_FORMATS = [number for number in COMMITS if number < MIGRATED_FORMAT]

#: Has the sources of each release in `FORMAT`, and its programs in `FORMAT/bin`. build_releases.py fills it.
BUILT = Path(os.environ.get("OLD_RELEASES") or ROOT / ".build-old-releases").resolve()


@dataclass(frozen=True)
class Release:
    format: int
    moonraft: Path
    moonctl: Path
    #: The directory of its bundled plugins.
    plugins: Path
    flags: tuple = ()

    @property
    def stores_times(self):
        """Those of its revisions, in the database."""
        return self.format >= 3

    @property
    def archives_changes(self):
        """Earlier releases store only base backups."""
        return self.format >= 3

    @property
    def has_indexes(self):
        return self.format >= 4

    @property
    def applies_settings(self):
        return self.format >= 4


TODAY = Release(PRESENT_FORMAT, SERVER_BINARY, moonctl_binary(), ROOT / "plugins")
#: The same programs, in a cluster that can still go back to the previous release.
HELD = replace(TODAY, format=MIGRATED_FORMAT, flags=("--cluster.max-feature-level", "0.8"))


def built(number):
    """The release that wrote the fixture of a format."""
    root = BUILT / str(number)
    return Release(number, root / "bin/moonraft", root / "bin/moonctl", root / "plugins")
