"""No damaged record reaches a client, a plugin, a snapshot or a backup, and a member of a cluster repairs itself.

Method: flip bits in the database files of real members, while they run and while they are stopped.
"""

import hashlib
import json
import os
import shutil
import time

import grpc
import pytest

import bitrot
from bitrot import metric
from cluster import Cluster
from clusters import FLAGS, accepts, ctl, http_status, leader_and_followers
from harness import ETCDCTL_35, Server, compare, eventually, failure, moonctl_binary, put_op, refused, run, run_to_end
from mistakes import flip_bit
from production import Production

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]
KEY, VALUE = b"/account/alice", b"balance=100 and nothing else"
#: Only the read under test may find the damage.
NO_SCRUB = ["--corrupt-check-time", "1h"]


def flip(path, text=VALUE, keeps_checksum_right=False):
    flip_bit(path, text, at=8, mask=8, keeps_checksum_right=keeps_checksum_right)


def database(member):
    return member.data / "member/db/data.mdb"


def write(cluster):
    """Returns when all databases have the key."""
    cluster.wait_leader().client.put(KEY, VALUE)
    for member in cluster.list():
        eventually(lambda: VALUE in database(member).read_bytes(), 20)


def wait_for_repairs(member, count=1):
    eventually(lambda: member.log_text().count("repair finished") >= count, 40)
    eventually(lambda: accepts(member), 20)
    assert member.client.get(KEY).value == VALUE
    assert http_status(member.url + "/readyz")[0] == 200


# ------------------------------------------------------------------------------------------------------- a cluster


def test_a_leader_finds_damage_that_nobody_reads_and_repairs_itself(tmp_path, binary):
    with Cluster(tmp_path, flags=["--corrupt-check-time", "200ms"]) as cluster:
        write(cluster.start())
        leader = cluster.wait_leader()
        with leader.client.watch() as stream:
            stream.open(b"/elsewhere")
            flip(database(leader))
            assert stream.ended(20)[0] == "UNAVAILABLE"
        wait_for_repairs(leader)
        assert cluster.wait_leader() is not leader
        assert any("a record is damaged" in line and KEY.decode() in line for line in leader.log_text().splitlines())
        assert b"balance=900" in (leader.data / "member/damaged.mdb").read_bytes()
        assert metric(leader, "moonraft_database_repairs_total") == 1 and metric(leader, "moonraft_database_damaged") == 0
        assert ctl(cluster, "alarm", "list").stdout == ""


def test_a_database_that_is_damaged_or_missing_at_a_start_is_replaced_while_the_member_votes(tmp_path, binary):
    with Cluster(tmp_path) as cluster:
        write(cluster.start())
        _, (victim, gone) = leader_and_followers(cluster)
        gone.kill()
        damages = [
            lambda: flip(database(victim)),
            lambda: database(victim).write_bytes(b"garbage! " * 1000),
            lambda: shutil.rmtree(database(victim).parent),
        ]
        for count, damage in enumerate(damages, 1):
            victim.kill()
            damage()
            victim.spawn()
            wait_for_repairs(victim, count)


def test_clients_move_on_while_a_member_is_repaired(tmp_path, binary):
    with Cluster(tmp_path, flags=["--corrupt-check-time", "200ms", "--peers.snapshot-rate", "1MiB"]) as cluster:
        leader, (victim, other) = leader_and_followers(cluster.start())
        for number in range(20):
            leader.client.put(b"/large/%d" % number, os.urandom(1 << 20))
        # This write is the last. A commit that is under way would replace the damaged page with its own good copy.
        write(cluster)
        flip(database(victim))
        eventually(lambda: "repair started" in victim.log_text(), 20)
        endpoints = "--endpoints=" + ",".join(member.address for member in (victim, leader, other))
        for tool in [moonctl_binary(), *[ETCDCTL_35] * 6]:
            run([tool, endpoints, "put", "key", "value"], env={"ETCDCTL_API": "3"})
        assert metric(victim, "moonraft_database_damaged") == 1


def test_a_member_without_its_database_serves_nobody_until_it_has_its_users_and_plugins_back(tmp_path, binary):
    with Production(tmp_path) as cluster:
        victim = cluster.start().follower()
        with victim.client() as client:
            client.put(KEY, VALUE)
        for member in cluster.members:
            member.kill()
        database(victim).unlink()

        def anonymous_read():
            with victim.stranger() as client:
                return failure(client.get, KEY, serializable=True)[0]

        def page():
            """curl prefers HTTP/2, as Prometheus does."""
            certificate, key = cluster.identity
            return run(["curl", "-s", "--cacert", cluster.authority.path("ca.crt"), "--cert", certificate, "--key", key,
                        victim.url + "/readyz"], check=False).stdout
        victim.spawn()
        eventually(lambda: "repairing it" in page(), 40)
        assert anonymous_read() == "UNAVAILABLE"
        for member in cluster.members:
            if member is not victim:
                member.spawn()
        victim.wait_ready()
        assert anonymous_read() == "PERMISSION_DENIED"
        with victim.client() as client:
            assert client.get(KEY).value == VALUE
            with refused("INVALID_ARGUMENT"):
                client.put(b"/policy/json/a", b"no json")


def test_a_damaged_snapshot_replaces_nothing(tmp_path, binary):
    with Cluster(tmp_path, flags=FLAGS + NO_SCRUB) as cluster:
        write(cluster.start())
        leader, (away, _) = leader_and_followers(cluster)
        away.terminate()
        for _ in range(15):
            for call in [leader.client.future("KV.Put", key=b"/other") for _ in range(100)]:
                call.result()
            time.sleep(0.1)  # The leader keeps its log for a member that has only just left.
        flip(database(leader))
        away.spawn()
        eventually(lambda: "the snapshot is damaged" in away.log_text(), 30)
        wait_for_repairs(leader)
        eventually(lambda: accepts(away), 30)
        assert away.client.get(KEY).value == VALUE and "repair started" not in away.log_text()


@pytest.mark.parametrize("is_overwritten", [False, True], ids=["current", "history"])
def test_a_wrong_value_with_a_right_checksum_is_found_by_comparison(tmp_path, binary, is_overwritten):
    with Cluster(tmp_path, flags=["--corrupt-check-time", "1s"] * is_overwritten) as cluster:
        write(cluster.start())
        victim = cluster.followers()[0]
        if is_overwritten:
            victim.client.put(KEY, b"newer")
        victim.terminate()
        flip(database(victim), keeps_checksum_right=True)
        victim.spawn()
        eventually(lambda: "repair finished" in victim.log_text() and accepts(victim), 40)
        assert victim.client.get(KEY, revision=2).value == VALUE
        assert "differs from that of the majority" in victim.log_text()
        assert ctl(cluster, "alarm", "list").stdout == ""


def test_two_members_that_differ_raise_the_alarm(tmp_path, binary):
    with Cluster(tmp_path, size=2) as cluster:
        write(cluster.start())
        victim = cluster.followers()[0]
        victim.terminate()
        flip(database(victim), keeps_checksum_right=True)
        victim.spawn()
        for member in cluster.list():
            eventually(lambda: metric(member, 'moonraft_alarms{type="CORRUPT"}') == 1, 30)
            status, body = http_status(member.url + "/health")
            assert status == 503 and json.loads(body) == {"health": "false", "reason": "ALARM CORRUPT"}
            assert any("CORRUPT" in error for error in member.status().errors)
            assert "repair started" not in member.log_text()
            with refused("DATA_LOSS", "etcdserver: corrupt cluster"):
                member.client.put(KEY)


@pytest.mark.long
def test_two_of_three_that_differ_raise_the_alarm_until_the_third_has_decided(tmp_path, binary):
    with Cluster(tmp_path) as cluster:
        write(cluster.start())
        leader, (victim, third) = leader_and_followers(cluster)
        victim.terminate()
        third.kill()
        flip(database(victim), keeps_checksum_right=True)
        victim.spawn()
        eventually(lambda: metric(leader, 'moonraft_alarms{type="CORRUPT"}') == 1, 30)
        third.spawn()
        wait_for_repairs(victim)
        assert ctl(cluster, "alarm", "list").stdout == ""


@pytest.mark.parametrize("flips", [3, pytest.param(100, marks=[pytest.mark.long, pytest.mark.timeout(1500)])])
def test_random_flipped_bits_give_no_wrong_response(tmp_path, binary, flips):
    violations, outcomes = bitrot.flip_bits(tmp_path, 1, flips)
    assert violations == [], outcomes


# ------------------------------------------------------------------------------------------------- a single member


@pytest.fixture
def single(tmp_path, binary):
    """A stopped member with the key and one other."""
    member = Server(tmp_path, flags=NO_SCRUB).start()
    with member.client() as client:
        client.put(b"/intact", b"yes")
        client.put(KEY, VALUE)
    member.terminate()
    yield member
    member.stop()


@pytest.mark.parametrize("text", [VALUE, KEY], ids=["value", "key"])
def test_a_single_member_answers_data_loss_for_the_damaged_key_only(single, text):
    flip(database(single), text)
    single.flags = ["--corrupt-check-time", "200ms"]
    with single.start().client() as client:
        assert client.get(b"/intact").value == b"yes"
        for call in (lambda: client.get(KEY), lambda: client.prefix(b"/"), lambda: client.put(KEY, ignore_value=True),
                     lambda: client.txn([compare(KEY, "VALUE", "NOT_EQUAL", VALUE)]),
                     lambda: client.txn([compare(KEY, "VALUE", "NOT_EQUAL", VALUE)], [put_op(b"/intact", b"no")])):
            with refused("DATA_LOSS"):
                call()
        with client.watch() as stream:
            stream.create(KEY, start_revision=1)
            assert stream.ended()[0] == "DATA_LOSS"
        assert client.get(b"/intact").value == b"yes"
        assert any("a record is damaged" in line and KEY.decode() in line for line in single.log_text().splitlines())
        assert http_status(single.url + "/readyz")[0] == 503 and http_status(single.url + "/livez")[0] == 200

        # The advice in the log.
        client.compact(client.put(KEY, b"balance=0").header.revision, physical=True)
        eventually(lambda: http_status(single.url + "/readyz")[0] == 200, 20)


def test_a_replay_does_not_silently_drop_a_write_that_compared_a_damaged_value(single):
    single.flags = ["--backend-batch-interval", "60s"]
    with single.start().client() as client:
        # The first commit after a start does not wait for the interval. It must not hold the transaction.
        client.put(b"/earlier", b"v")
        skipped = client.txn([compare(KEY, "VALUE", "EQUAL", VALUE)], [put_op(b"/acknowledged")])
        assert skipped.succeeded
        single.kill()
    assert b"/acknowledged" not in database(single).read_bytes()
    flip(database(single))
    status, output = run_to_end(single)
    assert status == 70 and "cannot be replayed" in output, output
    single.flags = ["--force-new-cluster"]
    with single.start().client() as client:
        assert client.get(b"/intact").value == b"yes"
        assert client.put(b"/later").header.revision > skipped.header.revision


def test_a_deleted_database_is_noticed(single):
    single.flags = ["--corrupt-check-time", "200ms"]
    single.start()
    database(single).unlink()
    eventually(lambda: "the file has been deleted" in single.log_text(), 20)


def test_a_hook_does_not_take_a_damaged_key_for_a_missing_one(single, tmp_path):
    package = tmp_path / "plugins/unless-account"
    package.mkdir(parents=True)
    (package / "plugin.toml").write_text(
        'name = "unless-account"\nversion = "1.0.0"\napi = "1"\nhooks = ["admit_validate"]\ncapabilities = ["kv.read"]\n')
    (package / "init.lua").write_text(
        "return { admit_validate = function() return not kv.get('%s'), 'the account exists' end }" % KEY.decode())
    single.config = tmp_path / "moonraft.toml"
    single.config.write_text('[[plugin]]\nname = "unless-account"\n')
    flip(database(single))
    with single.start().client() as client:
        with pytest.raises(grpc.RpcError):
            client.put(b"/new")
        assert client.get(b"/new") is None
        eventually(lambda: "a stored record is damaged" in single.log_text())


def test_damage_reaches_no_backup(single, tmp_path):
    def moonctl(*arguments):
        return run([moonctl_binary(), *single.ctl_flags, *arguments], check=False)

    backup = tmp_path / "backup.db"
    single.start()
    assert moonctl("snapshot", "save", str(backup)).returncode == 0
    flip(database(single))
    assert moonctl("snapshot", "save", str(tmp_path / "refused.db")).returncode != 0
    assert not (tmp_path / "refused.db").exists()
    eventually(lambda: "a record is damaged" in single.log_text(), 20)

    # The digest of a backup is right if the value changed before it was computed.
    flip(backup)
    data = backup.read_bytes()[:-32]
    backup.write_bytes(data + hashlib.sha256(data).digest())
    result = run([single.command()[0], "snapshot", "verify", str(backup)], check=False)
    assert result.returncode != 0 and "revision 3_0: the record fails its checksum" in result.stderr
