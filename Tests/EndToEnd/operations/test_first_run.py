"""`make run` stops before the build if it cannot succeed, chooses the right build, and a debug build says what it is."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from harness import ROOT, SERVER_BINARY, free_port, moonctl_binary, run

pytestmark = pytest.mark.moonraft

IS_DEBUG = Path(SERVER_BINARY or "").parent.name == "debug"
NOTICE = "unoptimised debug build, which is several times slower. Run `make build`"

#: Stands in for Swift. Its programs print their kind of build.
SWIFT = """
[ "$1" = build ] || { echo "Swift version ${SWIFT_VERSION:-6.3.1} (swift-RELEASE)"; exit; }
case "$*" in *"--configuration release"*) kind=release ;; *) kind=debug ;; esac
echo $kind >>builds
[ -z "$BUILD_FAILS" ] || { echo "error: it does not compile"; exit 1; }
mkdir -p .build-$kind/$kind
for program in moonraft moonctl; do
    printf '#!/bin/sh\\necho the %s program runs\\n' $kind >.build-$kind/$kind/$program
    chmod +x .build-$kind/$kind/$program
done
"""


class Clone:
    """The Makefile and its scripts, for a user who is not root, with free ports and without a real compiler."""

    def __init__(self, directory):
        self.root, self.port, self.peer_port = directory, free_port(), free_port()
        shutil.copy(ROOT / "Makefile", directory)
        shutil.copytree(ROOT / "scripts", directory / "scripts")
        self.write("Package.swift", "")
        self.write("Sources/main.swift", "print(1)")
        config = (ROOT / "config/moonraft.toml").read_text()
        self.write("config/moonraft.toml", config.replace("2379", str(self.port)).replace("2380", str(self.peer_port)))
        # Every library counts as installed.
        self.tool("dpkg-query", "printf installed")
        self.tool("swift", SWIFT)
        self.tool("id", "echo 1000")
        self.tool("sudo", "exit 1")
        self.tool("apt-get", "exit 1")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return path

    def tool(self, name, commands):
        self.write("tools/" + name, "#!/bin/sh\n%s\n" % commands).chmod(0o755)

    def make(self, *arguments, **variables):
        """Returns whether it has succeeded, and all its output."""
        environment = {"PATH": "%s:%s" % (self.root / "tools", os.environ["PATH"]), **variables}
        done = subprocess.run(["make", *arguments], cwd=self.root, env=environment, text=True, timeout=60,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode == 0, done.stdout

    @property
    def builds(self):
        record = self.root / "builds"
        return record.read_text().split() if record.exists() else []


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path)


def test_make_run_names_its_time_first_and_starts_the_debug_build(clone):
    succeeded, output = clone.make("run")
    assert succeeded and "minutes" in output.splitlines()[0]
    assert NOTICE in output and output.endswith("the debug program runs\n")


def test_make_run_starts_the_optimised_build_only_while_it_is_current(clone):
    clone.make("build")
    output = clone.make("run")[1]
    assert output.endswith("the release program runs\n") and NOTICE not in output and clone.builds == ["release"]

    clone.write("Sources/main.swift", "print(2)")
    output = clone.make("run")[1]
    assert "outdated" in output and output.endswith("the debug program runs\n")

    clone.write("Sources/main.swift", "print(1)")
    assert clone.make("run")[1].endswith("the release program runs\n")

    clone.write("Package.resolved", "other versions")
    assert clone.make("run")[1].endswith("the debug program runs\n")


def test_make_install_builds_the_optimised_programs_first(clone):
    clone.write("plugins/guard.lua", "")
    clone.make("run")
    assert clone.make("install", "PREFIX=~/.local", HOME=str(clone.root))[0]
    assert run([clone.root / ".local/bin/moonraft"]).stdout == "the release program runs\n"


def test_a_failed_build_shows_its_error_and_is_not_current(clone):
    clone.make("build")
    clone.write("Sources/main.swift", "print(")
    succeeded, output = clone.make("build", BUILD_FAILS="1")
    assert not succeeded and "error: it does not compile" in output
    succeeded, output = clone.make("run", BUILD_FAILS="1")
    assert not succeeded and "program runs" not in output


@pytest.mark.parametrize("version, is_accepted", [("5.10.1", False), ("6.2.4", False), ("6.3", True), ("6.10", True)])
def test_an_old_swift_is_rejected_before_the_build(clone, version, is_accepted):
    succeeded, output = clone.make("run", SWIFT_VERSION=version)
    assert succeeded == is_accepted == bool(clone.builds), output
    assert ("Swift %s is too old" % version in output) != is_accepted


def test_missing_libraries_are_named_in_one_command_before_the_build(clone):
    clone.tool("dpkg-query", "exit 1")
    clone.tool("clang", "! grep -qE 'lmdb|lz4'")
    succeeded, output = clone.make("run")
    assert not succeeded and clone.builds == []
    assert re.search("apt-get install (libjs-dygraphs )?liblmdb-dev liblz4-dev\n", output), output


def test_libraries_from_elsewhere_need_no_root(clone):
    clone.tool("dpkg-query", "exit 1")
    clone.tool("clang", "exit 0")
    succeeded, output = clone.make("run")
    assert succeeded and "apt" not in output, output


def test_a_port_in_use_is_reported_before_the_build_unless_a_setting_moves_it(clone):
    with socket.create_server(("127.0.0.1", clone.port)):
        succeeded, output = clone.make("run")
        assert not succeeded and "already listens on localhost:%d" % clone.port in output and clone.builds == []

        used, free = ("http://127.0.0.1:%d" % port for port in (clone.port, free_port()))
        assert not clone.make("run", "ARGS=--listen-peer-urls " + used)[0]
        assert clone.make("run", "ARGS=--listen-client-urls " + free)[0]
        assert clone.make("run", ETCD_LISTEN_CLIENT_URLS=free)[0]
        assert not clone.make("run", "ARGS=--data-dir /tmp/config")[0]
    with socket.create_server(("127.0.0.1", clone.peer_port)):
        assert not clone.make("run", "ARGS=--clients.listen=" + free)[0]


def test_only_a_debug_build_says_that_it_is_slow(server):
    client = run([moonctl_binary(), "version"])
    doctor = json.loads(run([moonctl_binary(), *server.ctl_flags, "doctor", "-w", "json"], check=False).stdout)
    places = {
        "version": run([SERVER_BINARY, "version"]).stdout, "--version": run([SERVER_BINARY, "--version"]).stdout,
        "moonctl version": client.stderr, "the log": server.log_text().splitlines()[0], "doctor": " ".join(doctor["notes"]),
    }
    assert {place: NOTICE in text for place, text in places.items()} == dict.fromkeys(places, IS_DEBUG)


def test_benchmarks_refuse_only_a_debug_build():
    start = "from servers import Cluster; import shutil, sys; shutil.rmtree(Cluster(sys.argv[1], 0).folder)"
    for command in (SERVER_BINARY, "env " + SERVER_BINARY):
        done = subprocess.run([sys.executable, "-B", "-c", start, command], cwd=ROOT / "Benchmarks", capture_output=True, text=True)
        assert (done.returncode != 0, NOTICE in done.stderr) == (IS_DEBUG, IS_DEBUG), done.stderr
