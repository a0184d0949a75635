"""The tour of README.md works as it is printed: a shell runs its commands, and a browser watches the console."""

import os
import subprocess

import pytest

from browser import CHROMIUM, Browser
from harness import ROOT, SERVER_BINARY
from tour import Tour

pytestmark = [pytest.mark.moonraft, pytest.mark.skipif(CHROMIUM is None, reason="needs Chromium")]


def test_each_command_prints_what_its_comment_says_and_the_console_shows_the_rejection(tmp_path):
    with Tour(tmp_path) as tour, Browser(tmp_path / "profile") as page:
        plugin, commands = tour.blocks
        assert tour.type(plugin) == ""
        page.open(tour.console)
        page.wait_text("No plugin is loaded.", "#loaded")

        lines = commands.splitlines()
        outputs = tour.type("\n".join(line + "\necho ---" for line in lines)).split("---\n")
        assert len(outputs) == len(lines) + 1
        for line, output in zip(lines, outputs):
            comment = line.partition("  # ")[2]
            assert comment in output and ("Error" in output) == ("frozen" in comment), line

        page.wait_text("guard", "#loaded")
        page.wait_text("frozen until Monday", "#decisions")
        assert page.complaints == []


def test_the_cluster_script_fails_and_says_why_if_no_member_starts(tmp_path):
    link = tmp_path / "cluster"
    link.symlink_to(ROOT / "scripts/cluster.sh")
    result = subprocess.run([link, "--storage.quota", "plenty"], cwd=tmp_path, env={**os.environ, "SERVER": str(SERVER_BINARY)},
                            capture_output=True, text=True, timeout=60)
    assert result.returncode == 1
    assert "n2 ended with code" in result.stdout and "plenty" in result.stdout, result.stdout
