"""`moonctl list` and `moonctl end` find what clients hold on any member, on the production profile."""

import json
import socket
from contextlib import ExitStack, closing

import etcd3
import pytest

from accounts import password
from harness import ETCDCTL_35, ROOT, Command, Server, eventually, moonctl_binary, put_op, run
from shop import ctl, shop

pytestmark = pytest.mark.moonraft


@pytest.fixture(scope="module")
def production(tmp_path_factory, binary):
    with shop(tmp_path_factory.mktemp("shop")) as made:
        yield made


@pytest.fixture
def asked(production):
    """The member that the administrator asks. Clients use another one."""
    return production.members[0]


@pytest.fixture
def used(production):
    return production.members[1]


@pytest.fixture
def etcdctl_of_ann(used):
    with ExitStack() as stack:
        command = [ETCDCTL_35, *used.ctl_flags[:-1], "ann:" + password("ann")]
        yield lambda *arguments: stack.enter_context(closing(Command([*command, *arguments])))


def listed(member, *arguments):
    return json.loads(ctl(member, "list", *arguments, "-o", "json").stdout)


def audited(member, rpc):
    records = map(json.loads, ctl(member, "audit", "-w", "json", "--rpc", rpc, "--by=root").stdout.splitlines())
    return [record for record in records if record["stage"] == "completed"]


def test_a_lock_of_etcdctl_shows_its_holder_and_passes_to_its_waiter(asked, etcdctl_of_ann):
    [key] = etcdctl_of_ann("lock", "/shop/nightly").lines(1, timeout=20)
    waiter = etcdctl_of_ann("lock", "/shop/nightly")
    [lock] = eventually(lambda: [each for each in listed(asked, "locks") if each["waiting"]])
    assert key == "%s/%x" % (lock["name"], int(lock["lease"], 16))
    for client in (lock, *lock["waiters"]):
        assert client["user"] == "ann" and client["address"].startswith("127.0.0.1:")
        assert 0 <= client["age_seconds"] < 60 and client["remaining_seconds"] is not None
    assert "waits (1 of 1)" in ctl(asked, "list", "locks").stdout

    assert "has the name" in ctl(asked, "end", "lock", "/shop/night", check=False).stderr
    assert "ann at 127.0.0.1:" in ctl(asked, "end", "lock", "/shop/nightly").stdout
    assert waiter.lines(1, timeout=20)[0].startswith("/shop/nightly/")
    eventually(lambda: audited(asked, "lease_revoke"))


@pytest.mark.long
def test_doctor_names_a_lock_for_which_a_client_has_waited_long(asked, etcdctl_of_ann):
    etcdctl_of_ann("lock", "/shop/stuck").lines(1, timeout=20)
    etcdctl_of_ann("lock", "/shop/stuck")
    eventually(lambda: "The user ann holds a lock" in ctl(asked, "doctor", check=False).stdout, 50, 2)


def test_a_term_whose_lease_has_other_keys_ends_only_with_force(asked, etcdctl_of_ann):
    etcdctl_of_ann("elect", "/shop/chief", "ann-1").lines(1, timeout=20)
    [election] = listed(asked, "elections")
    assert listed(asked, "locks", "/shop/chief") == []
    ctl(asked, "put", "/shop/session", "", "--lease", election["lease"])
    assert [lease["keys"] for lease in listed(asked, "leases", "/shop/session", "--by=ann")] == [2]
    assert "has 2 keys" in ctl(asked, "end", "election", "/shop/chief", check=False).stderr
    ctl(asked, "end", "election", "/shop/chief", "--force")
    assert listed(asked, "elections") == []


def test_one_watcher_of_a_stream_ends_and_the_audit_names_its_client(asked, used):
    with used.client() as client, client.watch() as watch:
        watch.open(b"/shop/ended")
        watch.open(b"/shop/kept")
        [watcher] = listed(asked, "watchers", "/shop/ended")
        assert (watcher["user"], watcher["member"]) == ("root", used.name)
        ctl(asked, "end", "watcher", watcher["id"])
        assert "an administrator has ended" in watch.next().cancel_reason
        client.put(b"/shop/kept")
        watch.events(1)
    [record] = eventually(lambda: audited(asked, "holding_end"))
    assert record["name"] == watcher["id"] and watcher["address"] in json.dumps(record)
    assert "no watcher or connection" in ctl(asked, "end", "watcher", watcher["id"], check=False).stderr


def test_connections_that_have_sent_nothing_are_counted_by_address_and_can_be_closed(asked, used):
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection(("127.0.0.1", used.client_port), 5, ("127.0.0.9", 0))) for _ in range(3)]
        result = ctl(asked, "list", "connections", "--address=127.0.0.9", "--limit=1", "-o", "json")
        assert "These are 1 of 3 connections. 127.0.0.9 has 3." in result.stderr
        [connection] = json.loads(result.stdout)
        ctl(asked, "end", "connection", connection["id"])
        assert [each.recv(1) for each in sockets if connection["address"] == "%s:%d" % each.getsockname()] == [b""]


def test_only_administrators_list_and_end(asked):
    for arguments in (("list", "leases"), ("end", "connection", "1")):
        assert "permission denied" in ctl(asked, *arguments, user="ann", check=False).stderr


def test_a_member_that_is_down_makes_only_the_lists_of_its_own_clients_incomplete(production):
    down = production.follower()
    down.stop()
    asked = next(member for member in production.members if member is not down)
    assert down.name in ctl(asked, "list", "leases").stderr
    result = ctl(asked, "list", "connections", check=False)
    assert result.returncode == 1 and "root" in result.stdout and down.name in result.stderr


def test_a_lock_of_python_etcd3_is_listed(server):
    with etcd3.client(port=server.client_port) as client, client.lock("report"):
        [lock] = json.loads(run([moonctl_binary(), *server.ctl_flags, "list", "locks", "-o", "json"]).stdout)
    assert lock["name"] == "/locks/report" and lock["address"].startswith("127.0.0.1:")


def test_the_leases_of_a_plugins_user_are_not_left_out_in_silence(tmp_path):
    file = tmp_path / "node.toml"
    file.write_text("""
        [[plugin]]
        name = "auth"
        path = "%s"
        config.anonymous = "allow"
        config.tokens = [{ user = "ops", secret = "the-token-of-the-operators" }]
        config.rules = [{ prefix = "", access = "readwrite", users = ["ops"] }]
        """ % (ROOT / "plugins/auth"))
    member = Server(tmp_path, flags=["--config", str(file)]).start()
    try:
        as_ops = [moonctl_binary(), *member.ctl_flags, "--auth-jwt-token=the-token-of-the-operators"]
        run([*as_ops, "lease", "grant", "60"])
        assert "leases without an owner" in run([*as_ops, "list", "leases", "--by=ops"]).stderr
        assert run([*as_ops, "list", "leases", "--by=ann"]).stderr == ""
    finally:
        member.stop()


def test_a_holder_with_a_huge_lease_is_not_mistaken_for_its_waiter(server, client):
    holder, waiter = client.grant(600).ID, client.grant(600).ID
    for lease in (holder, waiter):
        client.put(b"huge/%x" % lease, lease=lease)
    for batch in range(100):
        client.txn(success=[put_op(b"filler/%d-%d" % (batch, number), lease=holder) for number in range(100)])
    [lock] = json.loads(run([moonctl_binary(), *server.ctl_flags, "list", "locks", "huge", "-o", "json"]).stdout)
    assert (int(lock["lease"], 16), lock["waiting"]) == (holder, 1)
