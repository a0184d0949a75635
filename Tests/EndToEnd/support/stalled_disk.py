"""A library that makes the writes of a member hang."""

import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

COMPILER = next(filter(None, map(shutil.which, ("cc", "clang"))), None)


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    built = tmp_path_factory.mktemp("library") / "stalled_disk.so"
    subprocess.run([COMPILER, "-shared", "-fPIC", "-o", built, Path(__file__).with_name("stalled_disk.c")], check=True)
    return built


@contextmanager
def fault(member, name):
    (member.directory / name).touch()
    try:
        yield
    finally:
        (member.directory / name).unlink()
