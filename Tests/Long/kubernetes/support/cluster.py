"""A Kubernetes cluster that kubeadm makes from the lab's machines."""

import json
import os
import secrets
import sys

import yaml

from images import KUBERNETES_VERSIONS, REGISTRY
from lab import SUPPORT
from waiting import wait_until

KUBEADM_API = "kubeadm.k8s.io/v1beta4"
# Pods may run on the control plane. The check of the system wants the kernel's build configuration.
NODE_REGISTRATION = {"imagePullPolicy": "Never", "taints": [], "ignorePreflightErrors": ["SystemVerification"]}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "clusterDNS": ["10.77.0.1"],
    # The machine has no systemd, and may not change the real computer.
    "cgroupDriver": "cgroupfs",
    "failSwapOn": False,
    "oomScoreAdj": 0,
    "makeIPTablesUtilChains": False,
    "featureGates": {"KubeletInUserNamespace": True},
    # A full disk must not remove pods or images.
    "evictionHard": {"nodefs.available": "0%", "nodefs.inodesFree": "0%", "imagefs.available": "0%"},
    "imageGCHighThresholdPercent": 100,
    # Changed ConfigMaps and manifests arrive sooner.
    "syncFrequency": "10s",
    "fileCheckFrequency": "5s",
}
STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer",
}


class Cluster:
    def __init__(self, lab, images):
        self.lab = lab
        self.images = images
        self.node = lab.machine(1)
        self._token = f"{secrets.token_hex(3)}.{secrets.token_hex(8)}"
        self._certificate_key = secrets.token_hex(32)

    # ---- kubeadm ----

    def init(self, store):
        """Runs `kubeadm init` on the first machine, with the image `store` in the place of etcd's."""
        self._prepare(1, store)
        self.write_kubeadm_file(store)
        self.node.run("kubeadm", "init", "--upload-certs", "--config=/etc/kubeadm.yaml")
        self.kubectl("wait", "--for=condition=Ready", f"node/{self.node.name}", "--timeout=120s")
        # There is no kube-proxy, but pods expect the API server at its Service's address.
        address = self.get("service", "kubernetes")["spec"]["clusterIP"]
        self.node.run("ip", "address", "replace", f"{address}/32", "dev", "lo")
        self.node.start_daemon("api-service", sys.executable, SUPPORT / "forwarder.py", address, "443", self.node.address, "6443")
        wait_until("the controller manager works", lambda: self.get("serviceaccount", "default"))

    def write_kubeadm_file(self, store, extra_arguments=None):
        init = {
            "apiVersion": KUBEADM_API,
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": self.node.address},
            "nodeRegistration": NODE_REGISTRATION,
            "bootstrapTokens": [{"token": self._token}],
            "certificateKey": self._certificate_key,
            "timeouts": {"controlPlaneComponentHealthCheck": "2m"},
        }
        cluster = {
            "apiVersion": KUBEADM_API,
            "kind": "ClusterConfiguration",
            "kubernetesVersion": KUBERNETES_VERSIONS[0],
            "imageRepository": REGISTRY,
            "controlPlaneEndpoint": f"{self.node.address}:6443",
            "etcd": _etcd_section(store, extra_arguments),
            "dns": {"disabled": True},
            "proxy": {"disabled": True},
        }
        self.node.path("/etc/kubeadm.yaml").write_text(yaml.safe_dump_all([init, cluster, KUBELET]))

    def join(self, number, store):
        """Adds a machine to the control plane, and returns it."""
        node = self._prepare(number, store)
        node.path("/etc/kubeadm.yaml").write_text(yaml.safe_dump({
            "apiVersion": KUBEADM_API,
            "kind": "JoinConfiguration",
            "nodeRegistration": NODE_REGISTRATION,
            "discovery": {"bootstrapToken": {
                "apiServerEndpoint": f"{self.node.address}:6443",
                "token": self._token,
                "unsafeSkipCAVerification": True}},
            "controlPlane": {
                "certificateKey": self._certificate_key, "localAPIEndpoint": {"advertiseAddress": node.address}},
        }))
        node.run("kubeadm", "join", "--config=/etc/kubeadm.yaml")
        return node

    def configure_store(self, store):
        """Names another image for etcd in kubeadm's configuration. The next upgrade applies it."""
        config_map = self.get("configmap", "kubeadm-config", "--namespace=kube-system")
        configuration = yaml.safe_load(config_map["data"]["ClusterConfiguration"])
        configuration["etcd"] = _etcd_section(store)
        config_map["data"]["ClusterConfiguration"] = yaml.safe_dump(configuration)
        self.kubectl("replace", "--filename=-", input=json.dumps(config_map))

    def _prepare(self, number, store):
        node = self.lab.machine(number)
        if not node.is_running:
            self.lab.add_node(number)
            for image in self.images.kubernetes:
                node.load(image)
        node.load(store)
        return node

    # ---- objects ----

    def kubectl(self, *arguments, **options):
        return self.node.run("kubectl", *arguments, **options)

    def helm(self, *arguments, major=4, **options):
        return self.node.run(os.environ[f"HELM_{major}"], *arguments, **options)

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def apply(self, *objects):
        self.kubectl("apply", "--filename=-", input=yaml.safe_dump_all(objects))

    # ---- volumes ----

    def create_volumes(self, count):
        """Adds empty volumes on the first machine, which any claim can take. Returns their names."""
        names = [f"volume-{secrets.token_hex(4)}" for _ in range(count)]
        self.node.run("mkdir", "--parents", *map(self.volume_directory, names))
        self.apply(STORAGE_CLASS, *map(self._volume, names))
        return names

    def delete_volume(self, name):
        self.kubectl("delete", "persistentvolume", name)
        self.node.run("rm", "--recursive", self.volume_directory(name))

    def volume_directory(self, name):
        return f"/var/volumes/{name}"

    def _volume(self, name):
        on_this_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [self.node.name]}
        return {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": name},
            "spec": {
                "storageClassName": STORAGE_CLASS["metadata"]["name"],
                "capacity": {"storage": "100Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": self.volume_directory(name)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_this_node]}]}},
            },
        }


def _etcd_section(image, extra_arguments=None):
    return {"local": {
        # kubeadm appends "/etcd" to the repository.
        "imageRepository": image.repository.removesuffix("/etcd"),
        "imageTag": image.tag,
        "extraArgs": [{"name": name, "value": value} for name, value in (extra_arguments or {}).items()],
    }}
