"""A client that writes until its input ends, and then prints a report as JSON. It runs inside a machine.

    chart_writer.py SERVICE PREFIX USER     with the CA's certificate and the password as one line of JSON on its input

It uses one connection, as through a ClusterIP. After a failure, it connects to any ready endpoint of the Service.
"""

import itertools
import json
import random
import socket
import sys
import threading
import time

import grpc
from etcd3 import etcdrpc as rpc

TIMEOUT_SECONDS = 1


class Client:
    def __init__(self, service, user, password, authority):
        self.service = service
        self.login = rpc.AuthenticateRequest(name=user, password=password)
        self.credentials = grpc.ssl_channel_credentials(authority.encode())
        self.channel = None
        self.failures = 0

    def call(self, method, request, timeout=TIMEOUT_SECONDS):
        """Returns the response, or None after a failure."""
        try:
            if self.channel is None:
                self._connect()
            return getattr(rpc.KVStub(self.channel), method)(request, timeout=timeout, metadata=self.metadata)
        except (grpc.RpcError, socket.gaierror):
            self.failures += 1
            if self.channel is not None:
                self.channel.close()
            self.channel = None
            time.sleep(0.05)
            return None

    def _connect(self):
        address = random.choice(socket.gethostbyname_ex(self.service)[2])
        options = [("grpc.ssl_target_name_override", self.service), ("grpc.max_receive_message_length", -1)]
        self.channel = grpc.secure_channel(f"{address}:2379", self.credentials, options)
        token = rpc.AuthStub(self.channel).Authenticate(self.login, timeout=TIMEOUT_SECONDS).token
        self.metadata = [("token", token)]


def write(client, prefix, stopped):
    """Returns the acknowledged keys, and the longest time without an acknowledgement."""
    acknowledged, longest_pause, last = [], 0, None
    for number in itertools.count():
        key = f"{prefix}{number}".encode()
        succeeded = client.call("Put", rpc.PutRequest(key=key, value=b"x"))
        now = time.monotonic()
        longest_pause = max(longest_pause, now - (last or now))
        if succeeded:
            if not acknowledged:
                print("writing", flush=True)
            acknowledged.append(key)
            last = now
        if stopped.wait(0.02):
            return acknowledged, longest_pause


def stored_keys(client, prefix):
    request = rpc.RangeRequest(key=prefix.encode(), range_end=prefix.encode() + b"\xff", keys_only=True)
    for _ in range(100):
        if response := client.call("Range", request, timeout=10):
            return {pair.key for pair in response.kvs}
    sys.exit("cannot read the keys")


def main(service, prefix, user):
    client = Client(service, user, **json.loads(sys.stdin.readline()))
    stopped = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), stopped.set())).start()
    acknowledged, longest_pause = write(client, prefix, stopped)
    lost = set(acknowledged) - stored_keys(client, prefix)
    print(json.dumps({"acknowledged": len(acknowledged), "failures": client.failures, "lost": len(lost),
                      "longest_pause": round(longest_pause, 2)}))


main(*sys.argv[1:])
