"""What Helm renders from the chart. These tests need Helm, but no lab."""

import json
import os
import re
import subprocess
import tomllib

import pytest
import yaml

from lab import ROOT, WORK
from release import CHART

ENVIRONMENT = {**os.environ, "PATH": f"{WORK / 'tools/bin'}:{os.environ['PATH']}"}
EVERYTHING = {
    "tls": {
        "peers": {"source": "cert-manager", "issuerRef": {"name": "members"}},
        "clients": {"source": "helm", "requireCertificates": True, "extraNames": ["store.example.com"]},
    },
    "auth": {
        "enabled": True,
        "roles": {"app": [{"access": "readwrite", "prefix": "/app/"}]},
        "users": {"web": {"roles": ["app"]}, "sso:alice": {"noPassword": True}, "shop": {"passwordSecret": "shop"}},
    },
    "plugins": {"bindings": [{"name": "gate"}], "packages": {"gate": {"configMap": "gate"}}},
    "backup": {"enabled": True},
    "monitoring": {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}},
    "spread": {"nodes": "required", "zones": "required"},
    "nodeSelector": {"disk": "ssd"},
    "podLabels": {"team": "storage"},
}


def helm(*arguments, values):
    return subprocess.run(["helm", *arguments, CHART, "--values=-"], input=json.dumps(values), env=ENVIRONMENT,
                          capture_output=True, text=True)


def render(**values):
    """The objects of a release, by kind and name."""
    result = helm("template", "moonraft", "--namespace=store", values=values)
    assert result.returncode == 0, result.stderr
    return {(item["kind"], item["metadata"]["name"]): item for item in yaml.safe_load_all(result.stdout) if item}


def configuration(**values):
    return tomllib.loads(render(**values)["ConfigMap", "moonraft"]["data"]["moonraft.toml"])


def pod_template(**values):
    return render(**values)["StatefulSet", "moonraft"]["spec"]["template"]


@pytest.mark.parametrize("values", [{}, EVERYTHING, {"restore": {"claim": "backups", "file": "a.db"}}],
                         ids=["defaults", "everything", "restore"])
def test_helm_lint_has_no_complaint(values):
    result = helm("lint", "--strict", values=values)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize("values, named", [
    ({"replicas": 3}, "replicas"),
    ({"size": 0}, "size"),
    ({"size": "three"}, "size"),
    ({"storage": {"size": "8GB"}}, "storage"),
    ({"tls": {"peers": {"source": "auto"}}}, "source"),
    ({"tls": {"peers": {"source": "secret"}}}, "secretName"),
    ({"tls": {"peers": {"secretName": "mine"}}}, "source"),
    ({"tls": {"peers": {"source": "cert-manager"}}}, "issuerRef"),
    ({"tls": {"clients": {"requireCertificates": True}}}, "requireCertificates"),
    ({"auth": {"roles": {"app": [{"access": "read"}]}}}, "app"),
    ({"auth": {"enabled": True, "users": {"sso:alice": {}}}}, "sso:alice"),
    ({"plugins": {"bindings": [{"name": "quota", "mode": "on"}]}}, "mode"),
    ({"settings": {"cluster": {"size": 5}}}, "size"),
    ({"settings": {"cluster": {"force-new-cluster": True}}}, "force-new-cluster"),
    ({"recovery": {"survivor": "other-1"}}, "survivor"),
    ({"restore": {"file": "a.db"}}, "claim"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_a_wrong_value_is_rejected_by_name(values, named):
    result = helm("template", values=values)
    assert result.returncode != 0 and named in result.stderr


@pytest.mark.parametrize("values", [
    {"size": 5},
    {"plugins": {"bindings": [{"name": "quota"}]}},
    {"auth": {"enabled": True}},
    {"recovery": {"survivor": "moonraft-1"}},
], ids=lambda values: next(iter(values)))
def test_a_change_that_needs_no_restart_leaves_the_pods_alone(values):
    assert pod_template(**values) == pod_template()


def test_another_setting_restarts_the_pods():
    assert pod_template(settings={"log": {"level": "debug"}}) != pod_template()


def test_settings_and_bindings_arrive_with_their_types():
    config = {"a.b": [1, 2.5, {"text": 'é "<\n'}], "empty": {}, "large": 4294967296}
    file = configuration(settings={"clients": {"json-gateway": False}, "limits": {"max-txn-ops": 256}},
                         plugins={"bindings": [{"name": "gate", "config": config}]})
    assert file["clients"]["json-gateway"] is False and "listen" in file["clients"]
    assert repr(file["limits"]["max-txn-ops"]) == "256"
    assert repr(file["plugin"][0]["config"]) == repr(config)


def test_peers_need_certificates_by_default():
    file = configuration()
    assert file["cluster"]["peer-pattern"].startswith("https://") and file["peer-tls"]["client-cert-auth"]


def test_cert_manager_fills_the_secret_that_the_pods_mount():
    certificate = render(**EVERYTHING)["Certificate", "moonraft-peer-tls"]["spec"]
    volumes = {volume["name"]: volume for volume in pod_template(**EVERYTHING)["spec"]["volumes"]}
    assert volumes["peer-tls"]["secret"]["secretName"] == certificate["secretName"]
    assert certificate["dnsNames"] == ["*.moonraft-peers.store.svc"]
    assert {"server auth", "client auth"} <= set(certificate["usages"])


def test_the_prometheus_rule_has_all_rules():
    files = [ROOT / "deploy/prometheus" / name for name in ["alerts.yml", "recording.yml"]]
    groups = [group for file in files for group in yaml.safe_load(file.read_text())["groups"]]
    assert render(**EVERYTHING)["PrometheusRule", "moonraft"]["spec"]["groups"] == groups


def test_the_chart_has_the_version_of_the_program():
    output = subprocess.check_output([ROOT / ".build-image/bin/moonraft", "version"], text=True)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == re.match(r"moonraft ([^,]+),", output)[1]


def test_the_generated_files_are_current(tmp_path):
    subprocess.run([ROOT / "scripts/render-manifests.sh", tmp_path], env=ENVIRONMENT, check=True)
    for file in filter(lambda path: path.is_file(), tmp_path.rglob("*")):
        committed = ROOT / "deploy" / file.relative_to(tmp_path)
        assert committed.read_text() == file.read_text(), "run scripts/render-manifests.sh"
