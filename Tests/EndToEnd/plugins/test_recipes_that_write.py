"""The recipes in Examples/recipes whose scripts write hold with up to 100 writers on three members."""

import json
import random
import re
import time

import grpc
import pytest

from clusters import ctl
from cookbook import members_with, recipes
from harness import Server, compare, delete_op, eventually, failure, moonctl_binary, prefix_end, put_op
from plugin_files import Plugins
from procedures import PATIENCE, call, concurrently, contents

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]

RECIPES = ["A secondary index", "A unique field", "A counter", "A transfer between two accounts",
           "A queue with claim and timeout", "A default lifetime", "An approval that can be used once",
           "A total for each team", "A bin for expired keys"]
WRITERS = pytest.mark.parametrize("writers", [15, pytest.param(100, marks=pytest.mark.long)])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with members_with(tmp_path_factory.mktemp("writing"), RECIPES) as made:
        ctl(made, "plugin", "run", "unique-email/build", tool=moonctl_binary())
        yield made


def outcome(function, *arguments, **fields):
    """None if the call succeeds, otherwise its message."""
    try:
        function(*arguments, **fields)
    except grpc.RpcError as error:
        return error.details()


def test_each_script_has_at_most_30_lines():
    """The unique field is longer, because it also swaps addresses and reports stored duplicates. The index has no script."""
    for title in {*RECIPES, "A nightly clean-up"} - {"A secondary index", "A unique field"}:
        script, = recipes()[title]
        code = re.sub(r"(?m)^--.*|^declare {(.*}$|(.*\n)+?})", "", script.read_text())
        assert len([line for line in code.splitlines() if line]) <= 30, title


@WRITERS
def test_a_secondary_index(cluster, writers):
    def write(client, number):
        chance = random.Random(number)
        for _ in range(10):
            key, other = (b"/users/%d" % user for user in chance.sample(range(12), 2))
            value, second = (json.dumps({"city": chance.choice("abc")}).encode() for _ in range(2))
            match chance.randrange(5):
                case 0: client.delete(key, timeout=PATIENCE)
                case 1: client.txn([compare(key, "VERSION", "GREATER", 3)], [delete_op(key), put_op(other, value)],
                                   [put_op(key, second)], timeout=PATIENCE)
                case _: client.put(key, value, timeout=PATIENCE)

    client = cluster.serving()[0].client
    first = client.revision()
    concurrently(cluster, write, writers)
    last = client.revision()
    for revision in range(last, first, -25):
        users = client.prefix(b"/users/", revision=revision).kvs
        expected = {b"/by-city/%s/%s" % (json.loads(user.value)["city"].encode(), user.key[7:]) for user in users}
        assert {entry.key for entry in client.prefix(b"/by-city/", revision=revision).kvs} == expected
    lease = client.grant(600).ID
    client.put(b"/users/guest", b'{"city": "z"}', lease=lease)
    client.revoke(lease)
    client.delete(b"/users/", prefix_end(b"/users/"))
    assert contents(client, b"/by-city/") == {}


def test_a_unique_field(cluster):
    def write(client, number):
        own = [outcome(client.put, b"/logins/%d-%d" % (number, n), b'{"email": "%d-%d@a"}' % (number, n), timeout=PATIENCE)
               for n in range(3)]
        return own, outcome(client.put, b"/logins/r%d" % number, b'{"email": "Race%d@a"}' % (number % 10), timeout=PATIENCE)

    results = concurrently(cluster, write)
    assert [own for own, _ in results] == [[None] * 3] * 100
    races = [race for _, race in results]
    assert races.count(None) == 10 and set(races) == {None, "plugin unique-email: this email is in use"}
    client = cluster.serving()[0].client
    same = b'{"email": "twice@a"}'
    assert failure(client.txn, [], [put_op(b"/logins/x", same), put_op(b"/logins/y", same)])[0] == "FAILED_PRECONDITION"
    client.txn([compare(b"/logins/x", "VERSION", "GREATER", 0)], [put_op(b"/logins/y", same)], [put_op(b"/logins/x", same)])
    assert client.get(b"/emails/twice@a").value == b"/logins/x"
    client.put(b"/logins/x", b'{"email": "other@a"}')
    client.put(b"/logins/y", same)
    other = b'{"email": "other@a"}'
    client.txn([], [put_op(b"/logins/x", same), put_op(b"/logins/y", other)])
    assert not client.txn([compare(b"/logins/x", "VERSION", "EQUAL", 0)], [put_op(b"/logins/z", same)]).succeeded
    client.txn([], [delete_op(b"/logins/x"), put_op(b"/logins/z", same), delete_op(b"/logins/x")])
    assert client.get(b"/emails/twice@a").value == b"/logins/z"
    assert "JSON" in outcome(client.put, b"/logins/w", b'{"email": "twice@a", "a": 1, "a": 1}')


@WRITERS
def test_a_counter(cluster, writers):
    name = "n%d" % writers
    numbers = concurrently(cluster, lambda client, _: [call(client, "counter/add", {"name": name}) for _ in range(20)], writers)
    assert sorted(sum(numbers, [])) == list(range(1, 20 * writers + 1))
    assert cluster.serving()[0].client.get(b"/counters/" + name.encode()).value == b"%d" % (20 * writers)


@WRITERS
def test_a_transfer_between_two_accounts(cluster, writers):
    client = cluster.serving()[0].client
    for account in range(5):
        first = client.put(b"/accounts/%d" % account, b"100").header.revision

    def write(client, number):
        chance, done = random.Random(number), []
        for _ in range(10):
            source, target = chance.sample("01234", 2)
            transfer = {"from": source, "to": target, "amount": chance.randint(1, 60)}
            refusal = outcome(call, client, "bank/transfer", transfer)
            assert refusal in (None, "plugin bank: not enough money")
            done += [] if refusal else [transfer]
        return done

    expected = {name: 100 for name in "01234"}
    for transfer in sum(concurrently(cluster, write, writers), []):
        expected[transfer["from"]] -= transfer["amount"]
        expected[transfer["to"]] += transfer["amount"]
    assert contents(client, b"/accounts/") == {"/accounts/" + name: str(money) for name, money in expected.items()}
    for revision in range(first, client.revision(), 20):
        balances = [int(account.value) for account in client.prefix(b"/accounts/", revision=revision).kvs]
        assert sum(balances) == 500 and min(balances) >= 0


def test_a_queue_with_claim_and_timeout(cluster):
    def work(client, number):
        jobs = []
        for n in range(4):
            client.put(b"/queue/ready/%03d-%d" % (number, n), b"%d-%d" % (number, n))
        while claim := call(client, "queue/claim", {"seconds": 600}):
            call(client, "queue/finish", {"receipt": claim["receipt"]})
            jobs.append(claim["job"])
        return jobs

    assert sorted(sum(concurrently(cluster, work), [])) == sorted("%d-%d" % (w, n) for w in range(100) for n in range(4))
    client = cluster.serving()[0].client
    client.put(b"/queue/ready/slow", b"job")
    late = call(client, "queue/claim", {"seconds": 0.1})
    assert eventually(lambda: call(client, "queue/claim"), 30)["job"] == "job"
    assert failure(call, client, "queue/finish", late) == ("FAILED_PRECONDITION", "plugin queue: the claim has timed out")


def test_a_default_lifetime(cluster):
    client = cluster.serving()[0].client
    begun = time.monotonic()
    concurrently(cluster, lambda client, number: client.txn([], [put_op(b"/cache/%d/%d" % (number, n)) for n in range(50)]))
    leases = {pair.lease for pair in client.prefix(b"/cache/").kvs}
    # Each event loop opens a lease for 4 s or 1,000 keys.
    assert 0 not in leases and len(leases) <= 5 + 12 * (2 + (time.monotonic() - begun) / 4)
    assert all(600 <= client.time_to_live(lease).grantedTTL <= 608 for lease in leases)
    own = client.grant(30).ID
    client.put(b"/cache/own", lease=own)
    assert client.get(b"/cache/own").lease == own


def test_an_approval_that_can_be_used_once(cluster):
    client = cluster.serving()[0].client
    client.put(b"/approvals/releases/web", b"v2")
    assert failure(client.put, b"/releases/web", b"v3")[1] == "plugin approval: this value has no approval"
    results = concurrently(cluster, lambda client, _: outcome(client.put, b"/releases/web", b"v2", timeout=PATIENCE))
    assert results.count(None) == 1 and set(results) == {None, "plugin approval: this value has no approval"}
    assert client.get(b"/releases/web").version == 1 and contents(client, b"/approvals/") == {}


APPROVAL_HOOK = """
return { admit_mutate = function(req)
  for _, op in req:ops() do
    if op.kind == "put" and op:within("/releases/") then
      if op:will_run() and not kv.get("/approvals" .. op.key) then return false, "no approval" end
      op:delete("/approvals" .. op.key)
    end
  end
end }
"""


def test_a_hook_uses_up_only_the_approval_of_the_branch_that_runs(tmp_path, binary):
    plugins = Plugins(tmp_path)
    plugins.write("approval", ["admit_mutate"], APPROVAL_HOOK, 'capabilities = ["kv.read"]\nwrites = ["/approvals/"]\n')
    member = Server(tmp_path, config=plugins.bind('[[plugin]]\nname = "approval"\n')).start()
    try:
        with member.client() as client:
            client.txn([], [put_op(b"/approvals/releases/a"), put_op(b"/approvals/releases/b")])
            client.txn([compare(b"/missing", "VERSION", "GREATER", 0)], [put_op(b"/releases/a")], [put_op(b"/releases/b")])
            assert set(contents(client, b"/")) == {"/approvals/releases/a", "/releases/b"}
            assert failure(client.put, b"/releases/b")[1] == "plugin approval: no approval"
    finally:
        member.stop()


def test_a_nightly_clean_up(tmp_path, binary):
    """The binding replaces the schedule. Writers add new reports while the timer goes through 1,000 of them."""
    old, new = (json.dumps({"created": created}).encode() for created in ("2020-01-01T00:00:00Z", "2999-01-01T00:00:00Z"))
    often = '[plugin.timers.clean]\nevery = "500ms"\n'
    with members_with(tmp_path, ["A nightly clean-up"], adapt=lambda config: config + often) as cluster:
        concurrently(cluster, lambda client, number: client.txn(
            [], [put_op(b"/reports/%d/%d" % (number, n), old if n % 2 else new) for n in range(10)]))
        client = cluster.serving()[0].client
        eventually(lambda: list(contents(client, b"/reports/").values()) == [new.decode()] * 500, 60)


@pytest.mark.release_speed
def test_a_total_for_each_team(cluster):
    client = cluster.serving()[0].client
    brief, lasting = client.grant(2).ID, client.grant(600).ID
    client.txn([], [put_op(b"/workers/red/%d" % n, b"2", lease=brief) for n in range(100)])
    for start in range(0, 1500, 100):
        client.txn([], [put_op(b"/workers/blue/%d" % n, b"1", lease=lasting) for n in range(start, start + 100)])
    client.put(b"/workers/red/own", b"5")
    eventually(lambda: contents(client, b"/cores/") == {"/cores/red": "5", "/cores/blue": "1500"}, 30)
    assert "team-cores" in failure(client.put, b"/cores/blue", b"7")[1]
    ctl(cluster, "plugin", "run", "team-cores/recount", tool=moonctl_binary())
    assert contents(client, b"/cores/") == {"/cores/red": "5", "/cores/blue": "1500"}
    client.revoke(lasting)
    assert contents(client, b"/cores/") == {"/cores/red": "5"}, "a rebuild would have no total for a team without workers"


def test_a_bin_for_expired_keys(cluster):
    client = cluster.serving()[0].client
    revoked = client.grant(600).ID
    client.put(b"/sessions/revoked", b"1", lease=revoked)
    client.revoke(revoked)
    client.put(b"/sessions/expired", b"2", lease=client.grant(2).ID)
    kept = eventually(lambda: client.get(b"/bin/sessions/expired"), 30)
    assert contents(client, b"/bin/") == {"/bin/sessions/expired": "2"} and client.time_to_live(kept.lease).TTL > 86000
    assert [bool(client.get(b"/sessions/expired", revision=kept.mod_revision - back)) for back in (1, 0)] == [True, False]
