"""A control plane moves from etcd to Moonraft and back, as deploy/kubeadm/README.md says.

The tests are the steps of one story, and run in this order.
A client writes through the API server during each move.
"""

import json
import string

import pytest

from api_writer import ApiWriter
from cluster import Cluster
from control_plane import CLIENTS_OF_THE_STORE, CREDENTIALS, MANIFESTS, ControlPlane
from lab import ROOT
from waiting import wait_until


def moonctl(*arguments):
    """The command line of moonctl in the pod beside etcd."""
    return ["kubectl", "exec", "--namespace=kube-system", "moonraft-node1", "--",
            "moonctl", "--endpoints=https://127.0.0.1:2479", *CREDENTIALS, *arguments]


MIGRATE = moonctl("migrate", "--from=https://127.0.0.1:2379", *[flag.replace("--", "--from-") for flag in CREDENTIALS])


@pytest.fixture(scope="module")
def cluster(lab, images):
    cluster = Cluster(lab, images)
    cluster.init(store=images.etcd)
    cluster.node.load(images.drop_in)
    return cluster


@pytest.fixture(scope="module")
def control_plane(cluster):
    return ControlPlane(cluster)


def assert_nothing_is_lost(writer, control_plane):
    control_plane.wait_until_it_works()
    assert writer.acknowledged - control_plane.config_maps_in_store() == set()
    print(f"{len(writer.acknowledged)} writes, longest pause {writer.longest_pause_seconds:.2f} s")


def test_moonraft_starts_beside_etcd_and_is_not_ready(cluster, control_plane, images):
    node = cluster.node
    assert not control_plane.store_is_moonraft()
    manifest = string.Template((ROOT / "deploy/kubeadm/beside-etcd.yaml").read_text())

    control_plane.manifest("moonraft").write_text(
        manifest.substitute(NODE=node.name, ADDRESS=node.address, IMAGE=images.drop_in.name))

    wait_until("Moonraft answers", lambda: node.run(*moonctl("endpoint", "status")))
    assert "waits for a migration" in node.run("curl", "--silent", "http://127.0.0.1:2481/readyz")


def test_a_dry_run_shows_what_would_move(cluster):
    assert "keys with their history" in cluster.node.run(*MIGRATE, "--dry-run")


def test_a_live_migration_pauses_writes_for_at_most_five_seconds(cluster, control_plane):
    node = cluster.node
    clients_before = [control_plane.pid_of(program) for program in CLIENTS_OF_THE_STORE]

    with ApiWriter(node) as writer:
        print(node.shell(f"""
            {' '.join(MIGRATE)} --cut-over 2>&1
            mv {MANIFESTS}/etcd.yaml /etc/kubernetes/
            kill -KILL {control_plane.pid_of('etcd')}"""))

        # The controller manager exits if it cannot renew its lease. A renewal shows that this danger is over.
        def last_renewal():
            return cluster.get("lease", "kube-controller-manager", "--namespace=kube-system")["spec"]["renewTime"]
        renewal = wait_until("the API server reads from Moonraft", last_renewal)
        wait_until("the controller manager renews its lease", lambda: last_renewal() != renewal)

    assert_nothing_is_lost(writer, control_plane)
    assert writer.longest_pause_seconds <= 5
    assert not control_plane.pid_of("etcd")
    assert [control_plane.pid_of(program) for program in CLIENTS_OF_THE_STORE] == clients_before


def test_the_migrated_store_moves_into_the_manifest_of_kubeadm(cluster, control_plane, images):
    node = cluster.node
    with ApiWriter(node) as writer:
        (member,) = json.loads(node.run(*moonctl("member", "list", "--write-out=json")))["members"]
        node.run(*moonctl("member", "update", f"{member['ID']:x}", f"--peer-urls=https://{node.address}:2380"))
        cluster.configure_store(images.drop_in)

        control_plane.stop("moonraft")
        node.shell("mv /var/lib/etcd /var/lib/etcd.old; mv /var/lib/moonraft /var/lib/etcd")
        control_plane.write_store_manifest(images.drop_in)

    assert_nothing_is_lost(writer, control_plane)
    assert control_plane.store_is_moonraft()
    (member,) = wait_until("the API server knows the new pod", control_plane.members)
    assert member["peerURLs"] == [f"https://{node.address}:2380"]
    assert member["clientURLs"] == [f"https://{node.address}:2379"]


def test_a_snapshot_takes_the_control_plane_back_to_etcd(cluster, control_plane, images):
    node = cluster.node
    peer_url = f"https://{node.address}:2380"
    with ApiWriter(node) as writer:
        cluster.configure_store(images.etcd)
        control_plane.stop(*CLIENTS_OF_THE_STORE)
        control_plane.run_in(images.drop_in, "etcdctl", "--endpoints=https://127.0.0.1:2379", *CREDENTIALS,
                             "snapshot", "save", "/var/lib/snapshot.db")
        control_plane.stop("etcd")

        node.run("mv", "/var/lib/etcd", "/var/lib/moonraft.old")
        control_plane.run_in(images.etcd, "etcdutl", "snapshot", "restore", "/var/lib/snapshot.db",
                             "--data-dir=/var/lib/etcd", f"--name={node.name}",
                             f"--initial-cluster={node.name}={peer_url}", f"--initial-advertise-peer-urls={peer_url}")
        control_plane.write_store_manifest(images.etcd)
        control_plane.start(*CLIENTS_OF_THE_STORE)

    assert_nothing_is_lost(writer, control_plane)
    assert not control_plane.store_is_moonraft()


def test_a_new_image_and_one_flag_import_the_data_in_place(cluster, control_plane, images):
    with ApiWriter(cluster.node) as writer:
        cluster.configure_store(images.drop_in)
        control_plane.write_store_manifest(images.drop_in, {"import-etcd-data": "true"})
        wait_until("the kubelet has replaced etcd", control_plane.store_is_moonraft)

    assert_nothing_is_lost(writer, control_plane)
    assert cluster.node.path("/var/lib/etcd/member.etcd").is_dir()
