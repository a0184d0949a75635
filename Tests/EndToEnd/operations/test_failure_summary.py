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


def test_brief_output_hides_only_tests_that_start_or_pass():
    kept = ["✘ Test b() recorded an issue", "✘ Test b() failed after 0.1 seconds with 1 issue.", "◇ Test c() staFatal error"]
    lines = ["◇ Test a() started.", "✔ Test a() passed after 0.1 seconds.", "◇ Suite S started.",
             '◇ Test case passing 1 argument text → "two', 'lines" to d(_:) started.', *kept]
    done = subprocess.run([ROOT / "scripts/watch-tests.py", "--brief", "cat"], input="\n".join(lines), capture_output=True, text=True)
    assert done.stdout.splitlines() == kept
