"""A server without any module has etcd's API and Lua plugins. The debug build makes that program, `moonraft-bare`."""

import subprocess
from pathlib import Path

import pytest

from cluster import Cluster
from gateway import ask, call
from harness import NOT_APPLICABLE, ROOT, SERVER_BINARY, Client, Server, eventually, failure
from plugin_files import write_printed_files

BARE = Path(SERVER_BINARY).with_name("moonraft-bare")
pytestmark = [pytest.mark.moonraft,
              pytest.mark.skipif(BARE.parent.name == "bin", reason=NOT_APPLICABLE + "bin/ has no server without modules")]


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    directory = tmp_path_factory.mktemp("bare")
    write_printed_files("docs/plugins/rules.md", directory / "plugins")
    (directory / "node.toml").write_text('[[plugin]]\nname = "replicas"\n')
    member = Server(directory, config=directory / "node.toml", program=BARE).start()
    yield member
    member.stop()


def test_keys_leases_and_watches_work(member):
    client = member.client()
    lease = client.grant(60).ID
    with client.watch() as stream:
        stream.open(b"/k")
        client.put(b"/k", b"v", lease=lease)
        assert client.get(b"/k").value == b"v"
        client.revoke(lease)
        assert [event.type for event in stream.events(2)] == [0, 1]


def test_a_lua_policy_rejects_a_write(member):
    member.client().put(b"/services/web", b'{"replicas": 3}')
    assert "plugin replicas: replicas must be from 1 to 10" in failure(member.client().put, b"/services/web", b'{"replicas": 11}')[1]


def test_the_gateway_and_the_monitoring_pages_work(member):
    assert "header" in call(member, "/v3/maintenance/status")
    assert ask(member, "/readyz", method="GET")[0] == 200
    assert "etcd_server_has_leader 1" in ask(member, "/metrics", method="GET")[1]


@pytest.mark.parametrize("path", ["/console/", "/v3/inspection/usage", "/v3/inspection/diagnose", "/v3/signon/whoami"])
def test_the_pages_and_calls_of_modules_do_not_exist(member, path):
    assert ask(member, path, {})[0] == 404


@pytest.mark.parametrize("flag", ["--clients.console", "--tracing.enabled", "--backup.folder=archive"])
def test_the_setting_of_a_module_is_rejected_and_not_ignored(flag):
    result = subprocess.run([BARE, "check", flag], capture_output=True, text=True)
    assert result.returncode == 1 and flag.split("=")[0] in result.stderr


def test_init_writes_no_settings_of_absent_modules(tmp_path):
    subprocess.run([BARE, "init", "--dir", tmp_path / "c", "a=127.0.0.1"], check=True)
    subprocess.run([BARE, "check", "--config", tmp_path / "c/moonraft.toml", "--member", "a", f"--plugins.folder={ROOT}/plugins"],
                   check=True)


def test_three_members_lose_nothing_when_their_leader_is_killed(tmp_path):
    with Cluster(tmp_path, binary=BARE, proxied=False).start() as cluster:
        leader = cluster.wait_leader()
        with Client(leader.address) as client:
            client.put(b"/k", b"v")
        leader.kill()
        with Client(cluster.wait_leader().address) as client:
            assert eventually(lambda: client.get(b"/k")).value == b"v"
