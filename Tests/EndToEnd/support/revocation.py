"""Ways to take permissions away from a user, and a user who notices on which members they still work."""

import contextlib
import itertools
import queue

import grpc

import accounts
import clusters
from accounts import BOTH, REFUSALS, add_user, bearing, sign_in_again, switch_on, token
from cluster import Cluster
from harness import Client, prefix_end, put_op, range_op
from wire import M

_serial = itertools.count(1)


def revoke_permission(root, user):
    root.call("Auth.RoleRevokePermission", role=user.name, key=user.key, range_end=user.end)


def narrow_permission(root, user):
    """The same range again with another type."""
    root.call("Auth.RoleGrantPermission", name=user.name, perm={"key": b"elsewhere"})
    root.call("Auth.RoleRevokePermission", role=user.name, key=user.key, range_end=user.end)


def revoke_role(root, user):
    root.call("Auth.UserRevokeRole", name=user.name, role=user.name)


def delete_role(root, user):
    root.call("Auth.RoleDelete", role=user.name)


def delete_user(root, user):
    root.call("Auth.UserDelete", name=user.name)


def replace_user(root, user):
    """Another user of the same name with the same permissions."""
    root.call("Auth.UserDelete", name=user.name)
    root.call("Auth.UserAdd", name=user.name, password="another")
    root.call("Auth.UserGrantRole", user=user.name, role=user.name)


def change_password(root, user):
    root.call("Auth.UserChangePassword", name=user.name, password="new")


#: These end the sessions of a user; the others only take keys away.
ENDS = [delete_user, replace_user, change_password]
WAYS = [revoke_permission, narrow_permission, revoke_role, delete_role, *ENDS]


class User:
    """A user with a range of its own, logged in once; its token is used on every member."""

    def __init__(self, cluster):
        number = next(_serial)
        self.cluster, self.name = cluster, "user%d" % number
        self.prefix = self.key = b"u%d/" % number
        self.end = prefix_end(self.key)
        self.root = cluster.list()[0].client
        add_user(self.root, self.name, (BOTH, self.key, self.end))
        self.metadata = bearing(token(self.root, self.name))
        self.clients = {member: Client(member.address, metadata=self.metadata) for member in cluster.list()}
        for client in self.clients.values():
            client.put(self.key + b"a", b"before")
            client.range(self.key, self.end, serializable=True)

    def ask(self, member, timeout=10):
        """Sends every kind of request at once; returns a function that reports which were not rejected. Serializable
        reads follow the others, which have made the member catch up."""
        client, key = self.clients[member], self.key + b"a"
        kinds = {
            "read": ("KV.Range", {"key": key}),
            "read in a transaction": ("KV.Txn", {"success": [range_op(key)]}),
            "put": ("KV.Put", {"key": key, "value": b"after"}),
            "delete": ("KV.DeleteRange", {"key": self.key + b"b"}),
            "transaction": ("KV.Txn", {"success": [put_op(key, b"after")]}),
        }
        serializable = {
            "serializable read": ("KV.Range", {"key": key, "serializable": True}),
            "serializable transaction": ("KV.Txn", {"success": [range_op(key, serializable=True)]}),
        }

        def send(requests):
            return ((what, client.future(method, timeout=timeout, **fields)) for what, (method, fields) in requests.items())
        sent = list(send(kinds))

        def served():
            wrong = {}
            for what, future in itertools.chain(sent, send(serializable)):
                try:
                    future.result()
                    wrong[what] = "served"
                except grpc.RpcError as error:
                    if (error.code().name, error.details()) not in REFUSALS:
                        wrong[what] = (error.code().name, error.details())
            return wrong
        return served


def refused_everywhere(user, members=None):
    asked = {member: user.ask(member) for member in members or user.clients}
    wrong = {member.name: served() for member, served in asked.items()}
    assert not any(wrong.values()), wrong


class Renewals:
    """A stream that renews one lease, each time it is asked to."""

    def __init__(self, client, lease):
        self.asked, self.request = queue.Queue(), M.LeaseKeepAliveRequest(ID=lease)
        self.replies = client._call("Lease.LeaseKeepAlive")(iter(self.asked.get, None), timeout=30,
                                                            metadata=client.metadata)
        self.renew()

    def renew(self):
        self.asked.put(self.request)
        assert next(self.replies).TTL == 60


@contextlib.contextmanager
def secured_cluster(directory, *flags):
    """Three members with authentication on; their clients are logged in as root."""
    with Cluster(directory, 3, [*clusters.FLAGS, *accounts.FLAGS, *flags], token="e2e") as made:
        made.start()
        root = switch_on(made.list()[0].client)
        for member in made.list():
            member.client.metadata = root.metadata
        yield made


def make_whole(cluster):
    """After a test: all members are up and connected, and root is logged in on each."""
    cluster.heal()
    for member in cluster.list():
        if member.frozen:
            member.wake()
        if not member.alive():
            member.spawn()
    for member in cluster.list():
        sign_in_again(member.client)
    cluster.wait_leader()
