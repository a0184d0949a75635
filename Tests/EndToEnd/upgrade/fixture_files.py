"""The files in `fixtures`, which make_fixtures.py has written with the programs of each release."""

import hashlib
import json
import tarfile
from pathlib import Path

FIXTURES = Path(__file__).resolve().parent / "fixtures"
#: In these formats, the first leader of a restored cluster wrote the new revision into its first entry. "restored-N" has such a log.
RESTORED_FORMATS = [3, 4]
#: These files only reserve space, and a member makes them again.
WITHOUT_CONTENT = {"ballast", ".reserve", "next.tmp"}


def unpack(name, directory):
    """Returns what the release has answered. A fixture such as "format-4" has:

    data           the directory of a killed member, whose last round is only in its log
    snapshot.db    a snapshot from before that round, and etcd.db the same in etcd's format
    archive        its backups
    packages       the plugins that were pushed last
    """
    with tarfile.open(FIXTURES / (name + ".tar.xz")) as file:
        file.extractall(directory, **({"filter": "tar"} if hasattr(tarfile, "tar_filter") else {}))
    return json.loads((directory / "answers.json").read_text())


def pack(name, directory, parts):
    def anonymous(entry):
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
        return None if Path(entry.name).name in WITHOUT_CONTENT else entry

    FIXTURES.mkdir(exist_ok=True)
    with tarfile.open(FIXTURES / (name + ".tar.xz"), "w:xz", preset=9) as file:
        for part in parts:
            file.add(directory / part, part, filter=anonymous)


def fingerprints(*roots):
    """The mode and the content of all files at or below these paths."""
    return {path: (path.stat().st_mode, path.is_file() and hashlib.sha256(path.read_bytes()).hexdigest())
            for root in roots for path in [root, *root.rglob("*")]}
