"""A full disk rejects the writes that need room. It stops nothing else, and no longer than it is full.

Method: each member has a tmpfs in a mount namespace of its own. A neighbour takes all free bytes at once.
"""

import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import grpc
import pytest

from accounts import FLAGS, sign_in, switch_on
from cluster import Cluster
from clusters import http_status
from harness import ROOT, SERVER_BINARY, Server, eventually, failure, put_op, refused, run
from mistakes import Site, alarms, read, says, until, write
from receivers import Webhook
from stalled_disk import COMPILER, fault, library  # noqa: F401
from volumes import MIB, mount  # noqa: F401

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]
FULL = "etcdserver: mvcc: database space exceeded: the disk is full"


def put_until_full(client):
    """Returns the keys that were acknowledged."""
    keys = []
    with refused("RESOURCE_EXHAUSTED", FULL):
        for number in range(1000):
            client.put(b"d/%03d" % number, os.urandom(MIB // 2))
            keys.append(b"d/%03d" % number)
    return keys


def is_full(member):
    return http_status(member.url + "/health") == (503, b'{"health":"false","reason":"DISK FULL"}')


def fill_for_good(member, volume, stored_bytes):
    """A member that is short of space deletes the old segments of its log, so a single fill may leave it with room.

    It can delete them only once its database has their values, which take `stored_bytes`.
    """
    with member.client() as client:
        until(lambda: client.call("Maintenance.Status").dbSizeInUse > stored_bytes)

    def stays_full():
        segments = len(list(volume.path.glob("member/wal/*.wal")))
        volume.fill()
        return segments == 1 and is_full(member)
    until(stays_full)


def size(path):
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0


def stored_keys(client):
    return [kv.key for kv in client.prefix(b"d/", keys_only=True).kvs]


def test_a_database_that_fills_its_disk_loses_nothing_and_takes_writes_after_a_compaction(tmp_path, mount):
    member = Server(tmp_path)
    mount(member, 24)
    with member.start().client() as client:
        keys = put_until_full(client)
        assert len(keys) > 24, "more than half of the disk holds data"
        assert "a copy needs" in str(failure(client.call, "Maintenance.Defragment"))
    member.kill()
    with member.start().client() as client:
        assert stored_keys(client) == keys
        client.compact(client.delete(b"d/", b"d0").header.revision, physical=True)
        until(lambda: client.put(b"again", os.urandom(MIB // 2)))
        client.call("Maintenance.Defragment")
    assert alarms(member) == set()
    member.stop()


def test_deletes_that_free_nothing_do_not_spend_the_reserve_of_the_log(tmp_path, mount):
    member = Server(tmp_path)
    volume = mount(member, 40)
    with member.start().client() as client:
        for number in range(10):
            client.put(b"d/%d" % number, os.urandom(MIB // 2))
        volume.fill()
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(client.delete, [b"absent" * 5000] * 800))
        client.compact(client.delete(b"d/", b"d0").header.revision, physical=True)
        client.call("Maintenance.Defragment")
        until(lambda: client.put(b"again"))
    member.stop()


@pytest.mark.parametrize("has_outbox", [False, True], ids=["file", "outbox"])
def test_required_audit_records_do_not_block_the_way_out_of_a_full_disk(tmp_path, mount, has_outbox):
    with Webhook() as hook:
        hook.answer = lambda request: 503
        config = tmp_path / "moonraft.toml"
        config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\nfailure.audit = "closed"\n[plugin.config]\n%s'
                          % (ROOT / "plugins", 'url = "%s"' % hook.url if has_outbox else ""))
        member = Server(tmp_path, flags=FLAGS, config=config)
        volume = mount(member, 40)
        reserve, log = volume.path / "sinks/.reserve", volume.path / "sinks/audit/audit.jsonl"

        def repeat_until_rejected(call, *arguments):
            with refused("FAILED_PRECONDITION"):
                for _ in range(20_000):
                    call(*arguments)

        with member.start().client() as client:
            lease = client.grant(600).ID
            client.put(b"leased", lease=lease)
            for number in range(10):
                client.put(b"d/%d" % number, os.urandom(MIB // 2))
            switch_on(client)
        with sign_in(member.address, "root") as client:
            volume.fill()
            repeat_until_rejected(client.get, b"d/" + b"x" * 1000)
            assert size(reserve) == 4 * MIB
            # Unlike deletes, these calls use no log, so only their records need space.
            repeat_until_rejected(client.call, "Maintenance.Status")
            repeat_until_rejected(client.delete, b"absent" * 100)
            assert size(reserve) >= 3 * MIB - MIB // 4

        with sign_in(member.address, "root") as client:
            def after_other_requests(call, *arguments, **fields):
                volume.fill()
                repeat_until_rejected(client.get, b"x")
                return call(*arguments, **fields)

            after_other_requests(client.call, "Maintenance.Alarm")
            after_other_requests(client.revoke, lease)
            revision = after_other_requests(client.delete, b"d/", b"d0").header.revision
            after_other_requests(client.compact, revision, physical=True)
            after_other_requests(client.call, "Maintenance.Defragment")
            volume.free()
            until(lambda: client.put(b"again"))
            eventually(lambda: size(reserve) == 4 * MIB)
        member.stop()
    records = [json.loads(line) for line in log.read_text().splitlines()]
    completed = [record["rpc"] for record in records if record["stage"] == "completed" and record["code"] == 0]
    assert [rpc for rpc in completed if rpc != "range"][-7:] == [
        "authenticate", "alarm", "lease_revoke", "delete_range", "compact", "defragment", "put"]
    run([SERVER_BINARY, "audit", "verify", log])


@pytest.mark.long
def test_a_disk_that_small_keys_have_filled_has_room_to_delete_them_all(tmp_path, mount):
    member = Server(tmp_path)
    mount(member, 24)
    with member.start().client() as client:
        with refused("RESOURCE_EXHAUSTED", FULL):
            for first in range(0, 200_000, 125):
                client.txn(success=[put_op(b"d/%078d" % number, os.urandom(150)) for number in range(first, first + 125)])
        client.compact(client.delete(b"d/", b"d0").header.revision, physical=True)
        until(lambda: client.put(b"again"))
    member.stop()


@pytest.mark.long
def test_a_commit_does_not_wait_for_the_space_of_a_defragmentation_that_waits_for_it(tmp_path, mount):
    member = Server(tmp_path)
    volume = mount(member, 160)
    with member.start().client() as client, ThreadPoolExecutor() as pool:
        # The tombstones of these keys exceed the reserve.
        for _ in range(400):
            client.put(b"d/" + os.urandom(40_000), os.urandom(60_000))
        volume.fill()
        until(lambda: len(list(volume.path.glob("member/wal/*.wal"))) == 1)
        client.compact(2, physical=True)
        volume.fill()
        database, neighbour = size(volume.path / "member/db/data.mdb"), volume.path / "neighbour"
        os.truncate(neighbour, size(neighbour) - database)
        defragmentation = pool.submit(client.call, "Maintenance.Defragment")
        while not defragmentation.done() and size(volume.path / "member/db/rebuild/data.mdb") < 0.7 * database:
            time.sleep(0.001)
        client.compact(client.delete(b"d/", b"d0").header.revision, physical=True)
    member.stop()


@pytest.mark.long
def test_a_neighbour_that_takes_every_freed_byte_stops_no_compaction_and_crashes_no_defragmentation(tmp_path, mount):
    member = Server(tmp_path)
    volume = mount(member, 600)
    with member.start().client() as client, ThreadPoolExecutor() as pool:
        for _ in range(50):
            client.put(b"d/" + os.urandom(10_000))

        def clean_up():
            client.compact(client.delete(b"d/", b"d0").header.revision, physical=True)
            for _ in range(20):
                with suppress(grpc.RpcError):
                    client.call("Maintenance.Defragment")
                assert stored_keys(client) == []

        volume.fill()
        work = pool.submit(clean_up)
        while not work.done():
            volume.fill()
            time.sleep(0.002)
        work.result()
    volume.free()
    member.stop()


@contextmanager
def greedy_neighbour(volume):
    """Takes every block as soon as it is free."""
    volume.fill()
    loop = ("import os, sys\nfile = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND)\nprint(flush=True)\nwhile True:\n"
            " try: os.write(file, bytes(1 << 16))\n except OSError: pass")
    with subprocess.Popen([sys.executable, "-c", loop, volume.path / "neighbour"], stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            yield
        finally:
            process.kill()


def test_a_defragmentation_does_not_give_the_reserve_to_a_neighbour(tmp_path, mount):
    member = Server(tmp_path)
    volume = mount(member, 300)
    ballast = volume.path / "member/ballast"
    with member.start().client() as client:
        for number in range(4):
            client.put(b"d/%d" % number, os.urandom(MIB // 2))
        client.compact(client.put(b"d/0").header.revision, physical=True)
        with greedy_neighbour(volume):
            until(lambda: is_full(member))
            reserve = size(ballast)
            assert "another program takes the space" in failure(client.call, "Maintenance.Defragment")[1]
            assert size(ballast) >= reserve - MIB // 4
        client.call("Maintenance.Defragment")
    member.stop()


@pytest.mark.skipif(COMPILER is None, reason="no C compiler")
def test_a_snapshot_is_installed_although_a_neighbour_takes_every_freed_block(tmp_path, mount, library):  # noqa: F811
    with Cluster(tmp_path, size=1) as cluster, ExitStack() as neighbour:
        first, = cluster.start().list()
        first.client.put(b"key", b"value")
        joining = cluster.make()
        volume = mount(joining, 40)
        joining.env["LD_PRELOAD"] = str(library)
        with fault(joining, "stall-install"):
            cluster.add(first, member=joining)
            until((joining.directory / "stalled").exists)
            neighbour.enter_context(greedy_neighbour(volume))
        until(lambda: not joining.alive() or joining.client.get(b"key", serializable=True, timeout=1))
        assert joining.alive(), joining.tail()


@pytest.mark.parametrize("has_reserve", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_member_serves_and_starts_on_a_disk_that_a_neighbour_has_filled(tmp_path, mount, has_reserve):
    member = Server(tmp_path)
    volume = mount(member, 24)
    with member.start().client() as client:
        lease = client.grant(600).ID
        client.put(b"old", b"value")
        if not has_reserve:
            (volume.path / "member/ballast").unlink()
        volume.fill()
        keys = put_until_full(client)
    says(member, "the disk is full")
    until(lambda: is_full(member))
    assert [http_status(member.url + page)[0] for page in ("/health?exclude=NOSPACE", "/readyz")] == [200, 200]
    member.terminate()
    assert member.process.returncode == 0
    volume.fill()
    with member.start().client() as client, client.watch() as stream:
        assert stored_keys(client) == keys and client.keep_alive(lease)[0].TTL == 600
        stream.open(b"old")
        client.compact(client.delete(b"old").header.revision)
        assert stream.events(1)
        volume.free()
        until(lambda: client.put(b"again"))
    member.stop()


@pytest.mark.long
def test_a_full_cluster_compacts_after_a_burst_of_deletes_through_a_follower(tmp_path, mount):
    site = Site(tmp_path)
    volumes = [mount(member, 40) for member in site[:3]]
    site.form(3)
    _, follower, _ = site.roles()
    with follower.client() as client:
        put_until_full(client)
        for volume in volumes:
            volume.fill()
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(client.delete, [b"absent" * 5000] * 800))
        client.compact(client.delete(b"d/", b"d0").header.revision, physical=True)
        for volume in volumes:
            volume.free()
        until(lambda: client.put(b"again"))


def test_a_majority_with_room_goes_on_and_the_full_leader_comes_back(tmp_path, mount):
    site = Site(tmp_path)
    volumes = {member.name: mount(member, 100) for member in site[:3]}
    site.form(3)
    full, other, _ = site.roles()
    volumes[full.name].fill()
    until(lambda: not full.leads())
    write(other, b"large/", 20, MIB)
    written = write(other, b"small/")
    volumes[full.name].free()
    assert read(full, b"small/") == written

    # While a majority still has room, it accepts puts that a full member cannot apply, and that time out there.
    for member in site[:3]:
        fill_for_good(member, volumes[member.name], 20 * MIB)
    with other.client() as client:
        assert put_until_full(client) == []
        client.delete(b"large/", b"large0")
        for volume in volumes.values():
            volume.free()
        until(lambda: client.put(b"again"))
    assert all(read(member, b"small/") == written for member in site[:3])
