"""The Helm chart with real pods. Run pytest with -s to see the measured times."""

import contextlib
import json
import os
import random
import re

import pytest

from lab import ROOT
from release import CHART, NAME, Release, timed
from waiting import wait_until

GATE_MANIFEST = 'name = "gate"\nversion = "1.0.0"\napi = "1"\nhooks = ["admit_validate"]\n'
GATE_PACKAGE = {"configMap": "gate", "items": [
    {"key": "plugin.toml", "path": "plugin.toml"},
    {"key": "init.lua", "path": "init.lua"},
    {"key": "message.lua", "path": "lua/message.lua"},
]}
GATE_BINDING = {"name": "gate", "match": {"prefixes": ["/app/closed/"]}}


def publish_gate(release, message):
    """Writes the ConfigMap of a plugin that rejects every request with this message."""
    code = 'local message = require("gate.message")\nreturn { admit_validate = function() return false, message end }'
    release.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "gate"},
                   "data": {"plugin.toml": GATE_MANIFEST, "init.lua": code, "message.lua": f'return "{message}"'}})


@contextlib.contextmanager
def new_release(cluster, namespace=None):
    cluster.create_volumes(8)
    release = Release(cluster, namespace)
    try:
        yield release
    finally:
        for pod in release.pods():
            (cluster.node.directory / f"var/log/{release.namespace}-{pod}.log").write_text(release.logs(pod))
        release.remove()


@pytest.fixture
def release(cluster, images):
    """A release that is not yet installed. Its values add a user and a plugin."""
    with new_release(cluster) as release:
        publish_gate(release, "first version")
        release.values = {
            "image": {"repository": images.moonraft.repository},
            "resources": {"requests": {"cpu": "10m"}},
            "auth": {
                "roles": {"app": [{"access": "readwrite", "prefix": "/app/"}]},
                "users": {"web": {"roles": ["app"]}},
            },
            "plugins": {"bindings": [GATE_BINDING], "packages": {"gate": GATE_PACKAGE}},
        }
        yield release


@pytest.fixture
def store(release):
    """A release with three members."""
    release.deploy(size=3)
    release.wait_for_size(3)
    return release


@pytest.fixture
def default_sync_period(cluster):
    """The lab's kubelet updates the files of a ConfigMap every 10 seconds. Kubernetes' default is a minute."""
    file = cluster.node.path("/var/lib/kubelet/config.yaml")
    original = file.read_text()
    assert "syncFrequency: 10s" in original
    file.write_text(original.replace("syncFrequency: 10s", "syncFrequency: 1m"))
    cluster.node.run("systemctl", "restart", "kubelet")
    yield
    file.write_text(original)
    cluster.node.run("systemctl", "restart", "kubelet")


@contextlib.contextmanager
def undisturbed_client(release):
    with release.writing("web", "/app/") as report:
        yield
    assert report["lost"] == 0 and report["longest_pause"] <= 3, report


def scale(release, size):
    with timed(f"scale from {release.values['size']} to {size}"):
        release.deploy(size=size)
        release.wait_for_size(size)


# ---- installation ----


def test_an_installation_has_three_ready_members_within_30_seconds(release):
    with timed("install", limit=30):
        release.deploy()
        release.wait_for_size(3)

    assert release.moonctl_as("web", "put", "/app/a", "1") == "OK\n"
    assert "permission denied" in release.moonctl_as("web", "put", "/other", "1", check=False)
    assert "user name is empty" in release.moonctl_as(None, "get", "/app/a", check=False)
    assert "first version" in release.moonctl_as("web", "put", "/app/closed/a", "1", check=False)


def test_changed_users_can_be_applied_after_an_upgrade_that_keeps_the_generated_secrets(release):
    release.deploy(tls={"clients": {"source": "helm", "requireCertificates": True}})
    release.wait_for_size(3)
    generated = [("peer-tls", "tls.key"), ("server-tls", "tls.key"), ("root-tls", "tls.key"), ("user-root", "password")]
    before = [release.secret(*entry) for entry in generated]

    release.deploy(auth={"prune": True, "users": {"batch": {"noPassword": True}}})

    wait_until("the pod has the new file", lambda: "add user batch" in release.apply_users())
    assert release.moonctl("user", "list").split() == ["batch", "root"]
    assert [release.secret(*entry) for entry in generated] == before


def test_an_upgrade_renews_a_deleted_certificate_and_keeps_a_changed_password(store):
    authority, key = store.secret("peer-tls", "ca.crt"), store.secret("peer-tls", "tls.key")
    store.kubectl("delete", "secret", f"{NAME}-peer-tls")
    store.kubectl("patch", "secret", f"{NAME}-user-web", "--patch", json.dumps({"stringData": {"password": "new"}}))

    store.deploy()

    assert store.secret("peer-tls", "ca.crt") == authority and store.secret("peer-tls", "tls.key") != key
    assert store.secret("user-web", "password") == "new"
    wait_until("the pod has the new password", lambda: "set the password of user web" in store.apply_users())
    wait_until("the new password works", lambda: store.moonctl_as("web", "put", "/app/a", "1") == "OK\n")
    store.kubectl("delete", "pod", f"{NAME}-1")
    store.wait_for_size(3)


def test_a_new_installation_continues_with_the_data_of_the_old_one(store):
    store.moonctl_as("web", "put", "/app/a", "kept")
    store.helm("uninstall", NAME)
    wait_until("the pods are gone", lambda: not store.pods(), seconds=60)

    store.helm("install", NAME, CHART, "--values=-", "--wait", input=json.dumps(store.values))

    wait_until("the key is there", lambda: "kept" in store.moonctl_as("web", "get", "/app/a"))


def test_the_manifests_work_without_helm(cluster, images):
    with new_release(cluster, namespace="moonraft") as release:
        manifests = (ROOT / "deploy/kubernetes/moonraft.yaml").read_text()
        manifests = manifests.replace('image: "moonraft:', f'image: "{images.moonraft.repository}:')
        release.kubectl("apply", "--filename=-", input=manifests)

        release.wait_for_size(3)
        wait_until("the Service works", lambda: release.moonctl_as("root", "put", "a", "1") == "OK\n")


def test_the_commands_in_the_notes_work_at_once(release):
    notes = release.deploy("--wait").split("NOTES:")[1]
    listing, forwarding, *commands = re.findall(r"^    (\S.*)$", notes, re.M)
    script = [f"cd $(mktemp --directory); {listing}; {forwarding} >forwarding & trap 'kill $!' EXIT",
              "until grep -q Forwarding forwarding; do sleep 0.1; done", *commands]
    assert release.cluster.node.shell("\n".join(script), timeout=60).endswith("OK\n")


# ---- changes ----


def test_the_cluster_scales_to_1_3_5_and_3_and_restarts_no_pod(release):
    release.deploy(size=1)
    release.wait_for_size(1)
    first = release.containers()

    with undisturbed_client(release):
        for size in [3, 5, 3]:
            scale(release, size)

    assert first.items() <= release.containers().items()


def test_the_cluster_shrinks_to_one_and_grows_again_on_the_old_volumes(default_sync_period, store):
    with undisturbed_client(store):
        scale(store, 1)
        assert len(store.get("persistentvolumeclaims")["items"]) == 3
        scale(store, 3)


def test_a_new_image_rolls_out(store, cluster, images):
    cluster.node.load(images.moonraft.tagged("next"))
    members = store.members()

    with undisturbed_client(store), timed("roll out"):
        store.deploy(image={"repository": images.moonraft.repository, "tag": "next"})
        store.kubectl("rollout", "status", f"statefulset/{NAME}", "--timeout=300s")
        store.wait_for_size(3)

    assert all(pod["spec"]["containers"][0]["image"].endswith(":next") for pod in store.pods().values())
    assert store.members() == members


@pytest.mark.parametrize("helm", [3, 4])
def test_a_rollback_that_shrinks_and_restarts_the_cluster_keeps_the_quorum_and_a_changed_password(release, helm):
    release.helm_major = helm
    release.deploy("--wait", size=1)
    release.deploy("--wait", size=3, settings={"log": {"level": "warn"}})
    release.wait_for_size(3)
    release.kubectl("patch", "secret", f"{NAME}-user-root", "--patch", json.dumps({"stringData": {"password": "new"}}))
    wait_until("the pod has the new password", lambda: "set the password of user root" in release.apply_users())

    with release.writing("web", "/app/") as report, timed("roll back"):
        release.helm("rollback", NAME, "1", "--wait")
        release.wait_for_size(1)

    assert report["lost"] == 0 and release.secret("user-root", "password") == "new"
    assert release.moonctl_as("root", "put", "a", "1") == "OK\n"


def test_two_members_upgrade_within_helms_timeout(release):
    release.deploy("--wait", size=2)
    release.wait_for_size(2)
    with timed("upgrade two members", limit=300):
        release.deploy("--wait", settings={"log": {"level": "warn"}})


@pytest.mark.timeout(7200)
@pytest.mark.parametrize("helm", [3, 4])
def test_a_random_walk_of_upgrades_and_rollbacks_loses_no_write(release, cluster, images, helm):
    """WALK_SEED repeats a walk, and WALK_STEPS shortens it."""
    release.helm_major = helm
    release.deploy("--wait", size=3)
    seed = int(os.environ.get("WALK_SEED", random.randrange(10**6)))
    chance, revisions = random.Random(seed), [dict(release.values)]
    cluster.node.load(images.moonraft.tagged("next"))
    users = {"web": {"roles": ["app"]}}
    choices = {
        "size": [1, 2, 3, 3, 5],
        "image": [{"repository": images.moonraft.repository, "tag": tag} for tag in ["", "next"]],
        "auth": [{**release.values["auth"], "prune": True, "users": {**users, **more}} for more in [{}, {"shop": {}}]],
        "settings": [{}, {"log": {"level": "warn"}}],
    }
    with release.writing("web", "/app/") as report:
        for step in range(int(os.environ.get("WALK_STEPS", 30))):
            with timed(f"seed {seed}, Helm {release.helm_major}, step {step}"):
                if chance.randrange(3) == 0 and len(revisions) > 1:
                    target = chance.randrange(len(revisions) - 1)
                    release.values = dict(revisions[target])
                    print("rollback to", {key: release.values.get(key) for key in choices}, flush=True)
                    release.helm("rollback", NAME, str(target + 1), "--history-max=0", "--wait")
                else:
                    changes = {key: chance.choice(choices[key]) for key in chance.sample(sorted(choices), 2)}
                    print("upgrade with", changes, flush=True)
                    release.deploy("--history-max=0", "--wait", **changes)
                release.wait_for_size(release.values["size"])
            revisions.append(dict(release.values))
    assert report["lost"] == 0


def test_changed_plugins_take_effect_without_a_restart(store):
    containers = store.containers()

    def all_members_answer(text, key):
        return all(text in store.moonctl_as("web", "put", key, "1", pod=pod, check=False) for pod in containers)

    with undisturbed_client(store):
        publish_gate(store, "second version")
        wait_until("the new code runs", lambda: all_members_answer("second version", "/app/closed/a"))

        bundled = {"name": "key-validation", "config": {"rules": [{"prefix": "/app/", "max_key_bytes": 64}]}}
        store.deploy(plugins={**store.values["plugins"], "bindings": [GATE_BINDING, bundled]})
        wait_until("the new binding runs", lambda: all_members_answer("too long", "/app/" + "a" * 64))

    assert store.containers() == containers


# ---- losses ----


@pytest.mark.parametrize("pod", [f"{NAME}-0", f"{NAME}-2"])
def test_three_voters_are_back_within_60_seconds_after_a_volume_is_lost(store, pod):
    old_id = store.member_id(pod)

    with undisturbed_client(store), timed(f"replace {pod}", limit=60):
        store.lose_volumes(pod)
        wait_until("the member has a new id", lambda: store.member_id(pod) not in [old_id, None])
        store.wait_for_size(3)


def test_two_lost_volumes_make_no_empty_cluster_and_the_survivor_recovers_the_data(store):
    survivor, lost = f"{NAME}-2", [f"{NAME}-0", f"{NAME}-1"]
    store.moonctl_as("web", "put", "/app/a", "before the loss")
    wait_until("the survivor has the key", lambda: store.moonctl("get", "/app/a", pod=survivor))

    def all_members_wait():
        ready = store.ready_pods()
        if ready & set(lost):
            pytest.fail(f"{ready} are ready without a quorum")
        return not ready and all("force-new-cluster" in store.logs(pod) for pod in lost)

    for round in ["first", "second"]:
        store.lose_volumes(*lost)
        wait_until("no pod is ready, and the empty members say what to do", all_members_wait)

        with timed(f"recover the quorum for the {round} time"):
            store.deploy(recovery={"survivor": survivor})
            store.kubectl("delete", "pod", survivor, "--grace-period=1")
            store.wait_for_size(3, seconds=60)
        store.deploy(recovery={})
        marker = store.files_of(f"data-{survivor}") / "data/member/forced"
        wait_until("the survivor has seen that the request is gone", lambda: not marker.exists(), seconds=60)

    assert "no-rollback" in store.helm("rollback", NAME, "2", check=False)
    assert "before the loss" in store.moonctl_as("web", "get", "/app/a")


# ---- backups ----


def test_the_members_write_backups_into_a_shared_claim(release):
    # On one node, several pods can mount a claim with this access mode.
    release.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "shared"},
                   "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    release.deploy(backup={"enabled": True, "interval": "2s", "existingClaim": "shared"})
    release.wait_for_size(3)

    wait_until("three backups exist", lambda: len(list(release.files_of("shared").glob("moonraft-*.db"))) >= 3)


def test_a_scheduled_backup_restores_a_cluster_that_has_lost_all_data(release):
    release.deploy(backup={"enabled": True, "interval": "5s"})
    release.wait_for_size(3)
    written = json.loads(release.moonctl_as("web", "put", "/app/a", "in the backup", "--write-out=json"))
    claim = f"backups-{NAME}-1"
    pattern = f"moonraft-*-r{written['header']['revision']}-*.db"
    backup = wait_until("a backup has the key", lambda: sorted(release.files_of(claim).glob(pattern)))[-1]

    with pytest.raises(AssertionError, match="a restore needs empty volumes"):
        release.deploy(restore={"claim": claim, "file": backup.name})

    with timed("uninstall", limit=60):
        release.helm("uninstall", NAME)
        release.kubectl("delete", "persistentvolumeclaims", *[f"data-{NAME}-{index}" for index in range(3)])
    with timed("restore"):
        release.deploy(restore={"claim": claim, "file": backup.name})
        release.kubectl("wait", "--for=condition=Complete", f"job/{NAME}-restore", "--timeout=60s")
        release.deploy(restore={})
        release.wait_for_size(3)

    assert "in the backup" in release.moonctl_as("web", "get", "/app/a")
