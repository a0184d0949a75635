"""The runbook's commands do what it says, pasted as they are.

Method: the commands are taken out of docs/operating/runbook.md and run by a shell against three members.
"""

import os
import re
import subprocess
from pathlib import Path

import pytest

from cluster import Cluster
from clusters import accepts, ctl
from harness import eventually, moonctl_binary, refused

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120),
              pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")]
RUNBOOK = Path(__file__).resolve().parents[3] / "docs/operating/runbook.md"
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


def file_size(member):
    return (Path(member.data) / "member/db/data.mdb").stat().st_size


def start_and_fill(cluster):
    for member in cluster.list():
        member.spawn()
    cluster.wait_leader()
    with refused("RESOURCE_EXHAUSTED", "etcdserver: mvcc: database space exceeded"):
        for number in range(400):
            cluster.list()[number % 3].client.put(b"job/%d" % (number % 5), os.urandom(100_000))
    eventually(lambda: "NOSPACE" in ctl(cluster, "alarm", "list").stdout)


def test_a_full_database_has_a_way_out(tmp_path):
    with Cluster(tmp_path, 3, ["--quota-backend-bytes", str(QUOTA)]) as cluster:
        start_and_fill(cluster)
        before = [file_size(m) for m in cluster.list()]

        assert re.search(r"5 +500 kB +\d+ MB +\S+ +job/", paste(cluster, tmp_path, commands("The database is full")))
        for member in cluster.list():
            member.client.put(b"again", b"x" * 100_000)
        paste(cluster, tmp_path, commands("The file is larger than its content"))
        for member, size in zip(cluster.list(), before):
            assert file_size(member) < size / 3
            assert member.client.get(b"job/0") and member.client.get(b"again")
            member.client.put(b"more", b"x" * 100_000)
        # What was rebuilt is what the next start finds.
        cluster.list()[1].kill()
        cluster.list()[1].spawn()
        eventually(lambda: accepts(cluster.list()[1]), 15)
        assert cluster.list()[1].client.get(b"more", serializable=True)
