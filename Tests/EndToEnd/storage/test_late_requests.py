"""A request of the link that arrives late does nothing, and no lease ends early after a switch.

Method: a proxy holds one request back while the link goes on through another connection, and delivers it later.
"""

import time

import pytest

import accounts
from etcd_snapshots import etcd, everything, fill
from harness import eventually, put_op, start_all
from late_requests import DelayingProxy
from migration import migrate
from way_back import Pair, accepts_writes

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


@pytest.fixture
def pair(tmp_path):
    with Pair(tmp_path) as made:
        yield made


def one_key(client):
    client.put(b"/state", b"start")


def run_a_job_past_a_held_request(pair, proxy, client):
    """Afterwards the keys look as if the held revision had never been written."""
    proxy.hold(b"the job is running")
    client.txn(success=[put_op(b"/job"), put_op(b"/state", b"the job is running")])
    proxy.wait_until_held()
    client.delete(b"/job")
    pair.wait_equal(client)


@pytest.fixture
def members(pair):
    """Three members of etcd. Those that do not have to respond to a request apply it a little differently.

    The proxy delivers a request before etcd has checked its token, and etcd 3.5.1 checks one even without authentication. A JWT
    stays valid, so the request gets as far as one that a member has checked before it hung.
    """
    key = pair.directory / "token.key"
    key.write_text("a key for tokens")
    made = [pair.old, *(etcd(pair.directory / name, name) for name in ("e2", "e3"))]
    for member in made:
        member.initial_members = made
        member.flags += ["--auth-token", "jwt,priv-key=%s,sign-method=HS256" % key]
    start_all(made)
    yield made
    for member in made:
        member.kill()


@pytest.mark.parametrize("prepare", [one_key, pytest.param(fill, marks=pytest.mark.long)])
def test_a_late_revision_does_not_undo_writes_after_the_switch(pair, members, prepare):
    """etcd has no authentication then. `fill` compacts its history, and `one_key` does not."""
    with pair.old.client() as client:
        prepare(client)
    migrate(pair.new.start().address, pair.old.address, "--cut-over")
    with DelayingProxy(pair.old.address) as proxy, pair.new.client() as client:
        pair.to_old = proxy.address
        oldest = max(1, client.call("Maintenance.HashKV").compact_revision + 1)
        pair.follow()
        run_a_job_past_a_held_request(pair, proxy, client)
        pair.run("--cut-over")
        with pair.old.client() as after:
            revision = after.put(b"/state", b"written after the switch").header.revision
        proxy.deliver()
    for member in members:
        with member.client() as after:
            assert after.get(b"/job") is None and after.range(b"/state", revision=oldest).header.revision == revision


def test_late_requests_do_nothing_while_etcd_follows(pair):
    lease = 0x6C6561736564
    pair.cut_over(lambda client: (one_key(client), accounts.add_user(client, "leaver")))
    with DelayingProxy(pair.old.address) as proxy, pair.new.client() as client:
        pair.to_old = proxy.address
        link = pair.follow()

        def deliver():
            with pair.as_link() as follower:
                eventually(lambda: "leaver" in follower.call("Auth.UserList").users, 60)
                before = everything(follower)
                proxy.deliver()
                after = everything(follower)
            # The link may still be replacing its note of the users.
            assert {**after, "roles": None} == {**before, "roles": None}

        run_a_job_past_a_held_request(pair, proxy, client)
        deliver()

        # A revocation, whose lease has been granted again.
        client.put(b"/lock", lease=client.grant(600, ID=lease).ID)
        pair.wait_equal(client)
        proxy.hold(revocation_of(lease))
        client.revoke(lease)
        proxy.wait_until_held()
        client.put(b"/lock", lease=client.grant(900, ID=lease).ID)
        pair.wait_equal(client)
        deliver()

        # The deletion of a user, who has been added again.
        proxy.hold(b"\x00\x08\x0a\x06leaver")
        client.call("Auth.UserDelete", name="leaver")
        proxy.wait_until_held()
        accounts.add_user(client, "leaver")
        client.put(b"/state", b"after the next attempt has begun")
        pair.wait_equal(client)
        deliver()
        assert link.process.poll() is None


def revocation_of(lease):
    """The end of the message's length, and the message. A query of the lease is longer. A renewal is not, but is not due."""
    groups = [lease >> shift & 127 for shift in range(0, lease.bit_length(), 7)]
    return bytes([0, len(groups) + 1, 8, *(group | 128 for group in groups[:-1]), groups[-1]])


def test_a_late_freeze_does_not_stop_moonraft_after_another_cut_over(pair):
    with DelayingProxy(pair.cut_over(one_key).new.address) as proxy:
        pair.to_new = proxy.address
        proxy.hold(b"\x08\x07\x10")
        pair.run("--cut-over")
        assert proxy.held and not accepts_writes(pair.new)
        migrate(pair.new.address, pair.old.address, "--cut-over")
        proxy.deliver()
        assert accepts_writes(pair.new)


def test_a_late_request_to_clear_an_alarm_does_not_open_etcd_after_the_cut_over(pair):
    with pair.old.start().client() as client, DelayingProxy(pair.old.address) as proxy:
        one_key(client)
        client.call("Maintenance.Alarm", action="ACTIVATE", memberID=0x6D6F6F6E72616674, alarm="CORRUPT")
        proxy.hold(b"\x0e\x08\x02\x10")
        migrate(pair.new.start().address, proxy.address, "--cut-over")
        proxy.deliver()
        assert accepts_writes(pair.new) and not accepts_writes(pair.old)


def test_a_lease_has_its_full_ttl_after_a_cut_over(pair):
    """etcd rounds the remaining time down, and acknowledges renewals after it has reported that time."""
    with pair.old.start().client() as client:
        lease = client.grant(600).ID
        pair.new.start()
        eventually(lambda: client.time_to_live(lease).TTL < 598)
    began = time.monotonic()
    migrate(pair.new.address, pair.old.address, "--cut-over")
    with pair.new.client() as client:
        assert client.time_to_live(lease).TTL + 1 + time.monotonic() > began + 600
