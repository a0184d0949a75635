"""Runs curl."""

import subprocess


def curl(*arguments):
    """(exit status, output, errors)."""
    done = subprocess.run(["curl", "-sS", "--max-time", "10", *arguments], capture_output=True, text=True)
    return done.returncode, done.stdout, done.stderr
