"""Clients that keep working during a round trip, and remember what the store has told them."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc

from harness import compare, prefix_end, put_op, range_op
from round_trip import LEASE_SECONDS
from waiting import until

#: Between the requests of a client, and before it repeats one.
PAUSE_SECONDS = 0.05


class Stopped(Exception):
    """The test has ended while a client was waiting for the store."""


class Threads:
    """Runs functions beside the test. The end of the `with` block raises their first failure."""

    def __init__(self):
        self.stopping, self.pool, self.futures = threading.Event(), ThreadPoolExecutor(32), []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for future in self.futures:
            if not isinstance(future.exception(), Stopped):
                future.result()

    def start(self, function, *arguments):
        self.futures.append(self.pool.submit(function, *arguments))

    def rounds(self, pause=PAUSE_SECONDS):
        """Counts until the block ends."""
        return itertools.takewhile(lambda _: not self.stopping.wait(pause), itertools.count())

    def assert_running(self):
        """Unlike a failed assertion, a RuntimeError also ends `until`."""
        for future in self.futures:
            if future.done():
                raise RuntimeError("a client has ended") from future.exception()
        return True


class Load(Threads):
    """A writer, a watcher, leases that expire, a lock that changes hands, and a lock that is held all the time."""

    def __init__(self, trip):
        super().__init__()
        self.trip = trip
        #: The key and the revision of each acknowledged put, and of each event.
        self.acknowledged, self.events = [], []
        self.holders, self.acquisitions = {}, []
        self.longest_pause = 0

    def __enter__(self):
        for function in (self.write, self.watch, self.abandon_leases):
            self.start(self.connected, function)
        for name in ("a", "b", "c"):
            self.start(self.connected, self.contend, b"/locks/busy", name, 3)
        for name in ("a", "b"):
            self.start(self.connected, self.contend, b"/locks/held", name, None)
        return self

    def connected(self, function, *arguments):
        with self.trip.security.connect(self.trip.address) as client:
            function(client, *arguments)

    def insist(self, client, call):
        """Repeats a call until it succeeds. The tokens of one cluster are not valid in the other."""
        needs_login = not client.metadata
        while not self.stopping.is_set():
            try:
                if needs_login:
                    self.trip.security.log_in(client)
                return call()
            except grpc.RpcError as error:
                if error.code().name in ("NOT_FOUND", "OUT_OF_RANGE"):
                    raise
                needs_login = True
                time.sleep(PAUSE_SECONDS)
        raise Stopped

    def write(self, client):
        for number in self.rounds():
            key, begin = b"/load/%06d" % number, time.monotonic()
            self.acknowledged.append((key, self.insist(client, lambda: client.put(key, key, timeout=2)).header.revision))
            self.longest_pause = max(self.longest_pause, time.monotonic() - begin)

    def watch(self, client):
        """Resumes after the last event, and never lists."""
        while self.insist(client, lambda: client.range(b"/load/", timeout=2)):
            with client.watch(lazy=True, timeout=None) as stream:
                # The notifications wake this thread when the writer has ended.
                stream.create(b"/load/", prefix_end(b"/load/"), progress_notify=True,
                              start_revision=self.events[-1][1] + 1 if self.events else 1)
                try:
                    for response in stream.call:
                        assert not response.compact_revision, response
                        self.events += [(event.kv.key, event.kv.mod_revision) for event in response.events]
                        if response.canceled or self.stopping.is_set():
                            break
                except grpc.RpcError:
                    time.sleep(PAUSE_SECONDS)

    def abandon_leases(self, client):
        """So some lease is always about to expire, as those of Kubernetes' events are."""
        for number in self.rounds(0.5):
            lease = self.insist(client, lambda: client.grant(LEASE_SECONDS)).ID
            self.insist(client, lambda: client.put(b"/abandoned/%d" % number, lease=lease))

    def contend(self, client, lock, name, renewals):
        """Takes the lock with a new lease, renews that so many times (None: for ever), and revokes it."""
        def renew():
            assert self.insist(client, lambda: client.keep_alive(lease, timeout=2))[0].TTL > 0, (lock, name, "lost its lease")

        def acquire():
            response = client.txn([compare(lock, "CREATE", "EQUAL", 0)], [put_op(lock, lease=lease), range_op(lock)],
                                  [range_op(lock)], timeout=2)
            return response.responses[-1].response_range.kvs[0].lease == lease

        def release():
            try:
                self.insist(client, lambda: client.revoke(lease))
            except grpc.RpcError as error:
                # An earlier attempt has succeeded, and its response was lost.
                assert error.code().name == "NOT_FOUND"

        for _ in self.rounds():
            lease = self.insist(client, lambda: client.grant(LEASE_SECONDS)).ID
            while not self.insist(client, acquire):
                time.sleep(0.3)
                renew()
            assert self.holders.setdefault(lock, name) == name, (lock, "has two holders")
            self.acquisitions.append(lock)
            for _ in itertools.islice(self.rounds(0.3), renewals):
                renew()
            del self.holders[lock]
            release()

    def wait_for_progress(self):
        writes, locks = len(self.acknowledged), len(self.acquisitions)
        until(lambda: self.assert_running() and len(self.acknowledged) > writes + 20 and len(self.acquisitions) > locks + 1)

    def check(self):
        self.wait_for_progress()
        acknowledged = list(self.acknowledged)
        with self.trip.etcd.client() as client:
            stored = {pair.key: pair for pair in client.prefix(b"/load/").kvs}
        until(lambda: self.assert_running() and self.events[-1][1] >= max(pair.mod_revision for pair in stored.values()))
        events = list(self.events)

        revisions = [revision for _, revision in events]
        assert revisions == sorted(set(revisions))
        assert set(acknowledged) - set(events) == set()
        # An attempt whose response was lost can be applied after the acknowledged one.
        newest = dict(events)
        assert [key for key, _ in acknowledged if key not in stored or stored[key].mod_revision != newest[key]] == []
        assert self.acquisitions.count(b"/locks/held") == 1
        print("%d puts, the slowest in %.1f s; %d locks" % (len(acknowledged), self.longest_pause, len(self.acquisitions)))
