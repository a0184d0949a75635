"""Permissions that come and go under load are evaluated as if each change had happened at one moment.

Method: three members whose links are slow in turn and whose leader changes. One thread gives and takes a right, others use
it through all members. Each response is compared with the history of the changes, of which only the calls' beginnings and
ends are known: a request that began after the right was gone and ended before it came back must have been rejected, and the
other way round.
"""

import contextlib
import random
import threading
import time

import grpc
import pytest

from accounts import BOTH, DENIED, add_user, bearing, token
from harness import Client
from revocation import make_whole, secured_cluster

pytestmark = [pytest.mark.timeout(120), pytest.mark.moonraft]
KEY, SECONDS = b"r", 10


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with secured_cluster(tmp_path_factory.mktemp("cluster")) as made:
        add_user(made.list()[0].client, "alice", (BOTH, KEY))
        yield made
        make_whole(made)


class Right:
    """The history of one right: for each change whether the user has it then, and when the call began and ended."""

    def __init__(self):
        self.changes = [(True, 0.0, 0.0, 0)]

    def change(self, has, call):
        begun = time.monotonic()
        # Until the call has ended, its end is unknown.
        self.changes.append((has, begun, float("inf"), None))
        reply = call()
        self.changes[-1] = (has, begun, time.monotonic(), reply.header.revision)

    def possible(self, begun, ended):
        """What a request in this time may have found: a set of True and False."""
        found = set()
        for number, (has, began, _, _) in enumerate(self.changes):
            replaced = self.changes[number + 1][2] if number + 1 < len(self.changes) else float("inf")
            if began <= ended and begun <= replaced:
                found.add(has)
        return found


def run(threads, seconds, right):
    """Runs functions in threads; each gets a function that says whether to go on. A slow machine gets more time, until
    the right has changed often enough."""
    end = time.monotonic() + seconds
    problems = []

    def guarded(function):
        try:
            function(lambda: time.monotonic() < end + (30 if len(right.changes) < 24 else 0))
        except Exception as error:  # noqa: BLE001  (shown below)
            problems.append(repr(error))
    running = [threading.Thread(target=guarded, args=(function,)) for function in threads]
    [thread.start() for thread in running]
    [thread.join() for thread in running]
    assert not problems, problems


def changing(root, right):
    """Gives and takes the right, now and then for longer."""
    def function(goes_on):
        chance = random.Random(1)
        while goes_on():
            right.change(False, lambda: root.call("Auth.RoleRevokePermission", role="alice", key=KEY, timeout=30))
            time.sleep(chance.choice([0, 0.01, 0.05]))
            right.change(True, lambda: root.call("Auth.RoleGrantPermission", name="alice", timeout=30,
                                                 perm={"permType": BOTH, "key": KEY}))
            time.sleep(chance.choice([0, 0.01, 0.05]))
    return function


def disturbing(cluster):
    """Slow links to one member after the other, and other leaders."""
    def function(goes_on):
        chance = random.Random(2)
        while goes_on():
            slow, *others = chance.sample(cluster.list(), 3)
            for other in others:
                cluster.link(other, slow, delay=[0.0, 0.15])
            time.sleep(0.7)
            cluster.heal()
            leader = cluster.leader()
            if leader:
                with contextlib.suppress(grpc.RpcError):
                    leader.client.call("Maintenance.MoveLeader", targetID=chance.choice(cluster.followers()).id)
    return function


def test_no_response_contradicts_the_history(cluster):
    root, right, answers = cluster.list()[0].client, Right(), []
    login = bearing(token(root, "alice"))

    def using(member, request):
        def function(goes_on):
            with Client(member.address, metadata=login) as client:
                while goes_on():
                    begun, allowed = time.monotonic(), True
                    try:
                        request(client)
                    except grpc.RpcError as error:
                        if error.code().name in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
                            continue
                        assert (error.code().name, error.details()) == DENIED, error
                        allowed = False
                    answers.append((member.name, begun, time.monotonic(), allowed))
        return function

    requests = [lambda client: client.put(KEY, b"", timeout=5), lambda client: client.get(KEY, timeout=5)]
    run([changing(root, right), disturbing(cluster)] +
        [using(member, request) for member in cluster.list() for request in requests], SECONDS, right)
    wrong = [answer for answer in answers if answer[3] not in right.possible(answer[1], answer[2])]
    assert not wrong, (len(wrong), len(answers), wrong[:5])
    assert len(right.changes) > 20 and {answer[3] for answer in answers} == {True, False}


def test_no_watch_reports_what_was_written_without_permission(cluster):
    """A change of permissions has its place between two revisions. Once the permission is back, a watch may report the past."""
    root, right, seen = cluster.list()[0].client, Right(), []
    login = bearing(token(root, "alice"))

    def watching(member):
        def function(goes_on):
            with Client(member.address, metadata=login) as client, client.watch() as stream:
                while goes_on():
                    stream.create(KEY)
                    while goes_on():
                        with contextlib.suppress(AssertionError):
                            reply = stream.next(0.5)
                            seen.extend((event.kv.mod_revision, time.monotonic()) for event in reply.events)
                            if reply.canceled:
                                break
        return function

    def writing(goes_on):
        with Client(cluster.list()[1].address, metadata=root.metadata) as client:
            while goes_on():
                with contextlib.suppress(grpc.RpcError):
                    client.put(KEY, b"", timeout=5)

    run([changing(root, right), writing, writing] + [watching(member) for member in cluster.list()], SECONDS / 2, right)
    forbidden = [(taken[3], given[3], given[1]) for taken, given in zip(right.changes[1::2], right.changes[2::2])]
    wrong = [revision for revision, arrival in seen
             if any(taken < revision <= given and arrival < back for taken, given, back in forbidden)]
    assert not wrong, (len(wrong), len(seen), wrong[:5])
    assert len(forbidden) > 10 and seen
