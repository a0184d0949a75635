"""The link carries large requests and many permissions, or says at its start what it needs. Its memory does not grow with the
values, and a switch is short also with many users or leases.
"""

import re
import threading
from pathlib import Path

import grpc
import pytest

import accounts
from etcd_snapshots import everything
from harness import delete_op, eventually, put_op, txn_op
from migration import migrate
from way_back import Pair

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]
DEFAULT_LIMIT = 1536 * 1024


@pytest.fixture
def pair(tmp_path):
    with Pair(tmp_path) as made:
        yield made


def call_all(client, method, requests):
    for start in range(0, len(requests), 100):
        for call in [client.future(method, timeout=60, **fields) for fields in requests[start:start + 100]]:
            call.result()


def peak_megabytes(link):
    return int(re.search(r"VmHWM:\s+(\d+)", Path("/proc/%d/status" % link.process.pid).read_text())[1]) >> 10


def pause_of(told):
    print(told)
    return int(re.search(r"Writes stopped for (\d+) ms", told)[1])


def test_small_requests_that_make_large_revisions(pair):
    keys = [b"/sessions/%d" % number for number in range(100)]
    link = pair.cut_over(lambda client: [client.put(key, key * 2000) for key in keys]).follow()
    assert "etcd needs --max-request-bytes" in link.path.read_text()
    with pair.new.client() as client:
        lease = client.grant(600).ID
        client.txn(success=[put_op(b"/sessions/0", b"new"), *(put_op(key, ignore_value=True, lease=lease) for key in keys[1:])])
        # More puts than two levels of transactions can hold, and then ranges whose single keys exceed the limit of a request.
        client.txn(success=[txn_op(success=[txn_op(success=[put_op(b"/%02d/%02d/%02d" % (a, b, c)) for c in range(17)])
                                            for b in range(17)]) for a in range(17)])
        for group in range(120):
            client.txn(success=[put_op(b"/long/%03d/%02d" % (group, number) + b"x" * 1000) for number in range(15)])
        client.txn(success=[delete_op(b"/long/%03d/01" % group, b"/long/%03d0" % group) for group in range(120)])
        pair.wait_equal(client)


def test_small_deletes_of_long_keys(pair):
    pair.cut_over(lambda client: client.put(b"k")).follow()
    with pair.new.client() as client:
        for key in b"a", b"b":
            client.put(key * 800_000)
        for group in range(120):
            client.txn(success=[put_op(b"%03d/" % group + b"x" * 16_000), put_op(b"%03dz" % group)])
        client.delete(b"a", b"c")
        client.txn(success=[put_op(b"000.new"), *(delete_op(b"%03d/" % group, b"%03d0" % group) for group in range(120))])
        pair.wait_equal(client)


@pytest.mark.parametrize("limit", [pytest.param(DEFAULT_LIMIT, marks=pytest.mark.long), 3_000_000])
def test_the_flag_that_the_link_names_at_its_start_is_enough_for_the_largest_requests(pair, limit):
    pair.new.flags += ["--max-request-bytes", str(limit)]
    link = pair.cut_over(lambda client: client.put(b"k")).start().wait_for("--max-request-bytes=")
    link.wait_for("caught up" if limit == DEFAULT_LIMIT else "trying again").kill()
    pair.old.terminate()
    pair.old.flags += re.findall(r"--max-request-bytes=\d+", link.path.read_text())[:1]
    pair.old.start()
    link = pair.follow()
    with pair.new.client() as client:
        # Each length takes three bytes, and each tag one.
        client.put(b"k", b"x" * (limit - 8))
        client.put(b"k" * 20_000, b"x" * (limit - 20_009))
        pair.wait_equal(client)
    assert "--max-request-bytes" not in link.path.read_text()


def test_a_migration_says_at_its_start_that_etcd_accepts_larger_requests(pair):
    pair.old.flags += ["--max-request-bytes", "2000000"]
    with pair.old.start().client() as client:
        client.put(b"k", b"x" * 1_900_000)
    told = migrate(pair.new.start().address, pair.old.address, "--cut-over", check=False).stderr
    assert "etcd accepts larger requests" in told and "limits.max-request-bytes of at least 1900" in told
    pair.new.terminate()
    pair.new.flags += ["--max-request-bytes", "2000000"]
    pair.new.spawn()
    assert "larger requests" not in migrate(pair.new.address, pair.old.address, "--cut-over").stderr


@pytest.mark.parametrize("is_lost", [False, pytest.param(True, marks=pytest.mark.long)])
def test_permissions_beyond_the_limit_of_a_request(pair, is_lost):
    """Without Moonraft, the switch takes them from the note in etcd."""
    pair.cut_over(lambda client: client.put(b"k"))
    with pair.new.client() as client:
        for name in ("ann", "bob"):
            accounts.add_user(client, name, *[(accounts.READ, b"%d" % number + b"x" * 100_000) for number in range(10)])
        if is_lost:
            pair.follow()
        accounts.add_user(client, "cleo", roles=["ann"])
        expected = everything(client)
    if is_lost:
        pair.follow().kill()
        pair.new.kill()
        expected["roles"]["moonraft-switched-back"] = []
    pair.run("--cut-over", *["--force"] * is_lost)
    with pair.old.client() as client:
        assert everything(client) == expected


def add_teams(client, count):
    names = ["team%d" % number for number in range(count)]
    call_all(client, "Auth.RoleAdd", [{"name": name} for name in names])
    call_all(client, "Auth.RoleGrantPermission", [{"name": name, "perm": accounts.permission(accounts.BOTH, name.encode())} for name in names])
    call_all(client, "Auth.UserAdd", [{"name": name, "password": accounts.password(name)} for name in names])
    call_all(client, "Auth.UserGrantRole", [{"user": name, "role": name} for name in names])
    accounts.switch_on(client)


def test_many_users_get_their_roles_before_the_pause_but_cannot_write(pair):
    """The first of them has its role long before the last. A write by it would make the switch fail."""
    pair.use_root()
    pair.cut_over(lambda client: add_teams(client, 170))
    with accounts.sign_in(pair.new.address, "root") as root, pair.old.client() as team:
        expected = everything(root)
        switch = pair.start("--cut-over").wait_for("caught up")
        team.metadata = accounts.bearing(accounts.token(team, "team0"))

        def writes():
            try:
                return team.put(b"team0")
            except grpc.RpcError as error:
                if error.details() == accounts.BAD_TOKEN[1]:
                    accounts.sign_in_again(team, "team0")

        eventually(writes, 60, 0.005)
        assert switch.process.wait(60) == 0
    with accounts.sign_in(pair.old.address, "root") as root:
        found = everything(root)
        assert (found["users"], found["roles"], found["revision"]) == (expected["users"], expected["roles"], expected["revision"] + 1)


@pytest.mark.long
@pytest.mark.release_speed
def test_a_switch_back_with_1000_users_is_short(pair):
    pair.use_root()
    pair.cut_over(lambda client: add_teams(client, 1000))
    with accounts.sign_in(pair.new.address, "team0") as team:
        revisions, has_ended = [], threading.Event()

        def write():
            try:
                while not has_ended.wait(0.05):
                    revisions.append(team.put(b"team0").header.revision)
            except grpc.RpcError:
                pass

        writer = threading.Thread(target=write)
        writer.start()
        try:
            assert pause_of(pair.run("--cut-over").stdout) <= 2000
        finally:
            has_ended.set()
            writer.join()
    with accounts.sign_in(pair.old.address, "team999") as team:
        assert team.put(b"team999").header.revision == revisions[-1] + 1


@pytest.mark.long
@pytest.mark.release_speed
def test_both_switches_with_20000_leases_are_short(pair):
    with pair.old.start().client() as client:
        call_all(client, "Lease.LeaseGrant", [{"ID": lease, "TTL": 3000} for lease in range(1, 20_001)])
    pauses = [pause_of(migrate(pair.new.start().address, pair.old.address, "--cut-over").stdout), pause_of(pair.run("--cut-over").stdout)]
    assert max(pauses) <= 2000
    with pair.old.client() as client:
        assert len(client.leases()) == 20_000


@pytest.mark.long
def test_the_memory_of_the_link_does_not_grow_with_the_values(pair):
    """The 200 MB are compared key by key, because the compaction leaves no hash to compare. Then one revision has 64 MB."""
    keys = [b"%03d" % number for number in range(400)]

    def prepare(client):
        for key in keys:
            client.put(key, b"x" * 500_000)
        client.compact(client.revision())

    pair.new.flags += ["--limits.max-txn-steps", "100000000"]
    link = pair.cut_over(prepare).follow()
    assert "all keys are equal" in link.path.read_text()
    with pair.new.client() as client:
        lease = client.grant(600).ID
        client.txn(success=[put_op(key, ignore_value=True, lease=lease) for key in keys[:128]])
        pair.wait_equal(client)
    print(peak_megabytes(link), "MiB")
    assert peak_megabytes(link) < 150
