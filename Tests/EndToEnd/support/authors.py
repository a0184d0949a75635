"""Asks moonctl who has changed keys."""

import json
import re

from accounts import password
from harness import moonctl_binary, run


def ctl(member, *arguments, user=None, **options):
    login = ["--user", "%s:%s" % (user, password(user))] if user else []
    return run([moonctl_binary(), "--endpoints", member.address, "--command-timeout", "30s", *login, *arguments], timeout=120, **options)


def pages(member, *arguments, **options):
    """The output of a command, and of each that it suggests for older results."""
    older = []
    while True:
        done = ctl(member, *arguments, *older, "-o", "json", **options)
        yield done.stdout
        older = re.findall(r"add (--(?:before|until)=\S+)", done.stderr)
        if not older:
            return


def history(member, *arguments, **options):
    """Newest first."""
    return [version for page in pages(member, "history", *arguments, **options) for version in json.loads(page)["versions"]]


def audit(member, *filters, **options):
    """The records and the gaps of all pages."""
    lines = [json.loads(line) for page in pages(member, "audit", "--last=1000", *filters, check=False, **options)
             for line in page.splitlines()]
    return [line for line in lines if "id" in line], [line for line in lines if line.get("type") == "gap"]


def has_noted_its_first_record(member):
    """Only then can the cluster know that audit files are missing."""
    first = json.loads((member.data / "sinks/audit/audit.jsonl").read_text().splitlines()[0])["time"]
    return any(first.encode() in path.read_bytes() for path in (member.data / "member").rglob("*") if path.is_file())
