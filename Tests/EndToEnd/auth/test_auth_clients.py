"""etcdctl 3.4.23, etcdctl 3.5.1 and moonctl manage users and roles alike, and moonctl shows a password to nobody.

Method: each client follows etcd's guide to authentication on a server of its own, and then works there as a user. For
the details, etcdctl 3.5.1 and moonctl run the same commands on two more servers; exit codes and outputs must be equal
once the servers' own numbers are masked. A terminal is a real pseudo terminal. python-etcd3 logs in only over TLS: see
test_auth_certificates.py.
"""

import contextlib
import os
import pty
import re
import select
import signal
import subprocess
import termios
import time

import pytest

from accounts import FLAGS
from harness import ETCDCTL_34, ETCDCTL_35, IS_ETCD, Command, Server, eventually, moonctl_binary, run
from wire import M

CLIENTS = {"3.4.23": ETCDCTL_34, "3.5.1": ETCDCTL_35, "moonctl": moonctl_binary()}
ROOT, ALICE = "--user=root:root-secret", "--user=alice:alice-secret"


class Tool:
    """One command line client with a server of its own."""

    def __init__(self, binary, server):
        self.binary, self.server = binary, server

    def command(self, *arguments):
        return [self.binary, "--endpoints", self.server.address, *arguments]

    def run(self, *arguments, stdin=""):
        return run(self.command(*arguments), stdin=stdin, check=False)

    def __call__(self, *arguments, fails=False, stdin=""):
        """The output of a command, or the errors of one that must fail."""
        done = self.run(*arguments, stdin=stdin)
        assert (done.returncode != 0) == fails, (arguments, done.stdout, done.stderr)
        return done.stderr if fails else done.stdout

    def outcome(self, arguments, stdin=""):
        """The exit code, the masked output, and the error without etcdctl's log lines. A prompt can be in either."""
        done = subprocess.run(self.command(*arguments), input=stdin.encode(), capture_output=True, timeout=20)
        if "protobuf" in arguments and done.returncode == 0:
            output = message(arguments, done.stdout)
        else:
            output = done.stdout.decode()
        output = re.sub(r'("(?:cluster_id|member_id|raft_term|revision)":|"(?:ClusterID|MemberID|RaftTerm|Revision)" : )\d+',
                        r"\1N", output)
        errors = [line for line in done.stderr.decode().splitlines() if not line.startswith(("{", "stty:"))]
        prompts = "".join(re.findall(PROMPT, output) + [p for line in errors for p in re.findall(PROMPT, line)])
        return (done.returncode, re.sub(PROMPT + r"\n?", "", output), prompts,
                [line for line in errors if line.startswith("Error: ")])


PROMPT = r"(?:Password of \S+: |Type password of \S+ again for confirmation: |Password: )"


def message(arguments, output):
    """A protobuf response without its header."""
    name = "".join(part.capitalize() for word in arguments[:2] for part in word.split("-"))
    parsed = getattr(M, "AuthStatusResponse" if name == "AuthStatus" else "Auth%sResponse" % name)()
    parsed.ParseFromString(output)
    parsed.ClearField("header")
    return str(parsed)


@contextlib.contextmanager
def started(client, tmp_path_factory):
    """One of the clients with a fresh server."""
    if not os.access(CLIENTS[client] or "", os.X_OK):
        pytest.skip("the client %s is missing (%s)" % (client, CLIENTS[client]))
    server = Server(tmp_path_factory.mktemp("auth"), flags=FLAGS).start()
    try:
        yield Tool(CLIENTS[client], server)
    finally:
        server.stop()


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    with started("3.5.1", tmp_path_factory) as etcdctl, started("moonctl", tmp_path_factory) as moonctl:
        yield etcdctl, moonctl


@pytest.fixture
def alike(tools):
    """Runs a command with both tools. The outcomes must be equal."""
    def compare(*arguments, stdin=""):
        theirs, ours = [tool.outcome(arguments, stdin) for tool in tools]
        assert ours == theirs, arguments
        return ours
    return compare


@pytest.fixture(scope="module")
def own(tmp_path_factory):
    """moonctl with a server on which authentication is enabled. Alice may read and write /a/."""
    with started("moonctl", tmp_path_factory) as tool:
        follow_the_guide(tool)
        yield tool


@pytest.fixture(scope="module", params=sorted(CLIENTS))
def ctl(request, tmp_path_factory):
    """Each client in turn, with such a server."""
    if request.param == "moonctl":
        yield request.getfixturevalue("own")
        return
    with started(request.param, tmp_path_factory) as tool:
        follow_the_guide(tool)
        yield tool


# ---------------------------------------------------------------------------------------------------------------
# Every client


def follow_the_guide(ctl):
    """etcd's guide to authentication, command by command."""
    assert ctl("user", "add", "root:root-secret") == "User root created\n"
    assert ctl("user", "add", "alice", "--interactive=false", stdin="alice-secret\n") == "User alice created\n"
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
    if ctl.binary != ETCDCTL_34:
        assert ctl(ROOT, "auth", "status").startswith("Authentication Status: true\nAuthRevision: ")


def test_a_user_works_in_its_range(ctl):
    assert ctl(ALICE, "put", "/a/b", "1") == "OK\n"
    assert ctl(ALICE, "get", "--prefix", "/a/b") == "/a/b\n1\n"
    assert ctl("--user=alice", "--password=alice-secret", "get", "/a/b") == "/a/b\n1\n"
    assert ctl(ALICE, "put", "/key", "2") == "OK\n"
    assert ctl(ALICE, "txn", stdin='value("/a/b") = "1"\n\nput /a/c 3\n\n\n').endswith("SUCCESS\n\nOK\n")
    assert ctl(ALICE, "del", "/a/c", "--prev-kv") == "1\n/a/c\n3\n"
    lease = ctl(ALICE, "lease", "grant", "60").split()[1]
    assert ctl(ALICE, "put", "/a/l", "x", "--lease", lease) == "OK\n"
    assert "attached keys([/a/l])" in ctl(ALICE, "lease", "timetolive", lease, "--keys")
    assert "revoked" in ctl(ALICE, "lease", "revoke", lease)
    if ctl.binary != CLIENTS["moonctl"]:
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
    # With a revision, because the first put may be there before the watch.
    with contextlib.closing(Command(ctl.command(ALICE, "watch", "--prefix", "/a/w", "--rev=1"))) as watch:
        for value in ("first", "second"):
            ctl(ROOT, "put", "/a/w", value)
            assert watch.lines(3) == ["PUT", "/a/w", value]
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


def test_authentication_is_switched_off_and_on_again(ctl):
    assert "permission denied" in ctl(ALICE, "auth", "disable", fails=True)
    assert ctl(ROOT, "auth", "disable") == "Authentication Disabled\n"
    assert ctl("put", "/anywhere", "v") == "OK\n"
    assert ctl("auth", "enable") == "Authentication Enabled\n"


# ---------------------------------------------------------------------------------------------------------------
# moonctl in comparison with etcdctl


@pytest.mark.parametrize("form", ["simple", "json", "fields", "protobuf"])
def test_users_and_roles_in_every_format(alike, form):
    """In the order of a life: create, grant, look, revoke, delete."""
    user, role = "u-" + form, "r-" + form
    for command in (
            ["user", "add", user + ":pw"], ["role", "add", role], ["role", "grant-permission", role, "read", "k"],
            ["role", "grant-permission", role, "ReadWrite", "a", "c"], ["role", "grant-permission", role, "write", "p",
                                                                        "--prefix"],
            ["role", "grant-permission", role, "read", "f", "--from-key"],
            ["role", "grant-permission", role, "read", "", "--prefix"], ["user", "grant-role", user, role],
            ["role", "get", role], ["role", "list"], ["user", "get", user], ["user", "list"], ["auth", "status"],
            ["user", "revoke-role", user, role], ["role", "revoke-permission", role, "k"],
            ["role", "revoke-permission", role, "a", "c"], ["role", "revoke-permission", role, "p", "--prefix"],
            ["role", "revoke-permission", role, "f", "--from-key"], ["role", "revoke-permission", role, "", "--from-key"],
            ["role", "get", role], ["role", "delete", role], ["user", "delete", user]):
        code = alike(*command, "-w", form)[0]
        assert code == 0 or form == "fields" and command[0] != "role", command


def test_details_of_a_user(alike):
    for command in (["user", "add", "d:pw"], ["user", "get", "d", "--detail"], ["role", "add", "d1"], ["role", "add", "d2"],
                    ["role", "grant-permission", "d1", "read", "k\n"], ["user", "grant-role", "d", "d1"],
                    ["user", "grant-role", "d", "d2"]):
        alike(*command)
    for form in ("simple", "json", "fields"):
        assert alike("user", "get", "d", "--detail", "-w", form)[0] == 0


def test_passwords_from_a_pipe(alike):
    for command, typed in (
            (["user", "add", "p1"], "pw\npw\n"), (["user", "add", "p2"], "pw\nother\n"), (["user", "add", "p3"], "\n\n"),
            (["user", "add", "p4"], ""), (["user", "add", "p5", "--interactive=false"], "pw\n"),
            (["user", "add", "p6", "--new-user-password", "pw"], ""), (["user", "add", "p7", "--no-password"], ""),
            (["user", "passwd", "p1"], "new\nnew\n"), (["user", "passwd", "p1", "--interactive=false"], "newer\n"),
            (["user", "passwd", "nobody"], "new\nnew\n"), (["user", "list"], "")):
        alike(*command, stdin=typed)


@pytest.mark.parametrize("command", [
    ["user", "add"], ["user", "add", "a", "b"], ["user", "add", ":x"], ["user", "add", "", "--new-user-password", "x"],
    ["user", "list", "x"], ["user", "get"], ["user", "get", "nobody"], ["user", "delete"], ["user", "delete", "nobody"],
    ["user", "passwd"], ["user", "grant-role", "a"], ["user", "grant-role", "nobody", "r"], ["user", "revoke-role", "a"],
    ["role", "add"], ["role", "add", ""], ["role", "list", "x"], ["role", "get"], ["role", "get", "none"], ["role", "delete"],
    ["role", "delete", "none"], ["role", "grant-permission", "none", "read"], ["role", "grant-permission", "none", "see", "k"],
    ["role", "grant-permission", "none", "read", "k"], ["role", "grant-permission", "none", "read", "k", "l", "--prefix"],
    ["role", "grant-permission", "none", "read", "k", "l", "--from-key"], ["role", "revoke-permission", "none"],
    ["role", "grant-permission", "none", "read", "k", "--prefix", "--from-key"], ["role", "revoke-permission", "none", "k"],
    ["auth", "enable", "x"], ["auth", "disable", "x"], ["auth", "status", "x"], ["auth", "enable"], ["auth", "disable"],
    ["role", "list", "-w", "table"], ["user", "list", "-w", "fields"], ["user", "list", "-w", "nonsense"]],
    ids=lambda c: " ".join(c) or "empty")
def test_same_rejections(alike, command):
    alike(*command)


def test_enabled_authentication(alike):
    """`auth enable` gives root its role. Then every call needs a user, whose password is checked."""
    alike("user", "add", "root:root-secret")
    alike("user", "add", "alice:alice-secret")
    alike("user", "add", "no-password", "--no-password")
    assert alike("auth", "enable")[1] == "Authentication Enabled\n"
    try:
        assert alike(ROOT, "user", "get", "root")[1] == "User: root\nRoles: root\n"
        for user in ([], ["--user", "root:wrong"], ["--user", "nobody:x"], [ALICE], ["--user", "root:"], ["--user", ":"],
                     ["--user", "root", "--password", "root-secret"], ["--password", "root-secret"]):
            alike(*user, "get", "k")
        for user in ([], ["--user", "root:wrong"], [ALICE], [ROOT]):
            alike(*user, "user", "list")
            alike(*user, "auth", "enable")
        alike("--user", "alice:alice-secret", "user", "get", "root")
        for command in (["user", "delete", "root"], ["role", "delete", "root"], ["user", "revoke-role", "root", "root"]):
            alike(ROOT, *command)
        alike("--user", "root", "get", "k", stdin="root-secret\n")
        # The password of the new user comes first, then root's own.
        assert alike("--user", "root", "user", "add", "bob", stdin="new\nnew\nroot-secret\n")[0] == 0
    finally:
        assert alike(ROOT, "auth", "disable")[1] == "Authentication Disabled\n"
    assert alike(ROOT, "get", "k")[0] == 0, "a user is no obstacle while authentication is off"


# ---------------------------------------------------------------------------------------------------------------
# Tokens


def test_a_watch_and_a_lease_survive_a_restart_that_loses_the_tokens(own):
    lease = re.search(r"[0-9a-f]{16}", own.run(ALICE, "lease", "grant", "6").stdout).group()
    # With a revision, because the first put may be there before the watch.
    watching = Command(own.command(ALICE, "watch", "/a/restart/", "--prefix", "--rev=1"))
    renewing = Command(own.command(ALICE, "lease", "keep-alive", lease))
    try:
        renewing.lines(1)
        eventually(lambda: own.run(ALICE, "put", "/a/restart/1", "x").returncode == 0)
        assert watching.lines(3) == ["PUT", "/a/restart/1", "x"]
        own.server.kill()
        own.server.start()
        assert own.run(ALICE, "put", "/a/restart/2", "y").stdout == "OK\n"
        assert watching.lines(3, timeout=15) == ["PUT", "/a/restart/2", "y"]
        # More than the TTL after the restart, the lease still lives.
        renewing.lines(3, timeout=15)
        assert renewing.process.poll() is None
    finally:
        watching.close()
        renewing.close()


def test_a_server_that_does_not_know_the_token_gets_the_password_again(own, tmp_path_factory):
    """The token of the first endpoint is offered to the second one, which belongs to another cluster and is further on: etcd
    waits for the log index that a token names."""
    with started("moonctl", tmp_path_factory) as other:
        other("user", "add", "root:root-secret")
        other("auth", "enable")
        both = other.server.address + "," + own.server.address
        done = run([own.binary, "--endpoints", both, ROOT, "endpoint", "hashkv"], check=False)
        assert (done.returncode, len(done.stdout.splitlines())) == (0, 2), done.stderr


def test_credentials_from_the_environment(own):
    for prefix in ("MOONCTL_", "ETCDCTL_"):
        for variables in ({"USER": "alice:alice-secret"}, {"USER": "alice", "PASSWORD": "alice-secret"}):
            done = run(own.command("put", "/a/e", "v"), env={prefix + k: v for k, v in variables.items()}, check=False)
            assert done.stdout == "OK\n", done.stderr


def test_all_endpoints_of_the_cluster_are_asked_as_the_user(own):
    done = own.run(ROOT, "endpoint", "health", "--cluster")
    assert "is healthy" in done.stdout, done.stderr


# ---------------------------------------------------------------------------------------------------------------
# Secrets


def test_secrets_are_never_printed(own):
    secret = "s3cret-word"
    for arguments in (["--user", "root:" + secret, "user", "list"], ["--user", "nobody:" + secret, "get", "k"],
                      ["--user", "root", "--password", secret, "endpoint", "status"], ["--password=" + secret, "get", "k"],
                      ["-password=" + secret, "get", "k"], ["---password=" + secret, "get", "k"],
                      [ROOT, "user", "add", "root:" + secret], [ROOT, "user", "add", "a", "b", "--new-user-password", secret],
                      ["--auth-jwt-token", secret, "get", "k"], ["--auth-jwt-token", secret, "--user", "root", "get", "k"],
                      ["--user", "root:" + secret, "get", "--help"]):
        done = own.run(*arguments)
        assert secret not in done.stdout + done.stderr, arguments
    if not IS_ETCD:        # etcd logs the tokens that it does not know
        assert secret not in own.server.log_text()


class Terminal:
    """A command in a terminal of its own. `shown` is all that appears there."""

    def __init__(self, command):
        self.process, self.terminal = pty.fork()
        if self.process == 0:
            os.execv(command[0], command)
        self.shown = ""

    def wait_for(self, text, timeout=10):
        deadline = time.monotonic() + timeout
        while text not in self.shown:
            ready, _, _ = select.select([self.terminal], [], [], max(0, deadline - time.monotonic()))
            assert ready, "no %r in %r" % (text, self.shown)
            try:
                self.shown += os.read(self.terminal, 4096).decode()
            except OSError:
                raise AssertionError("ended without %r: %r" % (text, self.shown)) from None

    def type(self, text):
        os.write(self.terminal, text.encode())

    def has_echo(self):
        return bool(termios.tcgetattr(self.terminal)[3] & termios.ECHO)

    def finish(self):
        _, status = os.waitpid(self.process, 0)
        return status


def test_a_password_is_not_shown_while_it_is_typed(own):
    terminal = Terminal(own.command("--user", "root", "user", "add", "carol"))
    for prompt, password in (("Password of carol: ", "carol-secret"), ("again for confirmation: ", "carol-secret"),
                             ("\nPassword: ", "root-secret")):
        terminal.wait_for(prompt)
        eventually(lambda: not terminal.has_echo())
        terminal.type(password + "\n")
    terminal.wait_for("User carol created")
    assert terminal.has_echo()
    assert terminal.finish() == 0
    assert "secret" not in terminal.shown
    assert own.run("--user", "carol:carol-secret", "user", "get", "carol").returncode == 0
    own(ROOT, "user", "delete", "carol")


def test_an_interrupted_prompt_restores_the_terminal(own):
    terminal = Terminal(own.command("user", "add", "dave"))
    terminal.wait_for("Password of dave: ")
    eventually(lambda: not terminal.has_echo())
    terminal.type("\x03")
    assert os.WTERMSIG(terminal.finish()) == signal.SIGINT
    assert terminal.has_echo()
