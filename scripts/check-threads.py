#!/usr/bin/env python3
"""Checks the rules about threads that the compiler does not know. It relies on formatted code."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
OWNER_ASSERTION = re.compile(r"assertInEventLoop\(|assertOwner\(|assertCurrent\(")
LOCKED_CLOSURE = re.compile(r"\b(Mutex|NIOLockedValueBox)(<\(|\(\()[^\n]*->|\b(Mutex|NIOLockedValueBox)<\w*Handler\??>")


def line_of(match):
    return match.string.count("\n", 0, match.end()) + 1


def check_unchecked_marks(path, text):
    marks = list(re.finditer(r"^ *[^/\n]*@unchecked Sendable", text, re.M))
    # A type's methods can be in its extensions.
    family = "".join(other.read_text() for other in path.parent.glob(path.stem.split("+")[0] + "*.swift"))
    if len(marks) > text.count("Unchecked:"):
        yield line_of(marks[0]), 'each `@unchecked Sendable` needs a comment "Unchecked: …" that names the owner'
    elif marks and "Unchecked: guarded by" not in text and not OWNER_ASSERTION.search(family):
        yield line_of(marks[0]), "assert the owner of an `@unchecked Sendable` type, for example with a `ThreadOwner`"


def check_locked_closures(path, text):
    for match in LOCKED_CLOSURE.finditer(text):
        yield line_of(match), "each access to a lock wraps its closure once more; use a `Callback`, or a struct"


def faults():
    for path in sorted(path for path in (ROOT / "Sources").rglob("*.swift") if not path.name.endswith(".pb.swift")):
        text = path.read_text()
        for check in (check_unchecked_marks, check_locked_closures):
            for number, fault in check(path, text):
                yield path, number, fault


found = list(faults())
for path, number, fault in found:
    print("%s:%d: %s" % (path.relative_to(ROOT), number, fault))
sys.exit(bool(found))
