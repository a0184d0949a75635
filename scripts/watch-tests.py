#!/usr/bin/env python3
"""Runs a test command, and ends it if it prints nothing for too long. Then it names the Swift tests that have not ended.

The time limits of the test frameworks are not enough. Swift Testing can only cancel a task, which a blocked thread ignores,
and pytest's timer fires once, so a teardown can hang after it. A runner prints something whenever a test ends, so this
limit holds for every test.

    scripts/watch-tests.py [--brief] COMMAND...

With --brief, a count replaces the lines about Swift tests that start or pass.

TEST_SILENCE_SECONDS changes the limit. If TEST_FAILURES names a file, the lines that report failures are added to it.
If a command fails without such a line, its last lines are added.
"""
import os
import re
import select
import signal
import subprocess
import sys
import time

MAX_SILENCE_SECONDS = float(os.environ.get("TEST_SILENCE_SECONDS", 600))
SWIFT_EVENT = re.compile(r"Test (?!run |case )(.+?) (started\.$|(?:with \d+ test cases? )?(?:passed|failed) after)")
SWIFT_CASE = re.compile(rb"\S+ Test case passing ")
SWIFT_ROUTINE = re.compile(rb"\S+ (Test (?!run )|Suite ).* (started\.|passed after [\d.]+ seconds\.)$")
COUNT_SECONDS = 15

IS_BRIEF = sys.argv[1] == "--brief"
COMMAND = sys.argv[1 + IS_BRIEF:]

MAX_TAIL_LINES = 5
# After a crash, the last line of the tests is incomplete, so SwiftPM's message does not begin a line.
FAILURE = re.compile(r"recorded an issue|Fatal error|Precondition failed|Program crashed|unexpected signal|^error: |^FAILED |^ERROR |still running: ")
COLOUR = re.compile(r"\x1b\[[0-9;]*m")


def note_failures(text, status):
    if path := os.environ.get("TEST_FAILURES"):
        lines = COLOUR.sub("", text).splitlines()
        failures = [line for line in lines if FAILURE.search(line)]
        tail = ["%s ended with %d after these lines:" % (COMMAND[0], status), *lines[-MAX_TAIL_LINES:]]
        with open(path, "a") as file:
            file.writelines(line[:400] + "\n" for line in failures or tail)


def unfinished(output):
    """The Swift tests that have started more often than they have ended. Suites may use the same name."""
    running = {}
    for line in output.decode(errors="replace").splitlines():
        if match := SWIFT_EVENT.search(line):
            running[match[1]] = running.get(match[1], 0) + (1 if match[2] == "started." else -1)
    return sorted(name for name, count in running.items() if count > 0)


class BriefOutput:
    """Takes the output of Swift tests in chunks, and returns what is worth showing."""

    def __init__(self):
        self.rest, self.passed, self.is_in_arguments = b"", 0, False
        self.began = self.counted_at = time.monotonic()

    def is_routine(self, line):
        # The arguments of a case can span lines. After a crash, their end never comes.
        if (self.is_in_arguments or SWIFT_CASE.match(line)) and not FAILURE.search(line.decode(errors="replace")):
            self.is_in_arguments = not line.endswith(b" started.")
            return True
        self.is_in_arguments = False
        return SWIFT_ROUTINE.match(line)

    def filter(self, chunk):
        *lines, self.rest = (self.rest + chunk).split(b"\n")
        shown = [line + b"\n" for line in lines if not self.is_routine(line)]
        self.passed += sum(b" Test " in line and b" passed after " in line for line in lines)
        if time.monotonic() - self.counted_at >= COUNT_SECONDS:
            self.counted_at = time.monotonic()
            shown.append(b"%3d:%02d  %d tests have passed\n" % (*divmod(self.counted_at - self.began, 60), self.passed))
        return b"".join(shown)


def run(output, brief):
    # In a process group of its own, so that the servers of a hanging test end with it.
    tests = subprocess.Popen(COMMAND, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True,
                             env={**os.environ, "PYTHONUNBUFFERED": "1"})
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: os.killpg(tests.pid, number))
    silence = 0
    while silence < MAX_SILENCE_SECONDS:
        if not select.select([tests.stdout], [], [], 1)[0]:
            # An orphan of a test may keep the pipe open.
            if tests.poll() is not None:
                return tests.returncode
            silence += 1
            continue
        chunk = os.read(tests.stdout.fileno(), 65536)
        if not chunk:
            return tests.wait()
        silence = 0
        output += chunk
        sys.stdout.buffer.write(brief.filter(chunk) if IS_BRIEF else chunk)
        sys.stdout.flush()
    os.killpg(tests.pid, signal.SIGKILL)
    report = "\n  still running: ".join(["\nno test has ended for %d s" % MAX_SILENCE_SECONDS, *unfinished(output)])
    print(report)
    output += report.encode()
    return 1


def main():
    output, brief = bytearray(), BriefOutput()
    status = run(output, brief)
    sys.stdout.buffer.write(brief.rest)
    if status != 0:
        note_failures(output.decode(errors="replace"), status)
    return status


sys.exit(main())
