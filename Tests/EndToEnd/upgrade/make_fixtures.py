"""Writes the fixtures of the named formats with the programs of their releases, which build_releases.py has built.

    .build-venv/bin/python Tests/EndToEnd/upgrade/make_fixtures.py 5
"""

import argparse
import sys
import tarfile
import tempfile
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[2] / directory) for directory in ("EndToEnd/support", "Long/torture")]

import stored_files
from fixture_files import FIXTURES, RESTORED_FORMATS, pack
from outdated_plugins import record_outdated
from recording import PARTS, record, record_restored
from releases import BUILT, COMMITS, built
from stored_bytes import AUTHORED, without_author

from harness import ROOT, Server

#: The first byte of a record that is compressed with zstd, and with LZ4.
ZSTD, LZ4 = 0, 1


def save(name, directory, parts):
    pack(name, directory, parts)
    path = FIXTURES / (name + ".tar.xz")
    with tarfile.open(path) as file:
        content = b"".join(file.extractfile(entry).read() for entry in file if entry.isfile())
    for private in (ROOT, BUILT, directory):
        assert str(private).encode() not in content, "%s mentions %s" % (name, private)
    print("%s: %d bytes; commands that only its log has: %s"
          % (path.name, path.stat().st_size, sorted(stored_files.unsaved_commands(directory / "data"))))


def make(number, directory):
    # Format 4 keeps the compressed records of format 3.
    record([built(3), built(4)] if number == 4 else [built(number)], directory)
    records = stored_files.database(directory / "data")["key"].values()
    codecs = {(without_author(value)[1] if value[0] == AUTHORED else value)[0] for value in records} & {ZSTD, LZ4}
    assert codecs == {1: set(), 2: set(), 3: {ZSTD}, 4: {ZSTD, LZ4}}.get(number, {LZ4}), codecs
    save("format-%d" % number, directory, PARTS)
    if number in RESTORED_FORMATS:
        record_restored(built(number), directory / "snapshot.db", directory / "restored")
        save("restored-%d" % number, directory / "restored", ["data", "answers.json"])
    if number == 4:
        record_outdated(built(4), built(3), directory / "outdated")
        save("outdated-4", directory / "outdated", ["data", "answers.json"])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("formats", type=int, nargs="+", choices=COMMITS)
    for number in parser.parse_args().formats:
        with tempfile.TemporaryDirectory(prefix="moonraft-") as directory:
            try:
                make(number, Path(directory))
            finally:
                for member in Server.running:
                    member.kill()


if __name__ == "__main__":
    main()
