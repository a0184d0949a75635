"""Users, roles and tokens for the tests of authentication.

The passwords are derived from the names, so that a test can log in again without keeping them.
"""

import grpc

from harness import Client, eventually
from wire import M

#: The cheapest hashes: the tests log in hundreds of times.
#: The bcrypt hash of the password "hashed".
HASH = "$2b$04$abcdefghijklmnopqrstuu369LYjJlegQeGD0CWsjs58fASePKjWq"
FLAGS = ["--bcrypt-cost", "4"]

NO_USER = ("INVALID_ARGUMENT", "etcdserver: user name is empty")
DENIED = ("PERMISSION_DENIED", "etcdserver: permission denied")
BAD_TOKEN = ("UNAUTHENTICATED", "etcdserver: invalid auth token")
BAD_LOGIN = ("INVALID_ARGUMENT", "etcdserver: authentication failed, invalid user ID or password")
OLD_REVISION = ("INVALID_ARGUMENT", "etcdserver: revision of auth store is old")
#: What a caller may hear whose permissions were taken away, whatever the way.
REFUSALS = {DENIED, BAD_TOKEN, NO_USER}

READ, WRITE, BOTH = "READ", "WRITE", "READWRITE"
#: The bcrypt hash of the password "secret", for the users of the `auth` plugin.
HASH_OF_SECRET = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"


def password(name):
    return "secret of " + name


def permission(access, key, range_end=b""):
    return M.Permission(permType=M.Permission.Type.Value(access), key=key, range_end=range_end)


def permit(client, role, access, key, range_end=b""):
    client.call("Auth.RoleGrantPermission", name=role, perm=permission(access, key, range_end))


def add_role(client, role, *permissions):
    client.call("Auth.RoleAdd", name=role)
    for one in permissions:
        permit(client, role, *one)


def add_user(client, name, *permissions, roles=()):
    """A user with the given roles, and with a role of its own name for permissions (access, key, range end)."""
    client.call("Auth.UserAdd", name=name, password=password(name))
    if permissions:
        add_role(client, name, *permissions)
        roles = [*roles, name]
    for role in roles:
        client.call("Auth.UserGrantRole", user=name, role=role)


def token(client, name, secret=None):
    """Logs in."""
    return client.call("Auth.Authenticate", name=name, password=password(name) if secret is None else secret,
                       metadata=()).token


def bearing(value, key="token"):
    """The metadata of a call with this token."""
    return ((key, value),)


def sign_in(address, name):
    """A client of its own that is logged in."""
    client = Client(address)
    client.metadata = bearing(token(client, name))
    return client


def switch_on(client):
    """Makes the user root, switches authentication on, and logs the client in as root."""
    client.call("Auth.UserAdd", name="root", password=password("root"))
    client.call("Auth.RoleAdd", name="root")
    client.call("Auth.UserGrantRole", user="root", role="root")
    client.call("Auth.AuthEnable")
    client.metadata = bearing(token(client, "root"))
    return client


def sign_in_again(client, name="root", timeout=30):
    """Logs a client in whose member has just started. Members that restart forget simple tokens."""
    def attempt():
        try:
            client.metadata = ()
            client.metadata = bearing(token(client, name))
            return True
        except grpc.RpcError:
            return False
    eventually(attempt, timeout)
    return client
