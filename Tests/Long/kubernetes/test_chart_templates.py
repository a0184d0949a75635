"""What Helm renders from the chart. These tests need Helm, but no lab."""

import functools
import json
import os
import re
import shutil
import subprocess
import tomllib

import pytest
import yaml

from lab import ROOT
from release import CHART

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
    "networkPolicy": {"enabled": True, "clients": [{"podSelector": {"matchLabels": {"app": "web"}}}]},
    "serviceAccount": {"create": True},
    "nodeSelector": {"disk": "ssd"},
    "podLabels": {"team": "storage"},
}


def helm(*arguments, values, chart=CHART):
    return subprocess.run(["helm", *arguments, chart, "--values=-"], input=json.dumps(values),
                          capture_output=True, text=True)


def documents(text):
    """The parser in C is many times faster, but not every installation has it."""
    return [item for item in yaml.load_all(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader)) if item]


def render_anew(chart, values):
    result = helm("template", "moonraft", "--namespace=store", values=values, chart=chart)
    assert result.returncode == 0, result.stderr
    return {(item["kind"], item["metadata"]["name"]): item for item in documents(result.stdout)}


@functools.cache
def render_once(chart, encoded_values):
    return render_anew(chart, json.loads(encoded_values))


def render(chart=CHART, **values):
    """The objects of a release, by kind and name. Tests share the result and must not change it."""
    return render_once(chart, json.dumps(values))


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
    ({"tls": {"clients": {"source": "none", "requireCertificates": True}}}, "requireCertificates"),
    ({"auth": {"roles": {"app": [{"access": "read"}]}}}, "app"),
    ({"auth": {"enabled": True, "users": {"sso:alice": {}}}}, "sso:alice"),
    ({"auth": {"users": {"web": {"roles": ["undeclared"]}}}}, "undeclared"),
    ({"plugins": {"bindings": [{"name": "quota", "mode": "on"}]}}, "mode"),
    ({"settings": {"cluster": {"size": 5}}}, "size"),
    ({"settings": {"cluster": {"force-new-cluster": True}}}, "force-new-cluster"),
    ({"recovery": {"survivor": "other-1"}}, "survivor"),
    ({"restore": {"file": "a.db"}}, "claim"),
    ({"restore": {"to": "newest"}}, "claim"),
    ({"backup": {"recipients": ["AGE-SECRET-KEY-1"]}}, "recipients"),
    ({"backup": {"enabled": True, "drill": {"schedule": "@daily"}}}, "existingClaim"),
    ({"backup": {"enabled": True, "existingClaim": "a", "recipients": ["age1a"], "drill": {"schedule": "@daily"}}}, "identitySecret"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_a_wrong_value_is_rejected_by_name(values, named):
    result = helm("template", values=values)
    assert result.returncode != 0 and named in result.stderr


@pytest.mark.parametrize("values", [
    {"size": 5},
    {"plugins": {"bindings": [{"name": "quota"}]}},
    {"auth": {"roles": {"app": []}, "users": {"batch": {"noPassword": True}}}},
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


def test_members_write_to_a_bucket_without_a_volume_and_only_the_restore_gets_the_secret_key():
    backup = {"enabled": True, "recipients": ["age1a", "age1b"], "s3": {"url": "s3://b/p", "region": "r", "credentialsSecret": "aws"}}
    assert configuration(backup=backup)["backup"] == {
        "folder": "s3://b/p", "s3-region": "r", "recipients": ["age1a", "age1b"], "interval": "1h", "keep": 24, "every-member": False}
    objects = render(backup=backup, restore={"to": "r12", "identitySecret": "age-key"})
    members, job = objects["StatefulSet", "moonraft"]["spec"], objects["Job", "moonraft-restore"]["spec"]["template"]["spec"]
    assert members["replicas"] == 0 and len(members["volumeClaimTemplates"]) == 1
    assert '"aws"' in json.dumps(members) and "age-key" not in json.dumps(members)
    assert job["containers"][0]["args"][:4] == ["backup", "restore", "s3://b/p", "--to=r12"]
    assert [volume["name"] for volume in job["volumes"]] == ["data", "s3", "identity"]


@pytest.mark.parametrize("place, location, volume", [
    ({"s3": {"url": "s3://b/p", "credentialsSecret": "aws"}}, "s3://b/p", "s3"),
    ({"existingClaim": "shared"}, "/var/backups/moonraft", "backups")])
def test_a_drill_runs_on_a_schedule_and_the_members_do_not_get_its_key(place, location, volume):
    objects = render(backup={"enabled": True, "drill": {"schedule": "17 3 * * *", "identitySecret": "age-key"}, **place})
    drill = objects["CronJob", "moonraft-drill"]["spec"]
    pod = drill["jobTemplate"]["spec"]["template"]["spec"]
    [container] = pod["containers"]
    assert drill["schedule"] == "17 3 * * *" and container["args"][:4] == ["backup", "drill", location, "--max-age=25h"]
    for volumes in pod["volumes"], container["volumeMounts"]:
        assert [item["name"] for item in volumes] == ["scratch", volume, "identity"]
    assert "age-key" not in json.dumps(objects["StatefulSet", "moonraft"])


def test_a_drill_and_a_restore_get_the_certificate_authority_of_the_bucket():
    authority, mount = {"name": "ca", "configMap": {"name": "ca"}}, {"name": "ca", "mountPath": "/ca"}
    objects = render(backup={"enabled": True, "s3": {"url": "s3://b/p"}, "drill": {"schedule": "@daily"}}, restore={"to": "newest"},
                     extraVolumes=[authority, {"name": "audit", "persistentVolumeClaim": {"claimName": "audit"}}],
                     extraVolumeMounts=[mount, {"name": "audit", "mountPath": "/audit"}])
    for job in objects["CronJob", "moonraft-drill"]["spec"]["jobTemplate"], objects["Job", "moonraft-restore"]:
        pod = job["spec"]["template"]["spec"]
        assert pod["volumes"][1:] == [authority] and pod["containers"][0]["volumeMounts"][1:] == [mount]


def test_a_restored_cluster_can_be_allowed_into_the_old_archive():
    assert configuration(backup={"enabled": True, "allowCluster": "1234"})["backup"]["allow-cluster"] == "1234"


def test_the_default_installation_has_tls_and_users():
    file = configuration()
    assert file["clients"]["listen"] == ["https://0.0.0.0:2379"] and file["auth"]["users-file"]
    assert file["cluster"]["peer-pattern"].startswith("https://") and file["peer-tls"]["client-cert-auth"]


@pytest.mark.parametrize("values", [{}, EVERYTHING, {"restore": {"claim": "backups", "file": "a.db"}}],
                         ids=["defaults", "everything", "restore"])
def test_each_rendering_is_the_same_and_has_no_secret(values):
    objects = render(**values)
    assert objects == render_anew(CHART, values) and "Secret" not in {kind for kind, _ in objects}


def test_the_job_creates_the_secrets_that_the_pods_mount_and_may_read_no_others():
    objects = render(auth={"users": {"web": {}, "shop": {"passwordSecret": "mine"}}})
    volumes = objects["StatefulSet", "moonraft"]["spec"]["template"]["spec"]["volumes"]
    sources = [source for volume in volumes for source in volume.get("projected", {}).get("sources", [volume])]
    mounted = {source["secret"].get("secretName") or source["secret"]["name"] for source in sources if "secret" in source}
    wanted = json.loads(objects["Job", "moonraft-secrets"]["spec"]["template"]["spec"]["containers"][0]["args"][0])
    created = {*wanted["passwords"], *(each["secret"] for authority in wanted["authorities"] for each in authority["certificates"])}
    assert mounted == created | {"mine"}
    assert set(objects["Role", "moonraft-secrets"]["rules"][1]["resourceNames"]) - created == {
        "moonraft-client-ca", "moonraft-peer-ca", "moonraft-trust"}


@pytest.fixture
def parent(tmp_path):
    """A chart that has ours twice."""
    shutil.copytree(CHART, tmp_path / "charts/moonraft")
    stores = [{"name": "moonraft", "version": ">=0.0.0", "alias": alias} for alias in ["one", "otherStore"]]
    (tmp_path / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": stores}))
    return tmp_path


def test_two_stores_in_one_chart_share_no_object_and_no_pod(parent):
    objects = render(parent, one=EVERYTHING, otherStore=EVERYTHING)
    assert len(objects) == 2 * len(render(**EVERYTHING))
    for name in ["moonraft-one", "moonraft-otherstore"]:
        selectors = [objects["Service", name]["spec"]["selector"], objects["Service", name + "-peers"]["spec"]["selector"],
                     objects["PodDisruptionBudget", name]["spec"]["selector"]["matchLabels"],
                     objects["NetworkPolicy", name]["spec"]["podSelector"]["matchLabels"]]
        for (kind, owner), item in objects.items():
            if kind in ["StatefulSet", "Job"]:
                labels = item["spec"]["template"]["metadata"]["labels"].items()
                assert [selector.items() <= labels for selector in selectors] == [owner == name] * 4


def test_two_aliases_never_get_the_same_name(parent):
    def template(release):
        return subprocess.run(["helm", "template", release, parent], capture_output=True, text=True)

    objects = documents(template("one-and-otherstore").stdout)
    assert len({item["metadata"]["name"] for item in objects if item["kind"] == "StatefulSet"}) == 2
    assert "set fullnameOverride" in template("long" * 12).stderr


def test_global_values_reach_every_pod_and_claim(parent):
    shared = {"imageRegistry": "mirror.example.com:5000", "imagePullSecrets": ["a", {"name": "b"}], "storageClass": "fast"}
    digest = "sha256:" + "0" * 64
    objects = render(parent, one={"image": {"repository": "registry.example.com/team/moonraft", "digest": digest}}, **{"global": shared})
    for key in [("StatefulSet", "moonraft-one"), ("Job", "moonraft-one-secrets")]:
        pod = objects[key]["spec"]["template"]["spec"]
        assert pod["containers"][0]["image"] == "mirror.example.com:5000/team/moonraft@" + digest
        assert pod["imagePullSecrets"] == [{"name": "a"}, {"name": "b"}]
    assert objects["StatefulSet", "moonraft-one"]["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "fast"


def test_an_affinity_is_added_to_the_spread_and_an_account_is_used():
    pod = pod_template(affinity={"nodeAffinity": {"some": "rule"}}, serviceAccount={"create": True})["spec"]
    assert set(pod["affinity"]) == {"nodeAffinity", "podAntiAffinity"} and pod["serviceAccountName"] == "moonraft"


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
    output = subprocess.check_output([os.environ.get("MOONRAFT_BIN", ROOT / "bin/moonraft"), "version"], text=True)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == re.match(r"moonraft ([^,]+),", output)[1]


def test_the_generated_files_are_current(tmp_path):
    subprocess.run([ROOT / "scripts/render-manifests.sh", tmp_path], check=True)
    for file in filter(lambda path: path.is_file(), tmp_path.rglob("*")):
        committed = ROOT / "deploy" / file.relative_to(tmp_path)
        assert committed.read_text() == file.read_text(), "run scripts/render-manifests.sh"


def test_a_sidecar_comes_after_the_member():
    shipper = {"name": "shipper", "image": "shipper:1", "volumeMounts": [{"name": "data", "mountPath": "/data", "readOnly": True}]}
    member, sidecar = render(extraContainers=[shipper])["StatefulSet", "moonraft"]["spec"]["template"]["spec"]["containers"]
    assert member["name"] == "moonraft" and sidecar == shipper
