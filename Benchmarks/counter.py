#!/usr/bin/env python3
"""Counts with many clients through three members: with a procedure on Moonraft, and with compare-and-swap on etcd.

    .build-venv/bin/python Benchmarks/counter.py --etcd PATH [--moonraft bin/moonraft] [--clients 100] [--seconds 10]

Both use the same gRPC client, with one connection for each client. The compare-and-swap is the fastest that etcd offers: a
failed transaction returns the new value, so a retry is one request.
"""

import argparse
import asyncio
import tempfile
import time
from pathlib import Path

import grpc
from etcd3 import etcdrpc as pb

from servers import Cluster

ROOT = Path(__file__).resolve().parent.parent
KEY = b"/counters/n"


def install(directory):
    """Binds the cookbook's counter, and returns the flags that load it."""
    (directory / "node.toml").write_text('[[plugin]]\nname = "counter"\n')
    return ["--config", directory / "node.toml", "--plugins.folder", ROOT / "Examples/recipes"]


async def call(kv, _):
    await kv.Put(pb.PutRequest(key=b"moonraft:call/counter/add", value=b'{"name": "n"}', prev_kv=True), timeout=60)


async def compare_and_swap(kv, known):
    while True:
        unchanged = pb.Compare(key=KEY, target=pb.Compare.MOD, result=pb.Compare.EQUAL, mod_revision=known[1])
        put = pb.RequestOp(request_put=pb.PutRequest(key=KEY, value=b"%d" % (known[0] + 1)))
        read = pb.RequestOp(request_range=pb.RangeRequest(key=KEY))
        response = await kv.Txn(pb.TxnRequest(compare=[unchanged], success=[put], failure=[read]), timeout=60)
        if response.succeeded:
            known[:] = known[0] + 1, response.header.revision
            return
        pair = response.responses[0].response_range.kvs[0]
        known[:] = int(pair.value), pair.mod_revision


async def measure(name, cluster, add, clients, seconds):
    """Prints a line, and returns the increments per second."""
    channels = [grpc.aio.insecure_channel("127.0.0.1:%d" % cluster.ports[number % 3], [("grpc.use_local_subchannel_pool", 1)])
                for number in range(clients)]
    await asyncio.gather(*(channel.channel_ready() for channel in channels))
    start = time.monotonic()

    async def client(channel):
        kv, known, durations = pb.KVStub(channel), [0, 0], []
        while (begun := time.monotonic()) < start + seconds:
            await add(kv, known)
            durations.append(time.monotonic() - begun)
        return durations

    results = await asyncio.gather(*map(client, channels))
    elapsed, durations = time.monotonic() - start, sorted(sum(results, []))
    stored = int((await pb.KVStub(channels[0]).Range(pb.RangeRequest(key=KEY))).kvs[0].value)
    assert stored == len(durations), "%d increments, but the counter is %d" % (len(durations), stored)
    print("%-9s %6.0f a second, p99 %5.0f ms, slowest %5.0f ms; by member: %s" % (
        name, stored / elapsed, durations[len(durations) * 99 // 100] * 1000, durations[-1] * 1000,
        [sum(map(len, results[member::3])) for member in range(3)]))
    await asyncio.gather(*(channel.close() for channel in channels))
    return stored / elapsed


async def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--moonraft", default=str(ROOT / "bin/moonraft"))
    parser.add_argument("--etcd", required=True)
    parser.add_argument("--clients", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--port", type=int, default=23790)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        with Cluster(options.moonraft, options.port, 3, flags=install(Path(directory))) as cluster:
            ours = await measure("moonraft", cluster, call, options.clients, options.seconds)
    with Cluster(options.etcd, options.port + 10, 3) as cluster:
        theirs = await measure("etcd", cluster, compare_and_swap, options.clients, options.seconds)
    print("ratio     %6.1f" % (ours / theirs))


if __name__ == "__main__":
    asyncio.run(main())
