"""The same calls make the same metrics as in etcd: both servers serve one client each, and every series of etcd's is
looked for here and compared by type, by labels and by how much it grew."""

import re

import grpc
import pytest

from differential import Pair
from harness import IS_ETCD, delete_op, eventually, put_op, range_op
from monitoring import scrape

pytestmark = [pytest.mark.moonraft, pytest.mark.skipif(IS_ETCD, reason="starts both servers by itself")]

#: What Moonraft does not have (docs/reference/divergence.md, "Metrics and log").
ABSENT = re.compile(
    "go_|promhttp_|etcd_server_go_version|etcd_grpc_proxy_|etcd_debugging_(store|disk)_"
    "|etcd_debugging_mvcc_range_total|process_virtual_memory_max")
#: Their values depend on the machine, on the form of the data on disk, or on what each server writes for itself.
OWN_VALUE = re.compile(
    "process_|os_fd_|etcd_disk_|etcd_mvcc_db_|etcd_debugging_mvcc_db_compaction_(keys|last|pause)|etcd_server_(proposals_(applied|committed)|version|id|quota)|etcd_cluster_version"
    "|etcd_server_apply_duration.*(Cluster|PUT|v2)|etcd_mvcc_range_total|etcd_network_client_grpc_sent")


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with Pair(tmp_path_factory.mktemp("metrics")) as both:
        yield both


def exercise(client):
    """A bit of everything that both servers serve, with rejections."""
    # An id that the server chooses is sometimes a byte shorter, and the received bytes are compared.
    lease = client.grant(60, ID=77).ID
    for number in range(20):
        client.put(b"k%02d" % number, b"v" * 100, lease=lease if number < 3 else 0)
    client.keep_alive(lease, lease)
    client.time_to_live(lease)
    client.leases()
    client.prefix(b"k")
    client.range(b"k01", serializable=True)
    client.delete(b"k05", b"k08")
    client.delete(b"none")
    client.txn(success=[put_op(b"t1", b"x"), put_op(b"t2", b"x"), delete_op(b"t3")])
    client.txn(success=[put_op(b"t4", b"x")])
    client.txn(success=[put_op(b"t5", b"x"), range_op(b"t1")])
    for wrong in (lambda: client.range(b""), lambda: client.revoke(12345), lambda: client.put(b"k", b"", lease=12345)):
        with pytest.raises(grpc.RpcError):
            wrong()
    with client.watch() as stream:
        stream.open(b"k", b"l")
        client.put(b"k10", b"y")
        client.put(b"k11", b"y")
        stream.events(2)
    client.revoke(lease)
    client.compact(client.revision(), physical=True)
    for call in ("Maintenance.Status", "Maintenance.Hash", "Maintenance.HashKV", "Maintenance.Alarm", "Cluster.MemberList"):
        client.call(call)


def labels_of(series):
    return tuple(sorted(re.findall(r'(\w+)="', series)))


def test_every_series_of_etcd_is_here_and_grows_alike(pair):
    before = [scrape(side.server)[1] for side in pair.sides]
    for side in pair.sides:
        exercise(side.client)

    def differences():
        (types, theirs), (own_types, ours) = (scrape(side.server) for side in pair.sides)
        # A histogram appears with its first observation.
        empty = {name for name, kind in types.items() if kind == "histogram" and not theirs.get(name + "_count", 1)}
        theirs = {name: value for name, value in theirs.items() if value or not name.split("{")[0].endswith("_count")}
        found = {name: (kind, own_types.get(name)) for name, kind in types.items()
                 if not ABSENT.match(name) and name not in empty and own_types.get(name) != kind}
        shapes = {(name.split("{")[0], labels_of(name)) for name in ours}
        for name, value in theirs.items():
            if ABSENT.match(name) or name.split("{")[0].endswith(("_bucket", "_sum")):
                continue
            if (name.split("{")[0], labels_of(name)) not in shapes:
                found[name] = "no such labels"
            elif not OWN_VALUE.match(name):
                grown = value - before[0].get(name, 0), ours.get(name, 0) - before[1].get(name, 0)
                if grown[0] != grown[1]:
                    found[name] = grown
        return found
    try:
        eventually(lambda: not differences(), 5)
    except AssertionError:
        assert not differences()
