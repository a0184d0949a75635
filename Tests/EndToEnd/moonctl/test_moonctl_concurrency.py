"""`moonctl lock` and `elect` take turns with each other and with etcdctl's, and leave no place in a queue behind.

Method: both tools wait for the same names on one server. Signals and a kill end them.
"""

import os
import signal
from pathlib import Path

import pytest

from harness import ETCDCTL_35, Command, eventually, moonctl_binary, run
from terminals import Terminal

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
    """Under `etcdctl lock`, a program keeps running after the lock is lost. This program also ignores SIGTERM."""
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


#: Prints the ids of a child, of one that ignores SIGTERM, and of an orphan in a session of its own.
FAMILY = """sleep 600 & child=$!
sh -c "trap '' TERM; exec sleep 600" & stubborn=$!
echo $ETCD_LOCK_KEY $$ $child $stubborn $(setsid sleep 600 >/dev/null 2>&1 & echo $!)
wait"""


def is_running(process):
    try:
        return Path("/proc", process, "stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


@pytest.mark.parametrize("end", ["lost", "terminated", "killed", "group killed", "guard killed"])
def test_all_work_ends_with_the_lock(start, client, end):
    name = "family-" + end.replace(" ", "-")
    holder = start(moonctl_binary(), "lock", name, "--", "sh", "-c", FAMILY)
    key, *processes = holder.lines(1)[0].split()
    assert len(processes) == 4 and all(map(is_running, processes))
    guard = int(Path("/proc", processes[0], "stat").read_text().split()[3])
    {"lost": lambda: client.delete(key.encode()),
     "terminated": holder.process.terminate,
     "killed": holder.process.kill,
     "group killed": lambda: os.killpg(holder.process.pid, signal.SIGKILL),
     "guard killed": lambda: os.kill(guard, signal.SIGKILL)}[end]()
    assert holder.process.wait(30) != 0
    if end in ("lost", "terminated"):
        assert not any(map(is_running, processes))
    eventually(lambda: not any(map(is_running, processes)))


def test_a_service_that_the_program_has_started_outlives_its_ordinary_end(server):
    script = "sleep 600 >/dev/null 2>&1 & echo $!"
    service = run([moonctl_binary(), *server.ctl_flags, "lock", "deploy", "--", "sh", "-c", script]).stdout.strip()
    assert is_running(service)
    os.kill(int(service), signal.SIGKILL)


def test_a_program_that_cannot_start_is_named(server):
    done = run([moonctl_binary(), *server.ctl_flags, "lock", "missing", "--", "/no/such/program"], check=False)
    assert done.returncode == 1 and 'exec: "/no/such/program": no such file or directory' in done.stderr


def test_a_program_reads_the_terminal_and_gets_each_ctrl_c_once(server, client):
    script = "trap 'echo interrupted' INT; echo ready; until read line; do :; done; echo got $line; sleep 600"
    command = ["setsid", "--wait", "--ctty", moonctl_binary(), *server.ctl_flags, "lock", "typed", "--", "sh", "-c", script]
    with Terminal(command) as terminal:
        terminal.wait_for("ready")
        terminal.type("\x03")
        terminal.wait_for("interrupted")
        terminal.type("hello\n")
        terminal.wait_for("got hello")
        assert terminal.text.count("interrupted") == 1
        eventually(lambda: terminal.type("\x03") or terminal.process.poll() is not None, interval=0.3)
    assert waiting(client, b"typed/") == 0
