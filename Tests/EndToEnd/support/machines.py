"""Machines with the Debian package, as directories, and the shell of an operator who reaches them with ssh and scp.

The machine 10.0.0.N has the address 127.80.0.N. Its /etc and /var are below its directory, and its `systemctl restart` runs
the command of the package's unit.
"""

import contextlib
import os
import re
import select
import shutil
import signal
import subprocess

from harness import ROOT, SERVER_BINARY, moonctl_binary, small_log

NETWORK = "127.80.0."
UNIT = dict(re.findall(r"^(\w+)=-?(.*)$", (ROOT / "deploy/systemd/moonraft.service").read_text(), re.M))

FUNCTIONS = r"""
ssh() (
    machine=$MACHINES/${1#root@}
    shift
    eval "$(sed -E "s# /(etc|var)/# $machine/\1/#g" <<<"$*")"
)
scp() { cp $(sed -E "s#root@([0-9.]+):#$MACHINES/\1#g" <<<"$*"); }
chown() { ls "${@:3}" >/dev/null; }
systemctl() {
    [ "$*" = "restart moonraft" ]
    set -a
    . "$machine%(EnvironmentFile)s"
    cd "$machine%(WorkingDirectory)s"
    # The paths stay equal on all machines.
    sed -i 's#"/var/#"/proc/self/cwd/../../#' "$machine/etc/moonraft/moonraft.toml"
    $(sed "s#/usr/bin/##; s# /etc/# $machine/etc/#" <<<"%(ExecStart)s") >>"$machine/server.log" 2>&1 &
    echo $! >"$machine/pid"
}
""" % UNIT


class Machines:
    def __init__(self, directory, count):
        self.directory, self.home = directory, directory / "home"
        for path in ("home", "usr/bin", "usr/share/moonraft"):
            (directory / path).mkdir(parents=True)
        # The server finds the bundled plugins from its own path, so a symbolic link would not do.
        shutil.copy(SERVER_BINARY, directory / "usr/bin/moonraft")
        (directory / "usr/bin/moonctl").symlink_to(moonctl_binary())
        (directory / "usr/share/moonraft/plugins").symlink_to(ROOT / "plugins")
        for number in range(1, count + 1):
            for path in ("/etc/moonraft", "/etc/default", UNIT["WorkingDirectory"], UNIT["ReadWritePaths"]):
                (self.root(number) / path.lstrip("/")).mkdir(parents=True)

    def root(self, number):
        return self.directory / (NETWORK + str(number))

    def shell(self, commands, check=True):
        """Runs the operator's commands until one fails."""
        environment = dict(small_log([]), HOME=str(self.home), MACHINES=str(self.directory),
                           PATH="%s/usr/bin:%s" % (self.directory, os.environ["PATH"]))
        done = subprocess.run(["bash", "-ec", FUNCTIONS + commands.replace("10.0.0.", NETWORK)], cwd=self.home,
                              env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
        assert not check or done.returncode == 0, commands + done.stdout + done.stderr
        return done

    def kill(self, number):
        """Returns when the member's ports are free."""
        file = self.root(number) / "pid"
        process = os.pidfd_open(int(file.read_text()))
        signal.pidfd_send_signal(process, signal.SIGKILL)
        select.select([process], [], [])
        os.close(process)
        file.unlink()

    def close(self):
        for file in self.directory.glob("*/pid"):
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(file.read_text()), signal.SIGKILL)
        (self.directory / "usr/bin/moonraft").unlink()
