"""The backend `etcdv3` holds the state and its lock. The lock keeps a second run out before and after the leader's death,
and that run succeeds once the lock is free."""

import json
from pathlib import Path

import pytest

from waiting import run, until


@pytest.mark.program("Terraform", "terraform")
def test_terraform(store, start, monkeypatch):
    user = store.user_with_password("terraform", "/terraform/")
    monkeypatch.setenv("CHECKPOINT_DISABLE", "1")
    Path("main.tf.json").write_text(json.dumps({
        "terraform": {"backend": {"etcdv3": {
            "endpoints": store.urls, "prefix": "/terraform/", "username": user.name, "password": user.password,
            "cacert_path": user.ca, "cert_path": user.certificate, "key_path": user.key}}},
        "variable": {"color": {"default": "none"}},
        "output": {"color": {"value": "${var.color}"}}}))

    def apply(color, **options):
        return run(["terraform", "apply", "-auto-approve", "-var", "color=" + color], **options)

    def stored_color():
        return json.loads(store.read("/terraform/")["/terraform/default"])["outputs"]["color"]["value"]

    run(["terraform", "init"])
    apply("blue")
    assert stored_color() == "blue"
    # The console holds the lock until its input ends.
    console = start("console", ["terraform", "console"])
    until(lambda: store.read("/terraform/default.lockinfo"))
    assert "OperationTypeInvalid" in apply("red", check=False).stderr

    store.kill_leader()
    assert "OperationTypeInvalid" in apply("red", check=False).stderr
    console.stdin.close()
    until(lambda: console.poll() is not None)
    apply("red")
    assert stored_color() == "red"
