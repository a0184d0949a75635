"""The tours of the README and the quickstart as they are printed, on other ports and in another directory."""

import os
import re
import subprocess
from pathlib import Path

from harness import ROOT, SERVER_BINARY, eventually, free_port, moonctl_binary, run

#: A page and the heading of its tour. scripts/test-package.sh names them too.
README = ("README.md", "Your first policy")
QUICKSTART = ("docs/getting-started/quickstart.md", "Script the cluster")


def section(page, heading):
    return (ROOT / page).read_text().split("\n## %s\n" % heading)[1].split("\n## ")[0]


def blocks(text, language):
    return re.findall(r"^```%s\n(.*?)^```" % language, text, re.DOTALL | re.MULTILINE)


class Tour:
    """Runs what `make cluster` runs after its build, or else the members of `config`, which must use the same ports."""

    def __init__(self, directory, tour=QUICKSTART, config=None):
        self.config = config or (ROOT / "config/cluster.toml").read_text()
        self.directory = Path(directory)
        self.ports = {port: str(free_port()) for port in ("12379", "12380", "22379", "22380", "32379", "32380")}
        self.text = self.moved(section(*tour))
        self.blocks = blocks(self.text, "sh")
        self.address = "127.0.0.1:" + self.ports["12379"]

    def moved(self, text):
        return re.sub(r"\b[123]23(79|80)\b", lambda port: self.ports[port[0]], text)

    @property
    def console(self):
        return re.search(r"<(http://.*?)>", self.text)[1]

    def link_programs(self):
        (self.directory / "bin").mkdir()
        for name, program in (("moonctl", moonctl_binary()), ("moonraft", SERVER_BINARY)):
            (self.directory / "bin" / name).symlink_to(program)

    def __enter__(self):
        self.link_programs()
        config = self.directory / "cluster.toml"
        config.write_text(self.moved(self.config))
        settings = {"CONFIG": str(config), "DATA": str(self.directory / "data"), "SERVER": str(SERVER_BINARY)}
        self.output = self.directory / "cluster.out"
        with self.output.open("w") as output:
            self.process = subprocess.Popen([ROOT / "scripts/cluster.sh"], env={**os.environ, **settings}, stdout=output,
                                            start_new_session=True)
        try:
            eventually(lambda: self.ctl("endpoint", "health", "--cluster", check=False).returncode == 0, 40)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(30)

    def member_processes(self):
        return [int(number) for number in re.findall(r"process (\d+)$", self.output.read_text(), re.MULTILINE)]

    def ctl(self, *arguments, **options):
        return run([moonctl_binary(), "--endpoints", self.address, *arguments], timeout=60, **options)

    def follow(self):
        """Types both blocks, and checks that each command prints what its comment says."""
        plugin, commands = self.blocks
        assert self.type(plugin) == ""
        lines = commands.splitlines()
        outputs = self.type("\n".join(line + "\necho ---" for line in lines)).split("---\n")
        assert len(outputs) == len(lines) + 1
        for line, output in zip(lines, outputs):
            comment = line.partition("  # ")[2]
            assert comment.removeprefix("fails: ") in output and ("Error" in output) == comment.startswith("fails: "), (line, output)

    def type(self, commands):
        """Runs commands in one shell, and returns all that they print."""
        return subprocess.run(["bash", "-c", commands], cwd=self.directory, env={**os.environ, "MOONCTL_ENDPOINTS": self.address},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120).stdout
