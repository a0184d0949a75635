"""Fluent Bit, Tenzir and Rotel, with the configurations in deploy/collectors. The first use installs them."""

import functools
import json
import os
import re
import shlex
import signal
import socket
import subprocess
from pathlib import Path

from harness import ROOT, eventually, free_port, run

FILES = {receiver: (ROOT / "deploy/collectors" / name).read_text()
         for receiver, name in {"Fluent Bit": "fluent-bit.conf", "Tenzir": "tenzir.txt", "Rotel": "rotel.txt"}.items()}
PRINTED = "\n".join(FILES.values())
#: The receiver, its input, and the keys of the binding, which are in the comment above that input.
ROWS = [(receiver, name, re.findall("# (.*)", keys)) for receiver, text in FILES.items()
        for keys, name in re.findall(r"^((?:# \w+ = .*\n)+)(?:\[INPUT\]\n +name +|tenzir ')?(\S+)", text, re.M)]


@functools.cache
def programs():
    python = run(["env", "PIP_NO_DEPS=1", ROOT / "scripts/venv.sh", "receivers"], timeout=900).stdout.strip()
    packages, = Path(python).parent.parent.glob("lib/*/site-packages")
    return {"tenzir": packages / "tenzir/bundled/bin/tenzir", "rotel-agent": packages / "rotel/rotel-agent"}


def printed_command(name):
    return shlex.split(re.search(r"^(tenzir ')?%s .*" % name, PRINTED, re.M)[0])


def fluent_bit(name):
    """Tenzir passes the keys of the section to the Fluent Bit inside it."""
    keys = dict(line.split() for line in re.search(r"^ +name +%s\n((?: .*\n)+)" % name, PRINTED, re.M)[1].splitlines())
    return ["tenzir", 'from_fluent_bit "%s", raw=true, options=%s | write_ndjson' % (name, json.dumps(keys))]


class Collector:
    """One of ROWS, on free ports. What it has received is in the file `export`."""

    def __init__(self, directory, receiver, name, keys):
        self.directory, self.export, self.processes = directory, directory / "export.jsonl", []
        self.ports = {port: free_port() for port in ("4318", "5317", "5318", "8088", "9200", "9880")}
        self.keys = [self.with_free_ports(key) for key in keys]
        self.commands = [fluent_bit(name) if receiver == "Fluent Bit" else printed_command(name)]
        if receiver == "Rotel":
            self.commands.insert(0, printed_command("accept_otlp"))

    def with_free_ports(self, text):
        return re.sub("|".join(self.ports), lambda port: str(self.ports[port[0]]), text)

    def start(self):
        log = self.directory / "collector.log"
        for program, *arguments in self.commands:
            with open(self.export if program == "tenzir" else log, "a") as output, open(log, "a") as errors:
                process = subprocess.Popen([programs()[program], *map(self.with_free_ports, arguments)], cwd=self.directory,
                                           stdout=output, stderr=errors, start_new_session=True)
            self.processes.append(process)
            port = self.ports[re.search("|".join(self.ports), " ".join(arguments))[0]]

            def listens():
                assert process.poll() is None, log.read_text()[-3000:]
                with socket.socket() as probe:
                    return probe.connect_ex(("127.0.0.1", port)) == 0
            eventually(listens, 120, 0.2)

    def kill(self):
        while self.processes:
            process = self.processes.pop()
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
