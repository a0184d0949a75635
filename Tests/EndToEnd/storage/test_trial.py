"""`moonctl trial` follows a live etcd with a member of its own. It never writes to etcd, nobody can take the copy for the real
cluster, and the copy has etcd's history, users, backups and feeds.

Method: real etcd, with restarts, compactions and restores of it, and kills of the trial and its member.
"""

import contextlib
import json
import os
import queue
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

import grpc
import pytest

import accounts
import clusters
import etcd_snapshots
import gateway
from certificates import Authority, SecureClient, SecureServer
from cluster import Cluster
from etcd_snapshots import etcd, everything, fill, flags_for, hashes, moonraft, offline, people
from harness import (ROOT, SERVER_BINARY, Client, eventually, free_port, moonctl_binary, put_op, range_op, refused,
                     run, start_all)
from migration import migrate
from receivers import Webhook

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]
ROOT_USER = ["--from-user", "root:" + accounts.password("root")]
READ_ONLY = "moonraft: this cluster is a read-only copy of etcd; send writes, leases and locks to etcd"
#: An address for documentation. A member that is allowed to listen there fails, so no test opens a port to the network.
ELSEWHERE, NO_ADDRESS = ["--listen", "192.0.2.1:2479"], "keeps failing"


class Trial:
    """The command, in the directory of a test."""

    tls, headers = None, {}

    def __init__(self, directory):
        self.directory, self.output = directory, directory / "trial.txt"
        self.socket = "unix:%s/moonraft-trial/admin.sock" % directory
        self.process = None

    def spawn(self, source, *flags, env=None):
        with self.output.open("w") as output:
            self.process = subprocess.Popen(
                [moonctl_binary(), "trial", "--from", source, *map(str, flags)], cwd=self.directory, stdout=output,
                stderr=subprocess.STDOUT, env=dict(os.environ, **(env or {})))
        return self

    def start(self, source, *flags, **options):
        """Returns after the first report."""
        self.spawn(source, *flags, **options).says("Report:")
        self.url = re.search(r"--endpoints (\S+)", self.text)[1]
        self.address = self.url.split("://")[1]
        self.client_port = int(self.address.split(":")[1])
        return self

    @property
    def text(self):
        return self.output.read_text()

    def says(self, text):
        eventually(lambda: text in self.text or self.process.poll() is not None, 60)
        assert text in self.text, self.text

    def fails(self):
        assert self.process.wait(60) == 1, self.text
        return self.text

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(40) == 0, self.text
        return self.text

    def report(self):
        return json.loads(run([moonctl_binary(), "trial", "--report", "-w", "json", "--data-dir",
                               self.directory / "moonraft-trial"]).stdout)

    def member(self):
        """The id of its child."""
        return int("".join(path.read_text() for path in Path("/proc/%d/task" % self.process.pid).glob("*/children")))

    def reaches(self, revision, connect=Client):
        def is_there():
            try:
                with connect(self.address) as client:
                    return client.range(b"k", serializable=True).header.revision >= revision
            except grpc.RpcError:
                return False
        eventually(is_there, 60)


@pytest.fixture
def trial(tmp_path_factory):
    # A short name, because the path of a socket is limited.
    made = Trial(tmp_path_factory.mktemp("t"))
    yield made
    if made.process and made.process.poll() is None:
        made.process.terminate()
        made.process.wait(40)


@pytest.fixture
def old(tmp_path):
    server = etcd(tmp_path / "old").start()
    yield server
    server.kill()


def pairs(client):
    return [kv.SerializeToString() for kv in client.range(b"\0", b"\0", serializable=True).kvs]


def snapshots_sent(server):
    page = clusters.http_status(server.url + "/metrics")[1].decode()
    return sum(map(float, re.findall(r'grpc_server_started_total\{grpc_method="Snapshot".*\} (\S+)', page)))


def writes_received(server):
    page = clusters.http_status(server.url + "/metrics")[1].decode()
    return re.findall(r'grpc_server_started_total\{grpc_method="(?:Put|Txn|DeleteRange|Compact|Lease(?:Grant|Revoke|Keep)).*', page)


def test_the_copy_can_be_read_but_never_passes_for_etcd(old, trial):
    with old.client() as client:
        fill(client)
        before = everything(client), writes_received(old)
    # On a machine of etcd, the environment describes that etcd.
    trial.start(old.address, env={"ETCD_DATA_DIR": str(old.data), "ETCD_LISTEN_CLIENT_URLS": old.url,
                                  "ETCDCTL_ENDPOINTS": old.address, "ETCDCTL_USER": "nobody:nothing"})
    assert trial.url.startswith("http://127.0.0.1:") and "every user of this machine can read" in trial.text
    assert (trial.directory / "moonraft-trial").stat().st_mode & 0o777 == 0o700
    with old.client() as source, Client(trial.address) as copy:
        assert pairs(copy) == pairs(source) and hashes(copy, [0]) == hashes(source, [0])
        assert copy.txn(success=[range_op(b"leased", serializable=True)]).succeeded
        for call in [lambda: copy.put(b"k"), lambda: copy.delete(b"long"), lambda: copy.txn(success=[put_op(b"k")]),
                     lambda: copy.compact(300), lambda: copy.grant(10), copy.leases, lambda: copy.keep_alive(1),
                     lambda: copy.call("Lock.Lock", name=b"l"), lambda: copy.call("Auth.RoleAdd", name="r")]:
            with refused("UNAVAILABLE", READ_ONLY):
                call()
        for call in [lambda: copy.get(b"long"), lambda: copy.txn(success=[range_op(b"long")])]:
            with pytest.raises(grpc.RpcError, match="(?s)FAILED_PRECONDITION.*ask for a serializable read"):
                call()
        assert [clusters.http_status(trial.url + path)[0] for path in ("/health", "/readyz", "/livez", "/console/")] == [
            503, 503, 200, 200]
        assert gateway.ask(trial, "/v3/kv/range", {"key": "aw==", "serializable": True})[0] == 200
        report = trial.report()
        assert report["etcd"]["database_bytes"] > 0 and report["etcd"]["memory_bytes"] > 0 and report["etcd"]["version"]
        assert "The same command continues" in trial.interrupt()
        assert (everything(source), writes_received(old)) == before


def test_watchers_of_the_copy_get_the_events_of_etcd(old, trial):
    with old.client() as source:
        source.put(b"a", b"1")
        trial.start(old.address)
        with Client(trial.address) as copy, copy.watch() as ours, source.watch() as theirs:
            for stream in (ours, theirs):
                stream.open(b"\0", b"\0", prev_kv=True)
            source.put(b"a", b"2")
            source.txn(success=[put_op(b"b", b"3"), put_op(b"c", b"4")])
            # The deletion of these is a revision that needs several steps.
            source.put_all((b"long/%03d" % number + b"k" * 20_000, b"") for number in range(100))
            source.delete(b"long/", b"long0")
            source.delete(b"a", b"c")
            assert ours.events(205) == theirs.events(205)


def test_it_keeps_the_users_of_an_etcd_with_tls_and_says_which_it_needs(tmp_path, trial):
    authority = Authority(tmp_path / "ca")
    old = SecureServer(tmp_path / "old", authority, program=etcd_snapshots.ETCD)
    old.directory.mkdir()
    with old.start().client() as client:
        fill(client)
        people(client)
        tls = ["--from-cacert", authority.path("ca.crt")]
        for user in ([], ["--from-user", "ann:" + accounts.password("ann")]):
            assert "needs a user with the role root" in trial.spawn(old.url, *tls, *user).fails()
        assert NO_ADDRESS in trial.spawn(old.url, *tls, *ROOT_USER, *ELSEWHERE).fails()
        # In force, this plugin would deny everything, also to the link.
        trial.start(old.url, *tls, *ROOT_USER, "--policy", ROOT / "plugins/auth")
        with Client(trial.address) as stranger, refused(*accounts.NO_USER):
            stranger.get(b"long", serializable=True)
        with accounts.sign_in(trial.address, "ann") as ann:
            assert ann.get(b"long", serializable=True)
            with refused(*accounts.DENIED):
                ann.get(b"leased", serializable=True)
        client.call("Auth.UserRevokeRole", name="ann", role="ann")

    def is_denied():
        with accounts.sign_in(trial.address, "ann") as ann:
            try:
                ann.get(b"long", serializable=True)
            except grpc.RpcError as error:
                return error.code().name == "PERMISSION_DENIED"
    eventually(is_denied, 40, 0.5)
    old.stop()


@pytest.fixture
def guarded(tmp_path):
    """An etcd that only client certificates protect, as with kubeadm. `flags_of_link` reach it."""
    authority = Authority(tmp_path / "ca")
    certificate, key = identity = authority.issue("client")
    server = SecureServer(tmp_path / "old", authority, ["--trusted-ca-file", authority.path("ca.crt"), "--client-cert-auth"],
                          identity, program=etcd_snapshots.ETCD)
    server.directory.mkdir()
    with server.start().client() as client:
        client.put(b"secret", b"v")
    server.flags_of_link = ["--from-cacert", authority.path("ca.crt"), "--from-cert", certificate, "--from-key", key]
    yield server
    server.kill()


def test_the_copy_of_an_etcd_with_client_certificates_has_no_open_port(guarded, trial):
    address = f"127.0.0.1:{free_port()}"
    trial.spawn(guarded.url, *guarded.flags_of_link).says("Report:")
    assert listening_ports(trial) == [] and "Console:" not in trial.text
    command = re.search(r"Read: +moonctl (.*) KEY", trial.text)[1].split()
    assert subprocess.check_output([moonctl_binary(), *command, "secret"], cwd=trial.directory) == b"secret\nv\n"
    trial.interrupt()
    # The copy stays protected in a run that has no certificate.
    for flags in (guarded.flags_of_link, []):
        assert "would serve its data" in trial.spawn(guarded.url, *flags, "--listen", address).fails()

    config = trial.directory / "tls.toml"
    files = [guarded.authority.path(name) for name in ("server.crt", "server.key", "ca.crt")]
    config.write_text('[client-tls]\ncert-file = "{}"\nkey-file = "{}"\ntrusted-ca-file = "{}"\n'.format(*files))
    trial.start(guarded.url, *guarded.flags_of_link, "--listen", address, "--config", config)
    with SecureClient(address, guarded.authority, guarded.identity) as known, SecureClient(address, guarded.authority) as stranger:
        assert known.get(b"secret", serializable=True)
        with refused("UNAVAILABLE"):
            stranger.get(b"secret", serializable=True)
    trial.interrupt()
    with Client(trial.start(guarded.url, *guarded.flags_of_link, "--allow-unauthenticated").address) as anybody:
        assert anybody.get(b"secret", serializable=True)


@pytest.mark.parametrize("protection", ["none", "tls", "certificates"])
def test_a_readable_copy_needs_client_certificates_if_etcd_does(tmp_path, guarded, protection):
    authority = guarded.authority
    flags = ["--trusted-ca-file", authority.path("ca.crt")] if protection == "certificates" else []
    new = moonraft(tmp_path) if protection == "none" else SecureServer(tmp_path, authority, flags, guarded.identity)
    tls = ["--cacert", authority.path("ca.crt"), "--cert", guarded.identity[0], "--key", guarded.identity[1]]
    arguments = [new.start().url, guarded.url, *guarded.flags_of_link, *tls, "--readable", "--cut-over"]
    if protection != "certificates":
        assert "would serve its data" in migrate(*arguments, check=False).stderr
        arguments.append("--allow-unauthenticated")
    migrate(*arguments)
    with new.client() as client:
        assert client.get(b"secret")
    new.stop()


def test_a_copy_without_users_stays_on_this_machine_unless_the_user_insists(old, trial):
    assert "--allow-unauthenticated" in trial.spawn(old.address, *ELSEWHERE).fails()
    assert NO_ADDRESS in trial.spawn(old.address, *ELSEWHERE, "--allow-unauthenticated").fails()


def test_users_that_etcd_has_got_meanwhile_come_before_the_network_and_before_new_data(old, trial):
    with old.client() as client:
        trial.start(old.address).interrupt()
        accounts.switch_on(client)
        revision = client.put(b"secret", b"for root only").header.revision
        # They make the snapshot with the users slower than the changes.
        client.put_all((b"long/%d" % number, b"v" * 1_000_000) for number in range(2))
    assert "does not have etcd's users yet" in trial.spawn(old.address, *ROOT_USER, *ELSEWHERE).fails()
    trial.spawn(old.address, *ROOT_USER, "--rate", 1)

    def is_closed():
        try:
            with Client(trial.address) as stranger:
                assert stranger.range(b"secret", serializable=True).header.revision < revision
        except grpc.RpcError as error:
            return error.details() == accounts.NO_USER[1]
    eventually(is_closed, 60)
    trial.says("Report:")
    trial.interrupt()
    assert NO_ADDRESS in trial.spawn(old.address, *ROOT_USER, *ELSEWHERE).fails()


def listening_ports(trial):
    files = set()
    for path in Path("/proc/%d/fd" % trial.member()).iterdir():
        with contextlib.suppress(FileNotFoundError):
            files.add(os.readlink(path))
    sockets = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return [row[1] for row in sockets if row[3] == "0A" and "socket:[%s]" % row[9] in files]


def test_no_port_for_peers_bypasses_the_users(old, trial):
    assert listening_ports(trial.start(old.address)) == ["0100007F:%04X" % trial.client_port]


def test_each_trial_has_its_own_cluster_id_which_guards_its_archive(old, trial):
    ids = []
    for directory in ("one", "other", "one"):
        with Client(trial.start(old.address, "--data-dir", directory).address) as copy:
            ids.append(copy.range(b"k", serializable=True).header.cluster_id)
        trial.interrupt()
    assert ids[0] == ids[2] != ids[1]


@pytest.mark.long
def test_a_slow_snapshot_does_not_prolong_a_defragmentation_of_etcd(old, trial):
    with old.client() as client:
        for number in range(60):
            client.put(b"long/%d" % number, b"v" * 1_000_000)
        trial.spawn(old.address, "--rate", 1)
        eventually(lambda: snapshots_sent(old), 60)
        # At that rate the snapshot takes a minute.
        client.call("Maintenance.Defragment", timeout=40)


def test_client_certificates_can_protect_the_copy(tmp_path, old, trial):
    authority = Authority(tmp_path / "ca")
    certificate, key = (os.path.relpath(path, trial.directory) for path in authority.server())
    (trial.directory / "tls.toml").write_text(
        '[client-tls]\ncert-file = "%s"\nkey-file = "%s"\nclient-cert-auth = true\ntrusted-ca-file = "%s"'
        % (certificate, key, authority.path("ca.crt")))
    assert NO_ADDRESS in trial.spawn(old.address, "--config", "tls.toml", *ELSEWHERE).fails()
    assert "Warning" not in trial.start(old.address, "--config", "tls.toml").text
    trial.reaches(1, lambda address: SecureClient(address, authority, authority.issue("reader")))
    with SecureClient(trial.address, authority) as stranger, refused("UNAVAILABLE"):
        pairs(stranger)


def test_mistakes_are_explained(old, trial):
    assert "has other files" in trial.spawn(old.address, "--data-dir", old.data).fails()
    (trial.directory / "bad.toml").write_text('[storage]\nquota = "much"\n')
    assert "storage.quota" in trial.spawn(old.address, "--config", "bad.toml").fails()
    assert "storage" in trial.spawn(old.address, "--policy", "bad.toml").fails()
    trial.start(old.address)
    second = run([moonctl_binary(), "trial", "--from", old.address, "--data-dir", trial.directory / "moonraft-trial"],
                 check=False)
    assert "another trial runs" in second.stderr


def test_it_survives_restarts_of_either_side_without_another_snapshot(old, trial):
    with old.client() as client:
        fill(client)
    trial.start(old.address)
    os.kill(trial.member(), signal.SIGKILL)
    with old.client() as client:
        trial.reaches(client.put(b"k", b"without the member").header.revision)
    old.kill()
    with old.start().client() as client:
        trial.reaches(client.put(b"k", b"after a restart of etcd").header.revision)
        member, url = trial.member(), trial.url
        trial.process.kill()
        eventually(lambda: not Path("/proc/%d/cwd" % member).exists(), 30)
        revision = client.put(b"k", b"without the trial").header.revision
        assert trial.start(old.address).url == url
        trial.reaches(revision)
        with Client(trial.address) as copy:
            assert pairs(copy) == pairs(client)
    link = trial.report()["link"]
    assert snapshots_sent(old) == 0 and link["restarts"] == 0 and link["comparison_count"] >= 2


def test_it_follows_across_a_change_of_the_leader(tmp_path, trial):
    members = [etcd(tmp_path / name, name) for name in ("e1", "e2", "e3")]
    for member in members:
        member.initial_members = members
    start_all(members)
    members.sort(key=lambda member: member.status().leader != member.status().header.member_id)
    trial.start(",".join(member.address for member in members))
    members[0].kill()

    def put():
        try:
            with members[1].client() as client:
                return client.put(b"k", b"under a new leader", timeout=2)
        except grpc.RpcError:
            return None
    trial.reaches(eventually(put, 30).header.revision)
    for member in members[1:]:
        member.kill()


def test_it_follows_compactions_and_keeps_comparing_hashes(old, trial):
    with old.client() as client:
        fill(client)
        trial.start(old.address)
        for number in range(20):
            client.put(b"k", b"%d" % number)
        revision = client.revision()
        trial.reaches(revision)
        client.compact(revision - 7)
        eventually(lambda: trial.report()["link"]["comparisons"][-1]["revision"] == revision, 60, 1)
        with Client(trial.address) as copy:
            assert copy.call("Maintenance.HashKV").compact_revision == revision - 7
    assert all(comparison["equal"] for comparison in trial.report()["link"]["comparisons"])


@pytest.mark.parametrize("later_writes", [0, 5])
def test_it_starts_again_if_a_compaction_overtakes_it(old, trial, later_writes):
    """Without later writes, the deletion is at the revision of the compaction. etcd 3.5.1 drops its tombstones."""
    with old.client() as client:
        fill(client)
        trial.start(old.address)
        with Client(trial.address) as copy, copy.watch() as stream:
            stream.open(b"many/", b"many0")
            trial.process.send_signal(signal.SIGSTOP)
            # The restart ends the watch, which would have buffered the changes.
            old.terminate()
            old.start()
            eventually(lambda: client.revision() if grpc.channel_ready_future(client.channel).result(20) is None else 0)
            client.delete(b"many/050", b"many/053")
            for number in range(later_writes):
                client.put(b"many/06%d" % number, b"new")
            client.compact(client.revision(), physical=True)
            trial.process.send_signal(signal.SIGCONT)
            trial.says("starting again from a new snapshot")
            trial.reaches(client.put(b"k").header.revision)
            assert pairs(copy) == pairs(client) and hashes(copy, [0]) == hashes(client, [0])
            if later_writes:
                response = stream.next()
                assert response.compact_revision and not response.events
            else:
                assert [event.kv.key for event in stream.events(3)] == [b"many/050", b"many/051", b"many/052"]
    eventually(lambda: trial.report()["link"]["restarts"] == 1)


@pytest.mark.parametrize("new_writes, sign", [(0, "but the copy already has"), (3, "the data differs")])
def test_a_restored_etcd_stops_it_and_the_copy_keeps_the_lost_writes(old, trial, new_writes, sign):
    with old.client() as client:
        client.put(b"k", b"early")
    old.terminate()
    shutil.copytree(old.data, old.directory / "earlier")
    with old.start().client() as client:
        client.put(b"lost", b"write")
    trial.start(old.address).interrupt()
    old.terminate()
    shutil.rmtree(old.data)
    shutil.move(old.directory / "earlier", old.data)
    with old.start().client() as client:
        for _ in range(new_writes):
            client.put(b"k", b"other")
    told = trial.spawn(old.address).fails()
    assert sign in told and "restored from a backup" in told
    trial.spawn("127.0.0.1:%d" % free_port()).says("trying again")
    assert run([moonctl_binary(), "--endpoints", trial.socket, "get", "--consistency=s", "lost"]).stdout == "lost\nwrite\n"


@pytest.mark.long
def test_an_etcd_whose_revision_was_once_raised_has_equal_hashes_and_can_cut_over(tmp_path, old, trial):
    with old.client() as client:
        fill(client)
    with etcd_snapshots.restore_with_raised_revision(old, etcd_snapshots.save(old, tmp_path / "old.db")).client() as client:
        trial.start(old.address)
        revision = client.put(b"many/050", b"after the restore").header.revision
        trial.reaches(revision)
        trial.interrupt()
        client.put(b"many/051", b"after the revision that is compared")
        trial.start(old.address)
    comparisons = trial.report()["link"]["comparisons"]
    assert comparisons[-1]["revision"] >= revision and all(comparison["equal"] for comparison in comparisons)
    migrate(trial.socket, old.address, "--cut-over")


@pytest.mark.long
def test_a_restore_that_raises_the_revision_is_no_compaction_and_the_copy_keeps_the_lost_writes(tmp_path, old, trial):
    with old.client() as client:
        client.put(b"k", b"early")
        snapshot = etcd_snapshots.save(old, tmp_path / "old.db")
        client.put(b"lost", b"write")
    trial.start(old.address).interrupt()
    etcd_snapshots.restore_with_raised_revision(old, snapshot)
    assert "revision was raised" in trial.spawn(old.address).fails()
    trial.spawn("127.0.0.1:%d" % free_port()).says("trying again")
    assert run([moonctl_binary(), "--endpoints", trial.socket, "get", "--consistency=s", "lost"]).stdout == "lost\nwrite\n"


def test_it_does_not_open_an_etcd_that_a_cut_over_has_closed(tmp_path, old, trial):
    new = moonraft(tmp_path / "new").start()
    migrate(new.address, old.address, "--cut-over")
    assert "etcd rejects writes" in trial.start(old.address).text
    with old.client() as client, refused("DATA_LOSS"):
        client.put(b"k")
    new.stop()


def test_a_pack_reports_what_it_would_have_rejected(old, trial):
    with old.client() as client:
        trial.start(old.address, "--policy", ROOT / "plugins/packs/patroni.toml")
        trial.reaches(client.put(b"/service/demo/config", b"no JSON").header.revision)
    assert re.search(r"Would have rejected 1 revision.*\n +/service/demo/config", trial.interrupt()), trial.text


def test_a_change_feed_of_the_copy_has_every_change_across_a_restart(old, trial):
    webhook = Webhook()
    (trial.directory / "etc").mkdir()
    (trial.directory / "etc/url").write_text(webhook.url)
    # The file is that of a real member, whose place the trial must not take.
    (trial.directory / "etc/member.toml").write_text("""
        member.data-dir = "real"
        clients.listen = ["%s"]
        [[plugin]]
        name = "change-feed"
        path = "%s"
        config.url = { file = "url" }
        """ % (old.url, ROOT / "plugins/change-feed"))
    with old.client() as client:
        for key in (b"a", b"b"):
            trial.start(old.address, "--config", "etc/member.toml")
            client.put(key, b"while it runs")
            eventually(lambda: any(event.get("subject") == key.decode() for event in webhook.events), 30)
            trial.interrupt()
            client.delete(key)
    found = sorted({(event["data"]["revision"], event["type"], event["subject"]) for event in webhook.events})
    assert found == [(2, "moonraft.put", "a"), (3, "moonraft.delete", "a"), (4, "moonraft.put", "b")]
    webhook.close()


def test_its_backups_restore_any_revision_or_time_of_etcd_as_an_ordinary_cluster(tmp_path, old, trial):
    archive = tmp_path / "archive"
    with old.client() as client:
        fill(client)
        trial.start(old.address, "--backup-folder", archive)
        eventually(lambda: "backup saved" in (trial.directory / "moonraft-trial/member.log").read_text(), 60)
        lease = client.grant(1234).ID
        client.put(b"new lease", lease=lease)
        # The link learns the TTL within two of its looks, and a time means the beginning of a second.
        time.sleep(4)
        second, early = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime()), pairs(client)
        time.sleep(1)
        # These arrive in one step.
        trial.process.send_signal(signal.SIGSTOP)
        client.put(b"k", b"good")
        revision, expected = client.put(b"l", b"good").header.revision, everything(client)
        last = client.delete(b"\0", b"\0").header.revision
        trial.process.send_signal(signal.SIGCONT)
        trial.reaches(last)
    trial.interrupt()
    for name, point, wanted in [("revision", "r%d" % revision, expected["pairs"]), ("time", second, early)]:
        file, restored = tmp_path / (name + ".db"), moonraft(tmp_path / name)
        run([SERVER_BINARY, "backup", "restore", archive, "--to", point, "--output", file], timeout=60)
        offline("restore", file, *flags_for(restored))
        with restored.start().client() as client:
            assert pairs(client) == wanted and everything(client)["leases"] == expected["leases"]
            client.put(b"it accepts", b"writes")
        restored.stop()


def test_its_member_goes_on_to_the_cut_over_without_a_snapshot_and_then_grows(tmp_path, old, trial):
    with old.client() as client:
        fill(client)
        expected = everything(client)
    trial.start(old.address)
    told = migrate(trial.socket, old.address, "--cut-over").stdout
    assert "keepalives" in told and "moonctl migrate --to " + old.address in told and snapshots_sent(old) == 1
    trial.says("The member goes on")
    with Client(trial.address) as client:
        assert everything(client) == expected
        client.put(b"k", b"after the cut-over")
    assert trial.report()["link"]["direction"] == "none"
    trial.interrupt()
    assert trial.spawn(old.address).process.wait(60) == 0 and "the trial is over" in trial.text

    first, second = moonraft(tmp_path / "first", "trial"), moonraft(tmp_path / "second", "m2")
    shutil.move(trial.directory / "moonraft-trial/data", first.data)
    peer = "http://127.0.0.1:%d"
    with first.start().client() as client:
        client.call("Cluster.MemberUpdate", ID=first.status().header.member_id, peerURLs=[peer % first.peer_port])
        client.call("Cluster.MemberAdd", peerURLs=[peer % second.peer_port])
    second.initial_members, second.flags = [first, second], ["--initial-cluster-state", "existing"]
    with second.start().client() as client:
        assert client.get(b"k").value == b"after the cut-over"
    for server in (second, first):
        server.kill()


def test_three_members_are_a_readable_copy_also_after_a_snapshot_from_their_leader(tmp_path, old):
    flags = clusters.FLAGS + ["--snapshot-count", "10", "--snapshot-catchup-entries", "5"]
    with Cluster(tmp_path / "new", 3, flags, token="e2e") as cluster, old.client() as client:
        leader = cluster.start().wait_leader()
        fill(client)
        link = subprocess.Popen([moonctl_binary(), "--endpoints", ",".join(member.address for member in cluster.list()),
                                 "migrate", "--from", old.address, "--readable"], stdout=subprocess.DEVNULL)

        def is_equal(member):
            try:
                with Client(member.address) as copy:
                    return pairs(copy) == pairs(client)
            except grpc.RpcError:
                return False
        try:
            eventually(lambda: is_equal(leader), 30)
            leader.kill()
            other = next(member for member in cluster.list() if member is not leader)
            for number in range(40):
                client.put(b"k", b"%d" % number)
                eventually(lambda: is_equal(other), 30)
            leader.spawn()
            eventually(lambda: is_equal(leader), 30)
            assert [clusters.http_status(member.url + "/readyz")[0] for member in cluster.list()] == [503] * 3
        finally:
            link.kill()
            link.wait()


def test_a_frozen_cluster_acknowledges_no_keepalive_of_an_open_stream(tmp_path):
    new = moonraft(tmp_path / "new").start()
    freeze, finish = (bytes([0x08, action, 0x10, 1, 0x58, 1]) for action in (7, 6))
    with new.client() as client:
        lease, requests = client.grant(600, ID=5).ID, queue.Queue()
        request = bytes([0x08, lease])
        responses = client.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(iter(requests.get, None))
        requests.put(request)
        assert next(responses)
        client.raw("/moonraftpb.Migration/Import", freeze)
        requests.put(request)
        with refused("UNAVAILABLE", READ_ONLY):
            next(responses)
        requests.put(None)
        client.raw("/moonraftpb.Migration/Import", finish)
        client.put(b"k", lease=lease)
    new.stop()
