"""Hashes and metrics of members."""

import urllib.request

import grpc

from harness import eventually


def metric(member, name):
    with urllib.request.urlopen(member.url + "/metrics", timeout=5) as reply:
        for line in reply.read().decode().splitlines():
            if line.startswith(name + " "):
                return float(line.rsplit(" ", 1)[1])
    raise AssertionError("no metric " + name)


def equal_hashes(cluster):
    """HashKV of all members at one revision, once all of them have it."""
    def ask():
        try:
            return cluster.list()[0].client.revision()
        except grpc.RpcError:  # one that was killed may not listen yet
            return None
    revision = eventually(ask, 15)

    def hashes():
        try:
            return [m.client.call("Maintenance.HashKV", revision=revision, timeout=3).hash for m in cluster.list()]
        except grpc.RpcError:
            return None
    found = eventually(hashes, 15)
    assert len(set(found)) == 1, {m.name: h for m, h in zip(cluster.list(), found)}
