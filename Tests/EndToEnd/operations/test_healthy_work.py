"""`moonctl doctor` finds nothing while a healthy cluster does mixed work and is restarted one member at a time.

HEALTHY_SECONDS sets the duration. The machine must be otherwise idle, because a slow disk or a starved member is a true finding.
"""

import collections
import itertools
import json
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from accounts import BOTH, add_user
from harness import exists, moonctl_binary, put_op, run
from production import Production

SECONDS = int(os.environ.get("HEALTHY_SECONDS", 90))
ROUNDS_OF_RESTARTS = max(1, SECONDS // 600)
#: How long a member stays away: for a new setting, for a new package, and for a reboot.
DOWNTIMES = [0, 3, 20]

pytestmark = [pytest.mark.moonraft, pytest.mark.long, pytest.mark.timeout(SECONDS + 300)]


def some_key():
    return b"/app/items/%d" % random.randrange(500)


def write(client):
    client.put(some_key(), os.urandom(random.choice([20, 200, 2000])))
    key = some_key()
    client.txn([exists(key)], [put_op(key, b"changed")])
    client.delete(some_key())


def read(client):
    client.get(some_key())
    client.prefix(b"/app/items/", limit=50, serializable=True)


def register(client):
    lease = client.call("Lease.LeaseGrant", TTL=10).ID
    client.put(b"/app/services/%x" % lease, lease=lease)
    client.keep_alive(lease)
    if random.random() < 0.8:    # the others expire
        client.revoke(lease)


def lock(client):
    lease = client.call("Lease.LeaseGrant", TTL=5).ID
    client.call("Lock.Lock", name=b"/app/lock", lease=lease, timeout=30)
    client.revoke(lease)


class Work:
    def __init__(self, cluster):
        self.cluster, self.began, self.done = cluster, time.monotonic(), threading.Event()
        self.counts, self.findings = collections.Counter(), []

    def watch(self, client):
        with client.watch(timeout=SECONDS + 300) as stream:
            stream.create(b"/app/", b"/app0")
            self.done.wait(5)

    def repeat(self, step, pause):
        """After an error, it logs in on the next member, as a client library does."""
        for member in itertools.cycle(random.sample(self.cluster.members, 3)):
            try:
                with member.client("app") as client:
                    while not self.done.wait(pause):
                        step(client)
                        self.counts[step.__name__] += 1
            except grpc.RpcError:
                self.counts["failovers"] += 1
            if self.done.wait(0.2):
                return

    def ask_doctor(self):
        while not self.done.wait(1):
            members = random.sample(self.cluster.members, 3)
            flags = ["--endpoints", ",".join(member.url for member in members), *members[0].ctl_flags[2:]]
            result = run([moonctl_binary(), *flags, "doctor", "-w", "json"], check=False, timeout=90)
            self.counts["diagnoses"] += 1
            if result.returncode not in (0, 1):
                self.findings.append(self.log(result.stderr))
                continue
            for finding in json.loads(result.stdout)["findings"]:
                self.findings.append(self.log("{check} {members}: {text}".format(**finding)))

    def restart_members(self):
        members = self.cluster.members * ROUNDS_OF_RESTARTS
        downtimes = [downtime for _ in range(ROUNDS_OF_RESTARTS) for downtime in random.sample(DOWNTIMES, 3)]
        for number, (member, downtime) in enumerate(zip(members, downtimes)):
            self.wait_until((number // 3 + 0.3) * SECONDS / ROUNDS_OF_RESTARTS)
            self.log("%s stops for %d s" % (member.name, downtime))
            assert member.terminate(30) == 0
            time.sleep(downtime)
            member.spawn().wait_ready()
            self.counts["restarts"] += 1
            time.sleep(2)
        self.wait_until(SECONDS)

    def wait_until(self, second):
        time.sleep(max(0, self.began + second - time.monotonic()))

    def log(self, text):
        line = "%6.1f s  %s" % (time.monotonic() - self.began, text)
        print(line, flush=True)
        return line


def test_healthy_work_with_rolling_restarts_has_no_finding(tmp_path):
    flags = ["--backup.folder", str(tmp_path / "archive"), "--backup.interval=5m", "--auto-compaction-retention=5m"]
    with Production(tmp_path, flags) as cluster, ThreadPoolExecutor(8) as pool:
        with cluster.start().members[0].client() as root:
            add_user(root, "app", (BOTH, b"/app/", b"/app0"))
        work = Work(cluster)
        steps = {write: 0.05, read: 0.02, register: 0.5, lock: 0.5, work.watch: 0}
        tasks = [pool.submit(work.repeat, *each) for each in steps.items()] + [pool.submit(work.ask_doctor)]
        try:
            work.restart_members()
        finally:
            work.done.set()
        for task in tasks:
            task.result()
    work.log(dict(work.counts))
    assert not work.findings, "\n".join(work.findings)
    assert all(work.counts[name] >= SECONDS / 10 for name in ["diagnoses", *(step.__name__ for step in steps)]), work.counts
