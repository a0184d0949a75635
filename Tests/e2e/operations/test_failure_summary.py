"""The end of the log of `make test` says why a stage has failed (scripts/watch-tests.py)."""

import os
import subprocess

import pytest

from harness import ROOT

pytestmark = pytest.mark.moonraft


def summary(tmp_path, script):
    failures = tmp_path / "failures"
    done = subprocess.run([ROOT / "scripts/watch-tests.py", "sh", "-c", script], capture_output=True,
                          env={**os.environ, "TEST_FAILURES": str(failures)})
    assert done.returncode == 3
    return failures.read_text().splitlines()


def test_a_crash_is_found_in_the_middle_of_a_line(tmp_path):
    line = "Test second() staerror: Exited with unexpected signal code 11"
    assert summary(tmp_path, "echo 'Test first() started.'; echo '%s'; exit 3" % line) == [line]


def test_a_failure_without_a_known_message_shows_the_last_lines(tmp_path):
    assert summary(tmp_path, "seq 9; exit 3") == ["sh ended with 3 after these lines:", *"56789"]
