"""A leader whose process has ended is replaced without the election timeout."""

import pytest

from cluster import Cluster
from clusters import leader_and_followers


@pytest.mark.moonraft
@pytest.mark.parametrize("size, proxied", [(3, False), pytest.param(5, True, marks=pytest.mark.long)])
def test_a_dead_leader_is_not_waited_for(tmp_path, binary, size, proxied):
    """The kernel refuses a connection to the dead leader. A proxy accepts it, and then closes it."""
    with Cluster(tmp_path, size, ["--election-timeout", "10000"], proxied=proxied) as cluster:
        leader, followers = leader_and_followers(cluster.start())
        for follower in followers:
            follower.client.put(b"before")
        leader.kill()
        for follower in followers:
            follower.client.put(b"after", timeout=5)
