"""As soon as anything authenticates, only administrators manage plugins: an address on loopback is no identity.

Method: all clients connect from 127.0.0.1, as they do behind a proxy on the member's machine. Each tries every way to
read or change the plugins.
"""

import re
import stat
import tempfile
from pathlib import Path

import grpc
import pytest

from accounts import FLAGS, add_user, password, switch_on, token
from certificates import Authority, SecureServer
from cluster import Cluster
from gateway import Stream, ask
from harness import ROOT, SERVER_BINARY, Server, eventually, moonctl_binary, run
from plugin_files import without_tests

pytestmark = pytest.mark.moonraft

TOKENS = {"ops": "the token of the operators", "app": "the token of an application"}
GUARD = """
[[plugin]]
name = "auth"
[plugin.config]
rules = [{ prefix = "", access = "readwrite", users = ["ops"] }, { prefix = "/app/", access = "readwrite", users = ["app"] }]
tokens = [{ user = "ops", secret = "%(ops)s" }, { user = "app", secret = "%(app)s" }]
""" % TOKENS
METHODS = ("PutPiece", "PutSet", "Activate", "List", "GetPiece", "Status", "Reload")


@pytest.fixture
def admin_socket():
    """A path that is short enough for a socket."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        yield Path(directory) / "admin.sock"


def plugin(flags, *arguments, check=True):
    return run([moonctl_binary(), *flags, "plugin", *arguments], check=check, timeout=60)


def activate_guard(flags, directory):
    (directory / "guard.toml").write_text(GUARD)
    plugin(flags, "push", without_tests("auth", directory), "--bindings", directory / "guard.toml")
    return plugin(flags, "activate")


def open_ways(server, credential=None):
    """The methods and pages that let this caller past the access check."""
    found = set()
    with server.client() as client:
        for method in METHODS:
            try:
                # No method can decode this message, so none has an effect.
                client.raw("/moonraftpb.Plugins/" + method, b"\xff", metadata=[("token", credential)] if credential else ())
            except grpc.RpcError as error:
                if "unmarshal" in error.details():
                    found.add(method)
    headers = {"Content-Type": "application/json", **({"Authorization": credential} if credential else {})}
    for method, path in (("GET", "/plugins"), ("GET", "//plugins/"), ("POST", "/plugins/reload")):
        if ask(server, path, method=method, headers=headers)[0] == 200:
            found.add(path)
    with Stream(server, "/v3/console/activity", {}, headers) as stream:
        if stream.reply.status == 200:
            found.add("activity")
    return found


ALL_WAYS = {*METHODS, "/plugins", "//plugins/", "/plugins/reload", "activity"}


def test_a_plugin_that_authenticates_cannot_be_removed_without_a_login(tmp_path):
    server = Server(tmp_path, flags=["--clients.console"]).start()
    assert open_ways(server) == ALL_WAYS
    with Stream(server, "/v3/console/activity", {}, timeout=20) as watching:
        assert watching.next() is not None
        done = activate_guard(server.ctl_flags, tmp_path)
        assert "Set 1 is active" in done.stdout
        # A stream that was opened before ends.
        assert any("administrator" in line for line in iter(watching.line, ""))

    for credential in (None, "a guessed token", TOKENS["app"]):
        assert open_ways(server, credential) == set(), credential
    assert open_ways(server, TOKENS["ops"]) == ALL_WAYS
    assert "only an administrator" in plugin(server.ctl_flags, "deactivate", check=False).stderr

    as_ops = [*server.ctl_flags, "--auth-jwt-token", TOKENS["ops"]]
    assert "auth" in plugin(as_ops, "status").stdout
    assert "No set is active" in plugin(as_ops, "deactivate").stdout


def test_with_users_only_root_manages_plugins(tmp_path):
    server = Server(tmp_path, flags=[*FLAGS, "--clients.console"]).start()
    with server.client() as client:
        add_user(client, "ann", ("READWRITE", b"\0", b"\0"))
        switch_on(client)
        assert open_ways(server) == open_ways(server, token(client, "ann")) == set()
        assert open_ways(server, token(client, "root")) == ALL_WAYS
    assert plugin(server.ctl_flags, "status", check=False).returncode == 1
    plugin([*server.ctl_flags, "--user", "root:" + password("root")], "status")


def test_with_client_certificates_only_that_of_root_manages_plugins(tmp_path):
    authority = Authority(tmp_path / "authority")
    identities = {name: authority.issue(name) for name in ("root", "app")}
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt")]
    server = SecureServer(tmp_path, authority, flags, identities["app"]).start()
    for name, (certificate, key) in identities.items():
        flags = ["--endpoints", server.url, "--cacert", authority.path("ca.crt"), "--cert", certificate, "--key", key]
        for command in ("list", "status"):
            done = plugin(flags, command, check=False)
            assert (done.returncode == 0) if name == "root" else ("a certificate for root" in done.stderr), done.stderr


@pytest.mark.parametrize("has_users", [False, True])
def test_the_admin_socket_needs_no_login_and_only_its_owner_can_open_it(tmp_path, admin_socket, has_users):
    server = Server(tmp_path, flags=[*FLAGS, "--clients.admin-socket", str(admin_socket)]).start()
    if has_users:
        with server.client() as client:
            switch_on(client)
    flags = ["--endpoints", "unix:%s" % admin_socket]
    eventually(admin_socket.exists)
    assert stat.S_IMODE(admin_socket.stat().st_mode) == 0o600
    assert "after revision" in activate_guard(flags, tmp_path).stdout

    # The socket file of a member that was killed does not keep it from starting.
    server.kill()
    server.start()
    assert "auth" in eventually(lambda: plugin(flags, "status", check=False).stdout)
    assert "No set is active" in plugin(flags, "deactivate").stdout


def test_a_second_member_does_not_take_over_a_live_admin_socket(tmp_path, admin_socket):
    flags = ["--clients.admin-socket", str(admin_socket)]
    Server(tmp_path, flags=flags).start()
    eventually(admin_socket.exists)
    second = Server(tmp_path, "m2", flags)
    second.data = tmp_path / "second"
    assert "another process listens there" in run(second.command(), check=False).stderr
    plugin(["--endpoints", "unix:%s" % admin_socket], "list")


@pytest.mark.parametrize("path, reason", [("/" + "x" * 107, "at most 107 bytes"), ("unix:///a.sock", "a path, not a URL")])
def test_check_rejects_an_admin_socket_that_cannot_be_opened(binary, path, reason):
    assert reason in run([binary, "check", "--clients.admin-socket", path], check=False).stderr


def test_the_audit_names_the_callers_of_certificates_and_tokens(tmp_path):
    authority = Authority(tmp_path / "authority")
    identities = {name: authority.issue(name) for name in ("root", "app")}
    config = tmp_path / "moonraft.toml"
    config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\n' % (ROOT / "plugins"))
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt"), "--config", str(config)]
    server = SecureServer(tmp_path, authority, flags, identities["app"]).start()
    root, app = (["--endpoints", server.url, "--cacert", authority.path("ca.crt"), "--cert", certificate, "--key", key]
                 for certificate, key in identities.values())
    activate_guard(root, tmp_path)
    for flags in root, app, [*app, "--auth-jwt-token", TOKENS["app"]]:
        plugin(flags, "list", check=False)
    assert server.terminate() == 0
    lines = run([SERVER_BINARY, "audit", "query", "--rpc", "plugin_list", server.data / "sinks"]).stdout
    assert re.findall(r"(done|refused) +(\S+)@", lines)[-3:] == [("done", "root"), ("refused", "CN=app"), ("refused", "app")]


def test_an_ordinary_unix_listener_is_no_admin_socket(tmp_path, admin_socket):
    """A proxy may forward to it."""
    server = Server(tmp_path)
    server.flags = ["--clients.listen-http", "unix://%s" % admin_socket]
    server.start()
    activate_guard(server.ctl_flags, tmp_path)
    assert "only an administrator" in plugin(["--endpoints", "unix:%s" % admin_socket], "list", check=False).stderr


def test_a_member_that_has_not_heard_of_the_guard_shows_nothing(tmp_path):
    with Cluster(tmp_path, 3, token="administrators") as cluster:
        leader = cluster.start().wait_leader()
        behind = cluster.followers()[0]
        cluster.separate([behind], [member for member in cluster.list() if member is not behind], hold=True)
        activate_guard(["--endpoints", leader.address], tmp_path)
        asked = behind.client.channel.unary_unary("/moonraftpb.Plugins/List").future(b"", timeout=30)
        cluster.heal(deliver=True)
        assert asked.exception() is not None and "only an administrator" in asked.details()
