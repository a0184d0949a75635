"""Types the commands of a page's `console` blocks, and compares what they print with the page."""

import os
import re
import shlex
import subprocess

from harness import ETCDCTL_35, ROOT, Server, moonctl_binary
from plugin_files import write_printed_files


class Reader:
    """Somebody with a new member, and with the files that these pages print in a directory."""

    def __init__(self, directory, *pages):
        self.directory = directory
        for page in pages:
            write_printed_files(page, directory)

    def __enter__(self):
        self.member = Server(self.directory).start()
        return self

    def __exit__(self, *_):
        self.member.stop()

    def type(self, command):
        """The exit status of a command, and all that it prints."""
        program, *arguments = shlex.split(command)
        path, variable = {"moonctl": (moonctl_binary(), "MOONCTL_ENDPOINTS"), "etcdctl": (ETCDCTL_35, "ETCDCTL_ENDPOINTS")}[program]
        done = subprocess.run([path, *arguments], cwd=self.directory, env={**os.environ, variable: self.member.address},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120, check=False)
        return done.returncode, done.stdout

    def run(self, command):
        status, output = self.type(command)
        assert status == 0, output
        return output

    def follow(self, page, section=None):
        """Follows the page, or one of its sections. A line with only an ellipsis stands for any lines."""
        text = (ROOT / page).read_text()
        if section:
            text = text.split("# %s\n" % section)[1].split("\n## ")[0]
        transcript = "".join(re.findall(r"^```console\n(.*?)^```", text, re.MULTILINE | re.DOTALL))
        assert transcript
        for step in re.split(r"^\$ ", transcript, flags=re.MULTILINE)[1:]:
            command, *lines = step.splitlines()
            pattern = "".join(r"(.*\n)*" if line.strip() == "…" else re.escape(line) + "\n" for line in lines)
            output = self.type(command)[1]
            assert re.fullmatch(pattern, output), "%s\n%s" % (command, output)
