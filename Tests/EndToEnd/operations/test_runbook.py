"""The runbook's commands do what it says, pasted as they are.

Method: the commands are taken out of docs/generated/runbook.md and run by a shell against three members.
"""

import os
import re
from pathlib import Path

import pytest

from cluster import Cluster
from clusters import accepts
from harness import eventually, moonctl_binary
from runbook import QUOTA, commands, paste, start_and_fill

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120),
              pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")]


def file_size(member):
    return (Path(member.data) / "member/db/data.mdb").stat().st_size


def test_a_full_database_has_a_way_out(tmp_path):
    with Cluster(tmp_path, 3, ["--quota-backend-bytes", str(QUOTA)]) as cluster:
        start_and_fill(cluster)
        before = [file_size(m) for m in cluster.list()]

        assert re.search(r"5 +500 kB +\d+ MB +\S+ +job/", paste(cluster, tmp_path, commands("The database is full")))
        for member in cluster.list():
            member.client.put(b"again", os.urandom(100_000))
        paste(cluster, tmp_path, commands("The file is larger than its content"))
        for member, size in zip(cluster.list(), before):
            assert file_size(member) < size / 3
            assert member.client.get(b"job/0") and member.client.get(b"again")
            member.client.put(b"more", os.urandom(100_000))
        # What was rebuilt is what the next start finds.
        cluster.list()[1].kill()
        cluster.list()[1].spawn()
        eventually(lambda: accepts(cluster.list()[1]), 15)
        assert cluster.list()[1].client.get(b"more", serializable=True)
