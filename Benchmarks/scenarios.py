"""The loads. Each gets a function that makes a cluster and a duration in seconds, and returns statistics by name."""

import contextlib
import hashlib
import select
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from calls import field, get, put, update, watch

ROOT = Path(__file__).resolve().parent.parent
KEY, VALUE = b"/k", b"x" * 256
MILLION = 1_000_000


def saturate(cluster, method, message, connections, streams, seconds):
    warm = cluster.load(method, message, connections, streams, 200 * connections * min(streams, 10))
    return cluster.load(method, message, connections, streams, int(warm["calls per second"] * seconds))


def calls(method, connections, streams, **options):
    def run(make, seconds):
        with make(**options) as cluster:
            if options.get("tls"):
                cluster.log_in()
            cluster.load("Put", put(KEY, VALUE), 1, 1, 1)
            message = put(KEY, VALUE) if method == "Put" else get(KEY)
            return saturate(cluster, method, message, connections, streams, seconds)
    return run


def stored_range(keys):
    """Reads this many keys from the database file. After a restart, no record is in memory."""
    def run(make, seconds):
        with make() as cluster:
            port = cluster.ports[0]
            for number in range(keys):
                cluster.load("Put", put(KEY + b"%03d" % number, VALUE), 1, 1, 1)
            cluster.processes[port].terminate()
            cluster.processes[port].wait()
            cluster.start(port)
            cluster.wait(port)
            message = get(KEY + b"000") if keys == 1 else get(KEY) + field(2, KEY + b"999")
            return saturate(cluster, "Range", message, 10, 10, seconds)
    return run


@contextlib.contextmanager
def watch_streams(cluster, count):
    """Opens streams on ten connections. Yields them, and discards their events."""
    connections = [cluster.connect() for _ in range(10)]
    by_socket, stop = {connection.socket: connection for connection in connections}, threading.Event()
    streams = [(connections[number % 10], connections[number % 10].start("Watch/Watch", ends=False)) for number in range(count)]

    def discard():
        while not stop.is_set():
            for ready in select.select(list(by_socket), [], [], 0.1)[0]:
                by_socket[ready].receive()

    with ThreadPoolExecutor() as pool:
        reader = pool.submit(discard)
        try:
            yield streams
        finally:
            stop.set()
            reader.result()


def wait_for(cluster, series, value, port=None, seconds=60):
    deadline = time.monotonic() + seconds
    while cluster.metric(series, port) < value:
        if time.monotonic() > deadline:
            raise SystemExit("%s does not reach %d" % (series, value))
        time.sleep(0.1)


def paced(cluster, messages, method="KV/Put", rate=1000):
    """Calls at a steady rate, one at a time. Returns the p99 of their durations in milliseconds."""
    connection, start, durations = cluster.connect(), time.monotonic(), []
    for number, message in enumerate(messages):
        time.sleep(max(0, start + number / rate - time.monotonic()))
        begun = time.monotonic()
        connection.call(method, message)
        durations.append(time.monotonic() - begun)
    return sorted(durations)[len(durations) * 99 // 100] * 1000


def kubernetes(make, seconds):
    """A transaction that compares a revision and puts 2 KiB, with 100 watchers on its prefix."""
    key, count = b"/registry/pods/default/web", int(5000 * seconds)
    with make() as cluster, watch_streams(cluster, 100) as streams:
        cluster.load("Put", put(key, VALUE), 1, 1, 1)
        for connection, stream in streams:
            connection.send(stream, [watch(b"/registry/pods/")])
        wait_for(cluster, "etcd_debugging_mvcc_watcher_total", 100)
        cpu = cluster.cpu()
        cluster.load("Txn", update(key, b"x" * 2048), 10, 1, count)
        wait_for(cluster, "etcd_debugging_mvcc_events_total", count * 100)
        return {"CPU per write, µs": (cluster.cpu() - cpu) / count}


def watches(make, seconds):
    """10,000 watchers on 1,000 streams, and 1,000 writes per second. Each write reaches 100 watchers."""
    count = int(1000 * seconds)
    with make() as cluster, watch_streams(cluster, 1000) as streams:
        wait_for(cluster, "etcd_debugging_mvcc_watch_stream_total", 1000)
        memory = cluster.memory()
        for number, (connection, stream) in enumerate(streams):
            connection.send(stream, [watch(b"/services/%02d/" % ((number // 10 + 10 * each) % 100)) for each in range(10)])
        wait_for(cluster, "etcd_debugging_mvcc_watcher_total", 10_000)
        memory, cpu = cluster.memory() - memory, cluster.cpu()
        paced(cluster, (put(b"/services/%02d/a" % (number % 100), VALUE) for number in range(count)))
        wait_for(cluster, "etcd_debugging_mvcc_events_total", count * 100)
        return {"CPU per event, µs": (cluster.cpu() - cpu) / count / 100, "bytes per idle watcher": memory / 10_000}


def handshakes(*priority):
    """1,000 new TLS connections per second, beside a client that reads. Needs Go.

    The program that connects stands for other machines. At idle priority it takes no processor from the others."""
    def run(make, seconds):
        with make(tls=True) as cluster:
            program = cluster.folder / "handshakes"
            subprocess.run(["go", "build", "-o", program, ROOT / "Benchmarks/handshakes.go"], check=True)
            time.sleep(2)
            rest, cpu, length = cluster.p99_of_ranges(get(KEY), seconds), cluster.cpu(), int(seconds) + 1
            with subprocess.Popen([*priority, program, "127.0.0.1:%d" % cluster.ports[0], "1000", str(length)],
                                  stdout=subprocess.PIPE) as flood:
                meanwhile = cluster.p99_of_ranges(get(KEY), seconds)
                rate = float(flood.stdout.read())
            return {"connections per second": rate, "CPU per connection, µs": (cluster.cpu() - cpu) / length / 1000,
                    "p99 at rest, ms": rest, "p99 meanwhile, ms": meanwhile}
    return run


def random_key(number):
    return hashlib.sha1(b"%d" % number).hexdigest().encode()


def kubernetes_key(number):
    return b"/registry/pods/team-%03d-production/checkout-service-%s-%05d" % (
        number % 200, random_key(number % 5000)[:10], number // 5000 * 7919 % 100_000)


def fill(cluster, key, numbers, value=VALUE):
    """Writes keys of equal length, 100 in each transaction. Returns keys per second."""
    before, after = field(2, field(2, put(key(0), value))).split(key(0))
    messages = (b"".join(before + key(number) + after for number in numbers[first:first + 100])
                for first in range(0, len(numbers), 100))
    connection, start = cluster.connect(), time.monotonic()
    for message in messages:
        connection.start("KV/Txn", message)
        connection.wait(8)
    connection.wait()
    return len(numbers) / (time.monotonic() - start)


def memory(key):
    def run(make, seconds):
        with make() as cluster:
            fill(cluster, key, range(MILLION))
            time.sleep(5)
            return {"anonymous memory, MiB": cluster.memory() / (1 << 20)}
    return run


def p99_during(cluster, work):
    with ThreadPoolExecutor() as pool:
        job = pool.submit(work)
        p99 = paced(cluster, (put(KEY, VALUE) for _ in iter(job.done, True)))
        job.result()
        return p99


def add_learner(cluster, keys):
    port = cluster.ports[-1] + 2
    cluster.post("cluster/member/add", peerURLs=["http://127.0.0.1:%d" % (port + 1)], isLearner=True)
    cluster.ports.append(port)
    cluster.start(port, "--initial-cluster-state", "existing")
    cluster.wait(port, serializable=True)
    wait_for(cluster, "etcd_debugging_mvcc_keys_total", keys, port, seconds=900)


def ten_million(make, seconds):
    """Loads ten million keys, restarts, compacts a million old versions and adds a member. Needs 13 GB of disk."""
    with make() as cluster:
        port = cluster.ports[0]
        rates = [fill(cluster, random_key, range(first, first + MILLION)) for first in range(0, 10 * MILLION, MILLION)]
        figures = {"first million, keys per second": rates[0], "last million, keys per second": rates[-1],
                   "anonymous memory, MiB": cluster.memory() / (1 << 20)}
        cluster.processes[port].terminate()
        cluster.processes[port].wait()
        start = time.monotonic()
        cluster.start(port)
        cluster.wait(port)
        figures["restart, s"] = time.monotonic() - start
        fill(cluster, random_key, range(0, 10 * MILLION, 10))
        revision = cluster.wait(port)["header"]["revision"]
        figures["p99 at rest, ms"] = p99_during(cluster, lambda: time.sleep(10))
        figures["p99 during a compaction, ms"] = p99_during(
            cluster, lambda: cluster.post("kv/compaction", revision=revision, physical=True))
        figures["p99 during a snapshot, ms"] = p99_during(cluster, lambda: add_learner(cluster, 10 * MILLION))
        return figures


SCENARIOS = {
    "range-100": calls("Range", 10, 10),
    "put-1": calls("Put", 1, 1),
    "put-100": calls("Put", 10, 10),
    "put-1000": calls("Put", 10, 100),
    "three-put-1": calls("Put", 1, 1, members=3),
    "three-put-100": calls("Put", 10, 10, members=3),
    "secure-put-100": calls("Put", 10, 10, tls=True),
    "kubernetes": kubernetes,
    "watches": watches,
    "memory": memory(random_key),
    "memory-kubernetes": memory(kubernetes_key),
}
# These run only when they are named: etcd has no plugins, handshakes need Go, and ten million keys take minutes.
ON_REQUEST = {
    "stored-range-100": stored_range(1),
    "stored-list-100": stored_range(100),
    "handshakes": handshakes("chrt", "--idle", "0"),
    "handshakes-competing": handshakes(),
    "plugins-put-100": calls("Put", 10, 10, tls=True, flags=[
        "--config", ROOT / "config/moonraft.toml", "--plugins.folder", ROOT / "plugins"]),
    "four-plugins-put-100": calls("Put", 10, 10, flags=[
        "--config", ROOT / "Benchmarks/four-plugins.toml", "--plugins.folder", ROOT / "plugins"]),
    "ten-million": ten_million,
}
