"""The fixtures of the tests with real programs, and the result of a full run. README.md describes them."""

import os
import signal
import subprocess
from contextlib import suppress

import pytest

import result
from harness import SERVER_BINARY
from production import BINDINGS
from store import Store

_passed = []


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    """Programs run in the test's directory, and neither read nor write the user's settings."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))


@pytest.fixture
def store(request, tmp_path):
    """Three members of the test's own. A module names extra flags in FLAGS, other settings of the plugins in BINDINGS, and
    its policy pack in PACK."""
    assert SERVER_BINARY, "no server binary: build it or set MOONRAFT_BIN"
    with Store(tmp_path / "store", getattr(request.module, "FLAGS", ())) as made:
        made.start(getattr(request.module, "BINDINGS", BINDINGS))
        if hasattr(request.module, "PACK"):
            made.activate(request.module.PACK)
        yield made
        for member in made.members[1:]:
            assert member.alive(), "%s ended during the test:\n%s" % (member.name, member.tail())


@pytest.fixture
def start(tmp_path):
    """Starts a program that keeps running. The test's end kills it, and a failure shows the end of its log. Name this fixture
    after `store`, so that the programs end before the members."""
    started = []

    def start(name, command, env=None):
        with open(tmp_path / (name + ".log"), "ab") as log:
            process = subprocess.Popen([str(word) for word in command], env=dict(os.environ, **(env or {})),
                                       stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True)
        started.append((name, process))
        return process

    yield start
    for name, process in reversed(started):
        with process, suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        print("\n%s:" % name, *(tmp_path / (name + ".log")).read_text(errors="replace").splitlines()[-25:], sep="\n")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """The `yield` raises if the test fails or skips, so only a test that passes gets a row. Those without the mark get none."""
    yield
    if not item.get_closest_marker("program"):
        return
    name, package = item.get_closest_marker("program").args
    _passed.append(result.Row(name, result.pinned_version(package), item.funcargs["store"].login, item.module.__doc__))


def pytest_sessionfinish(session, exitstatus):
    programs = [path for path in session.config.rootpath.glob("test_*.py") if "@pytest.mark.program(" in path.read_text()]
    if exitstatus == pytest.ExitCode.OK and len(_passed) == len(programs):
        result.write(_passed)
