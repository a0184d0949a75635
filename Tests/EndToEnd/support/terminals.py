"""A terminal for programs that draw on one: a pseudo-terminal whose size can change, and the text that arrived there."""

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time

#: What a program sends to take a screen of its own, and to give it back.
ENTER, LEAVE = "\x1b[?1049h", "\x1b[?1049l"


class Terminal:
    """Runs a command as a person would, with all three streams on the terminal."""

    def __init__(self, command, columns=100, rows=30, env=None):
        self.master, self.slave = pty.openpty()
        self.resize(columns, rows)
        self.before = termios.tcgetattr(self.slave)
        self.text = ""
        self.process = subprocess.Popen(
            [str(c) for c in command], stdin=self.slave, stdout=self.slave, stderr=self.slave, start_new_session=True,
            env=dict(os.environ, TERM="xterm", **(env or {})))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        os.close(self.master)
        os.close(self.slave)

    def resize(self, columns, rows):
        fcntl.ioctl(self.slave, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def read(self, seconds=0.05):
        """Takes in what arrives within this time."""
        end = time.monotonic() + seconds
        while True:
            ready, _, _ = select.select([self.master], [], [], max(0, end - time.monotonic()))
            if not ready:
                return self.text
            self.text += os.read(self.master, 65536).decode(errors="replace")

    def wait_for(self, pattern, timeout=10):
        """Waits until the pattern is in the text that has arrived."""
        end = time.monotonic() + timeout
        while not re.search(pattern, self.read()):
            assert time.monotonic() < end, "no %r in %r" % (pattern, self.text[-3000:])
        return re.search(pattern, self.text)

    def type(self, keys):
        os.write(self.master, keys.encode())

    def finish(self, timeout=10):
        """Waits for the end; the exit status, negative for a signal."""
        end = time.monotonic() + timeout
        while self.process.poll() is None:
            assert time.monotonic() < end, "still runs: %r" % self.text[-1000:]
            self.read()
        self.read()
        return self.process.returncode

    def is_restored(self):
        """Whether the settings are those from before, and the old screen is back."""
        return termios.tcgetattr(self.slave) == self.before and self.text.rfind(LEAVE) > self.text.rfind(ENTER)
