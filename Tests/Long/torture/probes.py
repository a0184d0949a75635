"""Small calls on a fixed schedule. No probe waits for an earlier one, so a member that hangs fails many of them."""

import itertools
import threading
import time
from dataclasses import dataclass

import grpc

from harness import eventually, prefix_end
from wire import M, METHODS

KINDS = PUT, GET, SERIALIZABLE, RENEWAL, WATCH = "put", "get", "serializable", "renewal", "watch"
#: Seconds between two rounds. In each round, every member gets one probe of each kind.
INTERVAL = 0.25
PREFIX = b"probe/"
#: The errors that are worse than no response.
STALE, LOST, EXPIRED = WRONG = "served a stale read", "did not return an acknowledged write at the end", "lost a lease"


@dataclass
class Call:
    kind: str
    #: Seconds since the first round.
    begun: float
    address: str
    #: None after a success.
    error: str | None


def error_of(future):
    return "%s: %s" % (future.code().name, future.details()[:100]) if future.exception() else None


class Watcher(threading.Thread):
    """Notes when the first event of each round arrives from one member. It resumes after an error, as etcd's client does."""

    def __init__(self, client):
        super().__init__(daemon=True)
        self.client = client
        self.arrivals = {}
        self.next_revision = 0
        self.has_tried, self.stopping = threading.Event(), threading.Event()

    def run(self):
        while not self.stopping.is_set():
            try:
                self.follow()
            except grpc.RpcError:
                self.has_tried.set()
            self.stopping.wait(INTERVAL)

    def follow(self):
        with self.client.watch(lazy=True, timeout=None) as stream:
            stream.create(PREFIX, prefix_end(PREFIX), start_revision=self.next_revision)
            for response in stream.call:
                self.has_tried.set()
                if response.canceled:
                    self.next_revision = max(self.next_revision, response.compact_revision)
                    return
                for event in response.events:
                    self.arrivals.setdefault(int(event.kv.value), time.monotonic())
                    self.next_revision = event.kv.mod_revision + 1


class Probes(threading.Thread):
    """Probes the members of these clients from `start` to `finish`. Without a lease there are no renewals."""

    def __init__(self, clients, lease, deadline):
        super().__init__(daemon=True)
        self.clients, self.lease, self.deadline = clients, lease, deadline
        self.watchers = [Watcher(client) for client in clients]
        self.stopping = threading.Event()
        self.origin = None
        #: When each round was sent.
        self.rounds = []
        #: For each probe: its kind, its time, its client, the key that must exist after a success, and its future.
        self.sent = []
        self.last_acknowledged = None

    def start(self):
        for watcher in self.watchers:
            watcher.start()
            watcher.has_tried.wait(self.deadline)
        self.origin = time.monotonic()
        super().start()

    def run(self):
        for number in itertools.count():
            if self.stopping.wait(self.origin + number * INTERVAL - time.monotonic()):
                return
            self.rounds.append(time.monotonic())
            for client in self.clients:
                self.send(client, number)

    def send(self, client, number):
        def note(kind, future, expected=None):
            self.sent.append((kind, number * INTERVAL, client, expected, future))

        def acknowledge(future):
            if not future.exception():
                self.last_acknowledged = key

        key, known = PREFIX + b"%04d/%s" % (number, client.address.encode()), self.last_acknowledged
        put = client.future("KV.Put", self.deadline, key=key, value=b"%d" % number)
        put.add_done_callback(acknowledge)
        note(PUT, put, key)
        note(GET, client.future("KV.Range", self.deadline, key=known or key), known)
        note(SERIALIZABLE, client.future("KV.Range", self.deadline, key=known or key, serializable=True))
        if self.lease:
            # On the wire, a stream with one message is a unary call. This way it needs no thread.
            renew = client.channel.unary_unary(
                METHODS["Lease.LeaseKeepAlive"].path, response_deserializer=M.LeaseKeepAliveResponse.FromString)
            request = M.LeaseKeepAliveRequest(ID=self.lease).SerializeToString()
            note(RENEWAL, renew.future(request, self.deadline, client.metadata))

    def stop(self):
        assert self.is_alive(), "the probes have ended early"
        self.stopping.set()
        self.join()

    def finish(self):
        """Waits for the last probes, and checks the responses. Returns a `Call` for each probe."""
        last = len(self.rounds) - 1
        while time.monotonic() < self.rounds[last] + self.deadline and not all(last in w.arrivals for w in self.watchers):
            time.sleep(0.05)
        for watcher in self.watchers:
            watcher.stopping.set()
        return [*self.responses(), *self.deliveries()]

    def responses(self):
        acknowledged = {key for kind, _, _, key, future in self.sent if kind == PUT and not future.exception()}
        lost = acknowledged - self.stored_keys() if acknowledged else set()
        for kind, begun, client, key, future in self.sent:
            error = error_of(future)
            if not error:
                if kind == PUT and key in lost:
                    error = LOST
                elif kind == GET and key and not future.result().kvs:
                    error = STALE
                elif kind == RENEWAL and future.result().TTL <= 0:
                    error = EXPIRED
            yield Call(kind, begun, client.address, error)

    def deliveries(self):
        for watcher in self.watchers:
            for number, sent in enumerate(self.rounds):
                is_in_time = number in watcher.arrivals and watcher.arrivals[number] <= sent + self.deadline
                yield Call(WATCH, number * INTERVAL, watcher.client.address, None if is_in_time else "no event in time")

    def stored_keys(self):
        """The keys that all responding members have; none if no member serves a linearizable read."""
        def lists():
            reads = [client.future("KV.Range", 3, key=PREFIX, range_end=prefix_end(PREFIX)) for client in self.clients]
            return [{pair.key for pair in read.result().kvs} for read in reads if not read.exception()]
        try:
            return set.intersection(*eventually(lists, 15, INTERVAL))
        except AssertionError:
            return set()
