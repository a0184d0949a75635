"""One node registers. After the leader's death a second node discovers it and joins its cluster. It needs
`auth.anonymous-status-and-keepalive`, and `anonymous = "allow"` in the plugin `auth`."""

import json
from pathlib import Path

import pytest

import production
from harness import free_port
from waiting import run, until

# RabbitMQ calls Status before it logs in.
FLAGS = ["--auth.anonymous-status-and-keepalive"]
BINDINGS = production.BINDINGS.replace('default = "allow"', 'default = "allow", anonymous = "allow"')


@pytest.mark.program("RabbitMQ", "rabbitmq-server")
def test_rabbitmq(store, start, tmp_path, monkeypatch):
    user = store.user_with_password("rabbitmq", "/rabbitmq/")
    etcd = {**{f"endpoints.{number}": address for number, address in enumerate(store.addresses, 1)},
            "username": user.name, "password": user.password, "ssl_options.verify": "verify_peer",
            "ssl_options.cacertfile": user.ca, "ssl_options.certfile": user.certificate, "ssl_options.keyfile": user.key}
    Path("rabbitmq.conf").write_text("listeners.tcp = none\ncluster_formation.peer_discovery_backend = etcd\n" + "".join(
        f"cluster_formation.etcd.{name} = {value}\n" for name, value in etcd.items()))
    Path("plugins").write_text("[rabbitmq_peer_discovery_etcd].")
    # Erlang would start a port mapper that outlives the test, and listen on all interfaces.
    monkeypatch.setenv("ERL_EPMD_PORT", str(free_port()))
    monkeypatch.setenv("ERL_FLAGS", "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}")
    start("epmd", ["epmd", "-address", "127.0.0.1"])
    until(lambda: run(["epmd", "-names"]))

    def boot(name):
        node = start(name, ["rabbitmq-server"], {
            "RABBITMQ_NODENAME": name + "@localhost", "RABBITMQ_DIST_PORT": str(free_port()), "RABBITMQ_LOGS": "-",
            "RABBITMQ_CONFIG_FILE": str(tmp_path / "rabbitmq.conf"), "RABBITMQ_ENABLED_PLUGINS_FILE": str(tmp_path / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(tmp_path / name), "RABBITMQ_LOG_BASE": str(tmp_path / name)})
        until(lambda: node.poll() is not None or "Server startup complete" in Path(name + ".log").read_text())
        assert node.poll() is None

    boot("first")
    until(lambda: any(key.endswith("/first@localhost") for key in store.read("/rabbitmq/")))

    store.kill_leader()
    boot("second")
    status = json.loads(run(["rabbitmqctl", "--node=second@localhost", "cluster_status", "--formatter=json"]).stdout)
    assert sorted(status["running_nodes"]) == ["first@localhost", "second@localhost"]
