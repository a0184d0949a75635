"""The kinds of work that `ratios.py` compares. Each group gets a function that makes a cluster, and a `ratios.Meter`."""

import json
import random
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import scripted
from features import features
from calls import field
from client import Client, pb, prefix, put, transaction

PODS = prefix(b"/registry/pods/")


def pod(number):
    """Names whose order has nothing to do with the order of their creation."""
    return b"/registry/pods/team-%03d/web-%08x" % (number % 500, number * 2654435761 % 2**32)


def document(size):
    """A JSON object of this many bytes."""
    return json.dumps({"owner": "web", "data": random.randbytes(size).hex()[:size - 28]}).encode()


def large_store(make, meter):
    """200,000 keys of 1 KiB, of which 30,000 are rewritten."""
    keys, value, chance = [pod(number) for number in range(200_000)], document(1024), random.Random(1)
    with make() as cluster:
        client, measure = Client(cluster), meter.on(cluster)

        def ranges(name, count, at_least, **fields):
            with measure(name):
                client.calls("KV/Range", [pb.RangeRequest(**fields)] * count, at_least=at_least)

        with measure("transactions of 100 puts"):
            client.fill(keys, value)
        meter.record("anonymous memory with 200,000 keys, MiB", cluster.memory() / 2**20)
        old = client.revision()
        with measure("put 1 KiB, 50 in flight"):
            client.calls("KV/Put", (put(key, value) for key in chance.choices(keys, k=30_000)), 50)
        with measure("get 1 KiB, 50 in flight"):
            client.calls("KV/Range", (pb.RangeRequest(key=key) for key in chance.choices(keys, k=30_000)), 50, 1024)
        with meter.memory_rise(cluster, "anonymous memory for a list of 200 MB, MiB"):
            ranges("list 200 MB", 2, 200e6, **PODS)
        ranges("list 200 MB at an old revision", 2, 200e6, revision=old, **PODS)
        ranges("list 200,000 keys without values", 5, 8e6, keys_only=True, **PODS)
        with measure("list 400 keys"):
            teams = (prefix(b"/registry/pods/team-%03d/" % (number % 500)) for number in range(2000))
            client.calls("KV/Range", (pb.RangeRequest(**team) for team in teams), 4, 400e3)
        ranges("list a page of 500", 100, 500e3, limit=500, **PODS)
        ranges("list a page of 500 at an old revision", 100, 500e3, limit=500, revision=old, **PODS)
        ranges("count 200,000 keys", 100, 0, count_only=True, **PODS)
        ranges("list the ten newest keys", 5, 10e3, limit=10, sort_order="DESCEND", sort_target="MOD", **PODS)
        ranges("list the last key", 5, 1e3, limit=1, sort_order="DESCEND", **PODS)
        ranges("list the changes since a revision", 5, 10e3, min_mod_revision=client.revision() - 10, **PODS)
        with measure("watch 30,000 old revisions"):
            client.watch([dict(start_revision=old + 1, **PODS)], 30_000)
        with measure("watch them with previous values"):
            client.watch([dict(start_revision=old + 1, prev_kv=True, **PODS)], 30_000)
        quiet = [b"/quiet/%d" % number for number in range(100)]
        client.fill(quiet, b"x")
        with measure("watch 100 quiet keys from the start"):
            client.watch([dict(key=key, start_revision=2) for key in quiet], 100)
        with measure("hash all keys"):
            client.call("Maintenance/HashKV")
        with measure("snapshot"):
            client.snapshot()
        with measure("compact 30,000 scattered versions"):
            client.compact()
        with measure("defragment"):
            client.call("Maintenance/Defragment")
        cluster.kill(cluster.ports[0])
        with meter.duration("restart after kill -9, s"):
            cluster.start(cluster.ports[0])
            cluster.wait(cluster.ports[0])
        client = Client(cluster)
        with measure("delete 200,000 keys"):
            client.call("KV/DeleteRange", pb.DeleteRangeRequest(**PODS))
        written = cluster.written()
        with measure("compact 200,000 deleted keys"):
            client.compact()
        meter.record("written by that compaction, MiB", (cluster.written() - written) / 2**20)


def large_values(make, meter):
    with make() as cluster:
        client, measure = Client(cluster), meter.on(cluster)
        for name, size, count, in_flight in [("1 MiB", 1 << 20, 200, 1), ("100 KiB", 100 << 10, 2000, 16), ("8 KiB", 8 << 10, 15_000, 50)]:
            keys, value = [b"/%d/%d" % (size, number) for number in range(count)], document(size)
            with measure("put %s, %d in flight" % (name, in_flight)):
                client.calls("KV/Put", (put(key, value) for key in keys), in_flight)
            with measure("get %s, %d in flight" % (name, in_flight)):
                client.calls("KV/Range", (pb.RangeRequest(key=key) for key in keys), in_flight, size)
        with measure("2,000 watchers catch up with 100 KiB each"):
            client.watch([dict(key=b"/%d/%d" % (100 << 10, number), start_revision=1) for number in range(2000)], 2000)


def small_calls(make, meter):
    def create(key):
        absent = pb.Compare(key=key, target="MOD", mod_revision=0)
        return pb.TxnRequest(compare=[absent], success=transaction([put(key, b"x" * 2048)]).success)

    with make() as cluster:
        client, measure, leases = Client(cluster), meter.on(cluster), range(1, 10_001)
        with measure("put, 1 in flight"):
            client.calls("KV/Put", (put(pod(number), b"x" * 256) for number in range(3000)))
        with measure("get, 1 in flight"):
            client.calls("KV/Range", (pb.RangeRequest(key=pod(number)) for number in range(3000)))
        with measure("compare and put, 10 in flight"):
            client.calls("KV/Txn", (create(b"/new" + pod(number)) for number in range(10_000)), 10)
        with measure("grant leases"):
            client.calls("Lease/LeaseGrant", (pb.LeaseGrantRequest(ID=lease, TTL=600) for lease in leases), 50)
        with measure("put with leases"):
            client.calls("KV/Put", (put(b"/session/%d" % lease, b"x", lease=lease) for lease in leases), 50)
        with measure("idle with 10,000 leases"):
            time.sleep(10)
        with measure("list 10,000 leases"):
            client.calls("Lease/LeaseLeases", [pb.StatusRequest()] * 100)
        with measure("remaining time of leases"):
            client.calls("Lease/LeaseTimeToLive", (pb.LeaseTimeToLiveRequest(ID=lease, keys=True) for lease in leases), 50)
        with measure("lock and unlock"):
            for _ in range(1000):
                client.call("/v3lockpb.Lock/Lock", field(1, b"job") + field(2, 1))
                client.call("/v3lockpb.Lock/Unlock", field(1, b"job/1"))
        with measure("revoke leases"):
            client.calls("Lease/LeaseRevoke", (pb.LeaseRevokeRequest(ID=lease) for lease in leases), 50)
        with measure("create and end 20,000 watchers"):
            client.watch([prefix(b"/service/%d/" % number) for number in range(20_000)])
        with measure("puts that 20 watchers receive"), ThreadPoolExecutor() as pool:
            puts = (put(b"/live/%d" % number, b"x" * 256) for number in range(1000))
            client.watch([prefix(b"/live/")] * 20, 20_000, lambda: pool.submit(client.calls, "KV/Put", puts))
        client.call("Lease/LeaseGrant", pb.LeaseGrantRequest(ID=1, TTL=600))
        for first in range(0, 30_000, 100):
            client.call("KV/Txn", transaction(put(b"/leased/%d" % number, b"x", lease=1) for number in range(first, first + 100)))
        with measure("list the 30,000 keys of a lease"):
            client.calls("Lease/LeaseTimeToLive", [pb.LeaseTimeToLiveRequest(ID=1, keys=True)] * 20, at_least=300e3)
        with measure("status"):
            client.calls("Maintenance/Status", [pb.StatusRequest()] * 5000, 10)
        with measure("list members"):
            client.calls("Cluster/MemberList", [pb.MemberListRequest()] * 5000, 10)
        with measure("scrape metrics"):
            for _ in range(200):
                cluster.page("/metrics")
        with measure("health over new connections"):
            for _ in range(2000):
                cluster.page("/health")


def policies(make, meter):
    """etcd has no plugins, so it does less here."""
    with make(tls=True) as cluster:
        cluster.log_in()
        with meter.on(cluster)("put with TLS and a user"):
            Client(cluster).calls("KV/Put", (put(pod(number), document(256)) for number in range(10_000)), 50)
    puts = [put(key, value) for key, value in scripted.writes(10_000)]
    for name, plugins in scripted.CONFIGURATIONS.items():
        with tempfile.TemporaryDirectory() as directory, make(moonraft_flags=scripted.flags(directory, plugins)) as cluster:
            with meter.on(cluster)("put JSON with %s (etcd: without)" % name):
                Client(cluster).calls("KV/Put", puts, 50)
            if cluster.is_moonraft and scripted.VALIDATORS.intersection(plugins):
                rejected = Client(cluster).method("KV/Put").future(put(puts[0].key, b"{").SerializeToString()).exception()
                assert "JSON" in str(rejected), "%s does not run" % name


def churn(make, meter):
    """Objects are rewritten and the history is compacted, as under Kubernetes."""
    keys, value, chance = [pod(number) for number in range(50_000)], document(2048), random.Random(2)
    with make() as cluster:
        client = Client(cluster)
        client.fill(keys, value)
        for _ in range(3):
            client.fill([key for _ in range(1000) for key in chance.sample(keys, 50)], value, each=50)
            with meter.on(cluster)("compact after 50,000 rewrites"):
                client.compact()
        with meter.on(cluster)("compact after each of 10 puts"):
            for key in keys[:10]:
                client.call("KV/Put", put(key, value))
                client.compact()


def catch_up(make, meter):
    """A member is away for so long that it needs a snapshot."""
    with make() as cluster:
        if len(cluster.ports) == 1:
            return
        away = next(port for port in cluster.ports[1:] if not cluster.metric("etcd_server_is_leader", port))
        cluster.kill(away)
        value = document(4096)
        Client(cluster).calls("KV/Put", (put(pod(number), value) for number in range(120_000)), 100)
        cluster.settle()
        with meter.duration("a member catches up with 500 MB, s"):
            cluster.start(away)
            cluster.wait(away)


GROUPS = {group.__name__: group for group in (large_store, large_values, small_calls, policies, features, churn, catch_up)}
