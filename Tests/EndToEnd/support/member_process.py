"""The process of one member. The end-to-end tests, the torture tests and the benchmarks all start their members here.

This module needs only the standard library, because some benchmarks run without the tests' virtual environment.
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
from pathlib import Path


def refuse_debug_build(command):
    """Ends a benchmark whose command line starts a debug build, also behind a wrapper such as valgrind."""
    programs = [word for word in shlex.split(str(command)) if shutil.which(word)]
    if subprocess.run([Path(__file__).resolve().parents[3] / "scripts/refuse-debug-build.sh", *programs]).returncode:
        raise SystemExit(1)


def send_signal(process, number):
    """After SIGSTOP, waits until the whole process has stopped. Until then its threads can still respond to requests."""
    os.kill(process.pid, number)
    if number == signal.SIGSTOP:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


class MemberProcess:
    """Runs Moonraft or etcd with etcd's flags. Each start uses the current attributes, and appends to the same log."""

    #: Whether the process has a session of its own, in which Ctrl-C does not reach it.
    is_detached = True
    peer_scheme = "http"

    def __init__(self, program, directory, name, client_port, peer_port, flags=()):
        self.program, self.name, self.flags = program, name, list(flags)
        self.directory = Path(directory)
        self.working_directory = self.directory
        self.data, self.log_path = self.directory / "data", self.directory / "server.log"
        self.client_port, self.peer_port = client_port, peer_port
        self.address = "127.0.0.1:%d" % client_port
        self.url = "http://" + self.address
        #: The values of the bootstrap flags.
        self.initial_members, self.state, self.cluster_token = [self], "new", "e2e"
        self.env = {key: value for key, value in os.environ.items() if not key.startswith(("ETCD_", "MOONRAFT_"))}
        self.process = None

    @property
    def peer_url(self):
        return "%s://127.0.0.1:%d" % (self.peer_scheme, self.peer_port)

    @property
    def listen_peer_url(self):
        return self.peer_url

    @property
    def initial_cluster(self):
        return ",".join("%s=%s" % (member.name, member.peer_url) for member in self.initial_members)

    def command(self):
        """If a flag is repeated, the last value wins. So `flags` can override all others."""
        return [
            str(self.program), "--name", self.name, "--data-dir", str(self.data),
            "--listen-client-urls", self.url, "--advertise-client-urls", self.url,
            "--listen-peer-urls", self.listen_peer_url, "--initial-advertise-peer-urls", self.peer_url,
            "--initial-cluster", self.initial_cluster, "--initial-cluster-state", self.state,
            "--initial-cluster-token", self.cluster_token, *self.extra_flags(), *self.flags]

    def extra_flags(self):
        """The flags that a subclass adds."""
        return []

    def environment(self):
        return self.env

    def launch(self, output):
        """Returns a new process, which the caller must end."""
        return subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
                                env=self.environment(), cwd=self.working_directory, start_new_session=self.is_detached)

    def spawn(self):
        """Starts the member without waiting for it."""
        with open(self.log_path, "ab") as self.log:
            self.process = self.launch(self.log)
        return self

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def signal(self, number):
        if self.alive():
            send_signal(self.process, number)

    def reap(self, timeout):
        """Waits for the end of the process. Returns the exit status, or None if there is no process."""
        return self.process and self.process.wait(timeout)

    def kill(self):
        """Sends SIGKILL, and waits until the process is gone."""
        self.signal(signal.SIGKILL)
        self.reap(None)

    def terminate(self, timeout=20):
        """Sends SIGTERM. Returns the exit status."""
        self.signal(signal.SIGTERM)
        return self.reap(timeout)

    def anonymous_bytes(self):
        """The resident memory without mapped files."""
        match = re.search(r"RssAnon:\s+(\d+)", Path("/proc/%d/status" % self.process.pid).read_text())
        return int(match[1]) << 10 if match else 0

    def log_text(self):
        return self.log_path.read_text(errors="replace")

    def tail(self, lines=25):
        return "\n".join(self.log_text().splitlines()[-lines:])
