"""Disks that are full, slow or hung, and the quota."""

import os
import shutil
from contextlib import contextmanager

from harness import eventually, prefix_end, run
from probes import GET, PUT, RENEWAL, SERIALIZABLE, WATCH
from scenarios import scenario
from trial import MIB, succeeds

VOLUME_MIB = 352
QUOTA = "--quota-backend-bytes", str(16 * MIB)
#: Seconds for a sync: a little longer than the election timeout, and longer than any scenario.
SLOW, HUNG = 1.2, 1000


@scenario(volume_mib=VOLUME_MIB, at_least={GET: 95})
def busy_key_on_a_small_volume(trial):
    """The writes are larger than the volume, but compress so well that Moonraft's database stays below its quota."""
    member, = trial.start(*QUOTA, size=1)
    writer, document = trial.connect(member), b'{"name": "backend", "ready": true}' * 30_000
    with trial.probing(14):
        for number in range(400):
            trial.at(number / 40)
            trial.call(writer, "KV.Put", key=b"routes", value=document)


def leave_free(members, mebibytes):
    """Stands for a neighbour that fills or frees the volumes. They are resized, because writing a file would take seconds."""
    def resize(volume):
        options = "remount,size=%d" % (shutil.disk_usage(volume).used + mebibytes * MIB)
        # It fails if the member has meanwhile outgrown that size.
        return run(["mount", "--options-mode", "ignore", "-o", options, volume], check=False).returncode == 0

    for member in members:
        eventually(lambda: resize(member.data.parent))


def nearly_fill(trial, free_mib):
    members = trial.start(*QUOTA)
    with trial.probing(12):
        trial.at(1)
        leave_free(members, free_mib)
        trial.at(7)
        leave_free(members, 300)


@scenario(volume_mib=VOLUME_MIB)
def disks_nearly_full(trial):
    nearly_fill(trial, free_mib=12)


@scenario(volume_mib=VOLUME_MIB, exception={PUT: 30, WATCH: 30})
def disks_without_headroom(trial):
    nearly_fill(trial, free_mib=0.25)


def fill_and_free(trial, members):
    with trial.probing(16):
        trial.at(2)
        leave_free(members, 0)
        # The database has no free pages for this value.
        succeeds(members[0].client.put, b"large", os.urandom(MIB), timeout=2)
        trial.at(8)
        leave_free(members, 300)
        # A service manager restarts the members that have ended.
        for member in members:
            if member.crashed:
                member.spawn()


@scenario(volume_mib=VOLUME_MIB, elects=True, at_least={SERIALIZABLE: 95})
def leaders_disk_full(trial):
    fill_and_free(trial, trial.start(*QUOTA)[:1])


@scenario(volume_mib=VOLUME_MIB, at_least={SERIALIZABLE: 95})
def followers_disk_full(trial):
    fill_and_free(trial, trial.start(*QUOTA)[-1:])


@scenario(volume_mib=VOLUME_MIB, elects=True, at_least={GET: 90})
def all_disks_full(trial):
    fill_and_free(trial, trial.start(*QUOTA))


def alarms(member):
    return member.client.call("Maintenance.Alarm").alarms


@scenario()
def quota_nearly_reached(trial):
    members = trial.start(*QUOTA)
    writers = [trial.connect(member) for member in members]
    with trial.probing(10):
        for batch in range(9):
            trial.at(batch)
            trial.call_at_once(writers, "KV.Put", [dict(key=b"filler", value=os.urandom(100_000)) for _ in range(5)])
    assert members[0].status().dbSize > 12 * MIB


@scenario()
def quota_exceeded(trial):
    """NOSPACE stands from the start, and the operator recovers as etcd's documents say."""
    leader, *_ = members = trial.start(*QUOTA)
    operator = trial.connect(leader)
    for number in range(200):
        if not succeeds(operator.put, b"filler/%d" % number, os.urandom(MIB // 4)):
            break
    with trial.probing(14):
        trial.at(2)
        assert alarms(leader)
        trial.call(operator, "KV.DeleteRange", key=b"filler/", range_end=prefix_end(b"filler/"))
        trial.call(operator, "KV.Compact", revision=operator.revision(), physical=True)
        trial.at(4)
        for member in members:
            trial.call(member.client, "Maintenance.Defragment")
        trial.at(8)
        for alarm in alarms(leader):
            trial.call(operator, "Maintenance.Alarm", action="DEACTIVATE", memberID=alarm.memberID, alarm=alarm.alarm)


def start_on_network_disks(trial):
    """Syncs take 10 ms, so Moonraft leaves them to its log thread. With faster ones, the machine would decide that."""
    members = trial.start(slow_disks=True)
    for member in members:
        member.syncs.delay(0.01)
        member.client.put(b"first")
    return members


@contextmanager
def slow_syncs(members, seconds):
    counts = [member.syncs.delayed for member in members]
    for member in members:
        member.syncs.delay(seconds)
    yield
    for member, count in zip(members, counts):
        assert member.syncs.delayed > count, "no sync of %s was delayed" % member.name
        member.syncs.delay(0)


@scenario(at_least={PUT: 90})
def all_disks_slow(trial):
    with slow_syncs(start_on_network_disks(trial), SLOW), trial.probing(12, deadline=7):
        pass


@scenario(elects=True)
def all_disks_slow_suddenly(trial):
    with slow_syncs(trial.start(slow_disks=True), SLOW), trial.probing(20, deadline=7):
        pass


@scenario(elects=True)
def all_disks_slow_and_leader_killed(trial):
    """It runs longer than the others, because a split vote costs several seconds here."""
    leader, *followers = members = start_on_network_disks(trial)
    with trial.expecting_election(followers[0]), slow_syncs(members, SLOW):
        with trial.probing(45, [member.client for member in followers], deadline=7):
            trial.at(2)
            leader.kill()


def slow_down(trial, members, sync_seconds, until):
    with trial.probing(until + 4):
        # Just before a round, etcd has committed its database. A commit that hangs would stop all of its reads.
        trial.at(0.95)
        with slow_syncs(members, sync_seconds):
            trial.at(until)


@scenario()
def leaders_disk_slow(trial):
    """Its syncs stay below the election timeout."""
    slow_down(trial, start_on_network_disks(trial)[:1], 0.7, until=9)


@scenario()
def leaders_disk_stays_slow(trial):
    leader, *_ = start_on_network_disks(trial)
    with trial.expecting_hand_overs(1):
        slow_down(trial, [leader], 0.2, until=21)


@scenario()
def slow_cluster_keeps_its_leader(trial):
    members = start_on_network_disks(trial)
    trial.cluster.separate(members, members, delay=[0.02, 0.06])
    with trial.expecting_hand_overs(0):
        slow_down(trial, members, 0.1, until=21)


@scenario(elects=True)
def leaders_disk_hangs_briefly(trial):
    slow_down(trial, start_on_network_disks(trial)[:1], HUNG, until=7)


@scenario(elects=True)
def all_disks_hang_briefly(trial):
    slow_down(trial, start_on_network_disks(trial), HUNG, until=7)


@scenario()
def followers_disk_hangs_suddenly(trial):
    slow_down(trial, trial.start(slow_disks=True)[-1:], HUNG, until=6)


@scenario(exception={SERIALIZABLE: 80, RENEWAL: 80, PUT: 70, GET: 70})
def followers_disk_hangs(trial):
    slow_down(trial, start_on_network_disks(trial)[-1:], HUNG, until=16)


@scenario(elects=True, exception={RENEWAL: 50})
def all_disks_hang(trial):
    slow_down(trial, start_on_network_disks(trial), HUNG, until=16)
