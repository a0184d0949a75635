"""A policy that reads the store sees every write that was acknowledged before its request, on every member.

Method: three members with policies that look keys up. A follower is stopped while such a key changes; requests that reach
it meanwhile are evaluated when it wakes, and must be evaluated by the key as it is then.
"""

import time

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import M, failure, prefix_end, put_op, txn_op
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

# The quickstart's policy, with reads too: while /freeze exists, nobody comes near /prod/.
FREEZE = """
local function frozen(req)
  for _, op in req:ops() do
    if op:touches("/prod/") and kv.get("/freeze") then return false, "frozen", "failed_precondition" end
  end
end
return {
  authz = function(req) if not req.write then return frozen(req) end end,
  admit_validate = frozen,
}
"""
# Passwords below /users/, tokens below /tokens/ with their user.
USERS = """
return {
  authn = function(cred)
    if cred.kind == "password" then
      local user = kv.get("/users/" .. cred.user)
      if user and cred.password:equals(user.value) then return { user = cred.user } end
      return false, "wrong password"
    end
    for _, token in ipairs(kv.range{ prefix = "/tokens/" }) do
      if cred.token:equals(token.key:sub(9)) then return { user = token.value } end
    end
  end,
}
"""
BINDINGS = """
[[plugin]]
name = "freeze"
order = 1
[plugin.match]
rpcs = ["put", "delete_range", "txn", "range", "watch", "lease_revoke"]

[[plugin]]
name = "users"
order = 2
"""
FROZEN = ("FAILED_PRECONDITION", "plugin freeze: frozen")
DENIED = ("PERMISSION_DENIED", "etcdserver: permission denied")


@pytest.fixture(scope="module")
def guarded(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("guarded")
    plugins = Plugins(directory)
    plugins.write("freeze", ["authz", "admit_validate"], FREEZE, 'capabilities = ["kv.read"]')
    plugins.write("users", ["authn"], USERS, 'capabilities = ["kv.read"]')
    config = plugins.bind(BINDINGS)
    with Cluster(directory / "members", 3, FLAGS + ["--config", str(config)], token="policy") as made:
        yield made.start()


def asleep(follower, change, *requests):
    """Stops the follower, makes the change, sends the follower its requests, and wakes it. Returns how each ended."""
    follower.freeze()
    try:
        change()
        futures = [request(follower.client) for request in requests]
        time.sleep(0.1)
    finally:
        follower.wake()
    errors = [future.exception() for future in futures]
    return [(error.code().name, error.details()) if error else None for error in errors]


def test_a_member_that_slept_evaluates_by_what_it_missed(guarded):
    leader, (follower, _) = leader_and_followers(guarded)
    leader.client.delete(b"/freeze")
    lease = leader.client.grant(60).ID
    leader.client.put(b"/prod/leased", lease=lease)
    assert follower.client.get(b"/prod/leased")
    outcomes = asleep(
        follower, lambda: leader.client.put(b"/freeze"),
        lambda c: c.future("KV.Put", key=b"/prod/a"),
        lambda c: c.future("KV.DeleteRange", key=b"/", range_end=b"0"),
        lambda c: c.future("KV.Txn", success=[txn_op(success=[put_op(b"/prod/a")])]),
        lambda c: c.future("Lease.LeaseRevoke", ID=lease),
        lambda c: c.future("Lock.Lock", name=b"/prod/lock"),
        lambda c: c.future("Election.Campaign", name=b"/prod/election", value=b"me"),
        lambda c: c.future("KV.Range", key=b"/prod/leased"),
        lambda c: c.future("KV.Range", key=b"/prod/leased", serializable=True),
        lambda c: c.future("KV.Put", key=b"/test/a"))
    assert outcomes == [FROZEN] * 6 + [DENIED] * 2 + [None]
    # And the other way round: a new permission holds at once.
    assert asleep(follower, lambda: leader.client.delete(b"/freeze"),
                  lambda c: c.future("KV.Put", key=b"/prod/a")) == [None]


def test_a_freeze_through_one_follower_holds_on_the_other(guarded):
    leader, (one, other) = leader_and_followers(guarded)
    for _ in range(30):
        leader.client.delete(b"/freeze")
        assert other.client.get(b"/freeze") is None
        one.client.put(b"/freeze")
        assert failure(other.client.put, b"/prod/a") == FROZEN
    leader.client.delete(b"/freeze")


def test_credentials_are_checked_against_the_store_as_it_is(guarded):
    leader, (follower, _) = leader_and_followers(guarded)
    login = dict(name="ann", password="secret")
    leader.client.put(b"/users/ann", b"secret")
    leader.client.put(b"/tokens/t1", b"ann")
    token = (("token", "t1"),)
    assert follower.client.call("Auth.Authenticate", **login).token
    follower.client.put(b"/test/a", metadata=token)

    def dismiss():
        leader.client.delete(b"/users/ann")
        leader.client.delete(b"/tokens/t1")

    def put_as_ann(client):
        return client._call("KV.Put").future(M.PutRequest(key=b"/test/a"), timeout=10, metadata=token)
    assert asleep(follower, dismiss, lambda c: c.future("Auth.Authenticate", **login), put_as_ann) == [
        ("INVALID_ARGUMENT", "etcdserver: authentication failed, invalid user ID or password"),
        ("UNAUTHENTICATED", "etcdserver: invalid auth token")]


def test_requests_of_a_watch_stream_keep_their_order(guarded):
    """The first creation waits for its policy; what follows it on the stream does not overtake it."""
    _, (follower, _) = leader_and_followers(guarded)
    requests = [
        M.WatchRequest(create_request=M.WatchCreateRequest(key=b"/prod/", range_end=prefix_end(b"/prod/"), watch_id=7)),
        M.WatchRequest(cancel_request=M.WatchCancelRequest(watch_id=7)),
        M.WatchRequest(create_request=M.WatchCreateRequest(key=b"/test/", watch_id=7)),
    ]
    answers = follower.client._call("Watch.Watch")(iter(requests), timeout=10)
    assert [(a.watch_id, a.created, a.canceled) for a in (next(answers) for _ in requests)] == [
        (7, True, False), (7, False, True), (7, True, False)]
    answers.cancel()


def test_only_a_policy_that_reads_needs_a_leader(guarded):
    """Without a quorum a read that its policy lets pass unread is served from the member's store, and another waits."""
    leader, followers = leader_and_followers(guarded)
    leader.client.put(b"/test/a", b"1")
    for member in followers:
        member.freeze()
    try:
        assert leader.client.get(b"/test/a", serializable=True, timeout=2).value == b"1"
        with pytest.raises(grpc.RpcError):
            leader.client.get(b"/prod/a", serializable=True, timeout=2)
    finally:
        for member in followers:
            member.wake()
    guarded.wait_leader()
