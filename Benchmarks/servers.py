"""Starts servers with etcd's flags and fresh data, and measures what they use."""

import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import suppress
from pathlib import Path

from calls import Connection, framed

sys.path.append(str(Path(__file__).resolve().parents[1] / "Tests/EndToEnd/support"))
from member_process import MemberProcess, refuse_debug_build  # noqa: E402

START_SECONDS = 120


def build_go(name, directory):
    """Builds Benchmarks/NAME.go with Debian's Go libraries. Returns the path of the program."""
    program = Path(directory) / name
    subprocess.run(["go", "build", "-o", program, Path(__file__).with_name(name + ".go")], check=True,
                   env={**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "CGO_ENABLED": "0"})
    return program


class Member(MemberProcess):
    """Runs a command line of the user, with the user's working directory, environment and terminal."""

    is_detached = False

    def __init__(self, cluster, port, flags=()):
        super().__init__(cluster.command[0], cluster.folder / str(port), "m%d" % port, port, port + 1, flags)
        self.directory.mkdir(exist_ok=True)
        self.prefix, self.url = cluster.command, cluster.url(port)
        self.working_directory, self.env = None, os.environ

    def command(self):
        return self.prefix + super().command()[1:]


class Cluster:
    def __init__(self, command, port, members=1, tls=False, flags=(), moonraft_flags=(), quota=16 << 30):
        refuse_debug_build(command)
        self.folder = Path(tempfile.mkdtemp(prefix="moonraft-bench-"))
        self.command = [*shlex.split(command), "--quota-backend-bytes", str(quota), *flags]
        self.is_moonraft = "moonraft" in subprocess.check_output([self.command[0], "--version"], text=True).lower()
        if self.is_moonraft:
            self.command += moonraft_flags
        self.scheme = "https" if tls else "http"
        self.ports = [port + 2 * number for number in range(members)]
        self.processes, self.token = {}, None
        if tls:
            certificate, key = self.folder / "certificate", self.folder / "key"
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
                            "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key],
                           check=True, capture_output=True)
            self.command += ["--cert-file", certificate, "--key-file", key]
        self.context = ssl.create_default_context(cafile=certificate) if tls else None

    def __enter__(self):
        try:
            for port in self.ports:
                self.start(port)
            for port in self.ports:
                self.wait(port)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for process in self.processes.values():
            process.kill()
            process.wait()
        shutil.rmtree(self.folder)

    def url(self, port=None):
        return "%s://127.0.0.1:%d" % (self.scheme, port or self.ports[0])

    def connect(self):
        return Connection(self.ports[0], self.context and ssl.create_default_context(cafile=self.folder / "certificate"))

    def start(self, port, *flags):
        member = Member(self, port, flags)
        member.initial_members = [Member(self, each) for each in self.ports]
        self.processes[port] = member.spawn().process

    def kill(self, port):
        self.processes[port].kill()
        self.processes[port].wait()
        del self.processes[port]

    def wait(self, port, **options):
        """Until the member responds to a read."""
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline and self.processes[port].poll() is None:
            try:
                return self.post("kv/range", port, key="AA==", **options)
            except OSError:
                time.sleep(0.02)
        raise SystemExit("the server did not start:\n" + Member(self, port).tail())

    def post(self, path, port=None, **body):
        request = urllib.request.Request("%s/v3/%s" % (self.url(port), path), json.dumps(body).encode())
        return json.load(urllib.request.urlopen(request, timeout=900, context=self.context))

    def page(self, path, port=None):
        return urllib.request.urlopen(self.url(port) + path, timeout=30, context=self.context).read()

    def metric(self, series, port=None):
        page = self.page("/metrics", port).decode()
        return sum(float(value) for value in re.findall(r"^%s (\S+)$" % series, page, re.MULTILINE))

    def log_in(self):
        """Turns authentication on. Further load comes from a user with one role."""
        for name in ("root", "app"):
            self.post("auth/user/add", name=name, password=name)
            self.post("auth/role/add", name=name)
            self.post("auth/user/grant", user=name, role=name)
        self.post("auth/role/grant", name="app", perm={"permType": "READWRITE", "key": "Lw==", "range_end": "MA=="})
        self.post("auth/enable")
        self.token = self.post("auth/authenticate", name="app", password="app")["token"]

    def cpu(self):
        """Microseconds of CPU time of all members. The expression is Linux's clock_getcpuclockid."""
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.processes.values()) * 1e6

    def settle(self):
        """Waits until each member uses less than 5 % of a core."""
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline:
            before = self.cpu()
            time.sleep(0.2)
            if self.cpu() - before < 10_000 * len(self.processes):
                return
        raise SystemExit("the members do not come to rest")

    def written(self):
        """Bytes that all members have passed to files and sockets."""
        return sum(int(re.search(r"wchar: (\d+)", Path("/proc/%d/io" % process.pid).read_text())[1])
                   for process in self.processes.values())

    def memory(self):
        """Anonymous memory of the first member, in bytes."""
        status = Path("/proc/%d/status" % self.processes[self.ports[0]].pid).read_text()
        return int(re.search(r"RssAnon:\s+(\d+)", status).group(1)) << 10

    def most_memory(self):
        """The anonymous memory of the largest member, in MiB. Another thread may kill a member meanwhile."""
        sizes = [0]
        for process in list(self.processes.values()):
            with suppress(FileNotFoundError, ProcessLookupError):
                sizes += map(int, re.findall(r"RssAnon:\s+(\d+)", Path("/proc/%d/status" % process.pid).read_text()))
        return max(sizes) >> 10

    def p99_of_ranges(self, message, seconds):
        """Sends 1,000 ranges per second on one connection. Returns the p99 of their durations in milliseconds."""
        (self.folder / "message").write_bytes(framed(message))
        log = self.folder / "durations"
        log.unlink(missing_ok=True)
        subprocess.run(["h2load", "--rps", "1000", "-D", "%d" % seconds, "-d", self.folder / "message", "--log-file", log,
                        "-Hcontent-type: application/grpc", self.url() + "/etcdserverpb.KV/Range"],
                       check=True, stdout=subprocess.DEVNULL)
        durations = sorted(int(line.split()[2]) for line in log.read_text().splitlines())
        return durations[len(durations) * 99 // 100] / 1000

    def load(self, method, message, connections, streams, count):
        """Sends one message `count` times with h2load, through all members unless there is only one connection."""
        def succeeded():
            series = r'grpc_server_handled_total\{grpc_code="OK",grpc_method="%s"[^}]*\}' % method
            return sum(self.metric(series, port) for port in self.ports)

        (self.folder / "message").write_bytes(framed(message))
        ports = self.ports if connections > 1 else [port for port in self.ports if self.metric("etcd_server_is_leader", port)]
        each, before = count // len(ports), succeeded()
        headers = ["content-type: application/grpc", "te: trailers"] + (["token: " + self.token] if self.token else [])
        cpu, start = self.cpu(), time.monotonic()
        clients = [subprocess.Popen(["h2load", "-n", str(each), "-c", str(connections // len(ports)), "-m", str(streams), "-d",
                                     self.folder / "message", *("-H" + header for header in headers),
                                     "%s/etcdserverpb.KV/%s" % (self.url(port), method)], stdout=subprocess.DEVNULL)
                   for port in ports]
        for client in clients:
            client.wait()
        seconds, cpu, done = time.monotonic() - start, self.cpu() - cpu, succeeded() - before
        # h2load counts rejections as successes, because their HTTP status is 200.
        if done < each * len(ports):
            raise SystemExit("only %d of %d calls succeeded" % (done, each * len(ports)))
        return {"calls per second": done / seconds, "CPU per call, µs": cpu / done}


class LimitedCluster(Cluster):
    """Limits each member to `mebibytes`, including its page cache. A limit needs root and cgroup v1; 0 means none."""

    def __init__(self, command, port, mebibytes, **options):
        super().__init__(command, port, **options)
        self.limit, self.groups = mebibytes << 20, set()

    def start(self, port, *flags):
        if not self.limit:
            return super().start(port, *flags)
        own = Path("/sys/fs/cgroup/memory" + re.search(r":memory:(.*)", Path("/proc/self/cgroup").read_text())[1])
        group = own / ("moonraft-bench-%d-%d" % (os.getpid(), port))
        group.mkdir(exist_ok=True)
        self.groups.add(group)
        (group / "memory.limit_in_bytes").write_text(str(self.limit))
        # A process begins in the cgroup of its parent.
        (group / "cgroup.procs").write_text(str(os.getpid()))
        try:
            super().start(port, *flags)
        finally:
            (own / "cgroup.procs").write_text(str(os.getpid()))

    def __exit__(self, *_):
        super().__exit__()
        for group in self.groups:
            group.rmdir()
