"""The state `etcd.set` writes a key once, over the JSON gateway of one member. After the leader's death it changes the key,
and the module reads it."""

import json
from pathlib import Path

import pytest

from harness import ROOT
from waiting import run

SALT_CALL = ROOT / ".build-programs/salt/bin/salt-call"


@pytest.mark.program("Salt", "salt")
def test_salt(store, tmp_path, monkeypatch):
    # Salt's client, etcd3-py, would use these instead of `etcd.ca`.
    for variable in "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE":
        monkeypatch.delenv(variable, raising=False)
    user = store.user_with_password("salt", "/salt/")
    Path("minion").write_text(json.dumps({
        "id": "test", "root_dir": str(tmp_path), "file_client": "local",
        "store": {
            "etcd.host": "127.0.0.1", "etcd.port": store.survivor.client_port, "etcd.require_v2": False,
            "etcd.encode_values": False, "etcd.username": user.name, "etcd.password": user.password,
            "etcd.ca": user.ca, "etcd.client_cert": user.certificate, "etcd.client_key": user.key}}))

    def salt(*arguments):
        return json.loads(run([SALT_CALL, "--config-dir", tmp_path, "--out=json", *arguments, "profile=store"]).stdout)["local"]

    def changes(color):
        [state] = salt("state.single", "etcd.set", "name=/salt/color", "value=" + color).values()
        return state["changes"]

    assert changes("blue") == {"/salt/color": "blue"}
    assert changes("blue") == {}
    assert store.read("/salt/") == {"/salt/color": b"blue"}

    store.kill_leader()
    assert changes("red") == {"/salt/color": "red"}
    assert salt("etcd.get", "/salt/color") == "red"
