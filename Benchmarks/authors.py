#!/usr/bin/env python3
"""What the author of a change costs, beside a release or a feature level without authors, and how fast the history answers.

    authors.py OLD NEW [--rounds N] [--port PORT]

Each server takes a million puts of 256 bytes from 250 users. OLD can be 'bin/moonraft --cluster.max-feature-level=0.8'.
"""

import argparse
import base64
import json
import statistics
import time
import urllib.request

from calls import put
from compare import number, row
from servers import Cluster

USERS, PUTS_EACH = 250, 4_000
FLAGS = ["--bcrypt-cost", "4", "--log-level", "error"]


def post(cluster: Cluster, token: str, path: str, **body: object) -> dict:
    request = urllib.request.Request("%s/v3/%s" % (cluster.url(), path), json.dumps(body).encode(), {"Authorization": token})
    return json.load(urllib.request.urlopen(request, timeout=60))


def history_milliseconds(cluster: Cluster, token: str, key: bytes) -> float:
    began = time.monotonic()
    assert post(cluster, token, "inspection/history", key=base64.b64encode(key).decode())["versions"]
    return (time.monotonic() - began) * 1e3


def measure(command: str, port: int) -> dict[str, float]:
    with Cluster(command, port, flags=FLAGS) as cluster:
        names = ["user-%03d" % each for each in range(USERS)]
        cluster.log_in()
        root = cluster.post("auth/authenticate", name="root", password="root")["token"]
        post(cluster, root, "kv/put", key=base64.b64encode(b"/rare").decode())
        for name in names:
            post(cluster, root, "auth/user/add", name=name, password=name)
            post(cluster, root, "auth/user/grant", user=name, role="app")
        tokens = [cluster.post("auth/authenticate", name=name, password=name)["token"] for name in names]
        cpu = []
        for cluster.token in tokens:
            cpu.append(cluster.load("Put", put(b"/key", b"x" * 256), 4, 25, PUTS_EACH)["CPU per call, µs"])
        cluster.settle()
        return {
            "CPU per put, µs": statistics.mean(cpu),
            "database per put, bytes": int(post(cluster, root, "maintenance/status")["dbSizeInUse"]) / (USERS * PUTS_EACH),
            "memory, MiB": cluster.memory() / 2**20,
            "history of a key with all revisions, ms": history_milliseconds(cluster, root, b"/key"),
            "history of a key with the oldest one, ms": history_milliseconds(cluster, root, b"/rare"),
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", nargs=2, metavar="SERVER")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=23790)
    arguments = parser.parse_args()
    rounds = [[measure(server, arguments.port) for server in arguments.servers] for _ in range(arguments.rounds)]
    row("Median", "Old", "New")
    for name in rounds[0][0]:
        row(name, *(number(statistics.median(each[side][name] for each in rounds)) for side in (0, 1)))


if __name__ == "__main__":
    main()
