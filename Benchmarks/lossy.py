#!/usr/bin/env python3
"""Writes large values to members whose network has delay and packet loss. Prints elections and throughput.

    .build-venv/bin/python Benchmarks/lossy.py .build-venv/bin/etcd bin/moonraft

The servers run alternately, in a network namespace of their own. Packets between members pass through a TUN device, so
the kernel's own TCP deals with the loss. Clients are not delayed. Needs grpcio, `unshare`, `ip` and /dev/net/tun.
"""

import argparse
import collections
import fcntl
import multiprocessing
import os
import random
import select
import statistics
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

from calls import get, put
from servers import Cluster

#: Members listen at NEAR and are dialled at FAR.
NEAR, FAR = "10.9.0.1", "10.9.0.2"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def open_device():
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"lossy", IFF_TUN | IFF_NO_PI))
    for command in ("link set lo up", "address add %s/24 dev lossy" % NEAR, "link set lossy txqueuelen 10000 up"):
        subprocess.check_call(["ip", *command.split()])
    return device


def reflect(device, delay, loss):
    """Returns each packet after `delay` seconds with its addresses swapped, which changes no checksum."""
    under_way = collections.deque()
    while True:
        select.select([device], [], [], max(0, under_way[0][0] - time.monotonic()) if under_way else None)
        try:
            for _ in range(64):
                packet = os.read(device, 2048)
                if packet[0] >> 4 == 4 and random.random() >= loss:
                    under_way.append((time.monotonic() + delay, packet[:12] + packet[16:20] + packet[12:16] + packet[20:]))
        except BlockingIOError:
            pass
        now = time.monotonic()
        while under_way and under_way[0][0] <= now:
            os.write(device, under_way.popleft()[1])


class FarCluster(Cluster):
    def start(self, port, *flags):
        peers = ",".join("m%d=http://%s:%d" % (each, FAR, each + 1) for each in self.ports)
        super().start(port, "--listen-peer-urls", "http://%s:%d" % (NEAR, port + 1), "--initial-advertise-peer-urls",
                      "http://%s:%d" % (FAR, port + 1), "--initial-cluster", peers, *flags)

    def term(self):
        return max(int(self.post("maintenance/status", port)["raftTerm"]) for port in self.ports)


def repeat(port, method, message, until, pause=0):
    """Calls until the time is up. Returns the durations of the calls that succeeded, and the number of the others."""
    durations, failures = [], 0
    with grpc.insecure_channel("127.0.0.1:%d" % port) as channel:
        call = channel.unary_unary("/etcdserverpb.KV/" + method)
        while (start := time.monotonic()) < until:
            try:
                call(message, timeout=30)
                durations.append(time.monotonic() - start)
                time.sleep(pause)
            except grpc.RpcError:
                failures += 1
                time.sleep(0.1)
    return durations, failures


def measure(command, options):
    with FarCluster(command, 23790, options.members) as cluster, ThreadPoolExecutor(options.clients + 1) as threads:
        leader = next(port for port in cluster.ports if cluster.metric("etcd_server_is_leader", port))
        ports = [leader] + [port for port in cluster.ports if port != leader and options.through == "all"]
        term, start = cluster.term(), time.monotonic()
        until = start + options.seconds
        reader = threads.submit(repeat, leader, "Range", get(b"small"), until, 0.1)
        writers = [threads.submit(repeat, ports[n % len(ports)], "Put", put(b"large/%d" % n, os.urandom(options.bytes)), until)
                   for n in range(options.clients)]
        results = [writer.result() for writer in writers]
        puts, seconds = sum(len(durations) for durations, _ in results), time.monotonic() - start
        return {"elections": cluster.term() - term, "puts": puts, "failed": sum(failures for _, failures in results),
                "MB/s": puts * options.bytes / seconds / 1e6,
                "median read, ms": 1000 * statistics.median(reader.result()[0] or [float("inf")])}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", nargs="+", help="commands that take etcd's flags")
    parser.add_argument("--members", type=int, default=5)
    parser.add_argument("--round-trip", type=float, default=50, help="milliseconds")
    parser.add_argument("--loss", type=float, default=1, help="percent of the packets, in each direction")
    parser.add_argument("--congestion", help="TCP's congestion control, such as cubic or bbr; default: the system's")
    parser.add_argument("--bytes", type=int, default=1_000_000, help="of a value")
    parser.add_argument("--clients", type=int, default=5, help="each with one put in flight")
    parser.add_argument("--through", choices=["all", "leader"], default="all", help="the members that clients write to")
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if "LOSSY_IS_APART" not in os.environ:
        apart = ["unshare", "--net"] + (["--map-root-user"] if os.geteuid() else [])
        os.execvpe("unshare", [*apart, sys.executable, *sys.argv], {**os.environ, "LOSSY_IS_APART": "1"})
    device = open_device()
    # Otherwise TCP would start each server's connections with what it learned from the server before.
    Path("/proc/sys/net/ipv4/tcp_no_metrics_save").write_text("1")
    if options.congestion:
        subprocess.check_call(["ip", "route", "add", FAR, "dev", "lossy", "congctl", options.congestion])
    multiprocessing.get_context("fork").Process(
        target=reflect, args=(device, options.round_trip / 2000, options.loss / 100), daemon=True).start()
    rates = {server: [] for server in options.servers}
    for _ in range(options.rounds):
        for server in options.servers:
            result = measure(server, options)
            rates[server].append(result["MB/s"])
            print(server, *("%s: %.4g" % pair for pair in result.items()), sep="   ", flush=True)
    for server, measured in rates.items():
        print("%s   median MB/s: %.3g" % (server, statistics.median(measured)))


if __name__ == "__main__":
    main()
