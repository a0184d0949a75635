"""Patroni 4 keeps a PostgreSQL cluster alive with the store under test, over the JSON gateway.

The store has three members and users. The tests share one PostgreSQL cluster, and each leaves it with a primary and a replica.
"""

import itertools
import time

import psycopg2
import pytest

import accounts
import clusters
from accounts import BOTH, add_user, password, switch_on
from cluster import Cluster
from harness import eventually
from postgres import Node

pytestmark = pytest.mark.timeout(400)

NUMBERS = itertools.count(1)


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
    try:
        made[0].start()
        until(made, lambda: primary(made))
        made[1].start()
        until(made, lambda: len(replicas(made)) == 1)
        made[0].sql("CREATE TABLE t (number integer)")
        yield made
    finally:
        for node in made:
            node.kill()


def until(nodes, condition, seconds=120):
    """Waits for a condition, and shows what Patroni said if it does not come true."""
    try:
        return eventually(condition, seconds, 0.25)
    except AssertionError:
        raise AssertionError("\n\n".join("%s: %s\n%s" % (n.name, n.role, n.tail()) for n in nodes if n.process))


def primary(nodes):
    return next((node for node in nodes if node.process and node.role == "primary"), None)


def replicas(nodes):
    return [node for node in nodes if node.process and node.role == "replica"]


def write_and_replicate(nodes):
    """Inserts a row on the primary, and waits until both nodes have it, with all the earlier ones."""
    number = next(NUMBERS)
    until(nodes, lambda: primary(nodes)).sql("INSERT INTO t VALUES (%d)" % number)
    until(nodes, lambda: all(rows(node) == number for node in nodes))


def rows(node):
    try:
        return node.sql("SELECT count(*) FROM t")[0][0]
    except psycopg2.Error:
        return None


def test_bootstrap(nodes):
    write_and_replicate(nodes)


def test_switchover(nodes):
    old, new = primary(nodes), replicas(nodes)[0]
    answer = old.api("/switchover", {"leader": old.name, "candidate": new.name})
    assert "Successfully switched over" in answer, answer
    until(nodes, lambda: primary(nodes) is new and replicas(nodes) == [old])
    write_and_replicate(nodes)


def test_the_store_loses_its_leader(store, nodes):
    """PostgreSQL notices nothing."""
    before, lost = primary(nodes), store.wait_leader()
    # A demotion restarts PostgreSQL, so even a short one changes the time of its start.
    state = "SELECT pg_postmaster_start_time(), pg_is_in_recovery()"
    [(started, _)] = before.sql(state)
    lost.kill()
    # Both nodes reach the store at a time when Patroni's retries would have run out.
    end = time.time() + 11
    until(nodes, lambda: all((node.api("/patroni") or {}).get("dcs_last_seen", 0) > end for node in nodes))
    assert before.sql(state) == [(started, False)] and primary(nodes) is before, before.tail()
    lost.spawn()
    write_and_replicate(nodes)


@pytest.mark.long
def test_failover(nodes):
    """The machine of the primary is gone. Its lease ends, and the other one takes over."""
    # The primary would take along what the replica does not have yet.
    write_and_replicate(nodes)
    old, new = primary(nodes), replicas(nodes)[0]
    old.kill()
    until(nodes, lambda: primary(nodes) is new, 45)
    old.start()
    until(nodes, lambda: replicas(nodes) == [old])
    write_and_replicate(nodes)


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
    write_and_replicate(nodes)
