"""A user can lose a right while a request waits in the server. The user then learns nothing that was written afterwards.

Method: a client that does not read its responses makes its next requests wait, and long keys make a watch begin slowly.
Then the right is taken away, and the client reads on.
"""

import time

import pytest

import h2raw
from accounts import BOTH, FLAGS, READ, add_user, sign_in, switch_on, token
from harness import METHODS, M

pytestmark = pytest.mark.moonraft
#: The server keeps one large response for a connection; other large reads wait.
FLAGS = [*FLAGS, "--transport.unread-bytes", "1MiB"]
KEY = b"a/k"


@pytest.fixture(scope="module")
def root(server):
    with server.client() as client:
        switch_on(client)
        add_user(client, "alice", (BOTH, KEY))
        yield client


def test_a_read_that_waited_is_evaluated_when_it_is_served(server, root):
    root.put(KEY, b"x" * 1_000_000)
    login = (b"token", token(root, "alice").encode())
    with h2raw.Connection(server.address, initial_window=0) as slow:
        streams = [slow.open(METHODS["KV.Range"].path, [login]) for _ in range(4)]
        for stream in streams:
            slow.data(stream, h2raw.message(M.RangeRequest(key=KEY).SerializeToString()), end=True)
        slow.ping(b"all sent")
        slow.wait_ping()
        root.call("Auth.UserRevokeRole", name="alice", role="alice")
        root.put(KEY, b"secret")
        codes = [slow.finish(stream, window_step=1 << 22)["grpc-status"] for stream in streams]
        assert not any(b"secret" in slow.data_bytes(stream) for stream in streams)
        assert codes[0] == "0" and codes[-1] == "7"


def test_a_watch_ends_if_its_user_loses_permission_while_it_begins(server, root):
    """The change meets another moment of the beginning each time."""
    add_user(root, "bob", (READ, b"b", b"c"))
    key = b"b" + b"x" * 400_000
    with sign_in(server.address, "bob") as bob:
        for milliseconds in range(0, 60, 5):
            with bob.watch() as stream:
                stream.create(key, key + b"z")
                time.sleep(milliseconds / 1000)
                root.call("Auth.UserRevokeRole", name="bob", role="bob")
                assert stream.next().canceled or stream.next().canceled
            root.call("Auth.UserGrantRole", user="bob", role="bob")
