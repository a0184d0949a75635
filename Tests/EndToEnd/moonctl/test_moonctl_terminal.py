"""moonctl as a person meets it: a live view that leaves the terminal as it was, progress bars and colours on a terminal only,
output for scripts, contexts, and help for mistyped words.

Method: moonctl runs in a pseudo-terminal of changing size, and with its output in a pipe, against three members of which one
is stopped.
"""

import json
import os
import re
import signal
import stat
import subprocess
import termios

import pytest
import yaml

from accounts import FLAGS as CHEAP, password, switch_on
from cluster import Cluster
from clusters import accepts, endpoints
from harness import Server, eventually, moonctl_binary, run
from monitoring import scrape
from terminals import Terminal

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120),
              pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")]
ESCAPE = "\x1b"


def moonctl(*arguments, check=True, env=None, stdin=None):
    return run([moonctl_binary(), *arguments], check=check, env=env, stdin=stdin)


# ---------------------------------------------------------------------------------------------------------------
# top


def test_top_shows_the_members_and_what_they_do(cluster, whole):
    leader, (first, second) = cluster.wait_leader(), cluster.followers()
    # One endpoint is enough: each member lists the others.
    with Terminal([moonctl_binary(), "--endpoints", first.address, "top", "--interval=300ms"], rows=60) as terminal:
        terminal.wait_for(r"3 of 3 members respond   leader %s" % leader.name)
        # Until it shows, because rates need two looks with puts between them.
        eventually(lambda: leader.client.put(b"top", b"x") and re.search(r"Put +[\d.]+ ", terminal.read()), 10)
        second.kill()
        terminal.wait_for(r"2 of 3 members respond")
        terminal.wait_for(r"%s +.{0,9}down: " % second.name)
        second.spawn()
        eventually(lambda: accepts(second), 15)
        terminal.text = ""
        terminal.wait_for(r"3 of 3 members respond")
        terminal.resize(30, 4)
        terminal.read()
        terminal.text = ""
        # One more screen of the old size may be on its way, and the last one may be incomplete.
        eventually(lambda: terminal.read().count(ESCAPE + "[H") >= 4, 10)
        assert "more lines" in terminal.text
        screens = terminal.text.split(ESCAPE + "[H")[2:-1]
        for screen in screens:
            lines = re.sub(r"\x1b\[[\d;]*[A-Za-z]", "", screen).split("\r\n")
            assert len(lines) <= 4 and all(len(line) <= 30 for line in lines)
        terminal.type("q")
        assert terminal.finish() == 0
        assert terminal.is_restored()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGSEGV, signal.SIGTRAP],
                         ids=lambda n: n.name)
def test_whatever_ends_top_the_terminal_is_as_before(server, number):
    with Terminal([moonctl_binary(), "--endpoints", server.address, "top"]) as terminal:
        terminal.wait_for("1 of 1 members respond")
        assert not terminal.is_restored()
        terminal.process.send_signal(number)
        assert terminal.finish() == -number
        assert terminal.is_restored()


def test_a_stopped_top_gives_the_terminal_back_for_as_long(server):
    with Terminal([moonctl_binary(), "--endpoints", server.address, "top", "--interval=200ms"]) as terminal:
        terminal.wait_for("1 of 1 members respond")
        terminal.process.send_signal(signal.SIGTSTP)
        eventually(lambda: terminal.read() and terminal.is_restored())
        # It stops only after that, and would miss a SIGCONT that comes earlier.
        eventually(lambda: os.waitid(os.P_PID, terminal.process.pid, os.WSTOPPED | os.WNOHANG | os.WNOWAIT))
        terminal.process.send_signal(signal.SIGCONT)
        eventually(lambda: terminal.read() and not terminal.is_restored())
        terminal.text = ""
        terminal.wait_for("1 of 1 members respond")
        terminal.type("q")
        assert terminal.finish() == 0 and terminal.is_restored()


def test_top_in_a_pipe_prints_once(cluster, whole):
    lost = cluster.followers()[0]
    lost.kill()
    arguments = [endpoints(cluster), "top", "--interval=300ms"]
    text = moonctl(*arguments).stdout
    assert ESCAPE not in text and "2 of 3 members respond" in text
    found = json.loads(moonctl(*arguments, "-o", "json").stdout)
    roles = {member["name"]: member["role"] for member in found["members"]}
    assert roles.pop(lost.name) == "down" and sorted(roles.values()) == ["follower", "leader"]
    leader = cluster.wait_leader()
    by_name = {member["name"]: member for member in found["members"]}
    assert by_name[leader.name]["ID"] == "%x" % leader.id
    assert by_name[leader.name]["requests_per_second"] >= 0 and by_name[leader.name]["dbSize"] > 0
    nobody = moonctl("--endpoints", lost.address, "top", "--once", check=False)
    assert nobody.returncode == 1 and "no member responds" in nobody.stderr


def test_top_needs_a_login_but_no_quorum(tmp_path, binary):
    with Cluster(tmp_path, 3, CHEAP, token="top") as cluster:
        cluster.start()
        leader, (last, other) = cluster.wait_leader(), cluster.followers()
        switch_on(leader.client)

        def top(secret, *more):
            return moonctl(endpoints(cluster), "--user", "root:" + secret, "top", "--interval=300ms", *more, check=False)

        eventually(lambda: "authentication failed" in top("wrong").stderr, 15)

        leader.kill()
        other.kill()
        eventually(lambda: "1 of 3 members respond   no leader" in top(password("root")).stdout, 20)
        done = top(password("root"), "-o", "json")
        roles = {member["name"]: member["role"] for member in json.loads(done.stdout)["members"]}
        assert roles == {last.name: "follower", leader.name: "down", other.name: "down"}

        other.spawn()
        eventually(lambda: re.search(r"2 of 3 members respond   leader \w+, term", top(password("root")).stdout), 30)


# ---------------------------------------------------------------------------------------------------------------
# Progress and colours


@pytest.fixture(scope="module")
def large(tmp_path_factory, binary):
    """A server with 64 MB, half of them free."""
    made = Server(tmp_path_factory.mktemp("large")).start()
    with made.client() as client:
        for number in range(64):
            client.put(b"large/%d" % number, os.urandom(1 << 20))
        client.compact(client.delete(b"large/1", b"large/4").header.revision, physical=True)
    yield made
    made.stop()


def test_a_snapshot_has_a_progress_bar_on_a_terminal_only(large, tmp_path):
    command = [moonctl_binary(), "--endpoints", large.address, "snapshot", "save", tmp_path / "backup"]
    with Terminal(command) as terminal:
        assert terminal.finish(60) == 0
        if "Saving" in terminal.text:       # a fast disk needs no bar
            assert re.search(r"Saving  \[=*>? *\]  \d+ %  .*B of .*B", terminal.text)
        assert "Snapshot saved at" in terminal.text
    done = run(command)
    assert done.stderr == "" and "Saving" not in done.stdout


def test_a_defragmentation_reports_how_far_it_is(large):
    with Terminal([moonctl_binary(), "--endpoints", large.address, "defrag", "--command-timeout=60s"]) as terminal:
        assert terminal.finish(60) == 0
        assert "Finished defragmenting etcd member[%s]" % large.address in terminal.text
        bars = re.findall(r"Defragmenting \S+  [^\r\x1b]*", terminal.text)
        assert all(re.search(r"\d+ %|\d+ s", bar) for bar in bars)


def test_colours_are_for_terminals(server):
    command = [moonctl_binary(), "--endpoints", server.address, "get", "a", "--nonsense"]
    for arguments, env, is_coloured in [
            ([], {}, True), ([], {"NO_COLOR": "1"}, False), (["--color=always"], {"NO_COLOR": "1"}, True),
            (["--color=never"], {}, False), ([], {"MOONCTL_COLOR": "never"}, False)]:
        with Terminal(command + arguments, env=env) as terminal:
            assert terminal.finish() == 1
            assert (ESCAPE + "[31mError:" in terminal.text) == is_coloured
    assert ESCAPE not in run(command, check=False).stderr
    assert ESCAPE in run(command + ["--color=always"], check=False).stderr
    wrong = moonctl("--endpoints", server.address, "--color=blue", "get", "a", check=False)
    assert wrong.returncode == 4 and "always, never or auto" in wrong.stderr


# ---------------------------------------------------------------------------------------------------------------
# Output for scripts


def test_output_for_scripts(server, client):
    client.put(b"out/a", b"12: yes")
    client.put(b"out/b", b"\xff")
    ctl = ["--endpoints", server.address]
    as_json = json.loads(moonctl(*ctl, "get", "--prefix", "out/", "-o", "json").stdout)
    assert [(pair["key"], pair["value"]) for pair in as_json["kvs"]] == [("out/a", "12: yes"), ("out/b", {"base64": "/w=="})]
    assert yaml.safe_load(moonctl(*ctl, "get", "--prefix", "out/", "--output=yaml").stdout) == as_json
    table = moonctl(*ctl, "get", "out/a", "-o", "table").stdout.splitlines()
    assert table[0].split() == ["KEY", "CREATE_REVISION", "MOD_REVISION", "VERSION", "VALUE", "LEASE"]
    assert table[1].split()[0] == "out/a"
    # Ids are what commands take.
    [member] = json.loads(moonctl(*ctl, "member", "list", "-o", "json").stdout)["members"]
    assert member["ID"] in moonctl(*ctl, "member", "list").stdout
    lease = json.loads(moonctl(*ctl, "lease", "grant", "100", "-o", "json").stdout)["ID"]
    moonctl(*ctl, "lease", "revoke", lease)
    # Also where the response is only a sentence.
    revision = client.put(b"out/a", b"").header.revision
    done = json.loads(moonctl(*ctl, "compaction", str(revision), "-o", "json").stdout)
    assert done == {"message": "compacted revision %d" % revision}
    assert json.loads(moonctl("version", "-o", "json").stdout)["api_version"] == "3.7"
    # A variable for etcdctl's formats does not get in the way.
    same = moonctl(*ctl, "get", "out/a", "-o", "json", env={"ETCDCTL_WRITE_OUT": "table"})
    assert json.loads(same.stdout)["count"] == 1
    for arguments in (["-o", "json", "-w", "json"], ["-o", "xml"]):
        assert moonctl(*ctl, "get", "a", *arguments, check=False).returncode in (4, 128)


# ---------------------------------------------------------------------------------------------------------------
# Contexts


@pytest.fixture
def home(tmp_path):
    return {"XDG_CONFIG_HOME": str(tmp_path / "config"), "MOONCTL_CONTEXT": ""}


def test_contexts_lead_to_several_clusters(server, client, tmp_path, home, binary):
    other = Server(tmp_path / "other")
    other.directory.mkdir()
    other.start()
    try:
        client.put(b"where", b"here")
        with other.client() as there:
            there.put(b"where", b"there")

        def value(*arguments, **env):
            return moonctl("get", "where", "--print-value-only", *arguments, env=dict(home, **env)).stdout.strip()

        moonctl("context", "add", "here", "--endpoints", server.address, env=home)
        moonctl("context", "add", "there", "--endpoints", other.address, "--user", "root:secret", env=home)
        path = tmp_path / "config/moonctl/contexts.toml"
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert value() == "here"
        assert value("--context", "there") == "there"
        assert value(MOONCTL_CONTEXT="there") == "there"
        moonctl("context", "use", "there", env=home)
        assert value() == "there"
        # What the user says comes first.
        assert value("--endpoints", server.address) == value(ETCDCTL_ENDPOINTS=server.address) == "here"
        assert moonctl("context", "current", env=home).stdout == "there\n"
        listed = moonctl("context", "list", env=home).stdout
        assert "secret" not in listed
        assert [line.split() for line in listed.splitlines()[1:]] == [
            ["here", server.address], ["*", "there", other.address, "root"]]

        # Nobody deletes in the wrong cluster without having been told.
        done = moonctl("del", "where", env=home)
        assert (done.stdout, done.stderr) == ("1\n", "Context there: %s, as root\n" % other.address)
        assert moonctl("--endpoints", server.address, "del", "where", env=home).stderr == ""

        path.chmod(0o644)
        assert "other users can read it" in moonctl("get", "a", env=home).stderr
        moonctl("context", "remove", "there", env=home)
        assert moonctl("context", "current", env=home, check=False).returncode == 1
        missing = moonctl("--context", "there", "get", "a", env=home, check=False)
        assert missing.returncode == 1 and 'no context "there"' in missing.stderr and "here" in missing.stderr
    finally:
        other.stop()


def test_a_foreign_server_never_sees_the_password(server, home):
    """The user of a context would make moonctl log in; this endpoint is not in the context."""
    moonctl("context", "add", "prod", "--endpoints", "127.0.0.1:1", "--user", "root:secret", env=home)
    before = calls(server, "Authenticate")
    moonctl("--endpoints", server.address, "get", "a", env=home)
    assert calls(server, "Authenticate") == before
    moonctl("--context", "prod", "--endpoints", server.address, "get", "a", env=home)
    assert calls(server, "Authenticate") == before + 1


def calls(server, method):
    return sum(v for name, v in scrape(server)[1].items()
               if name.startswith("grpc_server_started_total") and 'grpc_method="%s"' % method in name)


# ---------------------------------------------------------------------------------------------------------------
# Help


def test_mistyped_words_get_a_suggestion():
    for arguments, suggestion in [(["gte", "a"], "moonctl get"), (["member", "lst"], "moonctl member list"),
                                  (["get", "a", "--prefx"], "--prefix")]:
        done = moonctl(*arguments, check=False)
        assert done.returncode == 1 and "Did you mean" in done.stderr and suggestion in done.stderr
    page = moonctl("--help").stdout
    assert "EXIT CODES:" in page and "EXAMPLES:" in page


def test_contexts_added_at_once_all_stay(home):
    names = ["c%d" % number for number in range(8)]
    command = [moonctl_binary(), "context", "add", "--endpoints", "127.0.0.1:1"]
    for process in [subprocess.Popen(command + [name], env=dict(os.environ, **home)) for name in names]:
        assert process.wait(20) == 0
    listed = moonctl("context", "list", env=home).stdout
    assert [name for name in names if name in listed] == names


def test_the_echo_is_off_before_the_prompt_for_a_password_appears():
    with Terminal(["sh", "-c", 'read -r start; exec "$0" --user ann get key', moonctl_binary()]) as terminal:
        # While the terminal's output is suspended, moonctl cannot get past its prompt.
        termios.tcflow(terminal.slave, termios.TCOOFF)
        terminal.type("\n")
        eventually(lambda: not termios.tcgetattr(terminal.slave)[3] & termios.ECHO)
        termios.tcflow(terminal.slave, termios.TCOON)
        terminal.wait_for("Password")
