"""One scenario against one server: its cluster, its clock, and the steps that several scenarios share."""

import subprocess
import time
import urllib.request
from contextlib import ExitStack, contextmanager

import grpc

import slowsync
from cluster import SETTLE, Cluster
from harness import IS_ETCD, Client, eventually
from probes import Call, Probes, error_of

MIB = 1 << 20
#: The kind of the calls that a scenario makes itself, as an operator or a heavy client.
WORK = "work"
#: Seconds for such a call. It may be slow, but it must not fail.
PATIENCE = 60
#: Seconds. The lease of the probes outlasts every scenario, so an outage does not fail the renewals after it.
LEASE_TTL = 600


class Trial(ExitStack):
    def __init__(self, directory, volume_mib=None):
        super().__init__()
        self.directory, self.volume_mib = directory, volume_mib
        self.cluster = self.lease = self.origin = None
        self.calls = []

    def prepare(self, *flags, size=3, own_flags=(), slow_disks=False, **options):
        """Returns the members of a new cluster without starting them. Only Moonraft gets `own_flags`."""
        self.cluster = self.enter_context(Cluster(self.directory, size, [*flags, *([] if IS_ETCD else own_flags)], **options))
        for member in self.cluster.list():
            if slow_disks:
                member.syncs = slowsync.Control(member.directory / "slowsync")
            if self.volume_mib:
                self.mount_volume(member)
        return self.cluster.list()

    def mount_volume(self, member):
        """The volume disappears with the mount namespace of this process."""
        volume = member.directory / "volume"
        volume.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700,size=%dm" % self.volume_mib, "none", volume], check=True)
        member.data = volume / "data"
        # Other tests have small segments, but here their real size matters.
        member.env["MOONRAFT_STORAGE_WAL_SEGMENT_SIZE"] = "64MiB"

    def start(self, *flags, **options):
        """Starts a cluster. Returns its members, the leader first."""
        members = self.prepare(*flags, **options)
        self.cluster.start()
        wait_until_serving(*members)
        leader = self.cluster.wait_leader()
        self.grant_lease(leader.client)
        return sorted(members, key=lambda member: member is not leader)

    def grant_lease(self, client):
        self.lease = client.grant(LEASE_TTL).ID

    def connect(self, member):
        """A client with a connection of its own."""
        return self.enter_context(Client(member.address))

    @contextmanager
    def probing(self, seconds, clients=None, deadline=2):
        """Probes all members, or those of `clients`, for these seconds and at least until the block ends."""
        probes = Probes(clients or [member.client for member in self.cluster.list()], self.lease, deadline)
        probes.start()
        self.origin = probes.origin
        try:
            yield
            self.at(seconds)
        finally:
            probes.stop()
        self.calls += probes.finish()

    def at(self, second):
        """Waits for this second of the probes."""
        time.sleep(max(0, self.origin + second - time.monotonic()))

    def count(self, error):
        """Counts one piece of work. The error is None for a success."""
        self.calls.append(Call(WORK, time.monotonic() - self.origin, "", error))

    def call(self, client, method, **fields):
        """Makes a call that counts as work. Returns its response, or None if it fails."""
        future = client.future(method, PATIENCE, **fields)
        self.count(error_of(future))
        return None if future.exception() else future.result()

    def call_at_once(self, clients, method, requests):
        """Each client sends all requests in parallel. They count as work."""
        for future in [client.future(method, PATIENCE, **fields) for fields in requests for client in clients]:
            self.count(error_of(future))

    @contextmanager
    def expecting_election(self, witness):
        term = witness.status().raftTerm
        yield
        assert eventually(witness.status, SETTLE).raftTerm > term, "the fault has caused no election"

    @contextmanager
    def expecting_hand_overs(self, count):
        """Only Moonraft ranks its members."""
        before = self.cluster.wait_leader().status().raftTerm
        yield
        terms = self.cluster.wait_leader().status().raftTerm - before
        assert IS_ETCD or terms == count, "%d new terms instead of %d" % (terms, count)

    def connections(self, some, others):
        """How many connections these two groups have had so far."""
        dialled = self.cluster.network.command(do="stats")["dialled"]
        return sum(dialled.get("%s>%s" % ends, 0)
                   for one in some for other in others for ends in ((one.name, other.name), (other.name, one.name)))


def succeeds(call, *arguments, **fields):
    try:
        call(*arguments, **fields)
        return True
    except grpc.RpcError:
        return False


def serves(member):
    """Asks with a read, because a write can decide which of two lineages continues."""
    return succeeds(member.client.range, b"any", timeout=1)


def wait_until_serving(*members):
    eventually(lambda: all(map(serves, members)), SETTLE, 0.1)


def metric(member, name):
    """The sum of the series with this name."""
    with urllib.request.urlopen(member.url + "/metrics", timeout=PATIENCE) as page:
        lines = page.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{")))
