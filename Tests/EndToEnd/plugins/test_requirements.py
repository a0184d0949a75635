"""What plugins require with req:require is checked in the same step as the write, on every member.

Method: three members with three policies: a quota, a lock and a rule about bulk deletes. Hundreds of clients write to all
members at once while leaders die. What the store holds in the end, and what every client was told, must fit the policies.
"""

import json
import threading
import urllib.request

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from cookbook import copy_recipe
from harness import Client, compare, delete_op, eventually, failure, prefix_end, put_op, txn_op, without_id
from live_files import lines_in
from plugin_files import AUDITOR, Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]

QUOTA = """
return { admit_validate = function(req)
  for _, op in req:ops() do
    local team = op.kind == "put" and op.key:match("^/teams/[^/]+/")
    if team then
      req:require{ prefix = team, max_keys = 100, text = "at most 100 keys in " .. team, code = "resource_exhausted" }
    end
  end
end }
"""
BULK = """
return { admit_validate = function(req)
  req:require{ any = { { max_deleted = 20 }, { key = "/allow-bulk-delete", exists = true } }, text = "no bulk deletes" }
end }
"""
BINDINGS = """
[[plugin]]
name = "quota"
order = 1
[[plugin]]
name = "bulk"
order = 3
[plugin.match]
rpcs = ["delete_range", "txn", "lease_revoke"]
[[plugin]]
name = "auditor"
[plugin.match]
prefixes = ["/audited/", "/teams/audited/"]
"""
FULL = "plugin quota: at most 100 keys in "
WAITS = ("FAILED_PRECONDITION", "plugin fence: you do not hold the lock")
NO_BULK = ("FAILED_PRECONDITION", "plugin bulk: no bulk deletes")


@pytest.fixture(scope="module")
def guarded(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("requirements")
    plugins = Plugins(directory)
    for name, lua in [("quota", QUOTA), ("bulk", BULK)]:
        plugins.write(name, ["admit_validate"], lua)
    plugins.write("auditor", ["init", "audit"], AUDITOR, 'capabilities = ["file.append"]\n')
    config = plugins.bind(BINDINGS + copy_recipe(directory, "Only the lock holder writes"))
    with Cluster(directory / "members", 3, FLAGS + ["--config", str(config)], token="requirements") as made:
        yield made.start()


def told(call, *arguments, **fields):
    """What a client is told: None for success, or code and text."""
    try:
        call(*arguments, **fields)
    except grpc.RpcError as error:
        return error.code().name, without_id(error.details())


def write_all(cluster, writers, write, meanwhile=lambda: None):
    """Each writer calls `write(client, number)` on its own connection to some member. Returns the outcomes: None, or code
    and text."""
    members = cluster.list()
    outcomes = [None] * writers
    gate = threading.Barrier(writers + 1)

    def run(number):
        with Client(members[number % len(members)].address) as client:
            gate.wait()
            outcomes[number] = write(client, number)
    threads = [threading.Thread(target=run, args=(number,)) for number in range(writers)]
    for thread in threads:
        thread.start()
    gate.wait()
    meanwhile()
    for thread in threads:
        thread.join()
    return outcomes


@pytest.mark.parametrize("writers", [90, pytest.param(400, marks=pytest.mark.long)])
def test_concurrent_writers_never_exceed_a_quota(guarded, writers):
    """Each writer tries three new keys, for two teams in turn. Both teams end with exactly 100."""
    def write(client, number):
        teams = [writers + (number + attempt) % 2 for attempt in range(3)]
        return [(team, told(client.put, b"/teams/%d/%d-%d" % (team, number, attempt), timeout=60))
                for attempt, team in enumerate(teams)]
    answers = [one for some in write_all(guarded, writers, write) for one in some]
    for team in (writers, writers + 1):
        assert len(guarded.list()[0].client.prefix(b"/teams/%d/" % team).kvs) == 100
        refusal = ("RESOURCE_EXHAUSTED", FULL + "/teams/%d/" % team)
        assert {answer for of, answer in answers if of == team} == {None, refusal}
        assert answers.count((team, None)) == 100


def test_a_quota_holds_while_the_leader_dies(guarded):
    dead = []

    def kill_leader():
        dead.append(guarded.wait_leader())
        dead[0].kill()

    def write(client, number):
        return [told(client.put, b"/teams/k/%d-%d" % (number, n), timeout=20) for n in range(4)]
    answers = [one for some in write_all(guarded, 100, write, kill_leader) for one in some]
    dead[0].spawn()
    guarded.wait_leader()
    found = eventually(lambda: len(dead[0].client.prefix(b"/teams/k/").kvs), 20)
    # Writers of the member that died do not know what became of their writes.
    assert found <= 100
    assert answers.count(None) <= found
    # Whoever fills the rest gets exactly to the limit, through any member.
    members = guarded.list()
    for number in range(found, 100):
        members[number % 3].client.put(b"/teams/k/rest-%d" % number)
    for member in members:
        assert failure(member.client.put, b"/teams/k/more") == ("RESOURCE_EXHAUSTED", FULL + "/teams/k/")
        assert len(member.client.prefix(b"/teams/k/").kvs) == 100


def test_a_transaction_is_counted_as_a_whole(guarded):
    client = guarded.list()[1].client
    for number in range(99):
        client.put(b"/teams/t/%d" % number)
    two = [put_op(b"/teams/t/a"), put_op(b"/teams/t/b")]
    assert failure(client.txn, success=two) == ("RESOURCE_EXHAUSTED", FULL + "/teams/t/")
    assert client.get(b"/teams/t/a") is None
    reply = client.txn(success=[delete_op(b"/teams/t/0")] + two)
    assert reply.succeeded and len(reply.responses) == 3
    # The branch that does not run does not count.
    assert client.txn([compare(b"/none", "VERSION", "EQUAL", 0)], success=[put_op(b"/other")], failure=two).succeeded


def test_a_rejection_without_a_record_has_no_id(guarded):
    with pytest.raises(grpc.RpcError) as caught:
        guarded.list()[0].client.txn(success=[put_op(b"/teams/none/%d" % number) for number in range(101)])
    assert caught.value.details() == FULL + "/teams/none/"
    assert "moonraft-request-id" not in dict(caught.value.trailing_metadata())


def test_only_the_holder_of_a_lock_writes(guarded):
    """Clients queue for a lock, and also write while they wait. A counter that is read and written back loses nothing."""
    key = b"/ledger/counter"

    def write(client, number):
        lease = client.grant(60).ID
        before = told(client.put, key, b"stolen", lease=lease)
        place = client.call("Lock.Lock", name=b"/locks/ledger", lease=lease, timeout=60).key
        seen = client.get(key)
        client.put(key, b"%d" % (int(seen.value) + 1 if seen else 1), lease=lease)
        client.call("Lock.Unlock", key=place)
        after = told(client.put, key, b"stolen", lease=lease)
        client.revoke(lease)
        return before, after
    assert write_all(guarded, 30, write) == [(WAITS, WAITS)] * 30
    client = guarded.list()[0].client
    assert client.get(key).value == b"30"
    assert failure(client.delete, key)[0] == "FAILED_PRECONDITION"


def test_a_transaction_shows_the_lock_with_a_compare(guarded):
    client = guarded.list()[1].client
    lease, key = client.grant(600).ID, b"/ledger/compared"
    holder, waiter = (compare(place, "CREATE", "EQUAL", client.put(place, lease=lease).header.revision)
                      for place in (b"/locks/ledger/first", b"/locks/ledger/second"))
    assert failure(client.txn, [waiter], [put_op(key)]) == WAITS
    assert client.txn([holder], [put_op(key, b"held", lease=lease)]).succeeded
    client.revoke(lease)
    assert not client.txn([holder], [delete_op(key)]).succeeded
    assert client.get(key).value == b"held"


def test_the_keys_of_locks_count_too(guarded):
    client = guarded.list()[2].client
    for number in range(100):
        client.put(b"/teams/l/%d" % number)
    full = ("RESOURCE_EXHAUSTED", FULL + "/teams/l/")
    assert failure(client.call, "Lock.Lock", name=b"/teams/l") == full
    assert failure(client.call, "Election.Campaign", name=b"/teams/l", value=b"me") == full


def test_no_bulk_delete_unless_a_key_says_so(guarded):
    leader, (follower, _) = leader_and_followers(guarded)
    client = follower.client
    lease = client.grant(60).ID
    for number in range(21):
        client.put(b"/bulk/%02d" % number, lease=lease)
    everything = (b"/bulk/", prefix_end(b"/bulk/"))
    assert failure(client.delete, *everything) == NO_BULK
    assert failure(client.txn, success=[txn_op(success=[delete_op(*everything)])]) == NO_BULK
    assert failure(client.revoke, lease) == NO_BULK
    assert client.delete(b"/bulk/00").deleted == 1
    leader.client.put(b"/bulk/00")
    leader.client.put(b"/allow-bulk-delete")
    assert client.delete(*everything).deleted == 21
    leader.client.delete(b"/allow-bulk-delete")


def test_a_rejection_is_logged_counted_and_audited(guarded):
    member = guarded.list()[0]
    for number in range(100):
        member.client.put(b"/teams/audited/%d" % number)
    assert failure(member.client.put, b"/teams/audited/more")[0] == "RESOURCE_EXHAUSTED"
    line = eventually(lambda: [text for text in member.log_text().splitlines()
                               if "request rejected" in text and "/teams/audited/more" in text])[0]
    assert "quota" in line and "at most 100 keys in /teams/audited/" in line
    page = urllib.request.urlopen(member.url + "/metrics", timeout=10).read().decode()
    denies = [text for text in page.splitlines() if text.startswith("moonraft_plugin_denies_total") and 'quota"' in text]
    assert any(float(text.split()[-1]) >= 1 for text in denies), denies
    # The alerts of etcd's mixin take ResourceExhausted for a fault.
    codes = {text.split('"')[1] for text in page.splitlines()
             if text.startswith("grpc_server_handled_total") and float(text.split()[-1])}
    assert "RejectedByPolicy" in codes and "ResourceExhausted" not in codes

    def refusals():
        lines = lines_in(member.directory, "audit.log")
        return [record for record in map(json.loads, lines) if record.get("stage") == "completed" and record["code"]]
    record = eventually(refusals)[-1]
    assert not record["allowed"] and record["message"] == FULL + "/teams/audited/"
    assert [(d["id"], d["text"]) for d in record["plugins"] if d["verdict"] == "deny"] == [
        ("quota", "at most 100 keys in /teams/audited/")]


def test_members_that_restart_and_join_agree(guarded):
    """A member that replays the log, or gets a snapshot, has the same state afterwards."""
    members = guarded.list()
    members[2].kill()
    for first in range(0, 700, 50):
        for put in [members[0].client.future("KV.Put", key=b"/teams/late/%d" % (first + n)) for n in range(50)]:
            told(put.result)
    members[2].spawn()
    revision = members[0].client.revision()

    def hashes():
        try:
            return {m.client.call("Maintenance.HashKV", revision=revision).hash for m in members}
        except grpc.RpcError:
            return None
    assert len(eventually(hashes, 30)) == 1
    assert len(members[2].client.prefix(b"/teams/late/").kvs) == 100
    assert failure(members[2].client.put, b"/teams/late/more")[0] == "RESOURCE_EXHAUSTED"
