"""Three members of any release with users and an archive, and clients that keep working while the members change."""

import itertools
import threading
from contextlib import contextmanager, suppress

import grpc
import pytest
from content import accepts
from releases import built
from sole_member import PASSWORD, SMALL_LOG, logged_in

from accounts import FLAGS, bearing, token
from cluster import Cluster
from harness import eventually, prefix_end
from member_state import equal_hashes

PREFIX = b"/load/"
#: It is long enough to be compressed.
VALUE = b"the same words again " * 40
#: Seconds, far more than an election takes.
SESSION_TTL = 60


def programs_of(number):
    """The release of a format. Skips the test if it has not been built."""
    if not built(number).moonctl.exists():
        pytest.skip("`make test-long STAGES=upgrades` builds the old releases")
    return built(number)


def cluster_of(release, directory, *flags):
    """Not started."""
    flags = [*FLAGS, *SMALL_LOG, "--backup.folder", str(directory / "archive"), *flags]
    return Cluster(directory, flags=flags, binary=release.moonraft, proxied=False)


def await_service(member):
    """Also logs the member's lasting client in again."""
    def attempt():
        assert member.alive(), member.tail()
        member.client.metadata = ()
        member.client.metadata = bearing(token(member.client, "root", PASSWORD))
        member.client.revision()
    eventually(lambda: accepts(attempt), 90, 0.2)


def leader_of(cluster):
    """Only a user may ask for the status, and a member that restarts forgets its tokens."""
    for member in cluster.serving():
        await_service(member)
    return cluster.wait_leader()


def start_with(release, *members):
    for member in members:
        member.program, member.own_flags = release.moonraft, release.flags
        member.spawn()
    for member in members:
        await_service(member)


def assert_members_agree(cluster):
    """In their keys, and in the rest of their databases. Nobody may write meanwhile."""
    for member in cluster.list():
        await_service(member)
    equal_hashes(cluster)
    eventually(lambda: len({member.client.call("Maintenance.Hash").hash for member in cluster.list()}) == 1, 20, 0.5)
    for member in cluster.list():
        assert not member.client.call("Maintenance.Alarm").alarms, member.tail()
        assert not (member.data / "member/damaged.mdb").exists(), "a repair has hidden a difference:\n" + member.tail()


class Load:
    """One client writes new keys and renews a lease, and another watches. After an error, each turns to the next member."""

    def __init__(self, cluster):
        self.members, self.stopping = cluster.list(), threading.Event()
        #: The revision of each key.
        self.acknowledged, self.watched = {}, []
        self.numbers = itertools.count()
        with logged_in(leader_of(cluster)) as root:
            self.lease = root.grant(SESSION_TTL).ID
            self.first_revision = root.put(b"/session", lease=self.lease).header.revision + 1
        self.threads = [threading.Thread(target=self._repeat, args=(work,), daemon=True) for work in (self._write, self._watch)]
        for thread in self.threads:
            thread.start()

    def _repeat(self, work):
        for member in itertools.cycle(self.members):
            with suppress(grpc.RpcError), logged_in(member) as client:
                work(client)
            if self.stopping.wait(0.05):
                return

    def _write(self, client):
        client.keep_alive(self.lease, timeout=3)
        for number in itertools.islice(self.numbers, 100):
            key = PREFIX + b"%06d" % number
            self.acknowledged[key] = client.put(key, VALUE, timeout=3).header.revision
            if self.stopping.wait(0.005):
                return

    def _watch(self, client):
        with client.watch(lazy=True, timeout=3) as stream:
            stream.create(PREFIX, prefix_end(PREFIX), start_revision=self.watched[-1][1] + 1 if self.watched else self.first_revision)
            for reply in stream.call:
                self.watched += [(event.kv.key, event.kv.mod_revision) for event in reply.events]

    def await_writes(self, count):
        goal = len(self.acknowledged) + count
        eventually(lambda: len(self.acknowledged) >= goal, 180)

    def finish(self):
        """Ends the clients, once the watcher has seen the writes so far."""
        self.await_writes(20)
        newest = max(self.acknowledged.copy().values())
        eventually(lambda: self.watched and self.watched[-1][1] >= newest, 60)
        self.stop()

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def assert_nothing_lost(self, member):
        """The member has each acknowledged write, and the watcher has seen each write up to its last one exactly once."""
        with logged_in(member) as root:
            kvs = root.prefix(PREFIX, timeout=60).kvs
            assert root.get(b"/session").lease == self.lease
            root.keep_alive(self.lease)
        stored = {kv.key: kv.mod_revision for kv in kvs if kv.value == VALUE}
        assert self.acknowledged.items() <= stored.items()
        assert self.watched == sorted(stored.items(), key=lambda pair: pair[1])[:len(self.watched)]


@contextmanager
def under_load(cluster):
    load = Load(cluster)
    try:
        yield load
    finally:
        load.stop()
