"""A playbook writes a key once with the module `etcd3`, through one member. After the leader's death it changes the key, and
the lookup reads it."""

import json
import sys
from pathlib import Path

import pytest

from waiting import run


@pytest.mark.program("Ansible", "ansible")
def test_ansible(store):
    user = store.user_with_password("ansible", "/ansible/")
    etcd = {"host": "127.0.0.1", "port": store.survivor.client_port, "user": user.name, "password": user.password,
            "ca_cert": user.ca}
    Path("play.yml").write_text(json.dumps([{
        "hosts": "localhost", "gather_facts": False,
        "vars": {"ansible_python_interpreter": sys.executable, "etcd": dict(etcd, cert_cert=user.certificate, cert_key=user.key)},
        "tasks": [
            {"community.general.etcd3": dict(etcd, client_cert=user.certificate, client_key=user.key,
                                             state="present", key="/ansible/color", value="{{ color }}")},
            {"assert": {"that": "lookup('community.general.etcd3', '/ansible/color', **etcd).value == color"}}]}]))

    def play(color):
        return run(["ansible-playbook", "play.yml", "--extra-vars", "color=" + color], stdin="").stdout

    assert "changed=1" in play("blue")
    assert "changed=0" in play("blue")

    store.kill_leader()
    assert "changed=1" in play("red")
    assert store.read("/ansible/") == {"/ansible/color": b"red"}
