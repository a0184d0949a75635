"""Writes keys, and reads change feeds."""

import json
import threading
import time
import urllib.request

import grpc

from harness import Client
from live_files import complete_lines, contents


def lines(data):
    """The feed's records, in the order in which they were written."""
    files = contents(data / "sinks", "shop.jsonl*")
    oldest_first = sorted(files, key=lambda path: path.name == "shop.jsonl")
    return [json.loads(line) for path in oldest_first for line in complete_lines(files[path])]


class Writer(threading.Thread):
    """Puts keys one after the other until it is told to stop; keeps what was acknowledged."""

    def __init__(self, addresses, prefix, size=2_000):
        super().__init__(daemon=True)
        self.addresses, self.prefix, self.size = addresses, prefix, size
        self.acknowledged, self.stopped = [], False
        self.start()

    def run(self):
        clients, number = [Client(address) for address in self.addresses], 0
        while not self.stopped:
            key = self.prefix + b"%06d" % number
            number += 1
            try:
                clients[number % len(clients)].put(key, b"x" * self.size, timeout=1)
                self.acknowledged.append(key)
            except grpc.RpcError:
                time.sleep(0.02)
        [client.close() for client in clients]

    def finish(self):
        self.stopped = True
        self.join(10)
        return self.acknowledged


def verbose(server):
    return urllib.request.urlopen(server.url + "/readyz?verbose", timeout=5).read().decode()
