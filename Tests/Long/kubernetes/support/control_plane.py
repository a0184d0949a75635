"""What an administrator does by hand on a machine of kubeadm's control plane."""

import json
import secrets

from waiting import wait_until

MANIFESTS = "/etc/kubernetes/manifests"
PKI = "/etc/kubernetes/pki/etcd"
CREDENTIALS = [f"--cacert={PKI}/ca.crt", f"--cert={PKI}/healthcheck-client.crt", f"--key={PKI}/healthcheck-client.key"]
CLIENTS_OF_THE_STORE = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]


class ControlPlane:
    def __init__(self, cluster):
        self.cluster = cluster
        self.node = cluster.node

    # ---- the store ----

    def etcdctl(self, *arguments):
        """Runs etcdctl in the store's pod, as Kubernetes' manual does."""
        return self.cluster.kubectl("exec", "--namespace=kube-system", f"etcd-{self.node.name}", "--",
                                    "etcdctl", "--endpoints=https://127.0.0.1:2379", *CREDENTIALS, *arguments)

    def run_in(self, image, *command):
        """Runs a command of an image on the machine's network and files. It needs no API server."""
        mounts = [f"--mount=type=bind,src={path},dst={path},options=rbind:rw" for path in ["/var/lib", PKI]]
        return self.node.run("ctr", "--namespace=k8s.io", "run", "--rm", "--net-host", *mounts,
                             image.name, secrets.token_hex(8), *command)

    def members(self):
        return json.loads(self.etcdctl("member", "list", "--write-out=json"))["members"]

    def voters(self):
        return sorted(member["name"] for member in self.members() if not member.get("isLearner"))

    def store_is_moonraft(self):
        return "moonraft" in self.node.run("readlink", f"/proc/{self.pid_of('etcd')}/exe")

    # ---- static pods ----

    def manifest(self, name):
        return self.node.path(f"{MANIFESTS}/{name}.yaml")

    def pid_of(self, program):
        return self.node.run("pgrep", "--full", f"^{program} --", check=False).strip()

    def stop(self, *names):
        for name in names:
            self.node.run("mv", f"{MANIFESTS}/{name}.yaml", "/etc/kubernetes/")
        wait_until(f"{names} have stopped", lambda: not any(map(self.pid_of, names)), interval=0.1)

    def start(self, *names):
        for name in names:
            self.node.run("mv", f"/etc/kubernetes/{name}.yaml", MANIFESTS)

    def write_store_manifest(self, image, extra_arguments=None):
        """Lets kubeadm write its usual manifest of etcd, with this image."""
        self.cluster.write_kubeadm_file(image, extra_arguments)
        self.node.run("kubeadm", "init", "phase", "etcd", "local", "--config=/etc/kubeadm.yaml")

    # ---- checks ----

    def wait_until_it_works(self):
        """A new namespace gets its service account only if store, API server and controller manager all work."""
        def create_namespace():
            name = f"check-{secrets.token_hex(4)}"
            self.cluster.kubectl("create", "namespace", name, "--request-timeout=5s")
            return name
        namespace = wait_until("the API server accepts a write", create_namespace)
        wait_until("the controller manager works",
                   lambda: self.cluster.get("serviceaccount", "default", f"--namespace={namespace}"))

    def config_maps(self):
        return {item["metadata"]["name"] for item in self.cluster.get("configmaps")["items"]}

    def config_maps_in_store(self):
        """Asks the store itself, because the API server's cache could hide a loss."""
        prefix = "/registry/configmaps/default/"
        keys = self.run_in(self.cluster.images.drop_in, "etcdctl", "--endpoints=https://127.0.0.1:2379", *CREDENTIALS,
                           "get", "--prefix", "--keys-only", prefix)
        return {key.removeprefix(prefix) for key in keys.split()}
