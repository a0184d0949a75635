"""It runs a PostgreSQL primary and a replica, over the JSON gateway. After the leader's death a switchover promotes the
replica, and rows replicate the other way. Under its policy pack, it also changes its configuration, fails over, and is removed."""

import psycopg2
import pytest

from postgres import Node
from waiting import run, until

PACK = "patroni"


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


def patronictl(node, *arguments, **options):
    return run(["patronictl", "--config-file", node.config, *arguments], **options)


@pytest.mark.program("Patroni", "patroni")
def test_patroni(store, nodes):
    first, second = nodes
    first.start()
    until(lambda: first.role == "primary")
    second.start()
    first.sql("CREATE TABLE numbers AS SELECT generate_series(1, 100)")
    until(lambda: second.role == "replica" and rows(second) == 100)

    store.stage_accidents()
    until(lambda: store.objects() == {("leader", ""): 1, ("member", ""): 2, ("config", ""): 1})

    # Another ttl moves the leader key to a new lease.
    with store.survivor.client() as root:
        lease = root.get(b"/service/demo/leader").lease
        patronictl(first, "edit-config", "--force", "--set=ttl=21", "--set=synchronous_mode=true", "--set=failsafe_mode=true",
                   "--pg=archive_command=true secret-password")
        until(lambda: root.get(b"/service/demo/leader").lease != lease)
    until(lambda: b"second" in store.read("/service/demo/").get("/service/demo/sync", b""))
    patronictl(first, "pause", "--wait")
    patronictl(first, "resume", "--wait")

    store.kill_leader()
    assert store.read("/service/demo/")["/service/demo/leader"] == b"first"
    until(lambda: second.role == "primary" or "Success" in str(first.api("/switchover", {"leader": "first", "candidate": "second"})))
    until(lambda: (first.role, second.role) == ("replica", "primary"))
    second.sql("INSERT INTO numbers VALUES (101)")
    until(lambda: rows(first) == 101)

    until(lambda: b'"sync_standby":"first"' in store.read("/service/demo/")["/service/demo/sync"])
    second.kill()
    until(lambda: first.role == "primary")
    assert store.rejections("patroni") == []
    assert "/service/demo/config" in store.audit() and "secret-password" not in store.audit()

    assert "/ttl" in patronictl(first, "edit-config", "--force", "--set=ttl=30s", check=False).stderr
    until(lambda: store.rejections("patroni"))
    first.kill()
    patronictl(first, "remove", "demo", stdin="demo\nYes I am aware\nfirst\n")
    assert store.read("/service/") == {}
