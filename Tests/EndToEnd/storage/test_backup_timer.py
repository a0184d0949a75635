"""The script behind the backup timer of the Debian package.

Method: the script runs while an alarm stands. It checks members only if it has several endpoints, so it gets one twice.
"""

import os

import pytest

from harness import ROOT, SERVER_BINARY, Server, moonctl_binary, run

pytestmark = pytest.mark.moonraft


def test_only_an_alarm_that_doubts_the_member_s_data_stops_its_backups(tmp_path):
    programs = os.pathsep.join([os.path.dirname(SERVER_BINARY), os.path.dirname(moonctl_binary()), os.environ["PATH"]])

    def is_saved_during(alarm, member):
        directory = tmp_path / f"{alarm}-{member}"
        directory.mkdir()
        with server.client() as client:
            client.call("Maintenance.Alarm", action="ACTIVATE", alarm=alarm, memberID=member)
        run(["sh", str(ROOT / "deploy/systemd/moonraft-backup")], check=False, timeout=60, env={
            "PATH": programs, "FOLDER": str(directory), "MOONCTL_ENDPOINTS": f"{server.address},{server.address}"})
        return any(directory.glob("*.db"))

    server = Server(tmp_path).start()
    try:
        own = server.status().header.member_id
        assert is_saved_during("NOSPACE", own)
        assert is_saved_during("CORRUPT", own + 1)
        assert not is_saved_during("CORRUPT", own)
    finally:
        server.stop()
