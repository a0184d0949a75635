"""Faults of processes, links and clocks, and an operator's routine."""

import datetime
import os
import time

from accounts import switch_on
from cluster import SETTLE
from harness import IS_ETCD, eventually, put_op
from probes import KINDS
from production import Production
from scenarios import scenario
from trial import PATIENCE, metric, serves, succeeds, wait_until_serving


@scenario(at_least=dict.fromkeys(KINDS, 95))
def no_fault(trial):
    trial.start()
    with trial.probing(10):
        pass


def kill_and_restart(trial, members, until):
    with trial.probing(until + 7):
        trial.at(2)
        for member in members:
            member.kill()
        trial.at(until)
        for member in members:
            member.spawn()


@scenario(elects=True)
def leader_killed(trial):
    leader, follower, _ = trial.start()
    with trial.expecting_election(follower):
        kill_and_restart(trial, [leader], until=7)


@scenario(elects=True)
def majority_killed(trial):
    """The survivor has no leader for longer than the request timeout, and must keep serving serializable reads."""
    leader, *followers = trial.start()
    with trial.expecting_election(leader):
        kill_and_restart(trial, followers, until=13)


@scenario(elects=True)
def all_killed_and_two_return(trial):
    members = trial.start()
    with trial.expecting_election(members[1]), trial.probing(12):
        trial.at(2)
        for member in members:
            member.kill()
        trial.at(3)
        for member in members[1:]:
            member.spawn()


def pause(trial, members, until):
    with trial.probing(until + 6):
        trial.at(2)
        for member in members:
            member.freeze()
        assert not serves(members[0])
        trial.at(until)
        for member in members:
            member.wake()


@scenario(elects=True)
def leader_paused(trial):
    leader, follower, _ = trial.start()
    with trial.expecting_election(follower):
        pause(trial, [leader], until=7)


@scenario(elects=True)
def all_paused(trial):
    """The pause is longer than the request timeout, and must not look like a hung disk."""
    pause(trial, trial.start(), until=11)


def partition(trial, some, others, cut_off, both_ways=True):
    with trial.probing(14):
        trial.at(2)
        trial.cluster.separate(some, others, both_ways, hold=True)
        assert not serves(cut_off)
        trial.at(8)
        trial.cluster.heal()


@scenario(elects=True)
def leader_isolated(trial):
    leader, *followers = trial.start()
    partition(trial, [leader], followers, cut_off=leader)


@scenario(elects=True)
def leader_cannot_send(trial):
    leader, *followers = trial.start()
    partition(trial, [leader], followers, cut_off=leader, both_ways=False)


@scenario(elects=True)
def leader_cannot_receive(trial):
    leader, *followers = trial.start()
    partition(trial, followers, [leader], cut_off=leader, both_ways=False)


@scenario()
def follower_loses_only_the_leader(trial):
    leader, follower, _ = trial.start()
    partition(trial, [leader], [follower], cut_off=follower)


@scenario()
def slow_links(trial):
    leader, *_ = members = trial.start()
    trial.cluster.separate(members, members, delay=[0.15, 0.25])
    with trial.probing(10, deadline=3):
        begun = time.monotonic()
        trial.call(leader.client, "KV.Put", key=b"far")
        assert time.monotonic() - begun > 0.3


@scenario()
def leader_becomes_distant(trial):
    leader, *followers = trial.start()
    trial.cluster.separate([leader], followers, delay=[0.05, 0.05])
    with trial.expecting_hand_overs(1), trial.probing(25):
        pass


@scenario()
def preferred_member_keeps_crashing(trial):
    _, preferred, _ = trial.start()
    preferred.env["MOONRAFT_CLUSTER_LEADER_PRIORITY"] = "1"
    others = [member.client for member in trial.cluster.list() if member is not preferred]
    with trial.expecting_hand_overs(0), trial.probing(36, others):
        for second in (0, 12, 24):
            trial.at(second)
            preferred.kill()
            preferred.spawn()


@scenario()
def connections_reset(trial):
    leader, *followers = trial.start()
    before = trial.connections([leader], followers)
    with trial.probing(12):
        for second in range(1, 11):
            # Between two rounds, because otherwise chance decides how many probes are under way.
            trial.at(second + 0.125)
            trial.cluster.separate([leader], [followers[second % 2]], cut=True)
            trial.cluster.heal()
    assert trial.connections([leader], followers) >= before + 5


def reject_briefly(trial, followers, leader, **fault):
    """The followers' connections close and their dials fail, as if the leader had died. No member may count a change of leader."""
    def leader_changes():
        return [metric(member, "etcd_server_leader_changes_seen_total") for member in trial.cluster.list()]

    changes, connections = leader_changes(), trial.connections([leader], followers)
    with trial.probing(10):
        for second in (1, 4, 7):
            trial.at(second + 0.125)
            trial.cluster.separate(followers, [leader], both_ways=False, **fault)
            trial.at(second + 0.325)
            trial.cluster.heal()
    assert trial.connections([leader], followers) >= connections + 3
    assert IS_ETCD or leader_changes() == changes


@scenario()
def leaders_proxy_restarts(trial):
    leader, *followers = trial.start()
    reject_briefly(trial, followers, leader, refuse=True)


@scenario()
def one_link_rejects(trial):
    leader, follower, _ = trial.start()
    reject_briefly(trial, [follower], leader, cut=True)


@scenario(elects=True)
def rolling_restart(trial):
    members = trial.start()
    with trial.expecting_election(members[0]), trial.probing(15):
        for second, member in zip((1, 5, 9), reversed(members)):
            trial.at(second)
            member.terminate()
            wait_until_serving(member.spawn())


@scenario()
def leader_moved(trial):
    members = trial.start()
    with trial.expecting_election(members[0]), trial.probing(10):
        for second in (2, 4, 6, 8):
            trial.at(second)
            leader = trial.cluster.wait_leader()
            trial.call(leader.client, "Maintenance.MoveLeader", targetID=members[members.index(leader) - 1].id)


@scenario()
def snapshot_catch_up(trial):
    leader, follower, _ = trial.start("--snapshot-count", "200")
    follower.kill()
    # Both servers keep 5,000 entries for a member that lags.
    leader.client.put_all((b"missed/%d" % number, b"") for number in range(5600))
    with trial.probing(15):
        trial.at(2)
        follower.spawn()
    assert metric(follower, "etcd_network_snapshot_receive_success") > 0


@scenario(elects=True)
def leader_replaced(trial):
    """A learner joins and is promoted. Then the leader is removed."""
    leader, *followers = trial.start()
    operator, old_id = followers[0], leader.id

    def change(method, member_id):
        eventually(lambda: succeeds(operator.client.call, method, ID=member_id), SETTLE, 0.3)

    # etcd changes its membership only after its members have been connected for 5 s.
    with trial.expecting_election(operator), trial.probing(19, [member.client for member in followers]):
        trial.at(6)
        new = trial.cluster.add(operator)
        change("Cluster.MemberPromote", new.id)
        trial.at(13)
        succeeds(operator.client.call, "Cluster.MemberRemove", ID=old_id)
    assert {member.name for member in trial.cluster.member_list(operator)} == {member.name for member in (*followers, new)}


@scenario()
def maintenance(trial):
    """A compaction, and then a defragmentation, a hash and a backup of each member. The members also compare their histories."""
    leader, *_ = members = trial.start(own_flags=["--corrupt-check-time", "1s"])
    for _ in range(10):
        leader.client.txn(success=[put_op(b"old/%d" % number, os.urandom(10_000)) for number in range(100)])
    revision = leader.client.revision()
    with trial.probing(10):
        trial.at(1)
        size = leader.status().dbSize
        trial.call(leader.client, "KV.Compact", revision=revision, physical=True)
        trial.call(leader.client, "KV.Range", key=b"old/0", revision=revision)
        for second, member in zip((3, 5, 7), members):
            trial.at(second)
            trial.call(member.client, "Maintenance.Defragment")
            trial.call(member.client, "Maintenance.HashKV", revision=member.client.revision())
            assert list(member.client.call("Maintenance.Snapshot", PATIENCE))
    assert leader.status().dbSize < size


@scenario()
def wrong_clocks(trial):
    """No library can shift the clock of a Go program, so Moonraft must match an etcd whose clocks are right."""
    leader, follower, _ = trial.start(faulty_disks=True)
    shift = datetime.timedelta(days=400)
    with trial.probing(10):
        trial.at(2)
        leader.disk.jump(shift.total_seconds())
        follower.disk.jump(-shift.total_seconds())
        trial.at(6)
        trial.call(trial.cluster.wait_leader().client, "Maintenance.MoveLeader", targetID=follower.id)
    assert IS_ETCD or "%d-" % (datetime.date.today() + shift).year in leader.log_text()


@scenario(elects=True)
def production_loses_its_leader(trial):
    """Mutual TLS and users. Moonraft also has four event loops and every bundled plugin. The member stays down."""
    production = trial.enter_context(Production(trial.directory, [] if IS_ETCD else ["--transport.event-loops", "4"]))
    if IS_ETCD:
        switch_on(trial.enter_context(production.spawn().members[0].stranger()))
    else:
        production.start()
    leader, follower = production.leader(), production.follower()
    clients = [trial.enter_context(member.client()) for member in production.members]
    operator = trial.enter_context(follower.client())
    assert not succeeds(trial.enter_context(follower.stranger()).put, b"key")
    trial.grant_lease(operator)
    with trial.expecting_election(follower), trial.probing(14, clients):
        trial.at(2)
        leader.kill()
        trial.at(8)
        trial.call(operator, "Auth.UserAdd", name="new", password="secret")
        trial.call_at_once([operator], "Auth.Authenticate", [dict(name="new", password="secret")] * 50)
        if not IS_ETCD:
            bindings = trial.directory / "plugins.toml"
            bindings.write_text(bindings.read_text().replace("max_depth = 1000", "max_depth = 999"))
            production.ctl("plugin", "push", "--bindings", bindings)
            production.ctl("plugin", "activate")
