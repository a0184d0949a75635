"""The life of a control plane whose store is the drop-in image, in the manifest that kubeadm writes for etcd.

The tests are the steps of one story, and run in this order.
"""

import pytest

from cluster import Cluster
from control_plane import CLIENTS_OF_THE_STORE, ControlPlane
from images import KUBERNETES_VERSIONS
from waiting import wait_until

# The lab runs neither CoreDNS nor kube-proxy.
WITHOUT_ADD_ONS = [
    "--skip-phases=addon", "--ignore-preflight-errors=SystemVerification,CoreDNSUnsupportedPlugins,CoreDNSMigration"]


@pytest.fixture(scope="module")
def cluster(lab, images):
    return Cluster(lab, images)


@pytest.fixture(scope="module")
def control_plane(cluster):
    return ControlPlane(cluster)


def store_pod(cluster, node):
    return cluster.get("pod", f"etcd-{node}", "--namespace=kube-system")


def wait_until_store_is_ready(cluster, node):
    def is_ready():
        return any(status["ready"] for status in store_pod(cluster, node)["status"].get("containerStatuses", []))
    wait_until(f"the store on {node} passes kubeadm's probes", is_ready)


def test_init_makes_a_working_control_plane(cluster, control_plane, images):
    cluster.init(store=images.drop_in)

    wait_until_store_is_ready(cluster, "node1")
    assert control_plane.store_is_moonraft()
    assert control_plane.voters() == ["node1"]
    cluster.kubectl("create", "configmap", "from-the-start")


def test_two_more_machines_join_the_control_plane(cluster, control_plane, images):
    for number in [2, 3]:
        node = cluster.join(number, store=images.drop_in)

        own_api_server = f"--server=https://{node.address}:6443"
        wait_until(f"{node.name} has the data", lambda: cluster.get("configmap", "from-the-start", own_api_server))
        wait_until_store_is_ready(cluster, node.name)

    assert control_plane.voters() == ["node1", "node2", "node3"]


def test_upgrade_replaces_the_image_of_the_store(cluster, control_plane, images):
    newer = images.drop_in.tagged(f"{images.drop_in.tag}.1")
    first, second = cluster.lab.machine(1), cluster.lab.machine(2)
    first.load(newer)
    second.load(newer)
    cluster.configure_store(newer)

    first.run("kubeadm", "upgrade", "apply", KUBERNETES_VERSIONS[1], "--yes", *WITHOUT_ADD_ONS)
    second.run("kubeadm", "upgrade", "node", *WITHOUT_ADD_ONS)

    for node in ["node1", "node2"]:
        assert store_pod(cluster, node)["spec"]["containers"][0]["image"] == newer.name
        wait_until_store_is_ready(cluster, node)
    assert control_plane.voters() == ["node1", "node2", "node3"]
    assert "from-the-start" in control_plane.config_maps()


def test_reset_takes_a_machine_out_of_the_store(cluster, control_plane):
    for number, remaining in [(3, ["node1", "node2"]), (2, ["node1"])]:
        node = cluster.lab.machine(number)
        node.run("kubeadm", "reset", "--force")

        assert wait_until("the store answers", control_plane.voters) == remaining
        assert list(node.path("/var/lib/etcd").iterdir()) == []
        node.power_off()

    control_plane.wait_until_it_works()


def test_a_backup_is_restored_as_in_the_manual_of_kubernetes(cluster, control_plane, images):
    cluster.kubectl("create", "configmap", "before-the-backup")
    backup = "/var/lib/snapshot.db"
    control_plane.etcdctl("snapshot", "save", "/var/lib/etcd/snapshot.db")
    cluster.node.run("mv", "/var/lib/etcd/snapshot.db", backup)
    status = control_plane.run_in(images.drop_in, "etcdutl", "--write-out=table", "snapshot", "status", backup)
    assert "TOTAL KEYS" in status
    cluster.kubectl("delete", "configmap", "before-the-backup")
    cluster.kubectl("create", "configmap", "after-the-backup")

    control_plane.stop(*CLIENTS_OF_THE_STORE)
    control_plane.stop("etcd")
    cluster.node.run("rm", "--recursive", "/var/lib/etcd")
    control_plane.run_in(images.drop_in, "etcdutl", "--data-dir", "/var/lib/etcd", "snapshot", "restore", backup)
    control_plane.start("etcd", *CLIENTS_OF_THE_STORE)
    cluster.node.run("systemctl", "restart", "kubelet")

    control_plane.wait_until_it_works()
    assert "before-the-backup" in control_plane.config_maps()
    assert "after-the-backup" not in control_plane.config_maps()


def test_a_second_init_after_a_reset_starts_empty(cluster, control_plane, images):
    cluster.node.run("kubeadm", "reset", "--force")
    assert list(cluster.node.path("/var/lib/etcd").iterdir()) == []

    cluster.init(store=images.drop_in)

    control_plane.wait_until_it_works()
    assert "from-the-start" not in control_plane.config_maps()
