"""Users, roles, passwords and tokens behave as in etcd 3.7.1: every Auth call with its errors, codes and texts.

Method: raw gRPC. Two short stories run on a server of their own, because they switch authentication on and off; the
other tests share one server on which it is on. What users may do with keys is the subject of test_auth_matrix.py.
"""

import re

import pytest

from accounts import (
    BAD_LOGIN, BAD_TOKEN, BOTH, DENIED, FLAGS, NO_USER, READ, WRITE, add_role, add_user, bearing, password, permission,
    permit, sign_in, switch_on, token)
from harness import Server, failure, refused

USER_EXISTS = ("FAILED_PRECONDITION", "etcdserver: user name already exists")
NO_SUCH_USER = ("FAILED_PRECONDITION", "etcdserver: user name not found")
NO_SUCH_ROLE = ("FAILED_PRECONDITION", "etcdserver: role name not found")
MANAGEMENT = ("INVALID_ARGUMENT", "etcdserver: invalid auth management")


@pytest.fixture(scope="module")
def root(server):
    with server.client() as client:
        yield switch_on(client)


@pytest.fixture(scope="module")
def visitor(server, root):
    """A client without a user; the tests give it tokens."""
    with server.client() as client:
        yield client


@pytest.fixture
def name(prefix):
    """A name for a user or role of the test's own."""
    return prefix.decode().rstrip("/")


@pytest.fixture
def fresh(tmp_path):
    """A server of the test's own, without users."""
    server = Server(tmp_path, flags=FLAGS).start()
    with server.client() as client:
        yield client
    server.stop()


def revision(client):
    return client.call("Auth.AuthStatus").authRevision


def test_the_way_to_authentication(fresh):
    status = fresh.call("Auth.AuthStatus")
    assert (status.enabled, status.authRevision) == (False, 1)
    with refused("FAILED_PRECONDITION", "etcdserver: authentication is not enabled"):
        token(fresh, "root")
    with refused("FAILED_PRECONDITION", "etcdserver: root user does not exist"):
        fresh.call("Auth.AuthEnable")
    fresh.call("Auth.UserAdd", name="root", password=password("root"))
    with refused("FAILED_PRECONDITION", "etcdserver: root user does not have root role"):
        fresh.call("Auth.AuthEnable")
    fresh.call("Auth.RoleAdd", name="root")
    fresh.call("Auth.UserGrantRole", user="root", role="root")
    assert revision(fresh) == 4
    fresh.call("Auth.AuthEnable")
    status = fresh.call("Auth.AuthStatus", metadata=bearing(token(fresh, "root")))
    assert (status.enabled, status.authRevision) == (True, 4), "switching on is no change of users and roles"


@pytest.mark.moonraft
def test_the_status_ignores_an_invalid_token(fresh):
    switch_on(fresh)
    assert fresh.call("Auth.AuthStatus", metadata=bearing("nonsense")).enabled


@pytest.mark.etcd_differs("it refuses tokens while authentication is off", before="3.5.10")
def test_without_authentication_tokens_mean_nothing(fresh):
    fresh.put(b"k", b"v", metadata=bearing("nonsense"))
    switch_on(fresh)
    with refused(*DENIED), sign_in(fresh.address, _plain_user(fresh)) as plain:
        plain.call("Auth.AuthDisable")
    fresh.call("Auth.AuthDisable")
    assert not fresh.call("Auth.AuthStatus").enabled
    assert fresh.get(b"k").value == b"v", "with the old token"
    fresh.metadata = ()
    assert fresh.get(b"k").value == b"v"


def _plain_user(client):
    add_user(client, "plain")
    return "plain"


# -- Users


def test_users_are_added_listed_and_deleted(root, name):
    before = root.call("Auth.UserList").users
    add_user(root, name)
    with refused(*USER_EXISTS):
        add_user(root, name)
    with refused(*NO_USER):
        root.call("Auth.UserAdd", name="", password="x")
    users = root.call("Auth.UserList").users
    assert set(users) == {*before, name} and list(users) == sorted(users)
    assert list(root.call("Auth.UserGet", name=name).roles) == []
    root.call("Auth.UserDelete", name=name)
    for call in ("UserGet", "UserDelete", "UserChangePassword"):
        with refused(*NO_SUCH_USER):
            root.call("Auth." + call, name=name)
    assert name not in root.call("Auth.UserList").users


def test_roles_are_granted_and_revoked(root, name):
    add_user(root, name)
    for role in ("zz", "aa"):
        add_role(root, name + role)
        root.call("Auth.UserGrantRole", user=name, role=name + role)
    assert list(root.call("Auth.UserGet", name=name).roles) == [name + "aa", name + "zz"]
    before = revision(root)
    root.call("Auth.UserGrantRole", user=name, role=name + "aa")
    assert revision(root) == before, "nothing changed"
    root.call("Auth.UserRevokeRole", name=name, role=name + "aa")
    with refused("FAILED_PRECONDITION", "etcdserver: role is not granted to the user"):
        root.call("Auth.UserRevokeRole", name=name, role=name + "aa")
    with refused(*NO_SUCH_ROLE):
        root.call("Auth.UserGrantRole", user=name, role="nobody's")
    with refused(*NO_SUCH_USER):
        root.call("Auth.UserGrantRole", user=name + "x", role=name + "aa")
    root.call("Auth.RoleDelete", role=name + "zz")
    assert list(root.call("Auth.UserGet", name=name).roles) == []


def test_root_cannot_be_weakened_while_authentication_is_on(root):
    for call, fields in (("UserDelete", {"name": "root"}), ("UserRevokeRole", {"name": "root", "role": "root"}),
                         ("RoleDelete", {"role": "root"})):
        with refused(*MANAGEMENT):
            root.call("Auth." + call, **fields)


def test_names_are_compared_byte_by_byte(root, name):
    """An accented letter can be one character or two. Unicode calls both equal, but they are different users."""
    one, two = name + "\u00e9", name + "e\u0301"
    add_user(root, one, (READ, b"one"))
    add_user(root, two, (READ, b"two"))
    assert {one, two} <= set(root.call("Auth.UserList").users)
    root.call("Auth.UserDelete", name=one)
    with refused(*BAD_LOGIN):
        token(root, one)
    assert token(root, two)


# -- Roles


def test_permissions_of_a_role(root, name):
    add_role(root, name, (WRITE, b"m"), (READ, b"a", b"c"), (BOTH, b"x", b"\0"))
    with refused("FAILED_PRECONDITION", "etcdserver: role name already exists"):
        add_role(root, name)
    wanted = [permission(READ, b"a", b"c"), permission(WRITE, b"m"), permission(BOTH, b"x", b"\0")]
    assert list(root.call("Auth.RoleGet", role=name).perm) == wanted
    permit(root, name, BOTH, b"a", b"c")
    assert root.call("Auth.RoleGet", role=name).perm[0] == permission(BOTH, b"a", b"c"), "the new type replaces the old"
    with refused("FAILED_PRECONDITION", "etcdserver: permission is not granted to the role"):
        root.call("Auth.RoleRevokePermission", role=name, key=b"a", range_end=b"d")
    root.call("Auth.RoleRevokePermission", role=name, key=b"a", range_end=b"c")
    assert list(root.call("Auth.RoleGet", role=name).perm) == wanted[1:]
    roles = root.call("Auth.RoleList").roles
    assert name in roles and list(roles) == sorted(roles)
    root.call("Auth.RoleDelete", role=name)
    for call in ("RoleGet", "RoleDelete", "RoleRevokePermission"):
        with refused(*NO_SUCH_ROLE):
            root.call("Auth." + call, role=name)
    with refused(*NO_SUCH_ROLE):
        permit(root, name, READ, b"a")


@pytest.mark.etcd_differs("it shows none", before="3.6")
def test_the_role_root_shows_all_keys(root):
    assert list(root.call("Auth.RoleGet", role="root").perm) == [permission(BOTH, b"", b"\0")]


@pytest.mark.etcd_differs("it accepts these permissions", before="3.5.8")
@pytest.mark.parametrize("key, range_end", [(b"b", b"a"), (b"b", b"b"), (b"", b"a"), (b"", b"")])
def test_a_permission_needs_a_range(root, name, key, range_end):
    add_role(root, name)
    with refused(*MANAGEMENT):
        permit(root, name, READ, key, range_end)
    with refused("INVALID_ARGUMENT", "etcdserver: permission not given"):
        root.call("Auth.RoleGrantPermission", name=name)
    with refused("INVALID_ARGUMENT", "etcdserver: role name is empty"):
        add_role(root, "")


# -- Passwords


def test_only_the_correct_password_logs_in(root, name):
    add_user(root, name)
    for wrong in ("", "x", password(name) + " ", password(name).upper(), password(name) + "\0"):
        with refused(*BAD_LOGIN):
            token(root, name, wrong)
    with refused(*BAD_LOGIN):
        token(root, name + "x", password(name))
    assert token(root, name)


@pytest.mark.moonraft
@pytest.mark.parametrize("secret", ["x" * 73, "a\0b"])
def test_a_password_is_rejected_if_its_hash_would_ignore_a_part(root, name, secret):
    add_user(root, name)
    for call, user in (("UserAdd", name + "2"), ("UserChangePassword", name)):
        with refused("INVALID_ARGUMENT"):
            root.call("Auth." + call, name=user, password=secret)
    assert name + "2" not in root.call("Auth.UserList").users
    assert token(root, name)


def test_a_new_password_ends_the_sessions_of_its_user(root, visitor, name):
    add_user(root, name, (BOTH, b"k"))
    old = token(root, name)
    visitor.put(b"k", b"1", metadata=bearing(old))
    root.call("Auth.UserChangePassword", name=name, password="new")
    with refused(*BAD_TOKEN):
        visitor.put(b"k", b"2", metadata=bearing(old))
    with refused(*BAD_LOGIN):
        token(root, name)
    visitor.put(b"k", b"2", metadata=bearing(token(root, name, "new")))


def test_a_user_without_a_password_cannot_log_in(root, name):
    root.call("Auth.UserAdd", name=name, options={"no_password": True})
    for attempt in ("", "x"):
        failure(token, root, name, attempt)
    root.call("Auth.UserChangePassword", name=name, password="x")
    for attempt in ("", "x"):
        failure(token, root, name, attempt)


# -- Tokens


def test_a_token_has_etcds_form_and_every_login_gives_another(root, visitor, name):
    add_user(root, name, (BOTH, b"k"))
    first, second = token(root, name), token(root, name)
    assert first != second
    for one in (first, second):
        assert re.fullmatch(r"[A-Za-z]{16}\.\d+", one)
        visitor.put(b"k", b"", metadata=bearing(one))


def test_where_a_token_may_stand(root, visitor, name):
    """The key `token` wins over `authorization`, whose value may have the form of HTTP."""
    add_user(root, name, (BOTH, b"k"))
    good = token(root, name)
    visitor.put(b"k", b"", metadata=bearing(good, "authorization"))
    visitor.put(b"k", b"", metadata=bearing(good) + bearing("bad", "authorization"))
    for bad in (bearing("bad") + bearing(good, "authorization"), bearing(""), bearing(good[:16]),
                bearing(good.swapcase()), bearing("bad") + bearing(good)):
        with refused(*BAD_TOKEN):
            visitor.put(b"k", b"", metadata=bad)
    with refused(*NO_USER):
        visitor.put(b"k")


@pytest.mark.etcd_differs("it does not know the form of HTTP", before="3.5.32")
def test_a_bearer_token(root, visitor, name):
    add_user(root, name, (BOTH, b"k"))
    visitor.put(b"k", b"", metadata=bearing("Bearer " + token(root, name), "authorization"))


def test_a_deleted_user_does_not_come_back_with_its_name(root, visitor, name):
    """A user of the same name is another user: it gets neither the old one's sessions nor its roles."""
    add_user(root, name, (BOTH, b"k"))
    old = token(root, name)
    root.call("Auth.UserDelete", name=name)
    root.call("Auth.UserAdd", name=name, password=password(name))
    with refused(*BAD_TOKEN):
        visitor.put(b"k", b"", metadata=bearing(old))
    with refused(*DENIED):
        visitor.put(b"k", b"", metadata=bearing(token(root, name)))
