"""It runs a PostgreSQL primary and a replica, over the JSON gateway. After the leader's death a switchover promotes the
replica, and rows replicate the other way."""

import psycopg2
import pytest

from postgres import Node
from waiting import until


@pytest.fixture
def nodes(store, tmp_path):
    user = store.user_with_password("patroni", "/service/")
    options = {"protocol": "https", "username": user.name, "password": user.password,
               "cacert": user.ca, "cert": user.certificate, "key": user.key}
    made = [Node(tmp_path, name, store.addresses, options) for name in ("first", "second")]
    yield made
    for node in made:
        if node.process:
            node.kill()
            print(node.tail())


def rows(node):
    try:
        return node.sql("SELECT count(*) FROM numbers")[0][0]
    except psycopg2.Error:
        return None


@pytest.mark.program("Patroni", "patroni")
def test_patroni(store, nodes):
    first, second = nodes
    first.start()
    until(lambda: first.role == "primary")
    second.start()
    first.sql("CREATE TABLE numbers AS SELECT generate_series(1, 100)")
    until(lambda: second.role == "replica" and rows(second) == 100)

    store.kill_leader()
    assert store.read("/service/demo/")["/service/demo/leader"] == b"first"
    until(lambda: second.role == "primary" or "Success" in str(first.api("/switchover", {"leader": "first", "candidate": "second"})))
    until(lambda: (first.role, second.role) == ("replica", "primary"))
    second.sql("INSERT INTO numbers VALUES (101)")
    until(lambda: rows(first) == 101)
