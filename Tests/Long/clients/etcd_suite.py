#!/usr/bin/env python3
"""Runs etcd's own end-to-end tests, unchanged, with Moonraft under the name `etcd` and with etcd's `etcdctl`.

    etcd_suite.py [PATTERN]     the tests whose names match; the server is $MOONRAFT_BIN or bin/moonraft

The tests come from Debian's package of etcd's sources. They use fixed ports, so each runs in a network namespace of its own.
The run fails if a test fails that DIFFERENCES does not list, or if a listed one passes.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
GOPATH = Path("/usr/share/gocode")
SOURCES = GOPATH / "src/go.etcd.io/etcd"
MAX_SECONDS = 60
WORKERS = 4

#: These need etcd's API version 2, or programs of etcd other than the server and etcdctl.
NOT_APPLICABLE = r"V2|TestCtlV3Migrate|TestReleaseUpgrade|TestGateway|TestGrpcproxy"
#: The tests that fail, as patterns, with the reason.
DIFFERENCES = {
    "TestV3Metrics(Secure|Insecure)|TestV3CurlCipherSuitesValid": "they expect the version 3.4.23 in a metric",
    "TestCtlV3Alarm": "its values compress too well to fill the quota, and it expects /health without the reason that etcd 3.5 added",
    "TestEtcdCorruptHash": "it edits the member's database as a file of bbolt",
    "TestEtcdExampleConfig": "Debian's package lacks the file that it reads",
    "TestEtcdUnixPeers": "members connect by TCP only",
    "TestEtcdPeer(CN|Name)Auth": "a new cluster waits for all its initial members, unless cluster.founding-wait is set",
    "TestV3Curl_MaxStreams_ReachLimit_.*": "clients of the JSON gateway do not share one connection's limit of streams",
}


def build(directory):
    subprocess.run([ROOT / "scripts/install-deps.sh", "golang-go", "golang-etcd-server-dev", "etcd-client", "curl", "iproute2"], check=True)
    (directory / "etcd").symlink_to(Path(os.environ.get("MOONRAFT_BIN", ROOT / "bin/moonraft")).resolve())
    (directory / "etcdctl").symlink_to(shutil.which("etcdctl", path="/usr/bin"))
    subprocess.run(["go", "test", "-c", "-vet=off", "-o", directory / "tests", "."], cwd=SOURCES / "tests/e2e", check=True,
                   env={**os.environ, "GO111MODULE": "off", "GOFLAGS": "", "GOPATH": str(GOPATH)})


def run(directory, name):
    """The namespace of processes ends the servers that a failed test leaves behind."""
    with tempfile.TemporaryDirectory() as work:
        # Some tests write into their working directory, and look for files two levels above it.
        (Path(work) / "tests/e2e").mkdir(parents=True)
        (Path(work) / "integration").symlink_to(SOURCES / "integration")
        return subprocess.run(
            ["unshare", "--map-root-user", "--net", "--pid", "--fork", "sh", "-c", 'ip link set lo up && "$@"', "-", directory / "tests",
             "-test.v", "-test.run", "^%s$" % name, "-test.timeout", "%ds" % MAX_SECONDS, "-bin-dir", directory],
            cwd=Path(work) / "tests/e2e", env={"PATH": os.environ["PATH"], "TMPDIR": work}, text=True, errors="replace",
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def main():
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(WORKERS) as pool:
        directory = Path(directory)
        build(directory)
        listed = subprocess.run([directory / "tests", "-test.list", "".join(sys.argv[1:2]) or "."], capture_output=True, text=True, check=True)
        names = [name for name in listed.stdout.split() if not re.search(NOT_APPLICABLE, name)]
        counts = dict.fromkeys(("passed", "skipped themselves", "differ as expected", "are wrong"), 0)
        for name, result in zip(names, pool.map(lambda name: run(directory, name), names)):
            is_listed = any(re.fullmatch(pattern, name) for pattern in DIFFERENCES)
            if is_listed != bool(result.returncode):
                print("%s %s:\n%s" % (name, "passes, but is listed" if is_listed else "fails", result.stdout[:1500]), flush=True)
                counts["are wrong"] += 1
            else:
                counts["differ as expected" if is_listed else "skipped themselves" if "--- SKIP" in result.stdout else "passed"] += 1
    print("%d tests: %s" % (len(names), ", ".join("%d %s" % (count, outcome) for outcome, count in counts.items())))
    return 1 if counts["are wrong"] or not names else 0


if __name__ == "__main__":
    sys.exit(main())
