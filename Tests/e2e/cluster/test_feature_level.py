"""The cluster's feature level rises once, when every member permits it. test_versions.py has the previous release."""

import pytest

from cluster import Cluster
from clusters import FLAGS
from gateway import ask
from harness import eventually

pytestmark = pytest.mark.moonraft

HOLD = ["--cluster.max-feature-level=0.5"]


def is_pending(member):
    return "\nmoonraft_feature_level_pending 1\n" in ask(member, "/metrics", method="GET")[1]


def restart(member, flags):
    assert member.terminate() == 0
    member.flags = flags
    member.spawn()
    eventually(member.status, 20)


def test_one_member_holds_the_level_but_cannot_lower_it(tmp_path, binary):
    with Cluster(tmp_path, 3, flags=FLAGS) as cluster:
        for member in cluster.list():
            member.flags = HOLD
        first, second, third = members = cluster.start().list()
        for member in (first, second):
            restart(member, [])
        first.client.put(b"held")
        assert all(map(is_pending, members))

        restart(third, [])
        eventually(lambda: not any(map(is_pending, members)), 20)
        eventually(lambda: "raised the feature level" in first.log_text())

        restart(third, HOLD)
        third.client.put(b"raised")
        assert not is_pending(third)
