"""A member that lost its disk never votes again under its id, whoever is up when it comes back.

Method: real members on loopback behind the network of Tests/Long/torture. Disks are replaced by removing data directories,
and the order of starts is that in which the loss of a disk costs acknowledged writes in other servers.
"""

import re
import shutil

import grpc
import pytest

from cluster import Cluster
from clusters import accepts, endpoints
from harness import Command, eventually, moonctl_binary, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]
WAIT = ["--cluster.founding-wait", "2s"]


@pytest.fixture
def cluster(tmp_path, binary):
    with Cluster(tmp_path, flags=["--peers.dial-timeout", "1s"]) as made:
        yield made


def write(member, count=20):
    for n in range(count):
        member.client.put(b"acked/%d" % n, b"v", timeout=5)


def written(member, **options):
    return member.client.prefix(b"acked/", count_only=True, **options).count


def last_words(member):
    """How a member ended by itself, and the last line of its log."""
    return member.reap(15), member.log_text().splitlines()[-1]


def wait_for_log(member, text, timeout=15):
    eventually(lambda: text in member.log_text(), timeout)


def test_acknowledged_writes_outlive_a_lost_disk(cluster):
    """One of three loses its disk, and the one that lacks the writes comes up with it first."""
    one, two, three = cluster.start().list()
    lost = two.id
    three.terminate()
    write(one)
    two.kill()
    one.terminate()
    two.wipe()

    three.spawn()
    two.spawn()
    status, words = last_words(two)
    assert status == 1 and "another data directory" in words
    assert not re.search(r"\bready\b", two.log_text().split("--- start at")[-1]), "a refused member is never ready"
    command = re.search(r"`(moonctl member replace %x m2 --peer-urls=%s --yes)`" % (lost, two.peer_url), words)
    assert command, words
    one.spawn()
    cluster.wait_leader()
    assert written(three) == 20

    # Its own kind of start finds out before it has a directory at all.
    two.wipe()
    two.state = "existing"
    two.spawn()
    status, words = last_words(two)
    assert status == 1 and "has run with another data directory before" in words
    two.wipe()

    if moonctl_binary() is None:
        pytest.skip("moonctl is not built")
    replacing = Command([moonctl_binary(), endpoints(cluster)] + command[1].split()[1:])
    printed = replacing.lines(8, timeout=20)
    assert printed[0] == "Removed %x." % lost and printed[-1] == "Waiting until it has started."
    two.spawn()
    status, output, errors = replacing.finish(60)
    assert status == 0 and "Promoted" in output, output + errors
    eventually(lambda: accepts(two), 10)
    assert two.id != lost and written(two) == 20


def test_an_initial_member_without_data_waits_for_those_that_know_better(cluster):
    """The third member has never run and knows nothing, so it cannot tell that the second one lost its disk."""
    one, two, three = cluster.list()
    for member in (one, two):
        member.flags = WAIT
        member.spawn()
    wait_for_log(one, "until it has heard from member")
    wait_for_log(one, "continues without member")
    cluster.wait_leader()
    write(one)
    one.kill()
    two.kill()
    two.wipe()

    two.flags = []
    two.spawn()
    three.spawn()
    wait_for_log(three, "neither votes nor stands for election")
    assert not cluster.leader()
    one.spawn()
    status, words = last_words(two)
    assert status == 1 and "another data directory" in words
    cluster.wait_leader()
    assert written(three) == 20


@pytest.mark.long
def test_two_emptied_members_wait_for_the_third_however_late_it_is(cluster):
    one, two, three = cluster.start().list()
    write(one)
    one.terminate()
    for member in (two, three):
        member.kill()
        member.wipe()
    two.spawn()
    three.spawn()
    for member in (two, three):
        wait_for_log(member, "They may have the data")
    assert not cluster.leader()
    one.spawn()
    assert last_words(two)[0] == 1 and last_words(three)[0] == 1


def test_two_lineages_of_one_cluster_stay_apart(cluster):
    """Two members found the cluster anew, since the one with the data did not come back in time."""
    one, two, three = cluster.start().list()
    write(one)
    one.terminate()
    for member in (two, three):
        member.kill()
        member.wipe()
        member.flags = WAIT
    two.spawn()
    three.spawn()
    cluster.wait_leader()
    two.client.put(b"new", b"1")

    one.spawn()
    for member in (one, two):
        wait_for_log(member, "another data directory")
    # Without a quorum, the port opens some seconds after the start.
    grpc.channel_ready_future(one.client.channel).result(timeout=15)
    assert written(one, serializable=True) == 20
    for member in (two, three):
        member.client.put(b"whole")
    assert not accepts(one)
    assert written(two) == 0 and one.client.get(b"new", serializable=True) is None
    assert all(member.alive() for member in (one, two, three))
    # The member runs and responds, so "not reachable" would send the operator to the network.
    doctor = [moonctl_binary(), "--endpoints", two.address, "doctor"]
    eventually(lambda: "another data directory" in " ".join(run(doctor, check=False).stdout.split()), 20, 0.5)


def test_two_processes_with_one_data_directory_are_named(cluster):
    one, two, three = cluster.start().list()
    one.client.put(b"a", b"1")
    three.terminate()
    copy = cluster.make()
    shutil.copytree(three.data, copy.data)
    # Under another name, the process would notice by itself that the directory is a copy.
    copy.name = three.name
    copy.initial = "%s=%s" % (copy.name, copy.peer_url)
    three.spawn()
    cluster.wait_leader()
    copy.spawn()
    wait_for_log(one, "two processes run as member")
    line = next(line for line in one.log_text().splitlines() if "two processes run as member" in line)
    assert len(set(re.findall(r"127\.0\.0\.1:\d+", line.split("one at", 1)[1]))) == 2, line
    assert "is a copy" in line
    assert accepts(three)
