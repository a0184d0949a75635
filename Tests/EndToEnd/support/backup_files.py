"""Scheduled backups and their files."""

import json
import re
import urllib.request
from pathlib import Path

from harness import SERVER_BINARY, run


def flags(directory, keep=3, interval="1s", *others):
    return ["--backup.folder", str(directory), "--backup.interval", interval, "--backup.keep", str(keep), *others]


def backups(directory):
    """Oldest first. Open one only while its member is stopped or paused, or if `keep` is too high for any to expire."""
    return sorted(Path(directory).glob("moonraft-*.db"))


def revision(file):
    return json.loads(run([SERVER_BINARY, "snapshot", "status", str(file), "-w", "json"]).stdout)["revision"]


def metric(server, name):
    page = urllib.request.urlopen(server.url + "/metrics", timeout=5).read().decode()
    found = re.search(r"^%s (\S+)$" % name, page, re.MULTILINE)
    return float(found.group(1)) if found else None
