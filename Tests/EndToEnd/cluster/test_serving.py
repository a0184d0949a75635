"""Calls, streams, timers, probes and gRPC health agree on whether a member serves.

Method: a preloaded library makes the disk of one member hang; a plugin's timer writes in a cluster that waits.
"""

from contextlib import ExitStack

import pytest

from clusters import http_status
from etcd_directories import ETCD
from harness import Command, Server, failure, moonctl_binary, run
from migration import migrate
from mistakes import NOT_SERVING, PATIENCE, SERVING, Site, alarms, never, read, says, until, write
from stalled_disk import COMPILER, fault, library  # noqa: F401
from swapping import Member
from wire import M

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


def lock(members):
    return Command([moonctl_binary(), "--endpoints", ",".join(member.address for member in members), "lock", "job"])


@pytest.mark.skipif(COMPILER is None, reason="no C compiler")
@pytest.mark.parametrize("role", [pytest.param(1, marks=pytest.mark.long), 0], ids=["follower", "leader"])
def test_a_member_whose_disk_hangs_sends_its_clients_away_and_returns_with_the_disk(tmp_path, library, role, request):  # noqa: F811
    site = Site(tmp_path)
    for member in site:
        member.env["LD_PRELOAD"] = str(library)
    ids = site.form(3)
    healthy = site.roles()
    hung = healthy.pop(role)
    holder = lock(healthy)
    request.addfinalizer(holder.close)
    holder.lines(1, PATIENCE)
    waiter = lock([hung, *healthy])
    request.addfinalizer(waiter.close)
    until(lambda: len(read(hung, b"job/")) == 2)

    with hung.client() as client, client.watch() as watch:
        watch.open(b"key/000")
        with fault(hung, "stall-member"):
            written = write(healthy[0], b"key/")
            assert watch.ended(PATIENCE)[0] == "UNAVAILABLE"
            hung.serves_nobody("stalled", "this member has stopped applying")
            holder.interrupt()
            assert waiter.lines(1, PATIENCE)[0].startswith("job/")
            assert all(member.is_ready() for member in healthy)
    assert site.settle(3) == ids and hung.serving_state() == "serving"
    assert read(hung, b"key/") == written and alarms(hung) == set()


@pytest.mark.skipif(COMPILER is None, reason="no C compiler")
@pytest.mark.parametrize("is_killed", [pytest.param(False, marks=pytest.mark.long), True], ids=["stopped", "killed"])
def test_a_member_serves_ahead_of_its_disk_and_starts_again_afterwards(tmp_path, library, is_killed):  # noqa: F811
    site = Site(tmp_path)
    for member in site:
        member.env["LD_PRELOAD"] = str(library)
    ids = site.form(3)
    slow = site.roles()[1]
    written = write(slow, b"key/")
    with fault(slow, "stall-member"):
        with slow.client() as client, client.watch() as watch:
            watch.open(b"key/early")
            client.put(b"key/early", b"value")
            assert client.range(b"key/early").kvs and watch.events(1)
            client.grant(60, ID=7)
            assert client.keep_alive(7)[0].TTL == 60
        if is_killed:
            slow.kill()
        else:
            slow.process.terminate()
    assert is_killed or slow.process.wait(PATIENCE) == 0
    slow.spawn()
    assert site.settle(3) == ids
    assert read(slow, b"key/") == {**written, b"key/early": b"value"} and alarms(slow) == set()


@pytest.mark.long
@pytest.mark.skipif(COMPILER is None, reason="no C compiler")
@pytest.mark.parametrize("size", [1, 3])
def test_members_that_keep_their_clients_still_report_that_their_disks_hang(tmp_path, library, size):  # noqa: F811
    site = Site(tmp_path)
    for member in site:
        member.env["LD_PRELOAD"] = str(library)
    site.form(size)
    leader = site.roles(size)[0]
    with leader.client() as client, ExitStack() as faults:
        # After a slow sync, the log thread does the next one, so no event loop hangs.
        faults.enter_context(fault(leader, "slow-member"))
        client.put(b"key")
        for member in site[:size]:
            faults.enter_context(fault(member, "stall-member"))
        assert failure(client.put, b"key", timeout=1)
        until(lambda: "DISK STALLED" in leader.page("/health")[1])
        until(lambda: "its disk hangs" in run([moonctl_binary(), *leader.ctl_flags, "doctor"], check=False).stdout)
        assert client.range(b"key", serializable=True).kvs
    until(lambda: leader.page("/health")[0] == 200)


@pytest.mark.long
@pytest.mark.skipif(COMPILER is None, reason="no C compiler")
def test_a_single_member_whose_database_hangs_is_not_healthy(tmp_path, library):  # noqa: F811
    member = Server(tmp_path, env={"LD_PRELOAD": str(library)}).start()
    with member.client() as client:
        with fault(member, "stall-database"):
            client.put(b"key")
            until((member.directory / "stalled").exists)
            assert http_status(member.url + "/health")[0] == 200, "a slow commit is no stall"
            until(lambda: http_status(member.url + "/health") == (503, b'{"health":"false","reason":"DISK STALLED"}'))
            assert client.get(b"key")
        until(lambda: http_status(member.url + "/health")[0] == 200)
    member.stop()


def test_a_timer_does_not_open_a_cluster_that_waits_for_a_migration(tmp_path):
    plugin = tmp_path / "plugins/beat"
    plugin.mkdir(parents=True)
    (plugin / "plugin.toml").write_text(
        'name = "beat"\nversion = "1.0.0"\napi = "1"\nwrites = ["/beat"]\n[timers.beat]\nevery = "100ms"\n')
    (plugin / "init.lua").write_text('return { timers = { beat = function() kv.put("/beat", "1") end } }')
    (tmp_path / "node.toml").write_text('[cluster]\nawait-migration = true\n[[plugin]]\nname = "beat"\n')
    new = Server(tmp_path, config=tmp_path / "node.toml").spawn()
    says(new, "serves no clients until")
    old = Member(tmp_path / "old", "old", ETCD).start()
    written = write(old, b"key/")

    with new.client() as client:
        health = client.send("Health.Watch", M.HealthCheckRequest(), timeout=PATIENCE)
        assert next(health).status == NOT_SERVING
        # Ten periods of the timer.
        never(lambda: client.call("Health.Check").status != NOT_SERVING, 1)
        assert failure(client.range, b"/beat") == ("UNAVAILABLE", "moonraft: the cluster waits for a migration from etcd")
        status, text = http_status(new.url + "/readyz")
        assert status == 503 and b"waits for a migration" in text

        migrate(new.address, old.address, "--cut-over")
        assert next(health).status == SERVING and client.call("Health.Check").status == SERVING
        assert read(new, b"key/") == written
        until(lambda: client.get(b"/beat"))
