"""Reads files that a running member appends to, renames and removes."""

from contextlib import suppress


def contents(directory, pattern="*"):
    """The bytes of the matching files at any depth, by path. If a file is rotated meanwhile, all are read again."""
    def listing():
        return {path: path.stat().st_ino for path in sorted(directory.rglob(pattern)) if not path.is_dir()}

    while True:
        with suppress(FileNotFoundError):
            before = listing()
            found = {path: path.read_bytes() for path in before}
            if listing() == before:
                return found


def complete_lines(content):
    """Leaves out a last line that is still being written."""
    return [line.decode() for line in content.split(b"\n")[:-1]]


def lines_in(directory, pattern="*"):
    """The complete lines of the matching files, in the order of their paths."""
    return [line for content in contents(directory, pattern).values() for line in complete_lines(content)]
