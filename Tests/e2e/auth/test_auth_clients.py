"""etcdctl 3.4.23, etcdctl 3.5.1 and moonctl manage users and roles with the same commands and the same output.

Method: the documented way of switching authentication on with etcdctl, output compared line by line, once with each
release; then the ordinary commands as a user. python-etcd3 logs in only over TLS: see test_auth_certificates.py.
"""

import os

import pytest

from accounts import FLAGS
from harness import ETCDCTL_34, ETCDCTL_35, Command, Server, moonctl_binary, run

RELEASES = {"3.4.23": ETCDCTL_34, "3.5.1": ETCDCTL_35, "moonctl": moonctl_binary()}
ALICE = "--user=alice:wonderland"
ROOT = "--user=root:rootpw"


@pytest.fixture(scope="module", params=sorted(RELEASES))
def ctl(request, tmp_path_factory):
    """Runs etcdctl against a server of the release's own; returns the output, or the errors of a command that fails."""
    binary = RELEASES[request.param]
    if not binary or not os.access(binary, os.X_OK):
        pytest.skip("etcdctl %s is not installed (%s)" % (request.param, binary))
    server = Server(tmp_path_factory.mktemp("node"), flags=FLAGS).start()

    def command(*arguments, fails=False, stdin=None):
        done = run([binary, "--endpoints", server.address, *arguments], env={"ETCDCTL_API": "3"}, check=False,
                   stdin=stdin)
        assert (done.returncode != 0) == fails, (arguments, done.stdout, done.stderr)
        return done.stderr if fails else done.stdout
    command.server, command.binary, command.release = server, binary, request.param
    set_up(command)
    yield command
    server.stop()


def set_up(ctl):
    """etcd's guide to authentication, command by command."""
    assert ctl("user", "add", "root:rootpw") == "User root created\n"
    assert ctl("user", "add", "alice", "--interactive=false", stdin="wonderland\n") == "User alice created\n"
    assert ctl("user", "add", "nopw", "--no-password") == "User nopw created\n"
    assert ctl("role", "add", "writer") == "Role writer created\n"
    assert ctl("role", "grant-permission", "writer", "readwrite", "/a/", "--prefix") == "Role writer updated\n"
    assert ctl("role", "grant-permission", "writer", "read", "/z", "--from-key") == "Role writer updated\n"
    assert ctl("role", "grant-permission", "writer", "write", "/key") == "Role writer updated\n"
    assert ctl("user", "grant-role", "alice", "writer") == "Role writer is granted to user alice\n"
    assert ctl("auth", "enable") == "Authentication Enabled\n"


def test_roles_and_users_are_shown(ctl):
    assert ctl(ROOT, "user", "list") == "alice\nnopw\nroot\n"
    assert ctl(ROOT, "role", "list") == "root\nwriter\n"
    assert ctl(ALICE, "user", "get", "alice") == "User: alice\nRoles: writer\n"
    lines = ctl(ALICE, "role", "get", "writer").splitlines()
    assert lines[:3] == ["Role writer", "KV Read:", "\t[/a/, /a0) (prefix /a/)"]
    assert lines[3].startswith("\t[/z, <open ended>")
    assert lines[4:] == ["KV Write:", "\t[/a/, /a0) (prefix /a/)", "\t/key"]
    assert "permission denied" in ctl(ALICE, "user", "list", fails=True)
    if ctl.release != "3.4.23":
        assert ctl(ROOT, "auth", "status").startswith("Authentication Status: true\nAuthRevision: ")


def test_a_user_works_in_its_range(ctl):
    assert ctl(ALICE, "put", "/a/b", "1") == "OK\n"
    assert ctl(ALICE, "get", "--prefix", "/a/") == "/a/b\n1\n"
    assert ctl("--user=alice", "--password=wonderland", "get", "/a/b") == "/a/b\n1\n"
    assert ctl(ALICE, "put", "/key", "2") == "OK\n"
    assert ctl(ALICE, "txn", stdin='value("/a/b") = "1"\n\nput /a/c 3\n\n\n').endswith("SUCCESS\n\nOK\n")
    assert ctl(ALICE, "del", "/a/c", "--prev-kv") == "1\n/a/c\n3\n"
    lease = ctl(ALICE, "lease", "grant", "60").split()[1]
    assert ctl(ALICE, "put", "/a/l", "x", "--lease", lease) == "OK\n"
    assert "attached keys([/a/l])" in ctl(ALICE, "lease", "timetolive", lease, "--keys")
    assert "revoked" in ctl(ALICE, "lease", "revoke", lease)
    if ctl.release != "moonctl":
        assert ctl(ALICE, "lock", "/a/lock", "echo", "inside") == "inside\n"


def test_the_errors_are_etcds(ctl):
    assert "permission denied" in ctl(ALICE, "get", "/key", fails=True)
    assert "permission denied" in ctl(ALICE, "get", "/", "--prefix", fails=True)
    assert "permission denied" in ctl(ALICE, "put", "/z1", "", fails=True)
    assert "permission denied" in ctl(ALICE, "snapshot", "save", "/dev/null", fails=True)
    assert "user name is empty" in ctl("get", "/a/b", fails=True)
    assert "authentication failed, invalid user ID or password" in ctl("--user=alice:x", "get", "/a/b", fails=True)
    assert "authentication failed" in ctl("--user=nopw:x", "get", "/a/b", fails=True)


def test_a_watch_as_a_user(ctl):
    # With a revision, because the put may be there before the watch.
    watch = Command([ctl.binary, "--endpoints", ctl.server.address, ALICE, "watch", "--prefix", "/a/w", "--rev=1"],
                    env={"ETCDCTL_API": "3"})
    try:
        with pytest.raises(AssertionError):
            watch.lines(1, timeout=0.5)
        ctl(ROOT, "put", "/a/w", "seen")
        assert watch.lines(3) == ["PUT", "/a/w", "seen"]
    finally:
        watch.close()
    assert "permission denied" in ctl(ALICE, "watch", "/key", fails=True)


def test_passwords_and_roles_change(ctl):
    assert ctl(ROOT, "user", "add", "bob:one") == "User bob created\n"
    assert ctl(ROOT, "user", "passwd", "bob", "--interactive=false", stdin="two\n") == "Password updated\n"
    assert "authentication failed" in ctl("--user=bob:one", "user", "get", "bob", fails=True)
    assert ctl(ROOT, "user", "grant-role", "bob", "writer") == "Role writer is granted to user bob\n"
    assert ctl("--user=bob:two", "get", "/z") == ""
    assert ctl(ROOT, "user", "revoke-role", "bob", "writer") == "Role writer is revoked from user bob\n"
    assert "permission denied" in ctl("--user=bob:two", "get", "/z", fails=True)
    assert ctl(ROOT, "role", "add", "gone") == "Role gone created\n"
    assert ctl(ROOT, "role", "grant-permission", "gone", "read", "k", "m") == "Role gone updated\n"
    assert "revoked" in ctl(ROOT, "role", "revoke-permission", "gone", "k", "m")
    assert ctl(ROOT, "role", "delete", "gone") == "Role gone deleted\n"
    assert ctl(ROOT, "user", "delete", "bob") == "User bob deleted\n"
    assert "invalid auth management" in ctl(ROOT, "user", "delete", "root", fails=True)


def test_zz_authentication_is_switched_off(ctl):
    assert "permission denied" in ctl(ALICE, "auth", "disable", fails=True)
    assert ctl(ROOT, "auth", "disable") == "Authentication Disabled\n"
    assert ctl("get", "/key") == "/key\n2\n"
