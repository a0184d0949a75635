"""Bootstrap flags count only at the bootstrap, as in etcd.

Method: members on loopback, started as scripts for etcd start them. The first one has a cluster token of its own.
"""

import re
import shutil
import socket
from pathlib import Path

import pytest

import swapping
from harness import ETCDCTL_35, SERVER_BINARY, Server, eventually, free_port, moonctl_binary, run, run_to_end

pytestmark = pytest.mark.moonraft


class Plain(Server):
    """A member without bootstrap flags."""

    def command(self):
        return [SERVER_BINARY, "--data-dir", str(self.data), "--listen-client-urls", self.url, "--listen-peer-urls",
                "http://127.0.0.1:%d" % self.peer_port] + self.flags


def add(first, directory):
    """Adds a learner; returns it with the variables that `member add` has printed."""
    directory.mkdir()
    second = Plain(directory)
    printed = run([moonctl_binary(), *first.ctl_flags, "member", "add", "second", "--learner",
                   "--peer-urls=http://127.0.0.1:%d" % second.peer_port]).stdout
    second.env.update(re.findall(r'^(ETCD_\w+)="(.*)"$', printed, re.M))
    return second


def has_key(member, key):
    assert member.alive(), member.tail()
    return run([moonctl_binary(), *member.ctl_flags, "get", "--consistency=s", key], check=False).stdout


def member_count(member):
    with member.client() as client:
        return len(client.call("Cluster.MemberList").members)


def test_a_member_joins_with_what_member_add_prints_and_then_ignores_all_bootstrap_flags(tmp_path, binary):
    first = Server(tmp_path).start()
    second = add(first, tmp_path / "second").spawn()
    with first.client() as client:
        client.put(b"one")
        eventually(lambda: has_key(second, "one"), 30)
        second.stop()
        second.env.update(ETCD_INITIAL_CLUSTER="other=http://127.0.0.1:1", ETCD_INITIAL_CLUSTER_STATE="new",
                          ETCD_INITIAL_CLUSTER_TOKEN="changed", ETCD_DISCOVERY="https://discovery.invalid/1",
                          ETCD_DISCOVERY_SRV="invalid")
        client.put(b"two")
    second.spawn()
    eventually(lambda: has_key(second, "two"), 30)
    second.stop()
    first.stop()


def test_the_own_host_may_be_spelled_in_two_ways(tmp_path, binary):
    """etcd resolves every name but localhost, which is the only one that a test can rely on."""
    member = Server(tmp_path)
    member.flags = ["--initial-advertise-peer-urls", "http://localhost:%d" % member.peer_port]
    member.start().stop()


@pytest.mark.parametrize("flags, variables", [(["--force-new-cluster"], {}), ([], {"ETCD_FORCE_NEW_CLUSTER": "true"})],
                         ids=["flag", "variable"])
def test_force_new_cluster_works_once_until_the_member_has_started_without_it(tmp_path, binary, flags, variables):
    member = Server(tmp_path).start()
    usual = member.env

    def restart(is_forced):
        member.stop()
        member.flags, member.env = (flags, usual | variables) if is_forced else ([], usual)
        return member_count(member.start())
    add(member, tmp_path / "lost")
    assert restart(is_forced=True) == 1
    add(member, tmp_path / "new")
    assert restart(is_forced=True) == 2
    assert "force-new-cluster is ignored" in member.log_text()
    assert restart(is_forced=False) == 2
    assert restart(is_forced=True) == 1
    member.stop()


def test_a_member_that_tries_to_join_etcd_is_told_to_migrate(tmp_path, binary):
    etcd = Server(tmp_path, program=Path(ETCDCTL_35).with_name("etcd")).start()
    status, output = run_to_end(add(etcd, tmp_path / "second"), timeout=30)
    etcd.kill()
    assert status == 1 and "moonctl migrate" in output, output


def test_a_grown_list_does_not_split_the_cluster_even_with_a_limited_wait(tmp_path):
    first, *new = group = swapping.members(tmp_path, 3)
    first.initial_members = [first]
    first.start()
    for member in new:
        member.flags = ["--cluster.founding-wait", "3s"]
        member.spawn()
    for member in new:
        member.says("already belongs to another cluster")
    for member in new:
        # The port opens after the wait would have ended.
        member.says("no leader yet", 30)
    assert not any('"leader elected"' in member.log_text() for member in group[1:])


def test_the_emptied_first_member_of_a_grown_cluster_stops_although_its_list_names_only_itself(tmp_path):
    (tmp_path / "first").mkdir()
    first = Server(tmp_path / "first").start()
    second = add(first, tmp_path / "second").spawn()
    eventually(lambda: '"ready"' in second.log_text(), 20)
    first.kill()
    shutil.rmtree(first.data)
    assert first.spawn().process.wait(15) == 1
    assert "another data directory" in first.tail()


def test_a_peer_url_can_be_added_again_at_once(tmp_path):
    member, url = Server(tmp_path).start(), "http://127.0.0.1:%d" % free_port()
    with member.client() as client:
        for _ in range(5):
            added = client.call("Cluster.MemberAdd", peerURLs=[url], isLearner=True)
            client.call("Cluster.MemberRemove", ID=added.member.ID)
    member.stop()


def test_a_joining_member_stops_while_its_peer_is_silent(tmp_path):
    joining, silent = Server(tmp_path, "joining"), Server(tmp_path, "silent")
    joining.initial_members, joining.state = [silent, joining], "existing"
    with socket.create_server(("127.0.0.1", silent.peer_port)) as listener:
        listener.settimeout(20)
        joining.spawn()
        with listener.accept()[0]:
            assert joining.terminate() == 0
    assert "no member responds" not in joining.log_text()
