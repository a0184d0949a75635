"""`moonctl lock` and `elect` take turns with each other and with etcdctl's, and leave no place in a queue behind.

Method: both tools wait for the same names on one server. Signals and a kill end them.
"""

import signal
from pathlib import Path

import pytest

from harness import ETCDCTL_35, Command, eventually, moonctl_binary, run

pytestmark = [pytest.mark.profiles, pytest.mark.long_in_production,
              pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")]


@pytest.fixture(params=["moonctl", "etcdctl"])
def other(request):
    """The tool that competes with moonctl."""
    return moonctl_binary() if request.param == "moonctl" else ETCDCTL_35


@pytest.fixture
def start(server):
    started = []

    def begin(tool, *arguments):
        started.append(Command([tool, *server.ctl_flags, *arguments], env={"ETCDCTL_API": "3"}))
        return started[-1]
    yield begin
    for command in started:
        command.close()


def waiting(client, prefix):
    return len(client.prefix(prefix).kvs)


def test_one_holds_a_lock_at_a_time(start, client, other):
    # A name of its own: the last holder is killed, and its lease lives on for a while.
    door = Path(other).name
    first = start(other, "lock", door)
    assert first.lines(1)[0].startswith(door + "/")
    second = start(moonctl_binary(), "lock", door)
    eventually(lambda: waiting(client, door.encode() + b"/") == 2)
    first.interrupt()
    assert first.finish()[0] == 0
    assert second.lines(1)[0].startswith(door + "/")
    third = start(other, "lock", door)
    eventually(lambda: waiting(client, door.encode() + b"/") == 2)
    second.interrupt()
    assert second.finish()[0] == 0
    assert third.lines(1)[0].startswith(door + "/")


def test_an_interrupted_wait_leaves_the_queue(start, client):
    start(moonctl_binary(), "lock", "gate").lines(1)
    impatient = start(moonctl_binary(), "lock", "gate")
    eventually(lambda: waiting(client, b"gate/") == 2)
    impatient.interrupt()
    status, _, errors = impatient.finish()
    assert status == 1 and "context canceled" in errors
    assert waiting(client, b"gate/") == 1


def test_a_lock_of_a_dead_process_ends_with_its_lease(start, client):
    dead = start(moonctl_binary(), "lock", "bridge", "--ttl=2")
    dead.lines(1)
    # Longer than the lease lasts without a renewal.
    heir = start(moonctl_binary(), "lock", "bridge")
    with pytest.raises(AssertionError):
        heir.lines(1, timeout=4)
    dead.process.send_signal(signal.SIGKILL)
    heir.lines(1, timeout=15)


def test_a_program_runs_with_the_lock(server, client):
    ctl = [moonctl_binary(), *server.ctl_flags, "lock", "job", "--"]
    done = run([*ctl, "sh", "-c", 'echo "$ETCD_LOCK_KEY $ETCD_LOCK_REV"; exit 7'], check=False)
    key, revision = done.stdout.split()
    assert key.startswith("job/") and int(revision) > 1
    assert done.returncode == 7 and "exit status 7" in done.stderr
    assert waiting(client, b"job/") == 0


def test_one_leads_at_a_time(start, client, other):
    chair = "chair-of-" + Path(other).name
    watcher = start(moonctl_binary(), "elect", "--listen", chair)
    first = start(other, "elect", chair, "alice")
    assert first.lines(2)[1] == "alice"
    assert watcher.lines(2)[1] == "alice"
    second = start(moonctl_binary(), "elect", chair, "bob")
    eventually(lambda: waiting(client, chair.encode() + b"/") == 2)
    first.interrupt()
    assert first.finish()[0] == 0
    assert second.lines(2)[1] == "bob"
    assert watcher.lines(2)[1] == "bob"


def test_wrong_arguments_have_the_same_exit_status(server, other):
    for arguments in (["lock"], ["elect"], ["elect", "a"], ["elect", "a", "b", "c"]):
        done = run([other, *server.ctl_flags, *arguments], check=False, env={"ETCDCTL_API": "3"})
        assert done.returncode == 128


def test_a_program_does_not_outlive_its_lock(start, client):
    """findings/command-outlives-its-lock.sh. This program also ignores SIGTERM."""
    holder = start(moonctl_binary(), "lock", "outlived", "--", "sh", "-c", "trap '' TERM; echo $$ $ETCD_LOCK_KEY; exec sleep 600")
    process, key = holder.lines(1)[0].split()
    client.delete(key.encode())
    assert holder.process.wait(30) == 1
    assert not Path("/proc", process).exists()


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM])
def test_a_signal_reaches_the_program_before_the_lock_is_released(start, client, number):
    script = "trap 'echo ends; exit 7' HUP TERM; echo begins; while sleep 0.05; do :; done"
    holder = start(moonctl_binary(), "lock", "signalled", "--", "sh", "-c", script)
    assert holder.lines(1) == ["begins"]
    holder.process.send_signal(number)
    assert holder.process.wait(30) == 7 and waiting(client, b"signalled/") == 0
