"""docs/plugins/first-policy.md works as printed."""

import pytest

from harness import SERVER_BINARY, Server, failure, run
from plugin_files import write_printed_files

pytestmark = pytest.mark.moonraft


def test_the_first_policy_passes_its_test_and_rejects_a_long_key(tmp_path):
    write_printed_files("docs/plugins/first-policy.md", tmp_path)
    for command in ("check", "test"):
        run([SERVER_BINARY, "plugin", command, tmp_path / "plugins/short-keys"])
    member = Server(tmp_path, config=tmp_path / "node.toml").start()
    try:
        member.client().put(b"/a")
        assert "plugin short-keys: the key is too long" in failure(member.client().put, b"/a/long/key")[1]
    finally:
        member.stop()
