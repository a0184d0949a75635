"""Two servers share their storage and elect the active one. After the leader's death it writes another secret and stops,
and the standby takes over with both secrets."""

import json
from pathlib import Path

import pytest

from harness import free_port
from waiting import http, until


@pytest.mark.program("Vault", "vault")
def test_vault(store, start):
    user = store.user_with_password("vault", "/vault/")

    def server(name):
        address = f"127.0.0.1:{free_port()}"
        Path(name + ".json").write_text(json.dumps({
            "storage": {"etcd": {
                "address": ",".join(store.urls), "ha_enabled": "true", "username": user.name, "password": user.password,
                "tls_ca_file": user.ca, "tls_cert_file": user.certificate, "tls_key_file": user.key}},
            "listener": {"tcp": {"address": address, "cluster_address": f"127.0.0.1:{free_port()}", "tls_disable": True}},
            "api_addr": "http://" + address, "disable_mlock": True}))
        process = start(name, ["vault", "server", "-config", name + ".json"])
        until(lambda: call(address, "GET", "sys/seal-status"))
        return address, process

    def call(address, method, path, body=None):
        return json.loads(http(method, f"http://{address}/v1/{path}", body, headers) or "{}")

    headers = {}
    (first, first_process), (second, _) = server("first"), server("second")
    keys = call(first, "PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
    headers["X-Vault-Token"] = keys["root_token"]
    for address in first, second:
        call(address, "PUT", "sys/unseal", {"key": keys["keys"][0]})
        until(lambda: call(address, "GET", "sys/leader")["leader_address"] == "http://" + first)
    until(lambda: call(first, "GET", "sys/health"))
    call(first, "POST", "sys/mounts/secret", {"type": "kv"})
    call(first, "PUT", "secret/before", {"value": "one"})

    store.kill_leader()
    until(lambda: call(first, "PUT", "secret/after", {"value": "two"}) == {})
    first_process.terminate()
    until(lambda: call(second, "GET", "sys/leader")["is_self"])
    assert until(lambda: call(second, "GET", "secret/before"))["data"] == {"value": "one"}
    assert call(second, "GET", "secret/after")["data"] == {"value": "two"}
