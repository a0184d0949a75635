"""Runs the commands of the runbook as printed."""

import os
import re
import subprocess
from pathlib import Path

from clusters import ctl
from harness import eventually, moonctl_binary, refused

RUNBOOK = Path(__file__).resolve().parents[3] / "docs/generated/runbook.md"
QUOTA = 16 << 20


def commands(section):
    """The indented lines of a section."""
    text = RUNBOOK.read_text().split("\n## %s\n" % section)[1].split("\n## ")[0]
    found = re.findall(r"^ {4,}(\S.*)$", text, re.MULTILINE)
    assert found, section
    return "\n".join(found)


def paste(cluster, tmp_path, script):
    tools = tmp_path / "tools"
    tools.mkdir(exist_ok=True)
    if not (tools / "moonctl").exists():
        (tools / "moonctl").symlink_to(Path(moonctl_binary()).resolve())
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script], capture_output=True, text=True, timeout=60,
        env={**os.environ, "PATH": "%s:%s" % (tools, os.environ["PATH"]),
             "MOONCTL_ENDPOINTS": cluster.list()[0].address})
    assert done.returncode == 0, (script, done.stdout, done.stderr)
    return done.stdout


def start_and_fill(cluster):
    for member in cluster.list():
        member.spawn()
    cluster.wait_leader()
    with refused("RESOURCE_EXHAUSTED", "etcdserver: mvcc: database space exceeded"):
        for number in range(400):
            cluster.list()[number % 3].client.put(b"job/%d" % (number % 5), os.urandom(100_000))
    eventually(lambda: "NOSPACE" in ctl(cluster, "alarm", "list").stdout)
