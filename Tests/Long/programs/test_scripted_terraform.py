"""Rules, authors and scripts that write, under Terraform, which knows nothing of them."""

import json
from pathlib import Path

import pytest
from waiting import run, until

STATE = "/terraform/default"
POLICY = """
declare { writes = { "/colors/" }, timers = { copy = { every = "1s" } } }

local function color(side)
  local output = side and side.json and side.json.outputs and side.json.outputs.color
  return output and output.value
end

rule.validate("/terraform/", function(change)
  if color(change.new) == "pink" then return false, "nothing may be pink" end
end)

rule.mutate("/terraform/", function(change)
  local new = color(change.new)
  if new and new ~= color(change.old) then kv.put("/colors/chosen/" .. new, change.author.user) end
end)

return { timers = { copy = function() kv.put("/colors/count", tostring(kv.count{ prefix = "/colors/chosen/" })) end } }
"""


@pytest.fixture
def apply(store, monkeypatch):
    """Applies a color as one of two users."""
    monkeypatch.setenv("CHECKPOINT_DISABLE", "1")
    Path("colors.lua").write_text(POLICY)
    store.ctl("plugin", "apply", "colors.lua")
    for name in "alice", "bob":
        user = store.user_with_password(name, "/terraform/")
        Path(name).mkdir()
        Path(name, "main.tf.json").write_text(json.dumps({
            "terraform": {"backend": {"etcdv3": {
                "endpoints": store.urls, "prefix": "/terraform/", "username": user.name, "password": user.password,
                "cacert_path": user.ca, "cert_path": user.certificate, "key_path": user.key}}},
            "variable": {"color": {"default": "none"}},
            "output": {"color": {"value": "${var.color}"}}}))
        run(["env", "-C", name, "terraform", "init"])
    return lambda name, color, **options: run(
        ["env", "-C", name, "terraform", "apply", "-auto-approve", "-var", "color=" + color], **options)


def test_a_rule_rejects_a_state_and_terraform_says_why(store, apply):
    apply("alice", "blue")
    store.kill_leader()
    assert "plugin colors: nothing may be pink" in apply("bob", "pink", check=False).stderr
    assert json.loads(store.read(STATE)[STATE])["outputs"]["color"]["value"] == "blue"
    assert list(store.read("/colors/chosen/")) == ["/colors/chosen/blue"]
    apply("bob", "red")


def test_the_history_of_the_state_names_its_authors_after_the_leaders_death(store, apply):
    apply("alice", "blue")
    store.kill_leader()
    apply("bob", "red")
    versions = json.loads(store.ctl("history", STATE, "-o", "json").stdout)["versions"]
    assert [version["user"] for version in versions[:2]] == ["bob", "alice"]


def test_added_writes_and_a_timer_follow_the_state(store, apply):
    apply("alice", "blue")
    store.kill_leader()
    apply("bob", "red")
    assert store.read("/colors/chosen/") == {"/colors/chosen/blue": b"alice", "/colors/chosen/red": b"bob"}
    until(lambda: store.read("/colors/count") == {"/colors/count": b"2"})
