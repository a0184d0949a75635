#!/usr/bin/env python3
"""Runs the long tests stage by stage, and records the commit and the result of each in .build-long-runs/record.tsv.

A stage that fails does not end the run, because nobody waits for it. release.sh refuses a version until all have passed.
"""

import argparse
import csv
import re
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RECORD = ROOT / ".build-long-runs/record.tsv"
COLUMNS = ["stage", "version", "commit", "result", "seconds"]

#: The stages of `make test-long`. scripts/test.sh defines them.
LONG = ["unit", "costs", "threads", "short-soak", "availability", "simulation", "examples", "dependent-package", "library",
        "library-on-etcd", "planted-bugs", "model", "upgrades", "slow-end-to-end", "debug-end-to-end"]
COMMANDS = {
    **{stage: ["scripts/test.sh", "--long", stage] for stage in LONG},
    **{stage: ["make", "test-" + stage] for stage in ("kubernetes", "clients", "parity", "programs")},
    "fuzz": ["make", "fuzz"],
    "soak": ["make", "soak", "SECONDS=1800"],
}


def git(*arguments):
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=True).stdout.strip()


def current_commit():
    """The stages themselves write some documents, so those do not make the tree dirty."""
    changes = git("status", "--porcelain", "--", ".", ":!*.md")
    return git("rev-parse", "--short=12", "HEAD") + ("-dirty" if changes else "")


def current_version():
    header = (ROOT / "Sources/System/CSupport/include/csupport.h").read_text()
    return re.search(r'#define MOONRAFT_VERSION "(.*)"', header)[1]


def read_record():
    """The latest row of each stage that has run on this version."""
    rows = csv.DictReader(RECORD.read_text().splitlines() if RECORD.exists() else [], delimiter="\t")
    return {row["stage"]: row for row in rows if row["version"] == current_version()}


def record(row):
    rows = {**read_record(), row["stage"]: row}
    RECORD.parent.mkdir(exist_ok=True)
    with RECORD.open("w") as file:
        writer = csv.DictWriter(file, COLUMNS, delimiter="\t", lineterminator="\n")
        writer.writeheader()
        writer.writerows(rows.values())


def run(stage):
    row = {"stage": stage, "version": current_version(), "commit": current_commit(), "result": "interrupted", "seconds": 0}
    # An earlier success must not outlive a run that hangs.
    record(row)
    began = time.monotonic()
    status = subprocess.run(COMMANDS[stage], cwd=ROOT).returncode
    record({**row, "result": "failed" if status else "passed", "seconds": round(time.monotonic() - began)})


def is_done(stage):
    row = read_record().get(stage)
    return row is not None and row["result"] == "passed" and not row["commit"].endswith("-dirty")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stages", nargs="*", help="of " + ", ".join(COMMANDS))
    parser.add_argument("--candidate", action="store_true",
                        help="run all stages of a release, except those that have passed on a commit of this version")
    parser.add_argument("--remaining", action="store_true", help="only print the stages that --candidate would run")
    options = parser.parse_args()
    if options.remaining:
        print(*(stage for stage in COMMANDS if not is_done(stage)))
        return 0
    for stage in set(options.stages) - set(COMMANDS):
        parser.error("there is no stage %s; there are %s" % (stage, ", ".join(COMMANDS)))

    stages = options.stages or (list(COMMANDS) if options.candidate else LONG)
    for stage in stages:
        if not (options.candidate and is_done(stage)):
            run(stage)
    rows = [read_record()[stage] for stage in stages]
    for row in rows:
        print("{stage:18} {commit:18} {result:7} {seconds:>6} s".format(**row))
    return 0 if all(row["result"] == "passed" for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
