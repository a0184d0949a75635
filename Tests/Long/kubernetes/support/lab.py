"""Machines that consist of namespaces and cgroups, on a network of their own.

Machine 0 is the switch and the name server, at 10.77.0.1. Machine N is nodeN at 10.77.0.1N, and its pods are in
10.78.N.0/24. All state is in files, so a later process can use or stop a lab that an earlier one has started.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from waiting import wait_until

SUPPORT = Path(__file__).resolve().parent
ROOT = SUPPORT.parents[3]
WORK = ROOT / ".build-kubernetes"
MACHINES = WORK / "machines"
NAMESPACES = ["--net", "--mount", "--uts", "--pid", "--ipc", "--cgroup"]
CONTROLLERS = ["cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "systemd"]
ENVIRONMENT = {
    "PATH": ":".join(map(str, [
        SUPPORT / "machine/commands", ROOT / ".build-image/bin", WORK / "tools/bin", WORK / "debian/usr/bin",
        "/usr/sbin", "/usr/bin", "/sbin", "/bin"])),
    "HOME": "/var/home",
    "KUBECONFIG": "/etc/kubernetes/admin.conf",
    "LAB_WORK": str(WORK),
    "PYTHONDONTWRITEBYTECODE": "1",
}


def kernel_settings():
    """The settings of the whole kernel that a kubelet wants to write."""
    names = ["kernel/panic", "kernel/panic_on_oops", "vm/overcommit_memory"]
    return {name: Path("/proc/sys", name).read_text() for name in names}


class Lab:
    def machine(self, number):
        return Machine(number)

    @contextlib.contextmanager
    def lock(self):
        with open(WORK / "lock", "w") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise SystemExit("another test run is using the lab") from None
            yield

    def up(self):
        """Replaces any earlier lab with one that has only the switch."""
        self.down()
        shutil.rmtree(MACHINES, ignore_errors=True)
        switch = self.machine(0)
        switch.boot()
        switch.shell(f"""
            ip link add switch type bridge
            ip address add {switch.address}/24 dev switch
            ip link set switch up""")
        switch.start_daemon("names", sys.executable, SUPPORT / "name_server.py", switch.address,
                            self.machine(1).address, self.machine(1).directory / "etc/kubernetes/pki")

    def add_node(self, number):
        """Boots a machine with containerd, and with a kubelet that waits for kubeadm."""
        switch, node = self.machine(0), self.machine(number)
        node.boot()
        subprocess.run(["ip", "link", "add", node.name, "netns", str(switch.pid), "type", "veth",
                        "peer", "name", "eth0", "netns", str(node.pid)], env=ENVIRONMENT, check=True)
        switch.shell(f"""
            ip link set {node.name} master switch up
            ip route add {node.pod_network} via {node.address}""")
        node.shell(f"""
            ip address add {node.address}/24 dev eth0
            ip link set eth0 up
            ip route add default via {switch.address}""")
        node.start_daemon("containerd", SUPPORT / "machine/containerd.sh", node.pod_network)
        node.start_daemon("kubelet", SUPPORT / "machine/kubelet.sh")
        wait_until("containerd answers", lambda: node.run("ctr", "version"))
        return node

    def down(self):
        for directory in MACHINES.glob("node*"):
            self.machine(int(directory.name.removeprefix("node"))).power_off()


class Machine:
    def __init__(self, number):
        self.name = f"node{number}"
        self.address = f"10.77.0.1{number or ''}"
        self.pod_network = f"10.78.{number}.0/24"
        self.directory = MACHINES / self.name
        self._cgroups = Cgroups(self.directory / "cgroups")

    # ---- commands and files ----

    def run(self, *command, input=None, check=True, timeout=600):
        """Returns the output of a command. With check=False, a failed command returns its errors too."""
        result = subprocess.run(self.inside(command), env=ENVIRONMENT, input=input or "", capture_output=True,
                                text=True, timeout=timeout)
        if result.returncode == 0:
            return result.stdout
        output = result.stdout + result.stderr
        assert not check, f"{self.name}: `{' '.join(map(str, command))}` ended with {result.returncode}:\n{output}"
        return output

    def shell(self, script, **options):
        return self.run("bash", "-euo", "pipefail", "-c", script, **options)

    def start(self, *command, **options):
        """Returns the Popen of a command. Signals do not reach the command, so close its input to stop it."""
        return subprocess.Popen(self.inside(command), env=ENVIRONMENT, **options)

    def start_daemon(self, name, *command):
        self.run("bash", "-c", f'setsid --fork "$@" </dev/null >/var/log/{name}.log 2>&1', name, *command)

    def path(self, path):
        return Path(f"/proc/{self.pid}/root{path}")

    def load(self, image):
        self.run("ctr", "--namespace", "k8s.io", "images", "import", image.archive)
        if image.name != image.name_in_archive:
            self.run("ctr", "--namespace", "k8s.io", "images", "tag", "--force", image.name_in_archive, image.name)

    def inside(self, command):
        enter = ["nsenter", f"--target={self.pid}", *NAMESPACES, "env", f"--chdir={ROOT}"]
        return self._cgroups.inside([*enter, *command])

    # ---- power ----

    @property
    def is_running(self):
        return bool(self._cgroups.processes())

    @property
    def pid(self):
        """The id of the machine's first process, as seen from outside."""
        assert self.is_running, f"{self.name} does not run"
        return int((self.directory / "pid").read_text())

    def boot(self):
        self.directory.mkdir(parents=True)
        self._cgroups.create(f"moonraft-lab-{self.name}")
        command = ["unshare", *NAMESPACES, "--fork", "--mount-proc",
                   SUPPORT / "machine/boot.sh", self.name, self.directory, *CONTROLLERS]
        unshare = subprocess.Popen(self._cgroups.inside(command), env=ENVIRONMENT, start_new_session=True, text=True,
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        with unshare.stdout as output:
            line = output.readline()
        assert line == "booted\n", f"{self.name} did not boot: {line}"
        first = subprocess.check_output(["pgrep", "--parent", str(unshare.pid)])
        (self.directory / "pid").write_bytes(first)

    def power_off(self):
        """Ends all processes. The mounts and network devices end with their namespaces."""
        def is_off():
            for pid in self._cgroups.processes():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return self._cgroups.remove()
        wait_until(f"{self.name} is off", is_off, interval=0.1)


class Cgroups:
    """One cgroup for each controller, below those of the process that creates them. A file lists their paths."""

    def __init__(self, file):
        self.file = file

    @property
    def paths(self):
        return [Path(line) for line in self.file.read_text().splitlines()] if self.file.exists() else []

    def create(self, name):
        paths = []
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, parent = line.split(":", 2)
            controllers = controllers.removeprefix("name=")
            if set(controllers.split(",")) & set(CONTROLLERS):
                paths.append(Path(f"/sys/fs/cgroup/{controllers}{parent}", name))
        self.file.write_text("".join(f"{path}\n" for path in paths))
        for path in paths:
            path.mkdir(exist_ok=True)
            # A new cpuset is empty, and accepts no process.
            for setting in ["cpuset.cpus", "cpuset.mems"]:
                if (path / setting).exists():
                    (path / setting).write_text((path.parent / setting).read_text())

    def inside(self, command):
        enter = 'while read -r path; do echo $$ >"$path/cgroup.procs"; done <"$0"; exec "$@"'
        return ["sh", "-ec", enter, str(self.file), *map(str, command)]

    def processes(self):
        """The processes of the machine itself. Those of its pods end with its first process."""
        lists = [path / "cgroup.procs" for path in self.paths]
        return {int(pid) for file in lists if file.exists() for pid in file.read_text().split()}

    def remove(self):
        """Returns false while a process is left."""
        try:
            for path in self.paths:
                for directory, _, _ in os.walk(path, topdown=False):
                    os.rmdir(directory)
        except OSError:
            return False
        self.file.unlink(missing_ok=True)
        return True


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["down"]:
            with Lab().lock():
                Lab().down()
        case ["in", number, *command]:
            sys.exit(Machine(int(number)).start(*command).wait())
        case _:
            sys.exit("usage: lab.py down | in NUMBER COMMAND...")
