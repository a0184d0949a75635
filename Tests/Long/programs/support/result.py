"""Writes the result of a full run into Tests/Long/programs/README.md."""

import re
from typing import NamedTuple

from harness import ROOT, SERVER_BINARY, run

BEGIN, END = "<!-- `make test-programs` writes from here -->\n", "<!-- to here -->\n"


class Row(NamedTuple):
    name: str
    version: str
    login: str
    work: str


def pinned_version(package):
    pins = "".join(path.read_text() for path in (ROOT / "Tests/Long/programs/packages").glob("*.txt"))
    return re.search(r"^%s(?:\[\w+\])?==(\S+)$" % re.escape(package), pins, re.M)[1]


def replace(document, text):
    before, rest = (ROOT / document).read_text().split(BEGIN)
    (ROOT / document).write_text(before + BEGIN + "\n" + text + "\n\n" + END + rest.split(END)[1])


def write(rows):
    rows = sorted(rows, key=lambda row: row.name.lower())
    moonraft = re.search(r"\d+\.\d+\.\d+[^,\s]*", run([SERVER_BINARY, "--version"]).stdout)[0]
    replace("Tests/Long/programs/README.md", "\n".join([
        "These %d programs passed on Moonraft %s:" % (len(rows), moonraft), "",
        "| Program | Login over TLS | What the test does |", "|---|---|---|",
        *("| %s %s | %s | %s |" % (row.name, row.version, row.login, " ".join(row.work.split())) for row in rows)]))
