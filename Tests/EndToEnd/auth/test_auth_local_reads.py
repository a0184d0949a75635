"""With users on, a serializable read asks no other member, and its permissions are as new as its data.

Method: three members with a plugin. The links of one follower are slow or cut.
"""

import time

import pytest

import accounts
import gateway
from accounts import DENIED, READ, add_user, bearing, permit, sign_in_again, switch_on, token
from cluster import Cluster
from harness import Client, eventually, failure, range_op
from plugin_files import Plugins

pytestmark = [pytest.mark.timeout(120), pytest.mark.moonraft]
KEY, ROUND_TRIP = b"k", 0.4


@pytest.fixture(scope="module", params=["simple", "jwt"])
def cluster(request, tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("cluster")
    plugins = Plugins(directory)
    plugins.write("hide", ["authz"], 'return { authz = function(req) if req.key == "x" then return false end end }')
    flags = [*accounts.FLAGS, "--config", str(plugins.bind('[[plugin]]\nname = "hide"\n'))]
    if request.param == "jwt":
        (directory / "secret").write_text("s" * 32)
        flags += ["--auth-token", "jwt,sign-method=HS256,priv-key=%s" % (directory / "secret")]
    with Cluster(directory, 3, flags, token="e2e") as made:
        made.start()
        root = switch_on(made.list()[0].client)
        for member in made.list():
            member.client.metadata = root.metadata
        add_user(root, "alice", (READ, KEY))
        yield made


@pytest.fixture
def far(cluster):
    """A follower that knows the key and a login of alice, with her client. Root is logged in on the leader."""
    root = sign_in_again(cluster.wait_leader().client)
    member = cluster.followers()[0]
    root.put(KEY, b"before")
    with Client(member.address, metadata=bearing(token(root, "alice"))) as alice:
        alice.get(KEY)
        yield member, alice
    cluster.heal()


def others(cluster, member):
    return [other for other in cluster.list() if other is not member]


def serializable_reads(member, alice):
    body = {"key": gateway.b64(KEY), "serializable": True}
    read = range_op(KEY, serializable=True)
    return {
        "range": lambda: alice.get(KEY, serializable=True),
        "transaction": lambda: alice.txn(success=[read]),
        "stream": lambda: list(alice._call("KV.RangeStream")(read.request_range, metadata=alice.metadata)),
        "gateway": lambda: gateway.call(member, "/v3/kv/range", body, headers={"Authorization": alice.metadata[0][1]}),
    }


def takes_less(seconds, call):
    """Whether one of a few attempts is that fast. A busy machine cannot make a call faster than its round trips."""
    for _ in range(3):
        begun = time.monotonic()
        call()
        if time.monotonic() - begun < seconds:
            return True
    return False


def test_a_serializable_read_costs_no_round_trip_and_a_linearizable_one_costs_one(cluster, far):
    member, alice = far
    cluster.separate([member], others(cluster, member), delay=[ROUND_TRIP / 2] * 2)
    for name, read in serializable_reads(member, alice).items():
        assert takes_less(ROUND_TRIP, read), name
    assert takes_less(2 * ROUND_TRIP, lambda: alice.get(KEY))
    assert takes_less(2 * ROUND_TRIP, lambda: alice.txn(success=[range_op(KEY)]))


def test_a_member_that_is_cut_off_serves_only_data_from_before_a_revocation(cluster, far):
    member, alice = far
    root = cluster.wait_leader().client
    cluster.separate([member], others(cluster, member), cut=True)
    root.call("Auth.RoleRevokePermission", role="alice", key=KEY)
    sign_in_again(root).put(KEY, b"after")
    for name, read in serializable_reads(member, alice).items():
        assert takes_less(ROUND_TRIP, read), name
    cluster.heal()

    def is_denied():
        read = alice.future("KV.Range", key=KEY, serializable=True)
        assert read.exception() or read.result().kvs[0].value == b"before"
        return read.exception() and read.exception().code().name != "UNAVAILABLE"
    eventually(is_denied, 20, 0)
    alice.metadata = bearing(token(root, "alice"))
    assert failure(alice.get, KEY, serializable=True) == DENIED
    permit(root, "alice", READ, KEY)
