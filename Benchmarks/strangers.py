#!/usr/bin/env python3
"""Measures what ten connections without a login cost a client with one, and how much the member grows.

    Benchmarks/strangers.py bin/moonraft [--members 3] [--tls] [--plugins] [--only puts pings]

Each load gets a new cluster with users. The unauthenticated clients send valid requests to the first member for some seconds, and
connect again if they are closed. Meanwhile a user reads one key there, 200 times per second. The exit status is 1 if a
statistic misses its goal.
"""

import argparse
import json
import multiprocessing
import os
import select
import socket
import ssl
import struct
import threading
import time
from base64 import b64encode
from pathlib import Path

import calls
from calls import DATA, END_HEADERS, END_STREAM, FRAME_BYTES, HEADERS, field, frame, framed
from servers import Cluster

ROOT = Path(__file__).resolve().parent.parent
STRANGERS = 10
GOAL_MILLISECONDS, GOAL_MIB = 50, 64
LARGE = b"v" * 1_000_000


def grpc_calls(method, message, ends=True):
    def send(cluster):
        connection = cluster.connect()
        yield connection.socket
        body = framed(message) if message is not None else b""
        pieces = [body[start:start + FRAME_BYTES] for start in range(0, len(body), FRAME_BYTES)]
        head, stream = connection.head(method), 1
        while True:
            out = []
            for stream in range(stream, stream + 2 * max(1, 20_000 // (len(body) + 100)), 2):
                out.append(frame(HEADERS, END_HEADERS, stream, head))
                out += [frame(DATA, END_STREAM if ends and number == len(pieces) else 0, stream, piece)
                        for number, piece in enumerate(pieces, 1)]
            stream += 2
            yield b"".join(out)
    return send


def connect(cluster):
    connection = socket.create_connection(("127.0.0.1", cluster.ports[0]), timeout=120)
    return cluster.context.wrap_socket(connection, server_hostname="127.0.0.1") if cluster.context else connection


def http_requests(request, first=b""):
    def send(cluster):
        yield connect(cluster)
        yield first
        while True:
            yield request
    return send


def post(path, **body):
    text = json.dumps(body).encode()
    return b"POST /v3/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (path, len(text), text)


UPGRADE = (b"GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
           b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n")
TXN = b"".join(field(2, field(2, calls.put(b"/%d" % number, b"v"))) for number in range(128))
#: Each load is a generator: it yields a socket, then the bytes to send. The flag says whether responses are read.
LOADS = {
    "none": (None, False),
    "puts": (grpc_calls("KV/Put", calls.put(b"/k", b"v")), True),
    "unread-puts": (grpc_calls("KV/Put", calls.put(b"/k", b"v")), False),
    "large-puts": (grpc_calls("KV/Put", calls.put(b"/k", LARGE)), True),
    "unfinished-puts": (grpc_calls("KV/Put", calls.put(b"/k", LARGE), ends=False), True),
    "transactions": (grpc_calls("KV/Txn", TXN), True),
    "logins": (grpc_calls("Auth/Authenticate", field(1, b"app") + field(2, b"wrong")), True),
    "empty-watches": (grpc_calls("Watch/Watch", None, ends=False), True),
    "json-puts": (http_requests(post(b"kv/put", key="L2s=", value=b64encode(LARGE).decode())), True),
    "pings": (http_requests(struct.pack(">BBI", 0x89, 0x80, 0) * 1000, first=UPGRADE), False),
    "scrapes": (http_requests(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"), True),
    "health": (http_requests(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n"), True),
}


def stranger(cluster, load, reads):
    """Sends without waiting for responses, until the process ends."""
    while True:
        try:
            sender = load(cluster)
            with next(sender) as connection:
                pump(connection, sender, reads)
        except OSError:
            time.sleep(0.001)


def pump(connection, sender, reads):
    connection.setblocking(False)
    for data in sender:
        rest = memoryview(data)
        while rest:
            readable, writable, _ = select.select([connection] if reads else [], [connection], [])
            try:
                if readable and not connection.recv(1 << 20):
                    return
            except (BlockingIOError, ssl.SSLWantReadError):
                pass
            try:
                if writable:
                    rest = rest[connection.send(rest[:1 << 16]):]
            except (BlockingIOError, ssl.SSLWantWriteError):
                pass


def strangers(cluster, load, reads):
    # The load must not take the processor from the server and the user.
    os.nice(10)
    for _ in range(STRANGERS):
        threading.Thread(target=stranger, args=(cluster, load, reads), daemon=True).start()
    threading.Event().wait()


def measure(cluster, load, reads, seconds):
    """The user's p99 in milliseconds, the member's growth in MiB, and the cluster's CPU time in percent of a core."""
    user = cluster.connect()
    user.heads["KV/Range"] = user.head("KV/Range") + b"\0\5token%c%s" % (len(cluster.token), cluster.token.encode())
    user.call("KV/Range", calls.get(b"/k"))
    before, cpu = cluster.memory(), cluster.cpu()
    process = multiprocessing.get_context("fork").Process(target=strangers, args=(cluster, load, reads), daemon=True)
    if load:
        process.start()
    durations, most, end = [], before, time.monotonic() + seconds
    while (start := time.monotonic()) < end:
        user.call("KV/Range", calls.get(b"/k"))
        durations.append(time.monotonic() - start)
        most = max(most, cluster.memory())
        time.sleep(0.005)
    if load:
        process.kill()
        process.join()
    p99 = sorted(durations)[len(durations) * 99 // 100]
    return p99 * 1000, (most - before) / (1 << 20), (cluster.cpu() - cpu) / seconds / 10_000


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--members", type=int, default=1)
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--plugins", action="store_true", help="bind the four bundled plugins")
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--port", type=int, default=23790)
    parser.add_argument("--only", nargs="+", choices=LOADS, default=list(LOADS))
    options = parser.parse_args()
    flags = ["--config", ROOT / "Benchmarks/four-plugins.toml", "--plugins.folder", ROOT / "plugins"] * options.plugins
    print("| Load | p99, ms | Growth, MiB | CPU, % |\n|---|---|---|---|")
    is_missed = False
    for name in options.only:
        with Cluster(options.binary, options.port, options.members, options.tls, flags) as cluster:
            cluster.log_in()
            p99, growth, cpu = measure(cluster, *LOADS[name], options.seconds)
        print("| %s | %.1f | %.0f | %.0f |" % (name, p99, growth, cpu), flush=True)
        is_missed |= p99 >= GOAL_MILLISECONDS or growth > GOAL_MIB
    raise SystemExit(is_missed)


if __name__ == "__main__":
    main()
