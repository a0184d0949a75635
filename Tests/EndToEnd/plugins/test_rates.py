"""A rate limit holds for the cluster, and a user may use all of it at one member.

Method: three members with the bundled plugin rate-limit; a burst of writes at the start of each second. No write waits for
another, so the counts do not depend on how fast the cluster commits.
"""

import time

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS
from harness import ROOT, eventually

pytestmark = pytest.mark.moonraft

LIMIT = 30
SHARE = LIMIT // 3


def has_passed(write):
    error = write.exception()
    if error:
        assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and "more than %d writes" % LIMIT in error.details(), error
    return not error


def burst(members, size):
    """Returns how many writes each member let pass, and how many seconds of the clock the burst has touched."""
    time.sleep(1.02 - time.time() % 1)
    first = int(time.time())
    writes = [[member.client.future("KV.Put", key=b"/rate", timeout=60) for _ in range(size)] for member in members]
    counts = [sum(map(has_passed, each)) for each in writes]
    print(first, counts)
    return counts, int(time.time()) - first + 1


def test_members_share_a_limit(tmp_path, binary):
    config = tmp_path / "moonraft.toml"
    config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "rate-limit"\n[plugin.config]\nwrites_per_second = %d\n'
                      % (ROOT / "plugins", LIMIT))
    with Cluster(tmp_path, flags=[*FLAGS, "--config", str(config)]) as cluster:
        cluster.start()
        cluster.wait_leader()
        members = cluster.list()
        # One member allows the whole limit, and each second begins anew.
        for _ in range(2):
            [alone], seconds = burst(members[:1], 4 * LIMIT)
            assert LIMIT <= alone <= LIMIT * seconds

        def each_allows_only_its_share():
            counts, _ = burst(members, 2 * SHARE)
            assert min(counts) >= SHARE
            return max(counts) == SHARE
        # Until the members know of each other, more can pass. Then the shares must outlast a report, which holds for 3 s.
        eventually(lambda: all(each_allows_only_its_share() for _ in range(5)), 90)
