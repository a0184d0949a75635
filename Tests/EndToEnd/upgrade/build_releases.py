"""Builds the programs of the old releases from the history of this repository. Those that are there already stay."""

import shutil
import subprocess
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "support"))

from releases import BUILT, COMMITS, built

from harness import ROOT

#: All commits are built in this clone, so that the packages which they share are compiled once.
CLONE = BUILT / "clone"
#: A quick debug build. The script that makes ours asks for traits, which older packages lack.
COMPILER_FLAGS = ["-use-ld=lld", "-index-ignore-system-modules", "-whole-module-optimization", "-num-threads", "2",
                  "-disable-batch-mode", "-no-emit-module-separately-wmo"]
FLAGS = ["-debug-info-format", "none", "-Xcc", "-O2", *(word for flag in COMPILER_FLAGS for word in ("-Xswiftc", flag))]


def build(release, commit):
    if not CLONE.exists():
        subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, CLONE], check=True)
    subprocess.run(["git", "checkout", "--quiet", "--force", commit], cwd=CLONE, check=True)
    shutil.copytree(CLONE / "plugins", release.plugins, dirs_exist_ok=True)
    release.moonraft.parent.mkdir(exist_ok=True)
    for program in (release.moonraft, release.moonctl):
        subprocess.run(["swift", "build", *FLAGS, "--product", program.name], cwd=CLONE, check=True)
        shutil.move(CLONE / ".build/debug" / program.name, program)


if __name__ == "__main__":
    for number in sorted(COMMITS, reverse=True):
        if not built(number).moonctl.exists():
            print("Building format %d from commit %s" % (number, COMMITS[number]), flush=True)
            build(built(number), COMMITS[number])
