"""The driver's side of slowsync.c, which delays the syncs of etcd and of Moonraft alike."""

import mmap
import struct

from faultfs import compiled


class Control:
    """The syncs of one member."""

    def __init__(self, path):
        path.write_bytes(bytes(mmap.PAGESIZE))
        with open(path, "r+b") as file:
            self.memory = mmap.mmap(file.fileno(), mmap.PAGESIZE)
        program = compiled("slowsync.c", "slowsync")
        assert program, "slow disks need a C compiler"
        #: The words before the member's command.
        self.launcher = [str(program), str(path)]

    def delay(self, seconds):
        struct.pack_into("i", self.memory, 0, int(seconds * 1000))

    @property
    def delayed(self):
        """How many syncs had to wait."""
        return struct.unpack_from("i", self.memory, 4)[0]
