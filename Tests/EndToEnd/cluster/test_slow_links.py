"""Values that need longer than an election timeout to reach the other members.

Method: three real members behind the proxy of the torture tests, which limits the rate of each connection.
"""

import os

import pytest

from cluster import Cluster
from clusters import leader_and_followers
from harness import eventually

pytestmark = [pytest.mark.timeout(120), pytest.mark.moonraft]

VALUE = os.urandom(1_000_000)


@pytest.fixture
def cluster(tmp_path, binary):
    """A value takes 2.5 s from one member to another."""
    with Cluster(tmp_path, 3, token="e2e") as made:
        made.start()
        for source in made.members:
            for target in made.members:
                made.network.command(do="link", source=source, target=target, rate=400_000)
        yield made


def moved(cluster):
    return cluster.network.command(do="stats")["moved"]


def test_a_large_value_deposes_no_leader_and_delays_no_read(cluster):
    leader, (follower, _) = leader_and_followers(cluster)
    term, before = leader.status().raftTerm, moved(cluster)
    put = leader.client.future("KV.Put", key=b"large", value=VALUE, timeout=30)
    eventually(lambda: moved(cluster) > before + len(VALUE), 10)
    # The read needs a heartbeat round. Behind the value, it would end after the put.
    follower.client.call("KV.Range", key=b"small")
    assert not put.done()
    put.result()
    assert {status.raftTerm for status in cluster.statuses(10).values()} == {term}


def test_a_renewal_through_a_follower_does_not_wait_behind_a_large_value(cluster):
    leader, (follower, _) = leader_and_followers(cluster)
    lease, before = follower.client.grant(60).ID, moved(cluster)
    # Only the first renewal may need the log.
    follower.client.keep_alive(lease)
    put = leader.client.future("KV.Put", key=b"large", value=VALUE, timeout=30)
    eventually(lambda: moved(cluster) > before + len(VALUE) // 2, 10)
    assert follower.client.keep_alive(lease)[0].TTL == 60
    assert not put.done()


def test_a_frozen_leader_is_replaced_while_its_data_still_arrives(cluster):
    leader, followers = leader_and_followers(cluster)
    term, before = leader.status().raftTerm, moved(cluster)
    for follower in followers:
        cluster.network.command(do="link", source=leader.name, target=follower.name, rate=30_000)
    put = leader.client.future("KV.Put", key=b"large", value=VALUE, timeout=30)
    eventually(lambda: moved(cluster) > before + 2 * len(VALUE), 10)
    leader.freeze()
    # The value is under way for more than 30 s.
    eventually(lambda: any(status.raftTerm > term for status in cluster.statuses().values()), 20)
    put.cancel()
