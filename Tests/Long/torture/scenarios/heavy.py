"""Heavy clients from public reports about etcd. They use one member with little memory, and the probes run beside them."""

import os
from concurrent.futures import ThreadPoolExecutor

import grpc

import h2raw
from harness import Client, compare, free_port, prefix_end, put_op, range_op, txn_op
from scenarios import scenario
from trial import MIB, PATIENCE, WORK
from wire import M, METHODS

ITEMS = dict(key=b"items/", range_end=prefix_end(b"items/"))


def start_small(trial, memory="256MiB"):
    """Returns the member, and a client that does not share its connection with the probes."""
    member, = trial.start(size=1, own_flags=["--limits.memory", memory, "--transport.event-loops", "4"])
    return member, trial.connect(member)


def load(client, count, size=0):
    for first in range(0, count, 100):
        client.txn(success=[put_op(b"items/%d" % number, os.urandom(size)) for number in range(first, first + 100)])


def watch(trial, client, **fields):
    """Returns a stream with one established watcher. Only `receive` reads it."""
    stream = trial.enter_context(client.watch(lazy=True, timeout=PATIENCE))
    stream.create(**fields)
    assert next(stream.call).created
    return stream


def receive(stream, count):
    """Waits for this many events. Returns the error, or None."""
    try:
        for response in stream.call:
            if response.canceled:
                return "cancelled: " + response.cancel_reason
            count -= len(response.events)
            if count <= 0:
                return None
        return "the stream has ended"
    except grpc.RpcError as error:
        return error.details()


@scenario()
def parallel_writes(trial):
    """etcd issues 11923 and 15402. The last values are just below the limit of a request."""
    _, client = start_small(trial)
    with trial.probing(10):
        for count, size in ((3000, 10), (300, 100_000), (40, 3 * MIB // 2 - 1000)):
            value = os.urandom(size)
            trial.call_at_once([client], "KV.Put", [dict(key=b"items/%d" % number, value=value) for number in range(count)])


@scenario()
def parallel_reads(trial):
    """A call for each record (Vitess), and agents that list at the same time (Cilium)."""
    member, client = start_small(trial)
    load(client, 2000, size=200)
    client.put(b"schema", os.urandom(200_000))
    with trial.probing(10):
        trial.call_at_once([client], "KV.Range", [dict(key=b"items/%d" % number) for number in range(5000)])
        trial.call_at_once([client], "KV.Range", [dict(key=b"schema")] * 300)
        trial.call_at_once([trial.connect(member) for _ in range(60)], "KV.Range", [ITEMS])


@scenario()
def many_watchers(trial):
    """One client watches each of its keys (jetcd), and 700 watchers want the previous value of one key (etcd issue 17529)."""
    member, client = start_small(trial)
    keys = [b"items/%d" % number for number in range(30_000)] + [b"shared"] * 700
    # Python's gRPC is too slow for so many messages.
    connection = trial.enter_context(h2raw.Connection(member.address, initial_window=1 << 30))
    stream = connection.open(METHODS["Watch.Watch"].path)

    def count_responses(count):
        for response in map(M.WatchResponse.FromString, connection.take_messages(stream, count, PATIENCE)):
            trial.count("cancelled: " + response.cancel_reason if response.canceled else None)

    with trial.probing(10):
        # This client ignores flow control, so it sends a small part of a window at a time.
        for first in range(0, len(keys), 100):
            requests = [M.WatchRequest(create_request=dict(key=key, prev_kv=True)) for key in keys[first:first + 100]]
            connection.data(stream, b"".join(h2raw.message(request.SerializeToString()) for request in requests))
            count_responses(len(requests))
        for _ in range(2):
            trial.call(client, "KV.Put", key=b"shared", value=os.urandom(10_000))
            count_responses(700)


@scenario()
def large_delete_with_watchers(trial):
    member, client = start_small(trial)
    load(client, 2000, size=10_000)
    streams = [watch(trial, trial.connect(member), prev_kv=True, **ITEMS) for _ in range(3)]
    with trial.probing(10), ThreadPoolExecutor() as readers:
        trial.at(1)
        trial.call(client, "KV.DeleteRange", **ITEMS)
        for error in readers.map(lambda stream: receive(stream, 2000), streams):
            trial.count(error)


@scenario()
def frozen_watcher(trial):
    """etcd issue 18109. The other clients have the same address."""
    member, client = start_small(trial)
    network, port = trial.cluster.network, free_port()
    network.command(do="listen", name="clients", port=port, target=member.client_port)
    frozen = trial.enter_context(Client("127.0.0.1:%d" % port))
    for _ in range(24):
        watch(trial, frozen, key=b"state")
    network.command(do="link", source="clients", target="", hold=True)
    siblings = [trial.connect(member) for _ in range(4)]
    with trial.probing(12):
        for second in range(8):
            trial.at(second)
            trial.call(client, "KV.Put", key=b"state", value=os.urandom(MIB))
            trial.call_at_once(siblings, "KV.Range", [dict(key=b"state")])
        assert frozen.future("KV.Range", 1, key=b"any").exception()


@scenario()
def many_lock_waiters(trial):
    """etcd issue 10756."""
    _, client = start_small(trial)
    leases = [client.grant(2 * PATIENCE).ID for _ in range(300)]

    def take_turn(lease):
        if lock := trial.call(client, "Lock.Lock", name=b"mutex", lease=lease):
            # The first holder lets all others queue.
            trial.at(3)
            trial.call(client, "Lock.Unlock", key=lock.key)

    with trial.probing(10), ThreadPoolExecutor(len(leases)) as waiters:
        list(waiters.map(take_turn, leases))


def costly_writes(trial, keys, mebibytes):
    """One write returns many keys, and another many bytes."""
    _, client = start_small(trial)
    load(client, keys)
    client.put_all((b"large/%d" % number, os.urandom(MIB)) for number in range(mebibytes))
    unchanged = compare(ITEMS["key"], "MOD", "LESS", client.revision(), ITEMS["range_end"])
    with trial.probing(10):
        trial.call(client, "KV.Txn", compare=[unchanged], success=[put_op(b"marker")])
        trial.call(client, "KV.Txn", success=[txn_op(success=[range_op(**ITEMS)])])
        trial.call(client, "KV.Txn", success=[put_op(b"marker"), range_op(**ITEMS)])
        trial.call(client, "KV.DeleteRange", key=b"large/", range_end=prefix_end(b"large/"), prev_kv=True)


@scenario()
def costly_writes_within_the_limits(trial):
    costly_writes(trial, keys=38_000, mebibytes=15)


@scenario(exception={WORK: 50})
def costly_writes_beyond_the_limits(trial):
    costly_writes(trial, keys=46_000, mebibytes=17)


def long_keys(trial, mebibytes):
    """With this memory, the key index takes long keys up to 48 MiB."""
    _, client = start_small(trial, memory="128MiB")
    with trial.probing(10):
        for _ in range(mebibytes):
            trial.call(client, "KV.Txn", success=[put_op(b"long/" + os.urandom(MIB // 64)) for _ in range(64)])


@scenario()
def long_keys_within_the_index(trial):
    long_keys(trial, mebibytes=42)


@scenario(exception={WORK: 75})
def long_keys_beyond_the_index(trial):
    long_keys(trial, mebibytes=54)
