"""The tour of README.md works as it is printed, and so does the script of `make cluster`."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from harness import ROOT, SERVER_BINARY, eventually
from tour import Tour

pytestmark = pytest.mark.moonraft


def test_each_command_prints_what_its_comment_says(tmp_path):
    with Tour(tmp_path) as tour:
        tour.follow()


def test_the_cluster_script_fails_and_says_why_if_no_member_starts(tmp_path):
    link = tmp_path / "cluster"
    link.symlink_to(ROOT / "scripts/cluster.sh")
    result = subprocess.run([link, "--storage.quota", "plenty"], cwd=tmp_path, env={**os.environ, "SERVER": str(SERVER_BINARY)},
                            capture_output=True, text=True, timeout=60)
    assert result.returncode == 1
    assert "n2 ended with code" in result.stdout and "plenty" in result.stdout, result.stdout


def test_the_cluster_script_reports_two_members_that_end_together_and_ctrl_c_stops_the_third(tmp_path):
    with Tour(tmp_path) as tour:
        *killed, survivor = tour.member_processes()
        for process in killed:
            os.kill(process, signal.SIGKILL)
        eventually(lambda: tour.output.read_text().count("ended with code 137") == 2, 20)
        assert Path("/proc/%d" % survivor).exists()

        os.killpg(tour.process.pid, signal.SIGINT)
        assert tour.process.wait(30) == 130
        assert not Path("/proc/%d" % survivor).exists()


#: One member ends at once. The other takes a moment to stop, and then leaves a file.
TWO_MEMBERS = """#!/bin/sh
case "$*" in
    config*) printf 'early url\\nslow url\\n' ;;
    *early) until [ -e started ]; do sleep 0.05; done ;;
    *slow) trap 'sleep 0.2; touch stopped; exit' TERM; touch started; while :; do sleep 0.05; done ;;
esac
"""


@pytest.mark.parametrize("attempt", range(10))
def test_ctrl_c_during_a_report_of_the_cluster_script_still_waits_for_the_members(tmp_path, attempt):
    """The signal must arrive while the shell starts a command, which only some attempts achieve."""
    server = tmp_path / "server"
    server.write_text(TWO_MEMBERS)
    server.chmod(0o755)
    with subprocess.Popen([ROOT / "scripts/cluster.sh"], env={**os.environ, "SERVER": str(server), "DATA": str(tmp_path)},
                          stdout=subprocess.PIPE, text=True, start_new_session=True) as script:
        next(line for line in script.stdout if line.startswith("early ended"))
        os.killpg(script.pid, signal.SIGINT)
        assert script.wait(30) == 130 and (tmp_path / "stopped").exists()
