"""Members with one shared file form, scale and repair their cluster, and never begin a second or an empty one.

Method: plain processes with peer certificates and an audit log. Tests edit the size in the file, remove data
directories and send signals. No test calls the membership API.
"""

import json
import signal

import pytest

from archives import await_revision, backup
from harness import SERVER_BINARY, eventually, moonctl_binary, run
from live_files import lines_in
from pods import Pods, Writer

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


@pytest.fixture
def pods(tmp_path):
    return Pods(tmp_path)


def put(pod):
    with pod.client() as client:
        client.put(b"precious", b"v")


def has_data(pod):
    with pod.client() as client:
        return client.range(b"precious").count == 1


def audited_steps(pod):
    records = map(json.loads, lines_in(pod.data / "sinks/audit", "audit.jsonl"))
    return [(record["rpc"], int(record["details"]["member"], 16)) for record in records
            if record.get("details", {}).get("managed")]


def test_a_cluster_grows_and_shrinks_under_writes_and_its_leader_leaves_last(pods):
    pods.form(1)
    with Writer(pods) as writer:
        for pod in pods[1:]:
            pod.spawn()
        assert pods[4].waits_because("not among the first 1")
        pods.configure(3)
        pods.settle(3)
        pods.configure(5)
        ids = pods.settle(5)
        run([moonctl_binary(), "--endpoints", ",".join(pod.address for pod in pods), "move-leader", "%x" % ids["m5"]])
        pods.configure(3)
        pods.settle(3)
        assert pods[3].waits_because("not among the first 3") and pods[4].waits_because("not among the first 3")
        pods.configure(4)
        again = pods.settle(4)
    assert writer.longest_pause < 3
    assert again["m4"] != ids["m4"]
    steps = [step for name in ("m2", "m3", "m4", "m5") for step in [("member_add", ids[name]), ("member_promote", ids[name])]]
    eventually(lambda: len(audited_steps(pods[0])) == 12)
    recorded = audited_steps(pods[0])
    assert sorted(recorded[:8]) == sorted(steps)
    assert [rpc for rpc, _ in recorded[:8]] == ["member_add", "member_promote"] * 4, "one member joins at a time"
    assert recorded[8:10] == [("member_remove", ids["m4"]), ("member_remove", ids["m5"])]


@pytest.mark.long
def test_a_removed_member_with_an_old_file_does_not_add_itself_again(pods, tmp_path):
    pods[2].config = tmp_path / "old.toml"
    pods.configure(3, file=pods[2].config)
    pods.form(3)
    pods.configure(2)
    pods.settle(2)
    assert pods[2].waits_because("cluster.size = 2")
    pods[2].lose_volume()
    assert pods[2].spawn().waits_because("cluster.size = 2")
    pods.settle(2)


def test_a_member_that_lost_its_volume_replaces_its_old_identity_even_if_it_founded_the_cluster(pods):
    old = pods.form(3)
    with Writer(pods):
        pods[0].lose_volume()
        pods[0].spawn()
        new = pods.settle(3)
    assert [name for name in old if old[name] != new[name]] == ["m1"]
    assert any("which lost its data" in pod.log_text() for pod in pods[1:3])


def test_a_new_cluster_begins_only_when_every_member_has_said_that_it_is_empty(pods):
    pods.configure(3)
    assert pods[1].spawn().waits_because("m3 (")
    assert pods[0].spawn().waits_because("Start or connect m3")
    pods[2].spawn()
    pods.settle(3)


def test_without_a_quorum_members_wait_and_their_advice_brings_the_data_back(pods):
    pods.form(3)
    put(pods[2])
    # The other two disks suffice to commit the put. A hash waits until this member has saved it too.
    with pods[2].client() as client:
        client.call("Maintenance.Hash")
    pods[2].kill()
    for pod in pods[:2]:
        pod.lose_volume()
    for pod in pods[:2]:
        pod.spawn()
    assert pods[0].waits_because("Start or connect m3")
    pods[2].spawn()
    assert pods[0].waits_because("cluster.force-new-cluster-on") and not pods[2].is_ready()
    pods.configure(3, 'force-new-cluster-on = "m3"')
    pods[2].stop()
    pods[2].spawn()
    ids = pods.settle(3)
    assert has_data(pods[0])
    pods[2].stop()
    pods[2].spawn()
    assert pods.settle(3) == ids, "the setting works once"


def test_members_that_are_stopped_before_the_size_shrinks_keep_the_quorum_until_they_are_removed(pods):
    wait = 'stop-wait = "2m"'
    pods.form(3, wait)
    with Writer(pods) as writer:
        for pod in pods[1:3]:
            pod.signal(signal.SIGTERM)
        eventually(lambda: any("the quorum needs this member" in pod.log_text() for pod in pods[1:3]), 10)
        pods.configure(1, wait)
        assert [pod.process.wait(30) for pod in pods[1:3]] == [0, 0]
        pods.settle(1)
    assert writer.longest_pause < 3
    pods.configure(3, wait)
    for pod in pods[1:3]:
        pod.spawn()
    pods.settle(3)


@pytest.mark.parametrize("size, order", [
    (1, (2, "gone", 1, 0)),
    *(pytest.param(*each, marks=pytest.mark.long) for each in [(1, (0, 1, 2)), (2, (1, "gone", 0, 2)), (3, (2, 1, 0))]),
], ids=str)
def test_a_release_that_stops_all_members_and_brings_back_the_first_ones_keeps_the_data(pods, tmp_path, size, order):
    """As `helm rollback` does. A pod that is terminating never gets the new file."""
    wait = 'stop-wait = "2m"'
    pods.form(3, wait)
    put(pods[0])
    for previous, step in zip((None, *order), order):
        pods[previous].process.wait(30) if step == "gone" else pods[step].signal(signal.SIGTERM)
    pods.configure(size, wait, file=tmp_path / "next.toml")
    old = {pod.name: pod.process for pod in pods[:3]}

    def are_replaced():
        for pod in pods[:size]:
            if pod.process is old[pod.name] and not pod.alive():
                pod.config = tmp_path / "next.toml"
                pod.spawn()
        return all(process.poll() == 0 for process in old.values()) and all(pod.alive() for pod in pods[:size])
    eventually(are_replaced, 60)
    pods.settle(size)
    assert has_data(pods[0])


def test_the_certificate_of_one_member_cannot_claim_the_place_of_another(pods):
    ids = pods.form(3)
    pods[2].lose_volume()
    pods[2].flags = ["--peer-cert-file", pods.authority.path("m4.crt"), "--peer-key-file", pods.authority.path("m4.key")]
    assert pods[2].spawn().waits_because("its certificate is not valid for 127.0.1.3")
    with pods[0].client() as client:
        assert {member.ID for member in client.call("Cluster.MemberList").members} == set(ids.values())


def test_a_backup_is_restored_into_the_first_member_and_the_others_join_it(pods, tmp_path):
    pods.form(1)
    put(pods[0])
    run([moonctl_binary(), "--endpoints", pods[0].address, "snapshot", "save", tmp_path / "backup.db"])
    pods[0].lose_volume()
    pods.configure(3)
    restore = [SERVER_BINARY, "snapshot", "restore", tmp_path / "backup.db", "--config", pods.file, "--name"]
    assert "restore only m1" in run(restore + ["m2"], check=False).stderr
    run(restore + ["m1"])
    pods.form(3)
    assert has_data(pods[2])


def test_one_file_with_tables_has_the_certificates_and_metrics_addresses_of_all_members(pods):
    table = """
        [[cluster.member]]
        name = "{pod.name}"
        peer-urls = ["https://{pod.host}:{peer_port}"]
        client-urls = ["http://{pod.address}"]
        listen-metrics-urls = ["http://{pod.host}:{metrics_port}"]
        peer-cert-file = "{folder}/{pod.name}.crt"
        peer-key-file = "{folder}/{{name}}.key"
        """
    shared = '[cluster]\nsize = 3\n[peer-tls]\ntrusted-ca-file = "%s"\n' % pods.authority.path("ca.crt")
    pods.file.write_text(shared + "".join(table.format(pod=pod, folder=pods.authority.folder, **pods.ports) for pod in pods[:3]))
    assert run([SERVER_BINARY, "check", "--config", pods.file]).stdout.count("configuration ok") == 3
    for pod in pods[:3]:
        pod.name_flag = "--member"
        pod.spawn()
    pods.settle(3)


def test_a_forced_restart_is_ignored_while_the_others_have_a_leader(pods):
    ids = pods.form(3)
    pods[2].stop()
    pods.configure(3, 'force-new-cluster-on = "m3"')
    put(pods[0])
    pods[2].spawn()
    assert pods.settle(3) == ids and has_data(pods[2])
    assert "ignored: the cluster has a leader" in pods[2].log_text()
    run([moonctl_binary(), "--endpoints", pods[0].address, "member", "remove", "%x" % ids["m3"]])
    eventually(lambda: "set the removed member aside" in pods[2].log_text(), 30)
    assert pods.settle(3)["m3"] != ids["m3"] and (pods[2].data / "member.removed/db").exists()


def test_a_member_that_is_restored_beside_its_running_cluster_serves_no_clients(pods, tmp_path):
    pods.form(3)
    put(pods[0])
    run([moonctl_binary(), "--endpoints", pods[0].address, "snapshot", "save", tmp_path / "backup.db"])
    pods[0].lose_volume()
    run([SERVER_BINARY, "snapshot", "restore", tmp_path / "backup.db", "--config", pods.file, "--name", "m1"])
    assert pods[0].spawn().waits_because("another cluster counts this member as its own")
    # The lost member may have been the leader.
    eventually(pods[1].is_ready, 30)


def test_a_file_that_names_other_members_removes_nobody(pods):
    ids = pods.form(2)
    pods.file.write_text(pods.file.read_text().replace("first-index = 1", ""))
    for pod in pods[:2]:
        eventually(lambda: "only the size can change without a restart" in pod.log_text())
    assert pods.settle(2) == ids


def test_a_waiting_member_follows_its_file(pods):
    pods.configure(2)
    assert pods[0].spawn().waits_because("Start or connect m2")
    pods.configure(2, 'initial-state = "existing"')
    assert pods[0].waits_because("the cluster has existed before")


@pytest.mark.parametrize("size", [1, 3])
def test_a_cluster_that_has_lost_all_volumes_waits_beside_its_archive(pods, tmp_path, size):
    archive = tmp_path / "archive"
    pods.form(size, f'[backup]\nfolder = "{archive}"')
    with pods[0].client() as client:
        await_revision(client.put(b"precious", b"v").header.revision, archive)
    for pod in pods[:size]:
        pod.lose_volume()
    for pod in pods[:size]:
        pod.spawn()
    assert pods[0].waits_because("has backups, so the cluster has existed before")

    pods[0].lose_volume()
    backup("restore", "--config", pods.file, "--name", "m1")
    pods[0].spawn()
    pods.settle(size)
    assert has_data(pods[0])


def test_a_cluster_begins_empty_only_when_it_can_see_that_its_archive_is_empty(pods, tmp_path):
    pods.configure(1, f'[backup]\nfolder = "{tmp_path}/volume/archive"')
    assert pods[0].spawn().waits_because("cannot be listed")
    (tmp_path / "volume").mkdir()
    pods.settle(1)
