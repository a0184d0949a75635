"""How long a login lasts, and what happens to running clients when authentication is switched on and off.

Method: servers of their own, one of them with tokens that live for two seconds.
"""

import contextlib
import itertools
import random
import threading
import time

import grpc
import pytest

from accounts import (
    BAD_TOKEN, BOTH, DENIED, NO_USER, READ, add_user, bearing, permit, sign_in, switch_on, token)
from harness import Client, Server, failure, refused
from wire import M

TTL = 2


@pytest.fixture
def member(request, tmp_path, binary):
    """Its parameter is the seconds that a token lives."""
    ttl = getattr(request, "param", 300)
    server = Server(tmp_path, flags=["--bcrypt-cost", "6", "--auth-token-ttl", str(ttl)]).start()
    yield server
    server.stop()


@pytest.fixture
def client(member):
    with member.client() as connected:
        yield connected


@pytest.mark.parametrize("member", [TTL], indirect=True)
def test_a_token_lives_as_long_as_it_is_used(member, client):
    switch_on(client)
    idle, used = bearing(token(client, "root")), bearing(token(client, "root"))
    with member.client() as visitor:
        for _ in range(8):
            time.sleep(TTL / 4)
            # A read, because the token would lie idle while a write waits for the disk.
            visitor.get(b"k", metadata=used)
        with refused(*BAD_TOKEN):
            visitor.put(b"k", b"", metadata=idle)
        time.sleep(TTL * 2)
        with refused(*BAD_TOKEN):
            visitor.get(b"k", metadata=used)


def test_old_tokens_stay_dead_when_authentication_comes_back(member, client):
    login = switch_on(client).metadata
    client.call("Auth.AuthDisable")
    client.metadata = ()
    client.call("Auth.AuthEnable")
    with member.client() as visitor, refused(*BAD_TOKEN):
        visitor.get(b"k", metadata=login)
    assert token(client, "root")


@pytest.mark.moonraft
def test_switching_on_ends_what_nobody_may_do_any_more(member, client):
    """Watches and renewals of clients that have not logged in."""
    with member.client() as before, before.watch() as stream, before.watch() as other:
        stream.open(b"k")
        other.open(b"a", b"z")
        lease = before.grant(60).ID
        switch_on(client).put(b"k", b"secret")
        for one in (stream, other):
            reply = one.next()
            assert reply.canceled and not reply.events and NO_USER[1] in reply.cancel_reason
        assert failure(before.keep_alive, lease) == NO_USER
        client.call("Auth.AuthDisable")
        stream.open(b"k")
        before.put(b"k", b"open")
        assert stream.events(1)[0].kv.value == b"open"


def test_a_permission_can_be_given_back(member, client):
    switch_on(client)
    add_user(client, "alice", (READ, b"k"))
    with sign_in(member.address, "alice") as alice:
        client.call("Auth.RoleRevokePermission", role="alice", key=b"k")
        assert failure(alice.get, b"k") == DENIED
        permit(client, "alice", BOTH, b"k")
        alice.put(b"k", b"1")
        assert alice.get(b"k").value == b"1"


def test_users_roles_and_permissions_survive_a_restart(member, client):
    """Also kill -9 right after the last change."""
    switch_on(client)
    add_user(client, "alice", (BOTH, b"k"))
    client.call("Auth.UserAdd", name="last", password="x")
    revision = client.call("Auth.AuthStatus").authRevision
    member.kill()
    member.start()
    client.metadata = ()
    with sign_in(member.address, "alice") as alice:
        alice.put(b"k")
        assert failure(alice.put, b"l") == DENIED
    client.metadata = bearing(token(client, "root"))
    assert list(client.call("Auth.UserList").users) == ["alice", "last", "root"]
    assert client.call("Auth.AuthStatus").authRevision == revision
    with refused(*NO_USER), member.client() as stranger:
        stranger.get(b"k")


@pytest.mark.moonraft
def test_one_client_cannot_keep_others_from_logging_in(tmp_path, binary):
    """Passwords are slow to check by design. A flood of wrong ones on one connection delays others only for a moment."""
    server = Server(tmp_path, flags=["--bcrypt-cost", "9"]).start()
    stopping = threading.Event()
    flooded = threading.Event()

    def flood():
        with server.client() as rude:
            calls = []
            while not stopping.is_set():
                while len(calls) < 400:
                    calls.append(rude.future("Auth.Authenticate", name="root", password="wrong"))
                with contextlib.suppress(grpc.RpcError):
                    calls.pop(0).result()
                flooded.set()

    with server.client() as client:
        switch_on(client)
        flooding = threading.Thread(target=flood, daemon=True)
        flooding.start()
        try:
            assert flooded.wait(30)
            for call in (lambda: client.put(b"k"), lambda: token(client, "root")) * 5:
                begun = time.monotonic()
                call()
                assert time.monotonic() < begun + 3
        finally:
            stopping.set()
            flooding.join()
    server.stop()


@pytest.mark.moonraft
def test_waiting_logins_do_not_hold_up_the_stop(tmp_path, binary):
    server = Server(tmp_path, flags=["--bcrypt-cost", "10"]).start()
    with server.client() as client:
        switch_on(client)
    with contextlib.ExitStack() as many:
        crowd = [many.enter_context(server.client()) for _ in range(60)]
        waiting = [one.future("Auth.Authenticate", name="root", password="wrong") for one in crowd for _ in range(8)]
        waiting[0].exception()
        begun = time.monotonic()
        assert server.terminate(60) == 0
        assert time.monotonic() < begun + 6


@pytest.mark.moonraft
def test_logins_succeed_while_roles_change(member, client):
    """A script that makes many users and roles locks nobody out."""
    switch_on(client)
    add_user(client, "alice")
    stopping = threading.Event()

    def provision():
        with member.client(metadata=client.metadata) as script:
            for number in itertools.count():
                if stopping.is_set():
                    return
                permit(script, "alice", READ, b"%d" % (number % 9))

    client.call("Auth.RoleAdd", name="alice")
    script = threading.Thread(target=provision)
    script.start()
    try:
        with member.client() as visitor:
            for _ in range(10):
                assert token(visitor, "alice")
    finally:
        stopping.set()
        script.join()


@pytest.mark.moonraft
def test_a_new_password_ends_the_download_of_a_snapshot(member):
    with member.client() as root:
        switch_on(root)
        for number in range(24):
            root.put(b"%d" % number, random.Random(number).randbytes(1 << 20))
        # Without the probe the client's window stays small, so the member waits for the reader.
        with Client(member.address, root.metadata, options=[("grpc.http2.bdp_probe", 0)]) as slow:
            chunks = slow._call("Maintenance.Snapshot")(M.SnapshotRequest(), metadata=slow.metadata, timeout=60)
            next(chunks)
            root.call("Auth.UserChangePassword", name="root", password="new")
            assert failure(list, chunks) == BAD_TOKEN
