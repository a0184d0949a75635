"""Patroni 4 keeps a PostgreSQL cluster alive with the store under test, over the JSON gateway.

The store has three members and users. The tests follow one PostgreSQL cluster through its life, in this order.
"""

import time

import psycopg2
import pytest

import accounts
import clusters
from accounts import BOTH, add_user, password, switch_on
from cluster import Cluster
from harness import eventually
from postgres import Node


@pytest.fixture(scope="module")
def store(tmp_path_factory, binary):
    with Cluster(tmp_path_factory.mktemp("store"), 3, [*clusters.FLAGS, *accounts.FLAGS], token="e2e") as made:
        made.start()
        root = switch_on(made.list()[0].client)
        for member in made.list():
            member.client.metadata = root.metadata
        add_user(root, "patroni", (BOTH, b"/service/", b"/service0"))
        yield made


@pytest.fixture(scope="module")
def nodes(store, tmp_path_factory):
    directory, user = tmp_path_factory.mktemp("postgres"), {"username": "patroni", "password": password("patroni")}
    made = [Node(directory, name, [member.address for member in store.list()], user) for name in ("pg0", "pg1")]
    yield made
    for node in made:
        node.kill()


def until(nodes, condition, seconds):
    """Waits for a condition, and shows what Patroni said if it does not come true."""
    try:
        return eventually(condition, seconds)
    except AssertionError:
        raise AssertionError("\n\n".join("%s: %s\n%s" % (n.name, n.role, n.tail()) for n in nodes if n.process))


def primary(nodes):
    return next((node for node in nodes if node.process and node.role == "primary"), None)


def replicas(nodes):
    return [node for node in nodes if node.process and node.role == "replica"]


def rows(node):
    try:
        return node.sql("SELECT count(*) FROM t")[0][0]
    except psycopg2.Error:
        return None


def test_bootstrap(nodes):
    nodes[0].start()
    until(nodes, lambda: primary(nodes), 40)
    nodes[1].start()
    until(nodes, lambda: len(replicas(nodes)) == 1, 40)
    nodes[0].sql("CREATE TABLE t AS SELECT generate_series(1, 100)")
    until(nodes, lambda: rows(nodes[1]) == 100, 10)


def test_switchover(nodes):
    old, new = primary(nodes), replicas(nodes)[0]
    answer = old.api("/switchover", {"leader": old.name, "candidate": new.name})
    assert "Successfully switched over" in answer, answer
    until(nodes, lambda: primary(nodes) is new and replicas(nodes) == [old], 30)
    new.sql("INSERT INTO t VALUES (101)")
    until(nodes, lambda: rows(old) == 101, 20)


def test_the_store_loses_its_leader(store, nodes):
    """PostgreSQL notices nothing."""
    before, lost = primary(nodes), store.wait_leader()
    lost.kill()
    # Longer than Patroni's retries.
    end = time.monotonic() + 11
    while time.monotonic() < end:
        assert primary(nodes) is before, before.tail()
        time.sleep(0.2)
    lost.spawn()
    before.sql("INSERT INTO t VALUES (102)")
    # The primary is killed next, and takes along what the replica does not have yet.
    until(nodes, lambda: all(rows(node) == 102 for node in nodes), 20)


@pytest.mark.long
def test_failover(nodes):
    """The machine of the primary is gone. Its lease ends, and the other one takes over."""
    old, new = primary(nodes), replicas(nodes)[0]
    old.kill()
    until(nodes, lambda: primary(nodes) is new, 45)
    new.sql("INSERT INTO t VALUES (103)")
    old.start()
    until(nodes, lambda: replicas(nodes) == [old] and rows(old) == 103, 40)


@pytest.mark.long
def test_store_outage(store, nodes):
    """Without the store nobody may be primary. Afterwards the same one goes on, with all its data."""
    before = primary(nodes)
    for member in store.list():
        member.kill()
    until(nodes, lambda: primary(nodes) is None, 45)
    for member in store.list():
        member.spawn()
    until(nodes, lambda: primary(nodes) and len(replicas(nodes)) == 1, 45)
    assert primary(nodes) is before
    before.sql("INSERT INTO t VALUES (104)")
    until(nodes, lambda: all(rows(node) == 104 for node in nodes), 20)
