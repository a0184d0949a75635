"""Recoveries, and the mistakes that operators make around them."""

import shutil
from pathlib import Path

from harness import IS_ETCD, SERVER_BINARY, run
from probes import GET, PUT, SERIALIZABLE, WATCH
from scenarios import scenario
from trial import PATIENCE, wait_until_serving


def write(member, prefix):
    member.client.put_all((prefix + b"%d" % number, b"") for number in range(10))


def back_up(trial, member):
    write(member, b"saved/")
    # A hash makes etcd commit its database. Otherwise the backup could lack the lease of the probes.
    member.client.call("Maintenance.HashKV")
    path = trial.directory / "backup.db"
    path.write_bytes(b"".join(chunk.blob for chunk in member.client.call("Maintenance.Snapshot", PATIENCE)))
    return path


def restore(backup, members, token):
    """Stops these members, and gives them the data directories of a new cluster."""
    program = Path(SERVER_BINARY).with_name("etcdutl") if IS_ETCD else SERVER_BINARY
    for member in members:
        member.kill()
        member.wipe()
        member.cluster_token = token
        member.initial = ",".join("%s=%s" % (other.name, other.peer_url) for other in members)
        run([program, "snapshot", "restore", backup, "--data-dir", member.data, "--name", member.name, "--initial-cluster",
             member.initial, "--initial-cluster-token", token, "--initial-advertise-peer-urls", member.peer_url],
            env=member.environment())


def start_apart(trial, members, others):
    """Starts members that find each other before they can reach the others."""
    trial.cluster.separate(members, others, cut=True)
    wait_until_serving(*[member.spawn() for member in members])


def let_meet(trial, some, others, probed):
    before = trial.connections(some, others)
    with trial.probing(15, [member.client for member in probed]):
        trial.at(1)
        trial.cluster.heal()
    assert trial.connections(some, others) > before, "the two sides have not met"


def staging_beside_production(trial):
    """Staging comes from a backup of production. It has another token, and the address of a member that is down."""
    *production, down = trial.start()
    staging = [down, trial.cluster.make(), trial.cluster.make()]
    restore(back_up(trial, production[0]), staging, "staging")
    write(production[0], b"later/")
    start_apart(trial, staging, production)
    return production, staging


@scenario()
def production_meets_staging(trial):
    production, staging = staging_beside_production(trial)
    let_meet(trial, production, staging, probed=production)


@scenario()
def restored_cluster_meets_abandoned_members(trial):
    """Each side has two running members."""
    abandoned, restored = staging_beside_production(trial)
    restored.pop().terminate()
    wait_until_serving(*restored)
    let_meet(trial, abandoned, restored, probed=restored)


@scenario()
def old_members_return_after_a_force(trial):
    survivor, *old = members = trial.start()
    write(survivor, b"before/")
    wait_until_serving(*members)
    for member in reversed(members):
        member.kill()
    survivor.flags = ["--force-new-cluster"]
    wait_until_serving(survivor.spawn())
    write(survivor, b"after/")
    start_apart(trial, old, [survivor])
    let_meet(trial, old, [survivor], probed=[survivor])


def start_restored(trial, count, seconds):
    members = trial.start()
    restore(back_up(trial, members[0]), members, "restored")
    with trial.probing(seconds, [member.client for member in members[:count]]):
        for member in members[:count]:
            member.spawn()
    assert members[0].client.prefix(b"saved/").count == 10


@scenario(elects=True)
def all_restored(trial):
    start_restored(trial, 3, seconds=18)


@scenario(elects=True)
def two_of_three_restored(trial):
    start_restored(trial, 2, seconds=20)


@scenario(elects=True)
def all_bootstrap(trial):
    members = trial.prepare()
    with trial.probing(18):
        for member in members:
            member.spawn()


@scenario(elects=True, exception=dict.fromkeys((PUT, GET, SERIALIZABLE, WATCH), 25))
def two_of_three_bootstrap(trial):
    *early, late = trial.prepare()
    with trial.probing(16, [member.client for member in early]):
        for member in early:
            member.spawn()
        trial.at(8)
        late.spawn()


@scenario()
def follower_returns_empty(trial):
    _, follower, _ = trial.start()
    with trial.probing(10):
        trial.at(2)
        follower.kill()
        follower.wipe()
        follower.spawn()
    assert follower.crashed


@scenario()
def follower_returns_with_an_old_volume(trial):
    leader, follower, _ = trial.start()
    follower.kill()
    old_volume = shutil.copytree(follower.data, follower.directory / "old")
    write(leader, b"forgotten/")
    wait_until_serving(follower.spawn())
    with trial.probing(10):
        trial.at(2)
        follower.kill()
        follower.wipe()
        old_volume.rename(follower.data)
        follower.spawn()
