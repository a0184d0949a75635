"""kubectl creates, lists in pages and changes objects through the API server. A watch continues after the leader's death.
Under its policy pack, the controller manager deletes a namespace with custom resources. With the role `root`, the API server compacts."""

import json
from contextlib import closing
from pathlib import Path

import pytest

import packs
from harness import Command, failure, free_port
from waiting import DEADLINE_SECONDS, run, until

PACK = "kubernetes"
WIDGETS = {
    "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.test"},
    "spec": {"group": "example.test", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
             "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]},
}


@pytest.mark.program("Kubernetes", "kubernetes-server")
def test_kubernetes(store, start):
    user, port = store.user_with_certificate("kube-apiserver", "/registry/", "compact_rev_key"), free_port()
    certificate, key = store.authority.server("kubernetes")
    Path("tokens.csv").write_text("secret,admin,1,system:masters\n")
    start("kube-apiserver", [
        "kube-apiserver", "--etcd-servers", ",".join(store.urls), "--etcd-cafile", user.ca,
        "--etcd-certfile", user.certificate, "--etcd-keyfile", user.key,
        "--bind-address=127.0.0.1", "--advertise-address=192.0.2.1", "--etcd-compaction-interval=10s", "--secure-port", port,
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

    store.stage_accidents()
    until(lambda: store.objects()[("resource", "")] > len(names))
    with store.overriding() as root:
        packs.delete("/registry/configmaps/default/map-29")(root)
    assert "NotFound" in run([*kubectl, "get", "configmap", "map-29"], check=False).stderr

    for setting in (["set-cluster", "test", *kubectl[1:-1]], ["set-credentials", "admin", kubectl[-1]],
                    ["set-context", "test", "--cluster=test", "--user=admin"], ["use-context", "test"]):
        run(["kubectl", "--kubeconfig=kubeconfig", "config", *setting])
    start("kube-controller-manager", ["kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false",
                                      "--controllers=namespace,garbagecollector,deployment,replicaset,serviceaccount"])
    shop = [*kubectl, "--namespace=shop"]
    run([*kubectl, "create", "namespace", "shop"])
    run([*kubectl, "create", "-f-"], json.dumps(WIDGETS))
    until(lambda: run([*shop, "create", "-f-"], json.dumps({"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": "a"}})))
    run([*shop, "create", "secret", "generic", "login", "--from-literal=password=secret-password"])
    run([*shop, "create", "service", "clusterip", "web", "--tcp=80"])
    run([*shop, "create", "deployment", "web", "--image=web", "--replicas=3"])
    until(lambda: len(store.read("/registry/pods/shop/")) == 3 and store.read("/registry/events/shop/"))
    run([*kubectl, "delete", "namespace", "shop"])
    run([*kubectl, "delete", "-f-"], json.dumps(WIDGETS))
    assert [key for key in store.read("/registry/") if "/shop/" in key or "widgets" in key] == []
    with store.survivor.client() as root:
        # Only root may compact.
        root.call("Auth.UserGrantRole", user=user.name, role="root")
        until(lambda: "compacted" in failure(root.range, b"a", revision=1)[1])

    with closing(Command([*kubectl, "get", "configmap", "map-00", "--watch", r'-ojsonpath={.data.color}{"\n"}'])) as watch:
        assert watch.lines(1, DEADLINE_SECONDS) == ["blue"]
        store.kill_leader()
        until(lambda: apply(["map-00"], "red"))
        assert watch.lines(1, DEADLINE_SECONDS) == ["red"]

    assert store.read("/registry/masterleases/") and store.rejections("kube-apiserver") == []
    assert "/registry/secrets/shop/login" in store.audit() and '"value"' not in store.audit()
