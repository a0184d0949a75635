"""Flips random bits in the database of one of three members, one bit at a time.

The member is the leader or a follower, stopped or running. After each flip, clients read everything from it, compare
values and watch the history. A response may be an error, but never wrong. The member must then become healthy again. The
only help that it gets is a restart if its process ends, as from any service manager.
"""

import collections
import random
import time
import urllib.error
import urllib.request

import grpc

from cluster import Cluster
from harness import compare, eventually, put_op

KEYS = 400
#: A flip in a part that no client reads is found by the scrub. It would otherwise take ten seconds.
FLAGS = ["--corrupt-check-time", "300ms"]
HEALING_SECONDS = 30


def fetch(member, path):
    try:
        with urllib.request.urlopen(member.url + path, timeout=5) as response:
            return response.read().decode()
    except OSError:
        return None


def metric(member, name):
    """None while the member does not respond."""
    for line in (fetch(member, "/metrics") or "").splitlines():
        if line.startswith(name + " "):
            return float(line.split()[1])
    return None


class BitRot:
    def __init__(self, cluster, seed):
        self.cluster, self.random = cluster, random.Random(seed)
        self.values, self.history, self.violations = {}, [], []
        self.outcomes = collections.Counter()

    def value(self):
        return self.random.randbytes(self.random.choice([10, 100, 100, 300] * 20 + [6000]))

    def fill(self):
        client = self.cluster.wait_leader().client
        client.call("Auth.UserAdd", name="alice", password="secret")
        self.leases = sorted(client.grant(100_000).ID for _ in range(20))
        for number in [*range(KEYS), *self.random.sample(range(KEYS), KEYS // 4)]:
            key, value = b"/key/%d" % number, self.value()
            self.wrote(key, value, client.put(key, value).header.revision)

    def wrote(self, key, value, revision):
        self.values[key] = value
        self.history.append((key, value, revision))

    def flip(self, member):
        with open(member.data / "member/db/data.mdb", "r+b") as file:
            place = self.random.randrange(file.seek(0, 2))
            file.seek(place)
            byte = file.read(1)[0]
            file.seek(place)
            file.write(bytes([byte ^ 1 << self.random.randrange(8)]))
        return place

    # ------------------------------------------------------------------------------------------------------ clients

    def expect(self, what, found, expected):
        if found != expected:
            self.violations.append("%s: %s" % (self.trial, what))

    def read_values(self, member):
        found = {pair.key: pair.value for pair in member.client.prefix(b"/key/").kvs}
        self.expect("a range has wrong values", found, self.values)

    def read_history(self, member):
        with member.client.watch() as stream:
            stream.create(b"/key/", b"/key0", start_revision=1)
            events = []
            while len(events) < len(self.history):
                try:
                    events += [(e.kv.key, e.kv.value, e.kv.mod_revision) for e in stream.next(10).events]
                except AssertionError:
                    if stream.error is None:
                        self.violations.append("%s: a watch stays open without its events" % self.trial)
                    break
        self.expect("a watch has wrong events", events, self.history[:len(events)])

    def read_state(self, member):
        self.expect("wrong users", list(member.client.call("Auth.UserList").users), ["alice"])
        self.expect("wrong leases", sorted(member.client.leases()), self.leases)

    def compare_values(self, victim):
        """Every member applies this, so a healthy one can say what happened."""
        healthy = self.random.choice([member for member in self.cluster.list() if member is not victim])
        keys = self.random.sample(sorted(self.values), 100)
        compares = [compare(key, "VALUE", "EQUAL", self.values[key]) for key in keys]
        response = healthy.client.txn(compares, [put_op(b"/compared")])
        self.expect("a comparison of right values failed", response.succeeded, True)

    def use(self, member):
        steps = [self.read_values, self.read_history, self.read_state, self.compare_values]
        for step in self.random.sample(steps, len(steps)):
            try:
                step(member)
            except grpc.RpcError:
                pass

    # ------------------------------------------------------------------------------------------------------ one flip

    def heal(self, member):
        """Waits until the member is ready and has verified its whole file. Returns how often it had to be restarted."""
        restarts, scrubs = 0, None
        deadline = time.monotonic() + HEALING_SECONDS
        while time.monotonic() < deadline:
            if member.crashed:
                member.reap(1)
                member.spawn()
                restarts, scrubs = restarts + 1, None
            count = metric(member, "moonraft_database_scrubs_total") if fetch(member, "/readyz") else None
            if count is None or scrubs is None:
                scrubs = count
            elif count >= scrubs + 2 and fetch(member, "/readyz"):
                return restarts
            time.sleep(0.05)
        return None

    def run_one(self, number):
        """Returns whether the member is healthy afterwards."""
        leader = self.cluster.wait_leader()
        is_leader, is_stopped = number % 2 == 0, number % 4 >= 2
        member = leader if is_leader else self.random.choice(self.cluster.followers())
        repairs = member.log_text().count("repair finished")
        if is_stopped:
            member.terminate()
        place = self.flip(member)
        self.trial = "flip %d, byte %d of the %s %s %s" % (
            number, place, "stopped" if is_stopped else "running", "leader" if is_leader else "follower", member.name)
        if is_stopped:
            member.spawn()
            eventually(lambda: fetch(member, "/livez") or member.crashed, HEALING_SECONDS)
        self.use(member)
        restarts = self.heal(member)
        if restarts is None:
            self.outcomes["needed an operator"] += 1
            print("%s: not healthy\n%s" % (self.trial, member.tail()), flush=True)
            return False
        repaired = member.log_text().count("repair finished") > repairs
        self.outcomes["restarted" if restarts else "repaired" if repaired else "in unused space"] += 1
        eventually(lambda: member.status(), HEALING_SECONDS)
        self.read_values(member)
        self.read_history(member)
        return True


def flip_bits(directory, seed, count):
    """Returns the violations, and the number of flips by outcome."""
    violations, outcomes, number = [], collections.Counter(), 0
    while number < count:
        # A member that needs an operator ends its cluster, and the next flips get a new one.
        with Cluster("%s/from-%d" % (directory, number), flags=FLAGS) as cluster:
            rot = BitRot(cluster.start(), seed + number)
            rot.fill()
            is_healthy = True
            while is_healthy and number < count:
                is_healthy = rot.run_one(number)
                number += 1
        violations += rot.violations
        outcomes += rot.outcomes
    if outcomes["needed an operator"] > count // 20:
        violations.append("%d of %d flips needed an operator" % (outcomes["needed an operator"], count))
    return violations, outcomes
