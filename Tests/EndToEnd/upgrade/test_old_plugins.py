"""A stored plugin that no longer loads is named before the upgrade, fails closed after it, and can be replaced."""

import tempfile

import pytest
from fixture_files import fingerprints, unpack
from outdated_plugins import AUTH, FEED, TOKEN, administrator
from releases import COMMITS
from sole_member import SoleMember

from harness import eventually, failure, moonctl_binary, run
from plugin_files import Plugins, without_tests
from receivers import Webhook

pytestmark = pytest.mark.moonraft

NOT_LOADED = "moonraft: this member has not loaded the plugins of the cluster; see its log"
#: It stops loading when its file gets any content.
FRAGILE = 'return { init = function(conf) assert(conf.file:read() == "") end, %s }'


@pytest.fixture
def member(tmp_path):
    member = SoleMember(tmp_path)
    member.plugins = Plugins(tmp_path)
    member.config = member.plugins.bind("")
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory() as short:
        member.socket = "unix:%s/admin" % short
        member.flags += ["--clients.admin-socket", short + "/admin"]
        yield member
        if member.process:
            member.stop()


def ctl(endpoint, *arguments, check=True):
    return run([moonctl_binary(), "--endpoints", endpoint, "--command-timeout", "60s", *arguments], check=check, timeout=120)


def refusal(endpoint, *arguments):
    done = ctl(endpoint, *arguments, check=False)
    assert done.returncode != 0, done.stdout
    return done.stderr


def check(member):
    return run([member.program, "check", "--config", member.config, "--data-dir", member.data], check=False, timeout=60)


def activate(member, bindings, *packages):
    (member.directory / "bindings.toml").write_text(bindings)
    ctl(member.socket, "plugin", "push", *packages, "--bindings", member.directory / "bindings.toml")
    ctl(member.socket, "plugin", "activate")


def start_without_its_plugins(member):
    mark = len(member.log_text()) if member.process else 0
    member.spawn()
    eventually(lambda: "the plugins of the cluster cannot be loaded" in member.log_text()[mark:], 60)
    eventually(lambda: ctl(member.socket, "plugin", "list", check=False).returncode == 0, 60)


def activate_fragile(member, hook, function):
    (member.directory / "file").touch()
    package = member.plugins.write("fragile", ["init", hook], FRAGILE % (hook + " = " + function), '[config.file]\ntype = "file"\n')
    activate(member, '[[plugin]]\nname = "fragile"\norder = 5\nconfig.file = "file"\n', package)


def break_fragile(member):
    assert member.terminate(60) == 0
    (member.directory / "file").write_text("broken")
    start_without_its_plugins(member)


def test_check_names_each_stored_plugin_that_does_not_load_and_changes_nothing(member):
    unpack("outdated-4", member.directory)
    before = fingerprints(member.data)
    done = check(member)
    named = dict(line.strip().split(": ", 1) for line in done.stderr.splitlines() if line.startswith("  "))
    assert done.returncode == 1 and sorted(named) == ["auth", "change-feed"]
    assert "scopes" in named["auth"] and "format" in named["change-feed"] and "clients.admin-socket" in done.stderr
    assert fingerprints(member.data) == before


@pytest.mark.parametrize("number", COMMITS)
def test_check_accepts_the_stored_sets_that_load(member, number):
    unpack("format-%d" % number, member.directory)
    before = fingerprints(member.data)
    done = check(member)
    assert (done.returncode, done.stderr) == (0, "")
    assert fingerprints(member.data) == before


def test_check_reads_the_set_of_a_running_member(member):
    member.start()
    activate_fragile(member, "authz", "function() end")
    assert check(member).returncode == 0
    (member.directory / "file").write_text("broken")
    # The member saves its database a moment after the activation.
    eventually(lambda: 'plugin "fragile" does not load' in check(member).stderr, 30)


def test_an_outdated_set_rejects_everybody_until_it_is_replaced_through_the_admin_socket(member):
    unpack("outdated-4", member.directory)
    start_without_its_plugins(member)
    with member.client() as stranger, administrator(member) as admin, Webhook() as webhook:
        for client in (stranger, admin):
            assert failure(client.get, b"/kept/sent")[1] == failure(client.put, b"/new")[1] == NOT_LOADED
        assert NOT_LOADED in refusal(member.address, "plugin", "deactivate")
        assert "unknown option scopes" in refusal(member.socket, "plugin", "status")
        assert "unknown option scopes" in ctl(member.socket, "doctor", check=False).stdout

        activate(member, AUTH + FEED % webhook.url, *(without_tests(name, member.directory) for name in ("auth", "change-feed")))
        assert admin.get(b"/kept/sent").value == b"guarded"
        assert failure(stranger.get, b"/kept/sent")[0] in ("UNAUTHENTICATED", "PERMISSION_DENIED")
        assert "protected from deletion" in failure(admin.delete, b"/kept/sent")[1]
        assert "key-validation" in ctl(member.socket, "plugin", "status").stdout
        admin.put(b"/new")
        eventually(lambda: len(webhook.events) >= 2, 60)
        assert [event["key"] for event in webhook.events] == ["/kept/waiting", "/new"]


def test_elections_and_eval_show_no_value_while_the_set_does_not_load(member):
    member.start()
    activate_fragile(member, "authz", "function() end")
    read = ["plugin", "eval", 'return kv.get("post/1").value']
    with member.client() as client:
        client.put(b"post/1", b"holder")
        assert client.call("Election.Leader", name=b"post").kv.value == b"holder"
    assert "holder" in ctl(member.address, *read).stdout
    break_fragile(member)
    with member.client() as client:
        assert failure(client.call, "Election.Leader", name=b"post")[1] == NOT_LOADED
        assert failure(next, client.call("Election.Observe", name=b"post"))[1] == NOT_LOADED
    assert NOT_LOADED in refusal(member.address, *read)


@pytest.mark.parametrize("hook, may_deny", [("authz", True), ("admit_validate", False)])
def test_a_caller_whom_the_missing_set_might_deny_is_no_administrator(member, hook, may_deny):
    without_tests("auth", member.directory).rename(member.plugins.folder / "auth")
    member.plugins.bind(AUTH)
    member.start()
    activate_fragile(member, hook, "function() return false end")
    break_fragile(member)
    done = ctl(member.address, "--auth-jwt-token", TOKEN, "plugin", "list", check=False)
    assert (done.returncode != 0, NOT_LOADED in done.stderr) == (may_deny, may_deny)


@pytest.mark.parametrize("of_release_07, first", [(None, 42), (7, 42), (50, 51)])
def test_the_numbers_of_forwarded_audit_records_continue(member, of_release_07, first):
    """Releases 0.5 and 0.6 have kept the last number in a file of another name, which 0.7 has not removed."""
    sinks = member.data / "sinks"
    member.start().terminate(60)
    (sinks / ".sequence-audit-log+webhook").write_text("%020d\n" % 41)
    if of_release_07:
        (sinks / ".sent-audit-log+webhook").write_text("%020d %s\n" % (of_release_07, "a" * 64))
    with Webhook() as webhook:
        without_tests("audit-log", member.directory).rename(member.plugins.folder / "audit-log")
        member.plugins.bind('[[plugin]]\nname = "audit-log"\nconfig.url = "%s"\n' % webhook.url)
        with member.start().client() as client:
            client.put(b"audited")
        record = eventually(lambda: webhook.events, 60)[0]["data"]
    assert (record["seq"], record["prev"]) == (first, ("a" if first == 51 else "0") * 64)
