"""Fixtures: one server a test module, a client, and key prefixes that keep the tests of a module apart."""

import itertools
import re
import os
import shutil
import signal
from contextlib import suppress
from pathlib import Path

import pytest

import clusters
import harness
from cluster import Cluster
from production import Production

#: These files begin first, and these directories last.
SLOW_FILES = {"test_archive.py", "test_console.py", "test_console_daily.py", "test_incidents.py", "test_managed_membership.py",
              "test_migrate.py", "test_plugin_sets.py", "test_watch.py", "test_wrong_volumes.py"}
QUICK_DIRECTORIES = {"api", "auth", "gateway"}


def pytest_configure(config):
    # Linux shares CPU time between sessions first (autogroups), and each member has a session. In a common session, all
    # workers and their commands together would get only as much time as one member.
    if hasattr(config, "workerinput"):
        os.setsid()
    # A shell starts background jobs with SIGINT ignored, and programs started here would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # nohup does the same with SIGHUP. Unlike an ignored signal, a handler is not inherited.
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)
    config.addinivalue_line("markers", "moonraft: only meaningful against moonraft, skipped when the target is etcd")
    config.addinivalue_line(
        "markers", "etcd_differs(reason, before=None, run=True): etcd fails this test, in every release or before the "
        "named one; run there as a strict expected failure, unless run is false (it fails by chance)")
    config.addinivalue_line("markers", "long: a slow variation, which only `make test-long` runs")
    config.addinivalue_line("markers", "release_speed: a debug build is too slow for this test")
    config.addinivalue_line("markers", "profiles: the tests of `server` also run on the production profile")
    config.addinivalue_line("markers", "long_in_production: the run on the production profile has the mark `long`")
    config.addinivalue_line("markers", "single_member(reason): not on the production profile")


def pytest_keyboard_interrupt():
    """Passes Ctrl-C on to the workers, because it does not reach their sessions."""
    with suppress(OSError):
        for child in Path("/proc/thread-self/children").read_text().split():
            os.kill(int(child), signal.SIGINT)


def pytest_generate_tests(metafunc):
    has = metafunc.definition.get_closest_marker
    if "server" in metafunc.fixturenames and has("profiles") and not harness.IS_ETCD:
        production = pytest.param("production", marks=[pytest.mark.long] if has("long_in_production") else [])
        profiles = ["single"] if has("single_member") else ["single", production]
        metafunc.parametrize("server", profiles, indirect=True, scope="module")


def pytest_collection_modifyitems(items):
    for item in items:
        if not harness.IS_ETCD:
            continue
        if item.get_closest_marker("moonraft"):
            item.add_marker(pytest.mark.skip(reason="moonraft only"))
        for differs in list(item.iter_markers("etcd_differs")):
            reason, before = differs.args[0], differs.kwargs.get("before")
            if before and not harness.etcd_before(before):
                continue
            if not differs.kwargs.get("run", True):
                item.add_marker(pytest.mark.skip(reason=reason))
            else:
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session):
    """Orders the files so that all workers end at about the same time. The order within a file stays."""
    def rank(item):
        return item.path.name not in SLOW_FILES, item.path.parent.name in QUICK_DIRECTORIES, item.path.name
    session.items.sort(key=rank)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """With E2E_STRICT, as in CI, a skip is a failure unless the test cannot apply. So a missing program hides no test."""
    report = yield
    if report.skipped and os.environ.get("E2E_STRICT") and not hasattr(report, "wasxfail"):
        reason = report.longrepr[2]
        if harness.NOT_APPLICABLE not in reason:
            report.outcome = "failed"
            report.longrepr = "this test must run here, but: %s" % reason
    return report


_kept = set()
_failures = 0


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item, nextitem):
    """Removes the directories of a module that passed: those of all modules could fill a disk."""
    global _failures
    yield
    if nextitem is not None and nextitem.path == item.path:
        return
    made = set(item.config._tmp_path_factory.getbasetemp().iterdir()) - _kept
    if item.session.testsfailed > _failures:
        _kept.update(made)
        _failures = item.session.testsfailed
    else:
        for directory in made:
            shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture(scope="session", autouse=True)
def binary():
    if harness.SERVER_BINARY is None:
        pytest.exit("no server binary: build it or set MOONRAFT_BIN", returncode=2)
    return harness.SERVER_BINARY


@pytest.fixture(autouse=True)
def no_server_left_behind():
    """Ends what a failed test started; the module's server was there before."""
    before = set(harness.Server.running)
    yield
    for member in set(harness.Server.running) - before:
        member.kill()
        harness.Server.running.discard(member)


@pytest.fixture(scope="module")
def server(request, tmp_path_factory, binary):
    """The module's server; a module names extra flags in FLAGS."""
    flags = getattr(request.module, "FLAGS", ())
    if getattr(request, "param", "single") == "production":
        with Production(tmp_path_factory.mktemp("production"), flags) as production:
            yield production.start().follower()
            for member in production.members:
                assert member.alive(), "%s ended during the tests:\n%s" % (member.name, member.tail())
        return
    member = harness.Server(tmp_path_factory.mktemp("node"), flags=flags).start()
    yield member
    alive = member.alive()
    member.stop()
    assert alive, "the server ended during the tests:\n" + member.tail()


@pytest.fixture(scope="module")
def client(server):
    with server.client() as connected:
        yield connected


_serial = itertools.count(1)


@pytest.fixture
def prefix(request):
    """A key prefix of the test's own, ending in a slash."""
    name = re.sub(r"\W+", "-", request.node.name)[:40]
    return ("%s-%d/" % (name, next(_serial))).encode()


@pytest.fixture
def watch(client):
    """A fresh watch stream that is closed with the test."""
    with client.watch() as stream:
        yield stream


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    """The module's three members, behind the faulty network of ../Long/torture."""
    with Cluster(tmp_path_factory.mktemp("cluster"), 3, clusters.FLAGS, token="e2e") as made:
        yield made.start()


@pytest.fixture
def whole(cluster):
    """Every test leaves all members up, connected and agreed on a leader."""
    yield
    cluster.heal()
    ended = [m for m in cluster.list() if m.crashed]
    said = "\n".join("%s ended by itself:\n%s" % (m.name, m.tail()) for m in ended)
    for member in ended:
        member.reap(1)
    for member in cluster.list():
        if member.frozen:
            member.wake()
        if not member.alive():
            member.spawn()
    cluster.wait_leader()
    harness.eventually(lambda: all(clusters.accepts(m) for m in cluster.list()), 15)
    assert not ended, said
