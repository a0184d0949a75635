"""A cluster to which moonctl pushes sets of plugins."""

import json

import pytest

from cluster import Cluster
from clusters import FLAGS, endpoints
from harness import moonctl_binary, run
from plugin_files import Plugins

LIMIT = """return { admit_validate = function(req)
  for _, op in req:ops() do if #(op.key or "") > %d then return false, "too long" end end
end }"""


class Shared:
    """A cluster, and a directory from which plugins are pushed to it."""

    def __init__(self, cluster, directory):
        self.cluster = cluster
        self.plugins = Plugins(directory)

    def ctl(self, *arguments, via=None, check=True, timeout=60):
        where = "--endpoints=" + via.address if via else endpoints(self.cluster)
        return run([moonctl_binary(), where, "plugin", *arguments], check=check, timeout=timeout)

    def push(self, name, hook, lua, *flags, manifest=""):
        directory = self.plugins.write(name, [hook], lua, manifest)
        return self.ctl("push", str(directory), *flags)

    def bindings(self, text):
        """Writes a file with these bindings; returns the flag that names it."""
        file = self.plugins.folder.parent / "bindings.toml"
        file.write_text(text)
        return "--bindings=%s" % file

    def refusal(self, *arguments):
        """What a command prints that must fail."""
        done = self.ctl(*arguments, check=False)
        assert done.returncode == 1, done.stdout
        return done.stderr

    def put_in_force(self, name, hook, lua):
        self.push(name, hook, lua)
        return self.ctl("activate")

    def list(self, via=None):
        return json.loads(self.ctl("list", "-w", "json", via=via).stdout)


#: For a test of the commands, in which more members would only repeat the work of the first.
ONE_MEMBER = pytest.mark.parametrize("shared", [1], indirect=True, ids=["one member"])


@pytest.fixture
def shared(request, tmp_path):
    with Cluster(tmp_path, getattr(request, "param", 3), FLAGS, token="sets") as made:
        yield Shared(made.start(), tmp_path / "pushed")
