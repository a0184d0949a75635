"""Small disks for the data directories of members: each is a tmpfs in a mount namespace of its own."""

import subprocess
from pathlib import Path

import pytest

from harness import NOT_APPLICABLE

MIB = 1 << 20


class Volume:
    """A small disk for the data directory of a member. It outlives the member's processes."""

    def __init__(self, member, megabytes):
        member.data.mkdir(exist_ok=True)
        mount = 'mount -t tmpfs -o size=%dm,mode=700 none "$0" && echo mounted && exec cat' % megabytes
        self.holder = subprocess.Popen(["unshare", "--mount", "sh", "-c", mount, member.data],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not self.holder.stdout.readline():
            self.close()
            pytest.skip(NOT_APPLICABLE + "a small file system needs the permission to mount")
        self.path = Path("/proc/%d/root%s" % (self.holder.pid, member.data))
        usual = member.command
        member.command = lambda: ["nsenter", "--mount", "--wd=.", "--target", str(self.holder.pid), *usual()]

    def fill(self):
        with open(self.path / "neighbour", "ab", buffering=0) as file, pytest.raises(OSError, match="No space"):
            while True:
                file.write(bytes(MIB))

    def free(self):
        (self.path / "neighbour").unlink()

    def close(self):
        self.holder.communicate()


@pytest.fixture
def mount():
    volumes = []

    def add(member, megabytes):
        volumes.append(Volume(member, megabytes))
        return volumes[-1]

    yield add
    for volume in volumes:
        volume.close()
