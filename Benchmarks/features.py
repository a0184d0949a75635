"""What Moonraft does beyond etcd, as a group of `ratios.py`. etcd gets the same requests, and does none of the plugins' work."""

import contextlib
import resource
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import scripted
from client import Client, pb, prefix, put, transaction
from formats import Receiver
from servers import Cluster

KEYS = 10_000


@contextlib.contextmanager
def configured(make: Callable[..., Cluster], bindings: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as directory:
        flags = scripted.flags(directory, [])
        Path(flags[1]).write_text(bindings)
        with make(moonraft_flags=flags) as cluster:
            yield cluster


def run_tool(cluster: Cluster, *arguments: str) -> tuple[float, bytes]:
    """Runs the moonctl or etcdctl beside the server. Returns its CPU seconds and its output."""
    def seconds() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    tool = Path(shutil.which(cluster.command[0]) or "").with_name("moonctl" if cluster.is_moonraft else "etcdctl")
    before = seconds()
    output = subprocess.check_output([tool, "--endpoints", cluster.url(), *arguments])
    return seconds() - before, output


def count(client: Client, start: bytes) -> int:
    return pb.RangeResponse.FromString(client.call("KV/Range", pb.RangeRequest(count_only=True, **prefix(start)))).count


def features(make: Callable[..., Cluster], meter: Any) -> None:
    puts = [put(b"%s-%d" % (key, number), value) for number, (key, value) in enumerate(scripted.writes(KEYS))]
    index(make, meter, puts)
    kubernetes_events(make, meter, puts)
    audit_to_a_webhook(make, meter, puts[:1000])
    scrape_of_plugins(make, meter)


def scrape_of_plugins(make: Callable[..., Cluster], meter: Any) -> None:
    with tempfile.TemporaryDirectory() as directory:
        plugin = Path(directory, "series.lua")
        plugin.write_text("""
            declare { metrics = { calls_total = { type = "counter", labels = { "team", "service" }, max_series = 10000 } } }
            return { admit_validate = function() end, init = function()
              for i = 1, 10000 do metric.calls_total:inc(i, "team-" .. i % 100, "service-" .. i) end
            end }""")
        bindings = f'[[plugin]]\nname = "series"\npath = "{plugin}"\nbudget = {{ instructions = 10000000, time = "1s" }}\n'
        with configured(make, bindings) as cluster, meter.on(cluster)("100 scrapes with 10,000 series of plugins (etcd: without)"):
            for _ in range(100):
                assert len(cluster.page("/metrics")) > (500_000 if cluster.is_moonraft else 0)


def index(make: Callable[..., Cluster], meter: Any, puts: list[Any]) -> None:
    with configured(make, '[[plugin]]\nname = "index"\n' + scripted.BINDINGS["index"]) as cluster:
        client, measure = Client(cluster), meter.on(cluster)
        with measure("transactions of 100 puts with index (etcd: without)"):
            client.calls("KV/Txn", (transaction(puts[first:first + 100]) for first in range(0, KEYS, 100)), 2)
        with measure("rebuild an index of 10,000 keys (etcd: put them again)"):
            if cluster.is_moonraft:
                assert b"is done" in run_tool(cluster, "plugin", "run", "index/build")[1]
            else:
                client.fill([each.key for each in puts], b"x")
        assert not cluster.is_moonraft or count(client, b"/by-zone/") == KEYS

    with make() as cluster:
        Client(cluster).calls("KV/Put", puts, 50)
        meter.record("the tool gets one key, CPU seconds", sum(run_tool(cluster, "get", each.key.decode())[0] for each in puts[:20]) / 20)
        seconds, output = run_tool(cluster, "get", "--prefix", "/services/", "-o" if cluster.is_moonraft else "-w", "json")
        assert output.count(b'"key"') == KEYS
        meter.record("the tool lists 10,000 keys as JSON, CPU seconds", seconds)


def kubernetes_events(make: Callable[..., Cluster], meter: Any, puts: list[Any]) -> None:
    """The API server creates each event in a transaction, and attaches up to 1,000 of them to one lease."""
    def create(number: int) -> Any:
        event = put(b"/registry/events/%d" % number, b"k8s\0" + puts[number].value, lease=1 + number // 1000)
        return pb.TxnRequest(compare=[pb.Compare(key=event.key, target="MOD", mod_revision=0)], success=transaction([event]).success)

    with configured(make, (scripted.HERE.parent / "plugins/packs/kubernetes.toml").read_text()) as cluster:
        client = Client(cluster)
        client.calls("Lease/LeaseGrant", (pb.LeaseGrantRequest(ID=1 + lease, TTL=600) for lease in range(KEYS // 1000)))
        with meter.on(cluster)("Kubernetes events under their pack (etcd: without)"):
            client.calls("KV/Txn", map(create, range(KEYS)), 50)
        assert count(client, b"/registry/") == KEYS


def audit_to_a_webhook(make: Callable[..., Cluster], meter: Any, puts: list[Any]) -> None:
    with Receiver(b"value_size") as receiver:
        receiver.is_open.set()
        options = f'{{ path = "", url = "http://127.0.0.1:{receiver.server_port}/" }}'
        with (
            configured(make, f'[[plugin]]\nname = "audit-log"\nfailure.audit = "closed"\nconfig = {options}') as cluster,
            meter.on(cluster)("put with required audit to a webhook, 1 in flight (etcd: without)"),
        ):
            Client(cluster).calls("KV/Put", puts)
            receiver.seconds_until(2 * len(puts) if cluster.is_moonraft else 0)
        receiver.shutdown()
