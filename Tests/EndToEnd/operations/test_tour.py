"""The examples of the README and the quickstart work as they are printed, and so does the script of `make cluster`."""

import os
import re
import signal
import subprocess
import urllib.request
from pathlib import Path

import pytest

from harness import ROOT, SERVER_BINARY, Client, Server, eventually
from receivers import Webhook
from tour import QUICKSTART, README, Tour, blocks, section

pytestmark = pytest.mark.moonraft


def test_each_command_of_the_readme_prints_what_its_comment_says_on_the_member_of_make_run(tmp_path):
    member = Server(tmp_path, flags=["--config", str(ROOT / "config/moonraft.toml")]).start()
    try:
        tour = Tour(tmp_path, README)
        tour.address = member.address
        tour.link_programs()
        tour.follow()
    finally:
        member.stop()


def test_each_command_of_the_quickstart_prints_what_its_comment_says(tmp_path):
    with Tour(tmp_path, QUICKSTART) as tour:
        tour.follow()


def test_the_four_uses_of_the_readme_work_together_in_one_file(tmp_path):
    (tmp_path / "plugins").symlink_to(ROOT / "plugins")
    with Webhook() as collector:
        config = "\n".join(blocks(section("README.md", "Four uses"), "toml"))
        config = config.replace("http://10.0.0.9:4318/v1/logs", collector.url)
        with Tour(tmp_path, config=config) as tour, Client(tour.address) as client:
            for number in range(100):
                client.put(b"/teams/blue/%d" % number, b"")
            assert "at most 100 keys" in tour.ctl("put", "/teams/blue/surplus", "1", check=False).stderr
            eventually(lambda: any(b"/teams/blue/surplus" in request.body for request in collector.requests))
            series = 'moonraft_prefix_keys{plugin="metrics",prefix="/teams/"}'
            pages = ["http://127.0.0.1:%s/metrics" % tour.ports[port] for port in ("12379", "22379", "32379")]
            eventually(lambda: sum(urllib.request.urlopen(page).read().decode().count(series + " 100\n") for page in pages) == 1)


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
