"""A rate limit holds for the cluster, and a user may use all of it at one member.

Method: three members with the bundled plugin rate-limit; clients that write as fast as they can and count what passes.
"""

import threading
import time

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS
from harness import ROOT

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

LIMIT = 30


def passed(members, seconds):
    """Writes to all members at once. Returns how many writes a second each of them let pass."""
    counts = [0] * len(members)

    def write(number):
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            try:
                members[number].client.put(b"/rate", b"1", timeout=5)
                counts[number] += 1
            except grpc.RpcError as error:
                assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED, error
                time.sleep(0.005)

    threads = [threading.Thread(target=write, args=(number,)) for number in range(len(members))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return [count / seconds for count in counts]


def test_members_share_a_limit(tmp_path, binary):
    config = tmp_path / "moonraft.toml"
    config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "rate-limit"\n[plugin.config]\nwrites_per_second = %d\n'
                      % (ROOT / "plugins", LIMIT))
    with Cluster(tmp_path, flags=[*FLAGS, "--config", str(config)]) as cluster:
        cluster.start()
        cluster.wait_leader()
        members = cluster.list()
        # One member allows the whole limit: more than its third, and no more than the limit and what begins anew.
        alone = passed(members[:1] * 3, 5)
        assert LIMIT * 0.7 < sum(alone) < LIMIT * 1.3, alone
        # Until the members know of each other, more can pass.
        passed(members, 3)
        together = passed(members, 6)
        assert LIMIT * 0.7 < sum(together) < LIMIT * 1.3, together
        assert all(rate > LIMIT * 0.2 for rate in together), together
