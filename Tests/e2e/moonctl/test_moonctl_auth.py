"""moonctl manages users and roles like etcdctl, and logs in with a password that nobody else sees.

Method: etcdctl 3.5.1 and moonctl run the same commands in the same order, each on a fresh server of its own. Exit codes
and outputs must be equal once the servers' own numbers are masked. A terminal is a real pseudo terminal.
"""

import os
import pty
import re
import select
import signal
import subprocess
import time

import pytest

from harness import ETCDCTL_35, IS_ETCD, Command, Server, eventually, moonctl_binary, run
from wire import M

pytestmark = pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")

ROOT = ("--user", "root:root-secret")


class Tool:
    """One command line client with a server of its own."""

    def __init__(self, binary, server):
        self.binary, self.server = binary, server

    def command(self, *arguments):
        return [self.binary, "--endpoints", self.server.address, *arguments]

    def run(self, *arguments, stdin=""):
        return run(self.command(*arguments), stdin=stdin, check=False)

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


@pytest.fixture(scope="module")
def tools(tmp_path_factory, binary):
    made = [Tool(tool, Server(tmp_path_factory.mktemp("auth")).start()) for tool in (ETCDCTL_35, moonctl_binary())]
    yield made
    for tool in made:
        tool.server.stop()


@pytest.fixture
def alike(tools):
    """Runs a command with both tools. The outcomes must be equal."""
    def compare(*arguments, stdin=""):
        theirs, ours = [tool.outcome(arguments, stdin) for tool in tools]
        assert ours == theirs, arguments
        return ours
    return compare


@pytest.fixture
def own(tmp_path, binary):
    """moonctl with a fresh server on which authentication is enabled. Alice may read and write /a/."""
    server = Server(tmp_path).start()
    tool = Tool(moonctl_binary(), server)
    for command in (["user", "add", "root:root-secret"], ["user", "add", "alice:alice-secret"], ["role", "add", "a"],
                    ["role", "grant-permission", "a", "readwrite", "/a/", "--prefix"], ["user", "grant-role", "alice", "a"],
                    ["auth", "enable"]):
        done = tool.run(*command)
        assert done.returncode == 0, done.stderr
    yield tool
    server.stop()


# ---------------------------------------------------------------------------------------------------------------
# The same commands as etcdctl


def test_users_and_roles_in_every_format(alike):
    """In the order of a life: create, grant, look, revoke, delete."""
    for form in ("simple", "json", "fields", "protobuf"):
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
        assert alike(*ROOT, "user", "get", "root")[1] == "User: root\nRoles: root\n"
        for command in (["get", "k"], ["user", "list"], ["auth", "enable"]):
            for user in ([], ["--user", "root:wrong"], ["--user", "nobody:x"], ["--user", "alice:alice-secret"],
                         ["--user", "root", "--password", "root-secret"], ["--user", "root:"], ["--user", ":"],
                         ["--password", "root-secret"]):
                alike(*user, *command)
        alike("--user", "alice:alice-secret", "user", "get", "alice")
        alike("--user", "alice:alice-secret", "user", "get", "root")
        for command in (["user", "delete", "root"], ["role", "delete", "root"], ["user", "revoke-role", "root", "root"]):
            alike(*ROOT, *command)
        alike("--user", "root", "get", "k", stdin="root-secret\n")
        # The password of the new user comes first, then root's own.
        assert alike("--user", "root", "user", "add", "bob", stdin="new\nnew\nroot-secret\n")[0] == 0
    finally:
        assert alike(*ROOT, "auth", "disable")[1] == "Authentication Disabled\n"
    assert alike(*ROOT, "get", "k")[0] == 0, "a user is no obstacle while authentication is off"


# ---------------------------------------------------------------------------------------------------------------
# Tokens


def test_a_watch_and_a_lease_survive_a_restart_that_loses_the_tokens(own):
    alice = ("--user", "alice:alice-secret")
    lease = re.search(r"[0-9a-f]{16}", own.run(*alice, "lease", "grant", "6").stdout).group()
    # With a revision, because the first put may be there before the watch.
    watching = Command(own.command(*alice, "watch", "/a/", "--prefix", "--rev=1"))
    renewing = Command(own.command(*alice, "lease", "keep-alive", lease))
    try:
        renewing.lines(1)
        eventually(lambda: own.run(*alice, "put", "/a/1", "x").returncode == 0)
        assert watching.lines(3) == ["PUT", "/a/1", "x"]
        own.server.kill()
        own.server.start()
        assert own.run(*alice, "put", "/a/2", "y").stdout == "OK\n"
        assert watching.lines(3, timeout=15) == ["PUT", "/a/2", "y"]
        # More than the TTL after the restart, the lease still lives.
        renewing.lines(3, timeout=15)
        assert renewing.process.poll() is None
    finally:
        watching.close()
        renewing.close()


def test_a_server_that_does_not_know_the_token_gets_the_password_again(own, tmp_path_factory):
    """The token of the first endpoint is offered to the second one, which belongs to another cluster and is further on: etcd
    waits for the log index that a token names."""
    other = Server(tmp_path_factory.mktemp("other")).start()
    try:
        for command in (["user", "add", "root:root-secret"], ["auth", "enable"]):
            assert Tool(own.binary, other).run(*command).returncode == 0
        both = other.address + "," + own.server.address
        done = run([own.binary, "--endpoints", both, *ROOT, "endpoint", "hashkv"], check=False)
        assert (done.returncode, len(done.stdout.splitlines())) == (0, 2), done.stderr
    finally:
        other.stop()


def test_credentials_from_the_environment(own):
    for prefix in ("MOONCTL_", "ETCDCTL_"):
        for variables in ({"USER": "alice:alice-secret"}, {"USER": "alice", "PASSWORD": "alice-secret"}):
            done = run(own.command("put", "/a/e", "v"), env={prefix + k: v for k, v in variables.items()}, check=False)
            assert done.stdout == "OK\n", done.stderr


def test_all_endpoints_of_the_cluster_are_asked_as_the_user(own):
    done = own.run(*ROOT, "endpoint", "health", "--cluster")
    assert "is healthy" in done.stdout, done.stderr


# ---------------------------------------------------------------------------------------------------------------
# Secrets


def test_secrets_are_never_printed(own):
    secret = "s3cret-word"
    for arguments in (["--user", "root:" + secret, "user", "list"], ["--user", "nobody:" + secret, "get", "k"],
                      ["--user", "root", "--password", secret, "endpoint", "status"], ["--password=" + secret, "get", "k"],
                      ["-password=" + secret, "get", "k"], ["---password=" + secret, "get", "k"],
                      [*ROOT, "user", "add", "root:" + secret], [*ROOT, "user", "add", "a", "b", "--new-user-password", secret],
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
        import termios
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


def test_an_interrupted_prompt_restores_the_terminal(own):
    terminal = Terminal(own.command("user", "add", "dave"))
    terminal.wait_for("Password of dave: ")
    eventually(lambda: not terminal.has_echo())
    terminal.type("\x03")
    assert os.WTERMSIG(terminal.finish()) == signal.SIGINT
    assert terminal.has_echo()
