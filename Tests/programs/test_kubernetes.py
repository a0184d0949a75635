"""kubectl creates, lists in pages and changes objects through the API server. A watch continues after the leader's death."""

import json
from contextlib import closing
from pathlib import Path

import pytest

from harness import Command, free_port
from waiting import DEADLINE_SECONDS, run, until


@pytest.mark.program("Kubernetes", "kubernetes-server")
def test_kubernetes(store, start):
    user, port = store.user_with_certificate("kube-apiserver", "/registry/", "compact_rev_key"), free_port()
    certificate, key = store.authority.server("kubernetes")
    Path("tokens.csv").write_text("secret,admin,1,system:masters\n")
    start("kube-apiserver", [
        "kube-apiserver", "--etcd-servers", ",".join(store.urls), "--etcd-cafile", user.ca,
        "--etcd-certfile", user.certificate, "--etcd-keyfile", user.key,
        "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--secure-port", port,
        "--tls-cert-file", certificate, "--tls-private-key-file", key, "--token-auth-file=tokens.csv",
        "--service-account-issuer=test", "--service-account-key-file", certificate, "--service-account-signing-key-file", key])
    kubectl = ["kubectl", f"--server=https://127.0.0.1:{port}", "--certificate-authority", user.ca, "--token=secret"]

    def apply(names, color):
        items = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"color": color}} for name in names]
        return run([*kubectl, "apply", "--server-side", "-f-"], json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))

    until(lambda: run([*kubectl, "get", "--raw=/readyz"]))
    until(lambda: run([*kubectl, "get", "namespace", "default"]))
    names = ["map-%02d" % number for number in range(30)]
    apply(names, "blue")
    assert run([*kubectl, "get", "configmaps", "--chunk-size=7", "-ojsonpath={.items[*].metadata.name}"]).stdout.split() == names
    assert len(store.read("/registry/configmaps/default/")) == len(names)

    with closing(Command([*kubectl, "get", "configmap", "map-00", "--watch", r'-ojsonpath={.data.color}{"\n"}'])) as watch:
        assert watch.lines(1, DEADLINE_SECONDS) == ["blue"]
        store.kill_leader()
        until(lambda: apply(["map-00"], "red"))
        assert watch.lines(1, DEADLINE_SECONDS) == ["red"]
