"""Settings come from a TOML file, variables and flags in that order, and every error is named with its place.

Method: the binary as a process: `check`, `config --effective`, and real starts. SettingsTests has the rules of parsing.
"""

import json
import os
import sys
import urllib.request

import pytest

from harness import ROOT, SERVER_BINARY, Server, eventually, free_port, moonctl_binary, put_op, refused, run, run_to_end

pytestmark = pytest.mark.moonraft


def write(path, text):
    path.write_text(text)
    return path


def moonraft(*arguments, env=None, check=True):
    clean = {k: "" for k in os.environ if k.startswith(("ETCD_", "MOONRAFT_")) and k != "MOONRAFT_BIN"}
    return run([SERVER_BINARY, *arguments], check=check, env={**clean, "MOONRAFT_BIN": "", **(env or {})})


def test_shipped_configuration_is_valid(binary):
    run([SERVER_BINARY, "check", "--config", str(ROOT / "config/moonraft.toml")])


def test_the_pages_of_settings_and_commands_are_those_of_the_programs(binary):
    run([sys.executable, ROOT / "scripts/reference_pages.py", "--check", "--programs", SERVER_BINARY, moonctl_binary()])


def test_a_wrong_file_fails_the_check_and_stops_the_start(tmp_path, binary):
    file = write(tmp_path / "c.toml", "[member]\nnamee = \"a\"\n")
    done = moonraft("check", "--config", file, check=False)
    assert done.returncode != 0 and "c.toml:2:1" in done.stderr, done.stderr
    status, output = run_to_end(Server(tmp_path, config=file))
    assert status not in (0, None) and "c.toml:2:1" in output, output


def test_the_check_covers_flags_and_variables(binary):
    moonraft("check", "--name", "a")
    done = moonraft("check", "--name", "a", env={"ETCD_NAME": "b"}, check=False)
    assert done.returncode != 0 and "ETCD_NAME" in done.stderr, done.stderr


def test_precedence_shows_in_the_effective_configuration(tmp_path, binary):
    file = write(tmp_path / "c.toml", "[limits]\nmax-txn-ops = 10\n[raft]\nheartbeat-interval = \"50ms\"\n"
                 "[member]\nname = \"from-file\"\n")
    done = moonraft("config", "--effective", "--config", str(file), "--max-txn-ops", "30",
                    env={"ETCD_HEARTBEAT_INTERVAL": "70"})
    text = done.stdout
    assert "max-txn-ops = 30" in text and 'heartbeat-interval = "70ms"' in text and 'name = "from-file"' in text
    assert "--max-txn-ops" in text and "ETCD_HEARTBEAT_INTERVAL" in text and "c.toml:6:" in text
    # What it prints is a configuration again, with the same result.
    again = write(tmp_path / "again.toml", text)
    run([SERVER_BINARY, "check", "--config", str(again)])


def test_limits_from_flags_hold(tmp_path, binary):
    member = Server(tmp_path, flags=["--max-txn-ops", "4", "--max-request-bytes", "10000"]).start()
    try:
        with member.client() as client:
            ops = [put_op(b"%d" % n) for n in range(5)]
            assert client.txn(success=ops[:4]).succeeded
            with refused("INVALID_ARGUMENT", "etcdserver: too many operations in txn request"):
                client.txn(success=ops)
            client.put(b"k", b"x" * 9000)
            with refused("INVALID_ARGUMENT", "etcdserver: request is too large"):
                client.put(b"k", b"x" * 10_500)
            size = 10_000 + 512 * 1024
            with refused("RESOURCE_EXHAUSTED"):
                client.put(b"k", b"x" * size)
    finally:
        member.stop()


def test_automatic_compaction_by_revision_is_accepted_and_metrics_listen_elsewhere(tmp_path, binary):
    port = free_port()
    member = Server(tmp_path, flags=["--auto-compaction-mode", "revision", "--auto-compaction-retention", "10",
                                     "--listen-metrics-urls", "http://127.0.0.1:%d" % port]).start()
    try:
        # This port opens after that of the clients.
        eventually(lambda: '"ready"' in member.log_text())
        body = urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port, timeout=5).read().decode()
        assert "etcd_server_has_leader 1" in body
        assert json.load(urllib.request.urlopen("http://127.0.0.1:%d/health" % port, timeout=5))["health"] == "true"
    finally:
        member.stop()


def test_log_is_structured_and_names_no_values(tmp_path, binary):
    member = Server(tmp_path, flags=["--log-level", "debug"]).start()
    with member.client() as client:
        client.put(b"some-key", b"a-very-secret-value")
        for call in (lambda: client.call("Auth.Authenticate", name="u", password="hidden-password"),
                     lambda: client.call("KV.Range", key=b"k", metadata=[("token", "hidden-token")])):
            try:
                call()
            except Exception:
                pass
    assert member.terminate() == 0
    text = member.log_text()
    for secret in ("a-very-secret-value", "hidden-password", "hidden-token"):
        assert secret not in text
    lines = [line for line in text.splitlines() if line.strip()]
    assert lines and all(isinstance(json.loads(line), dict) for line in lines)
    assert any("ready" in line for line in lines) and any("stop" in line for line in lines)


def test_a_member_with_data_may_have_a_new_address(tmp_path, binary):
    """As in etcd, --initial-cluster may still name the old one."""
    member = Server(tmp_path).start()
    member.kill()
    member.flags += ["--initial-advertise-peer-urls", "http://127.0.0.1:%d" % free_port()]
    member.start()
    member.stop()


def test_version_and_help(binary):
    assert "etcd API 3." in run([SERVER_BINARY, "--version"]).stdout
    assert "--listen-client-urls" in run([SERVER_BINARY, "--help"]).stdout
    done = run([SERVER_BINARY, "nonsense"], check=False)
    assert done.returncode != 0 and "nonsense" in done.stderr


@pytest.mark.parametrize("command", [
    "init", "new-member", "cert", "cert list", "cert user", "cert member", "cert renew",
    "", "serve", "check", "config", "version", "plugin", "plugin new", "plugin test", "plugin check", "plugin digest", "plugin replay",
    "plugin scan", "plugin types", "audit", "audit verify", "audit query", "snapshot", "snapshot status",
    "snapshot verify", "snapshot restore", "snapshot save"])
def test_every_command_has_help(command, binary):
    done = moonraft(*command.split(), "--help")
    assert any(line.startswith("USAGE: moonraft " + command) for line in done.stdout.splitlines())
    assert done.stderr == ""


@pytest.mark.parametrize("arguments, part", [
    ("snapshot", "missing subcommand"), ("audit nonsense", "nonsense"), ("plugin check", "<path>"),
    ("audit query --last 0", "--last"), ("snapshot save f --format zip", "zip"), ("grpc-proxy start", "not in this version"),
    ("chek", "did you mean check?"), ("snapshot restor f", "did you mean restore?"),
    ("--nmae x", "did you mean --name?"), ("snapshot verify f --skip-hash-check=maybe", "maybe"),
    ("check stray", "stray"), ("check --initial-cluster other=http://127.0.0.1:2380", "initial-cluster"),
    # One dash is enough, as in etcd, and the h in the name is not -h.
    ("-peer-client-cert-auth=maybe", "peer-client-cert-auth")])
def test_usage_errors_exit_with_1(arguments, part, binary):
    done = moonraft(*arguments.split(), check=False)
    assert done.returncode == 1 and done.stderr.startswith("moonraft: ") and part in done.stderr, done.stderr


def test_settings_pass_through_commands(binary):
    shown = moonraft("config", "-heartbeat-interval", "50", "--effective", "--name", "check",
                     "--quota-backend-bytes", "-1", "--pre-vote=false").stdout
    assert 'name = "check"' in shown and '"50ms"  # -heartbeat-interval' in shown and "pre-vote = false" in shown


def test_completion_knows_commands_and_settings(binary, tmp_path):
    script = write(tmp_path / "completion", moonraft("--generate-completion-script", "bash").stdout)

    def complete(*words):
        shell = ('source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMP_LINE="$*"; COMP_POINT=${#COMP_LINE}; '
                 '_moonraft "$1" "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[@]}"')
        return run(["bash", "-c", shell, script, SERVER_BINARY, *words]).stdout.split()

    assert complete("snapshot", "res") == ["restore"]
    assert complete("serve", "--backup.fo") == ["--backup.folder"]


def test_etcds_file_may_be_json(binary, tmp_path):
    file = write(tmp_path / "etcd.json", json.dumps({"name": "j", "quota-backend-bytes": 2.0**32, "pre-vote": False}, indent=2))
    shown = moonraft("config", "--effective", "--config-file", file).stdout
    assert 'name = "j"  # %s:2:3' % file in shown and 'quota = "4GiB"' in shown and "pre-vote = false" in shown


@pytest.mark.parametrize("flags", [["--tracing.enabled", "--tracing.address=ftp://x"], ["--backup.recipients=age1x"]])
def test_a_wrong_setting_of_a_module_founds_no_cluster(tmp_path, flags):
    member = Server(tmp_path, flags=flags)
    result = run(member.command(), check=False)
    assert result.returncode == 1 and flags[-1][2:].split("=")[0] in result.stderr
    assert not (member.data / "member").exists()
