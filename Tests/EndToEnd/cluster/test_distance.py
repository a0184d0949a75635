"""A distant follower responds to a write before its leader has applied it."""

import itertools

import pytest

from cluster import Cluster
from clusters import leader_and_followers
from harness import eventually


@pytest.mark.moonraft
@pytest.mark.long
def test_a_snapshot_of_the_leader_has_what_a_follower_has_acknowledged(tmp_path, binary):
    keys = map(b"acknowledged-%04d".__mod__, itertools.count())
    with Cluster(tmp_path, 3, ["--election-timeout", "2000", "--raft.commit-offers=true"]) as cluster:
        leader, followers = leader_and_followers(cluster.start())
        cluster.separate(cluster.list(), cluster.list(), delay=[0.15, 0.15])

        def key_that_the_leader_lacks():
            key = next(keys)
            followers[0].client.put(key)
            return None if leader.client.get(key, serializable=True) else key

        key = eventually(key_that_the_leader_lacks, 60)
        assert key in b"".join(chunk.blob for chunk in leader.client.call("Maintenance.Snapshot"))
