#!/usr/bin/env python3
"""Checks that the simulator finds the bugs of Tests/Simulator/planted-bugs.md.

It copies the sources to .build-sim-mutations/tree, plants all bugs there, and builds the simulator from this copy. Then
it runs the simulator once for each bug, two at a time. A run has found its bug if it ends with the expected failure.

    scripts/planted-bugs.py              all bugs
    scripts/planted-bugs.py NAME...      these bugs
    scripts/planted-bugs.py --check      only checks that every bug can be planted; builds nothing
"""
import collections
import concurrent.futures
import os
import pathlib
import re
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
BUILD = ROOT / ".build-sim-mutations"
COPY = BUILD / "tree"
VARIABLE = "MOONRAFT_PLANTED_BUG"
USUAL_SEEDS = 60

BUG = re.compile(r"^### (\w+)\n(.*?)(?=^##|\Z)", re.M | re.S)
EDIT = re.compile(r"^```diff\n--- (\S+)\n(.*?)^```$", re.M | re.S)
SEEDS = re.compile(r"Seeds to try:\s+(\d+)(?:,\s+only\s+`([^`]+)`)?")
EXPECTED = re.compile(r"Expected:\s+`([^`]+)`")

# Every module with bugs gets this file. The module's code calls `planted`.
SWITCH = """import Glibc

enum PlantedBug: String {
    case %s

    static let active = getenv("%s").flatMap { PlantedBug(rawValue: String(cString: $0)) }
}

func planted(_ bug: PlantedBug) -> Bool { PlantedBug.active == bug }
"""


def read_bugs():
    """For each bug its number of seeds, the text that their conditions must contain, and the pattern of the expected failure.

    Also all edits as (bug, file, lines to find, lines to put there).
    """
    seeds, edits = {}, []
    for name, text in BUG.findall((ROOT / "Tests/Simulator/planted-bugs.md").read_text()):
        number, expected = SEEDS.search(text), EXPECTED.search(text)
        if not expected:
            sys.exit("Tests/Simulator/planted-bugs.md: %s must name its expected failure" % name)
        tried = (int(number[1]), number[2]) if number else (USUAL_SEEDS, None)
        seeds[name] = (*tried, expected[1])
        for path, lines in EDIT.findall(text):
            lines = lines.splitlines(keepends=True)
            old = "".join(line[1:] for line in lines if line[0] != "+")
            new = "".join(line[1:] for line in lines if line[0] != "-")
            edits.append((name, path, old, new))
    return seeds, edits


def plant(edits):
    """The changed files with their new text. Ends the program when an edit does not fit."""
    texts, cases, misfits = {}, collections.defaultdict(set), []
    for name, path, old, new in edits:
        original = "\n" + (ROOT / path).read_text()
        # Several bugs may quote the same line. The second edit then finds it after the code of the first.
        text = "\n" + texts.get(path, original[1:])
        if original.count("\n" + old) != 1 or "\n" + old not in text:
            misfits.append("%s: these lines must occur exactly once in %s:\n%s" % (name, path, old))
            continue
        texts[path] = text.replace("\n" + old, "\n" + new, 1)[1:]
        cases["/".join(path.split("/")[:3])].add(name)
    if misfits:
        sys.exit("Tests/Simulator/planted-bugs.md no longer fits the code.\n" + "\n".join(misfits))
    for module, names in cases.items():
        texts[module + "/PlantedBug.swift"] = SWITCH % (", ".join(sorted(names)), VARIABLE)
    return texts


def copy_sources(changed):
    """Writes only files that differ, so that the next build compiles only those."""
    wanted = dict(changed)
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "Package.swift", "Sources", "Tests", "plugins"],
        cwd=ROOT, check=True, capture_output=True, text=True)
    for path in [*listed.stdout.splitlines(), "Package.resolved"]:
        if path not in wanted and (ROOT / path).is_file():
            wanted[path] = (ROOT / path).read_bytes()
    for path, content in wanted.items():
        target = COPY / path
        content = content.encode() if isinstance(content, str) else content
        if not target.is_file() or target.read_bytes() != content:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(content)
    for target in [path for path in COPY.rglob("*") if path.is_file()]:
        if str(target.relative_to(COPY)) not in wanted:
            target.unlink()


def build():
    command = [ROOT / "scripts/swift-build.sh", "--package-path", COPY, "--scratch-path", BUILD, "--configuration", "release",
               "-debug-info-format", "none", "--product", "moonraft-sim"]
    subprocess.run(command, check=True)
    return str(BUILD / "release/moonraft-sim")


def first_failure(program, name, seeds, only):
    """The first of these seeds that fails with the bug, and its message; None if all pass."""
    # Without a backtrace, a trap ends the process at once.
    run = subprocess.run(
        [program, "--seeds", "%d..%d" % (seeds[0], seeds[-1]), "--stop"] + (["--only", only] if only else []),
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
        env={VARIABLE: name, "SWIFT_BACKTRACE": "enable=no"})
    if run.returncode == 0:
        return None
    reason = re.search(r"^.*Fatal error.*$|^seed \d+ (FAILED|trapped).*$", run.stdout, re.M)
    seed = re.search(r"^seed (\d+) (?:FAILED|trapped)", run.stdout, re.M)
    return int(seed[1]) if seed else seeds[-1], reason[0] if reason else ""


def find(program, name, count, only, expected):
    """Returns whether the simulator found the bug, and prints where.

    Most bugs can violate several properties, so the search goes on after a seed that fails in another way.
    """
    start, seeds = time.monotonic(), range(1, count + 1)
    found, verdict, reason = False, "NOT FOUND in %d seeds" % count, ""
    while seeds and not found and (failure := first_failure(program, name, seeds, only)):
        seed, reason = failure
        found = bool(re.search(expected, reason))
        verdict = "seed %d" % seed if found else "ONLY OTHER FAILURES"
        seeds = range(seed + 1, count + 1)
    print("%-32s %-10s %5.1f s  %s" % (name, verdict, time.monotonic() - start, reason[:150]), flush=True)
    return found


def main(arguments):
    seeds, edits = read_bugs()
    changed = plant(edits)
    if arguments == ["--check"]:
        return 0
    unknown = [name for name in arguments if name not in seeds]
    if unknown:
        sys.exit("no planted bug is called %s" % ", ".join(unknown))
    copy_sources(changed)
    program = build()
    names = arguments or list(seeds)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        found = sum(pool.map(lambda name: find(program, name, *seeds[name]), names))
    print("%d planted bugs, %d not found" % (len(names), len(names) - found))
    return 0 if found == len(names) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
