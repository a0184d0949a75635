"""The Lock and Election services stand in one queue with locks that clients make of keys themselves.

Method: raw gRPC against one member, as jetcd and the Rust client use these services; etcd's semantics, texts included.
"""

import json
import os
import queue
import threading
import time

import grpc
import pytest

import h2raw
from clusters import ELECTION_SECONDS, accepts, leader_and_followers
from harness import METHODS, M, Server, eventually, failure, prefix_end, put_op, range_op, refused
from live_files import lines_in
from monitoring import scrape
from plugin_files import AUDITOR, Plugins

pytestmark = pytest.mark.profiles


def lock(client, name, lease, **options):
    return client.call("Lock.Lock", name=name, lease=lease, **options)


def names(client, name):
    """The leases in the queue, oldest first."""
    held = client.range(name + b"/", prefix_end(name + b"/"), sort_target="CREATE", sort_order="ASCEND")
    return [int(pair.key.rpartition(b"/")[2], 16) for pair in held.kvs]


@pytest.fixture
def name(prefix):
    return prefix[:-1]


@pytest.fixture
def leases(client):
    made = [client.grant(60).ID for _ in range(6)]
    yield made
    for lease in set(made) & set(client.leases()):
        client.revoke(lease)


# -- Locks


def test_a_lock_is_a_key_on_its_lease(client, name, leases):
    reply = lock(client, name, leases[0])
    assert reply.key == name + b"/%x" % leases[0] and reply.header.revision and reply.header.member_id
    pair = client.get(reply.key)
    assert (pair.value, pair.lease, pair.version) == (b"", leases[0], 1)
    assert reply.header.revision == pair.create_revision
    again = lock(client, name, leases[0])
    assert again.key == reply.key and client.get(reply.key).version == 1
    assert client.call("Lock.Unlock", key=reply.key).header.revision == pair.mod_revision + 1
    assert client.get(reply.key) is None
    client.call("Lock.Unlock", key=reply.key)


def test_locks_are_given_in_the_order_of_asking(client, name, leases):
    """Each waits for the one before it alone; none is given twice."""
    got = queue.Queue()
    waiting = []
    for lease in leases:
        waiting.append(client.future("Lock.Lock", name=name, lease=lease, timeout=20))
        waiting[-1].add_done_callback(lambda done, lease=lease: got.put((lease, done)))
        eventually(lambda: names(client, name)[-1:] == [lease])
    for lease in leases:
        first, done = got.get(timeout=5)
        assert first == lease and names(client, name)[0] == lease
        with pytest.raises(queue.Empty):
            got.get(timeout=0.1)
        client.call("Lock.Unlock", key=done.result().key)


def test_many_at_once_never_share_a_lock(client, server, name):
    """Unlocked reads and writes of a counter lose nothing while the lock keeps others out."""
    def worker():
        with server.client() as own:
            lease = own.grant(60).ID
            for _ in range(10):
                held = lock(own, name, lease, timeout=60)
                before = own.get(name + b"-counter")
                own.put(name + b"-counter", b"%d" % (int(before.value if before else 0) + 1))
                own.call("Lock.Unlock", key=held.key)

    threads = [threading.Thread(target=worker) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert client.get(name + b"-counter").value == b"80"


def test_who_gives_up_leaves_the_queue(client, name, leases):
    held = lock(client, name, leases[0])
    second, third = (client.future("Lock.Lock", name=name, lease=lease, timeout=20) for lease in leases[1:3])
    eventually(lambda: set(names(client, name)) == set(leases[:3]))
    second.cancel()
    eventually(lambda: set(names(client, name)) == {leases[0], leases[2]})
    with pytest.raises(grpc.RpcError):
        lock(client, name, leases[3], timeout=0.3)
    eventually(lambda: set(names(client, name)) == {leases[0], leases[2]})
    client.call("Lock.Unlock", key=held.key)
    assert third.result().key == name + b"/%x" % leases[2]


def test_keys_that_clients_put_themselves_count(client, name, leases):
    """etcdctl lock and the clients' own libraries make such keys."""
    other = name + b"/another-client"
    client.put(other)
    waiting = client.future("Lock.Lock", name=name, lease=leases[0], timeout=20)
    eventually(lambda: client.prefix(name + b"/").count == 2)
    client.put(other, b"not gone by this")
    time.sleep(0.2)
    assert not waiting.done()
    client.delete(other)
    assert waiting.result(5).key


def test_a_holder_s_lease_that_ends_hands_the_lock_on(client, name, leases):
    lock(client, name, leases[0])
    waiting = client.future("Lock.Lock", name=name, lease=leases[1], timeout=20)
    eventually(lambda: len(names(client, name)) == 2)
    client.revoke(leases[0])
    assert waiting.result(5).key == name + b"/%x" % leases[1]


def test_a_waiter_s_lease_that_ends_is_reported_at_its_turn(client, name, leases):
    held = lock(client, name, leases[0])
    waiting = client.future("Lock.Lock", name=name, lease=leases[1], timeout=20)
    eventually(lambda: len(names(client, name)) == 2)
    client.revoke(leases[1])
    client.call("Lock.Unlock", key=held.key)
    with refused("UNKNOWN", "mutex: session is expired"):
        waiting.result(5)


def test_who_waits_with_a_key_that_was_there_gives_it_up(client, name, leases):
    """Two calls for one lease stand in one place; the end of either is the end of the place."""
    held = lock(client, name, leases[0])
    first = client.future("Lock.Lock", name=name, lease=leases[1], timeout=20)
    eventually(lambda: len(names(client, name)) == 2)
    second = client.future("Lock.Lock", name=name, lease=leases[1], timeout=20)
    time.sleep(0.3)
    # The call has its place once a later write is applied.
    client.put(name + b"-later")
    second.cancel()
    eventually(lambda: names(client, name) == [leases[0]])
    assert not first.done()
    client.call("Lock.Unlock", key=held.key)
    with refused("UNKNOWN", "mutex: session is expired"):
        first.result(5)


@pytest.mark.long_in_production
def test_a_queue_of_thousands(client, name, leases):
    """Longer than what an event loop reads by itself."""
    for i in (0, 1):
        client.put(name + b"/other-%04d" % i, b"%d" % i)
    for start in range(2, 3000, 100):
        client.txn(success=[put_op(name + b"/other-%04d" % i, b"%d" % i) for i in range(start, min(start + 100, 3000))])
    assert client.call("Election.Leader", name=name).kv.value == b"0"
    stream = client.call("Election.Observe", name=name, timeout=30)
    assert next(stream).kv.value == b"0"
    waiting = [client.future("Lock.Lock", name=name, lease=lease, timeout=20) for lease in leases[:3]]
    eventually(lambda: client.prefix(name + b"/", count_only=True).count == 3003)
    client.delete(name + b"/other-0000")
    assert next(stream).kv.value == b"1"
    client.delete(name + b"/other-0001", name + b"/other-2999")
    assert next(stream).kv.value == b"2999"
    time.sleep(0.2)
    assert not any(call.done() for call in waiting)
    client.delete(name + b"/other-2999")
    for done, lease in enumerate(names(client, name), 1):
        held = waiting[leases.index(lease)].result(5)
        assert sum(call.done() for call in waiting) == done
        client.call("Lock.Unlock", key=held.key)
    stream.cancel()


def test_a_lock_without_a_lease_gets_one_of_a_minute(client, name):
    reply = lock(client, name, 0)
    lease = int(reply.key.rpartition(b"/")[2], 16)
    assert 50 < client.time_to_live(lease).TTL <= 60
    client.revoke(lease)
    assert client.get(reply.key) is None


def test_errors_have_etcd_s_texts(client, name):
    for lease in (4712, -5):
        with refused("UNKNOWN", "etcdserver: requested lease not found"):
            lock(client, name, lease)
    with refused("UNKNOWN", "etcdserver: key is not provided"):
        client.call("Lock.Unlock")
    assert names(client, name) == []


def test_a_stopping_server_ends_the_wait(tmp_path, binary):
    member = Server(tmp_path).start()
    with member.client() as client:
        leases = [client.grant(60).ID for _ in range(2)]
        lock(client, b"n", leases[0])
        waiting = client.future("Lock.Lock", name=b"n", lease=leases[1], timeout=20)
        eventually(lambda: len(names(client, b"n")) == 2)
        member.terminate(10)
        with pytest.raises(grpc.RpcError):
            waiting.result(5)
    member.start()
    with member.client() as client:
        # Who had it has it still.
        assert names(client, b"n")[0] == leases[0]
        with pytest.raises(grpc.RpcError):
            lock(client, b"n", leases[1], timeout=0.3)
    member.stop()


@pytest.mark.etcd_differs("once its file exceeds the quota, it rejects even a transaction that puts nothing", before="3.5.7", run=False)
def test_locks_are_given_back_without_space(tmp_path, binary):
    """Under NOSPACE nothing new is taken, and what makes room is done."""
    member = Server(tmp_path, flags=["--quota-backend-bytes", "20000000"]).start()
    with member.client() as client:
        leases = [client.grant(60).ID for _ in range(2)]
        held = lock(client, b"n", leases[0])
        leader = campaign(client, b"e", leases[0], b"one")
        waiting = client.future("Lock.Lock", name=b"n", lease=leases[1], timeout=20)
        eventually(lambda: len(names(client, b"n")) == 2)
        full = "etcdserver: mvcc: database space exceeded"
        with pytest.raises(grpc.RpcError) as error:
            for i in range(60):
                client.put(b"big-%d" % i, os.urandom(1_000_000))
        assert error.value.details() == full
        # The alarm can follow the rejection, and until then a small write still fits.
        eventually(lambda: client.call("Maintenance.Alarm").alarms)
        assert failure(lock, client, b"other", leases[0])[1] == full
        client.call("Lock.Unlock", key=held.key)
        assert waiting.result(5).key == b"n/%x" % leases[1]
        client.call("Election.Resign", leader=leader)
        assert client.get(leader.key) is None and client.get(held.key) is None
    member.stop()


@pytest.mark.moonraft
@pytest.mark.single_member("uses a socket without TLS")
def test_a_place_whose_response_is_dropped_is_given_up(server, client, leases):
    """A client that reads nothing loses long responses. It holds no lock that it was not told of."""
    revision = client.put(b"unread", bytes(1_400_000)).header.revision
    name = b"n" * 5000
    with h2raw.Connection(server.address, initial_window=0) as silent:
        watch = METHODS["Watch.Watch"].request(create_request=dict(key=b"unread", start_revision=revision))
        for _ in range(64):
            silent.data(silent.open("/etcdserverpb.Watch/Watch"), h2raw.message(watch.SerializeToString()))
        eventually(lambda: scrape(server)[1]['moonraft_memory_pool_used_bytes{kind="responses"}'] > 65 << 20, timeout=30)
        stream = silent.open("/v3lockpb.Lock/Lock")
        request = METHODS["Lock.Lock"].request(name=name, lease=leases[0])
        silent.data(stream, h2raw.message(request.SerializeToString()), end=True)
        state = silent.streams[stream]
        assert silent.pump(10, lambda: state["ended"])
        assert ("grpc-status", "14") in [(n.decode(), v.decode()) for fields in state["headers"] for n, v in fields]
        eventually(lambda: names(client, name) == [])
    lock(client, name, leases[1], timeout=5)
    client.delete(b"unread", b"unreae")


@pytest.mark.moonraft
def test_events_that_are_lost_cost_no_waiter_its_turn(tmp_path, binary):
    """A queue of 16 events overflows again and again while 150 wait, and a leader is observed."""
    config = tmp_path / "moonraft.toml"
    config.write_text("[limits]\nevent-bus-queue = 16\n")
    member = Server(tmp_path, config=config).start()
    with member.client() as client:
        leases = [client.grant(600).ID for _ in range(150)]
        noise = [[put_op(b"noise-%d-%d" % (i, j)) for j in range(50)] for i in range(20)]
        told = []
        stream = client.call("Election.Observe", name=b"n", timeout=60)
        threading.Thread(target=lambda: _collect(stream, told), daemon=True).start()
        waiting = []
        for lease in leases:
            waiting.append(client.future("Lock.Lock", name=b"n", lease=lease, timeout=60))
            if len(waiting) == 1:
                waiting[0].result(5)
        eventually(lambda: len(names(client, b"n")) == 150)
        order = names(client, b"n")
        for lease in order:
            burst = [client.future("KV.Txn", success=each) for each in noise] if order.index(lease) % 5 == 0 else []
            key = waiting[leases.index(lease)].result(10).key
            client.call("Lock.Unlock", key=key)
            for call in burst:
                call.result(10)
        assert names(client, b"n") == []
        campaign(client, b"n", leases[0], b"last")
        eventually(lambda: told[-1:] == [b"last"])
        stream.cancel()
    member.stop()


# -- Elections


def campaign(client, name, lease, value, **options):
    return client.call("Election.Campaign", name=name, lease=lease, value=value, **options).leader


def test_a_campaign_wins_and_may_say_more(client, name, leases):
    leader = campaign(client, name, leases[0], b"one")
    key = name + b"/%x" % leases[0]
    assert (leader.name, leader.key, leader.lease) == (name, key, leases[0])
    assert client.get(key).create_revision == leader.rev
    assert campaign(client, name, leases[0], b"two") == leader and client.get(key).value == b"two"
    client.call("Election.Proclaim", leader=leader, value=b"three")
    reply = client.call("Election.Leader", name=name)
    assert (reply.kv.value, reply.kv.create_revision, reply.kv.version) == (b"three", leader.rev, 3)
    client.call("Election.Resign", leader=leader)
    assert client.get(key) is None
    client.call("Election.Resign", leader=leader)


def test_the_next_in_the_queue_follows(client, name, leases):
    leaders = [campaign(client, name, leases[0], b"0")]
    waiting = []
    for i, lease in enumerate(leases[1:4]):
        waiting.append(client.future("Election.Campaign", name=name, lease=lease, value=b"%d" % (i + 1), timeout=20))
        eventually(lambda: names(client, name)[-1:] == [lease])
    waiting[0].cancel()
    eventually(lambda: leases[1] not in names(client, name))
    client.call("Election.Resign", leader=leaders[0])
    second = waiting[1].result(5).leader
    assert client.call("Election.Leader", name=name).kv.value == b"2" and not waiting[2].done()
    client.revoke(second.lease)
    assert waiting[2].result(5).leader.lease == leases[3]


def test_election_errors_have_etcd_s_texts(client, name, leases):
    with refused("UNKNOWN", "election: no leader"):
        client.call("Election.Leader", name=name)
    for method in ("Election.Proclaim", "Election.Resign"):
        with refused("UNKNOWN", '"leader" field must be provided'):
            client.call(method)
    with refused("UNKNOWN", "etcdserver: requested lease not found"):
        campaign(client, name, 4713, b"")
    leader = campaign(client, name, leases[0], b"one")
    stale = M.LeaderKey(name=name, key=leader.key, rev=leader.rev - 1, lease=leader.lease)
    with refused("UNKNOWN", "election: not leader"):
        client.call("Election.Proclaim", leader=stale, value=b"two")
    client.call("Election.Resign", leader=stale)
    assert client.get(leader.key).value == b"one"


def test_observe_reports_every_proclamation_and_every_leader_in_order(client, name, leases):
    told = []
    stream = client.call("Election.Observe", name=name, timeout=30)
    threading.Thread(target=lambda: _collect(stream, told), daemon=True).start()
    time.sleep(0.3)
    assert told == []
    wanted = []
    for lease in leases[:3]:
        leader = campaign(client, name, lease, b"%d-0" % lease)
        wanted.append(b"%d-0" % lease)
        for i in range(1, 30):
            client.call("Election.Proclaim", leader=leader, value=b"%d-%d" % (lease, i))
            wanted.append(b"%d-%d" % (lease, i))
        # One who waits is not told of.
        waiting = client.future("Election.Campaign", name=name, lease=leases[5], value=b"waits", timeout=20)
        eventually(lambda: leases[5] in names(client, name))
        waiting.cancel()
        eventually(lambda: leases[5] not in names(client, name))
        eventually(lambda: told == wanted)
        client.call("Election.Resign", leader=leader)
    late = client.call("Election.Observe", name=name, timeout=30)
    campaign(client, name, leases[3], b"last")
    assert next(late).kv.value == b"last"
    eventually(lambda: told == wanted + [b"last"])
    stream.cancel()
    late.cancel()


def test_observe_reports_a_leader_that_spoke_before_the_last_one_s_last_words(client, name, leases):
    leader = campaign(client, name, leases[0], b"one")
    stream = client.call("Election.Observe", name=name, timeout=20)
    assert next(stream).kv.value == b"one"
    waiting = client.future("Election.Campaign", name=name, lease=leases[1], value=b"two", timeout=20)
    eventually(lambda: len(names(client, name)) == 2)
    client.call("Election.Proclaim", leader=leader, value=b"farewell")
    assert next(stream).kv.value == b"farewell"
    client.call("Election.Resign", leader=leader)
    assert next(stream).kv.value == b"two" and waiting.result(5)
    stream.cancel()


@pytest.mark.moonraft
def test_a_candidate_whose_lease_ended_leads_nothing(client, name, leases):
    """etcd tells it that it leads."""
    leader = campaign(client, name, leases[0], b"one")
    waiting = client.future("Election.Campaign", name=name, lease=leases[1], value=b"two", timeout=20)
    eventually(lambda: len(names(client, name)) == 2)
    client.revoke(leases[1])
    client.call("Election.Resign", leader=leader)
    with refused("UNKNOWN", "election: session is expired"):
        waiting.result(5)


def _collect(stream, told):
    try:
        for reply in stream:
            assert reply.header.revision >= reply.kv.mod_revision
            told.append(reply.kv.value)
    except grpc.RpcError:
        pass


# -- Policy


@pytest.mark.moonraft
def test_plugins_evaluate_locks_by_their_keys(tmp_path, binary):
    """A lock is no way around a rule about the key that it is made of; rejected, nothing is left."""
    plugins = Plugins(tmp_path)
    plugins.write("closed", ["authz"], """
        local M = {}
        function M.authz(req)
          for _, op in req:ops() do
            if op.write and op:touches("closed/") then return false, "closed" end
          end
          return true
        end
        return M""")
    plugins.bind('[[plugin]]\nname = "closed"\n')
    member = Server(tmp_path, config=plugins.config).start()
    with member.client() as client:
        lease = client.grant(60).ID
        open_lock = lock(client, b"open", lease)
        for method, fields in (("Lock.Lock", dict(name=b"closed", lease=lease)),
                               ("Lock.Unlock", dict(key=b"closed/1")),
                               ("Election.Campaign", dict(name=b"closed", lease=lease))):
            with refused("PERMISSION_DENIED", "etcdserver: permission denied"):
                client.call(method, **fields)
        assert client.prefix(b"closed").count == 0
        client.call("Lock.Unlock", key=open_lock.key)
    member.stop()


@pytest.mark.moonraft
def test_a_key_that_was_there_is_no_caller_s_to_delete(tmp_path, binary):
    """Who may put and not delete takes no other's key away by waiting with its lease and leaving."""
    plugins = Plugins(tmp_path)
    plugins.write("keeper", ["authz"], """
        local M = {}
        function M.authz(req, id)
          for _, op in req:ops() do
            if op.kind == "delete_range" and op:touches("jobs/") then return false, "kept" end
            if op.kind == "delete_range" and op:touches("ours/") and not id.peer then return false, "nobody" end
          end
          return true
        end
        return M""")
    plugins.bind('[[plugin]]\nname = "keeper"\n')
    member = Server(tmp_path, config=plugins.config).start()
    with member.client() as client:
        lease = client.grant(60).ID
        client.put(b"jobs/0")
        client.put(b"jobs/%x" % lease, b"another's", lease=lease)
        for method, fields in (("Lock.Lock", {}), ("Election.Campaign", {"value": b"another's"})):
            with pytest.raises(grpc.RpcError):
                client.call(method, name=b"jobs", lease=lease, timeout=0.3, **fields)
        # What a call made itself goes with it: to that the plugin has agreed.
        other = client.grant(60).ID
        with pytest.raises(grpc.RpcError):
            lock(client, b"jobs", other, timeout=0.3)
        eventually(lambda: client.get(b"jobs/%x" % other) is None)
        assert client.get(b"jobs/%x" % lease).value == b"another's"
        # The call is over when its caller's deletion is evaluated, and still has his name.
        client.put(b"ours/0")
        client.put(b"ours/%x" % lease, lease=lease)
        with pytest.raises(grpc.RpcError):
            lock(client, b"ours", lease, timeout=2)
        eventually(lambda: client.get(b"ours/%x" % lease) is None)
    member.stop()


@pytest.mark.moonraft
def test_audit_hears_how_each_read_of_an_election_ended(tmp_path, binary):
    plugins = Plugins(tmp_path)
    plugins.write("auditor", ["init", "audit"], AUDITOR, 'capabilities = ["file.append"]\n')
    plugins.bind('[[plugin]]\nname = "auditor"\n[plugin.match]\nrpcs = ["range", "watch"]\nprefixes = ["e/"]\n'
                 'stages = ["completed"]\n')
    member = Server(tmp_path, config=plugins.config).start()

    def records():
        found = map(json.loads, lines_in(tmp_path, "audit.log*"))
        return [(record["rpc"], record["code"]) for record in found if record.get("stage") == "completed"]

    with member.client() as client:
        with refused("UNKNOWN", "election: no leader"):
            client.call("Election.Leader", name=b"e")
        eventually(lambda: records() == [("range", 0)])
        stream = client.call("Election.Observe", name=b"e", timeout=20)
        eventually(lambda: sorted(records()) == [("range", 0), ("range", 0), ("watch", 0)])
        stream.cancel()
        client.call("Election.Campaign", name=b"e", lease=client.grant(60).ID)
        assert len(records()) == 3
    member.stop()


@pytest.mark.moonraft
def test_what_plugins_change_counts(tmp_path, binary):
    """Who leads is read where a plugin says; a place is not put elsewhere; who may not watch does not observe."""
    plugins = Plugins(tmp_path)
    plugins.write("changer", ["authz", "admit_mutate"], """
        local M = {}
        function M.authz(req)
          if req.rpc == "watch" then
            for _, op in req:ops() do if op:touches("unseen/") then return false, "unseen" end end
          end
          return true
        end
        function M.admit_mutate(req)
          for _, op in req:ops() do
            if op.kind == "range" and req.rpc == "range" and op:within("all/") then
              op:set_key("all/mine-") op:set_range_end("all/mine.")
            end
            if op.kind == "put" and op:within("moved/") then op:set_key("elsewhere/1") end
          end
        end
        return M""")
    plugins.bind('[[plugin]]\nname = "changer"\n[plugin.match]\nrpcs = ["range", "txn", "watch"]\n')
    member = Server(tmp_path, config=plugins.config).start()
    with member.client() as client:
        lease = client.grant(60).ID
        client.put(b"all/other", b"other's")
        client.put(b"all/mine-1", b"first")
        assert client.call("Election.Leader", name=b"all").kv.value == b"first"
        stream = client.call("Election.Observe", name=b"all", timeout=20)
        assert next(stream).kv.value == b"first"
        client.put(b"all/other", b"changed")
        client.delete(b"all/mine-1")
        client.put(b"all/mine-2", b"second")
        assert next(stream).kv.value == b"second"
        stream.cancel()
        for method in ("Lock.Lock", "Election.Campaign"):
            with refused("FAILED_PRECONDITION", "moonraft: a plugin changed a key of a lock or an election"):
                client.call(method, name=b"moved", lease=lease)
        assert client.prefix(b"moved/").count == 0 and client.prefix(b"elsewhere/").count == 0
        client.put(b"unseen/1", b"read")
        assert client.call("Election.Leader", name=b"unseen").kv.value == b"read"
        with refused("PERMISSION_DENIED", "etcdserver: permission denied"):
            next(client.call("Election.Observe", name=b"unseen", timeout=5))
    member.stop()


# -- Clusters


def test_a_holder_whose_call_ends_on_its_way_keeps_what_it_has(cluster, whole, name):
    """Calls that time out while nothing can be committed, and what is decided once it can."""
    leader, followers = leader_and_followers(cluster)
    client = leader.client
    lease = client.grant(60).ID
    held = lock(client, name, lease)
    stands = campaign(client, name + b"-e", lease, b"one")
    for member in followers:
        member.freeze()
    calls = [client.future("Lock.Lock", name=name, lease=lease, timeout=0.3),
             client.future("Election.Campaign", name=name + b"-e", lease=lease, value=b"one", timeout=0.3),
             client.future("Election.Proclaim", leader=M.LeaderKey(name=name + b"-e", key=stands.key, rev=stands.rev),
                           value=b"too late", timeout=0.3)]
    for call in calls:
        with pytest.raises(grpc.RpcError):
            call.result()
    # The member knows that the calls have ended once it responds to a later one on their connection.
    client.get(held.key, serializable=True)
    for member in followers:
        member.wake()
    cluster.wait_leader()
    eventually(lambda: accepts(leader), 10)
    time.sleep(0.5)
    pair = client.get(held.key)
    assert pair and pair.create_revision == held.header.revision
    assert client.get(stands.key).value == b"one"


@pytest.mark.moonraft  # etcd's deletion is lost with its leader, and the lease has to end it.
def test_a_place_is_given_up_across_a_change_of_leader(cluster, whole, name):
    """The client leaves while the leader does not respond, and lives on: the next leader hears of it."""
    leader, (member, *_) = leader_and_followers(cluster)
    client = member.client
    leases = [client.grant(60).ID for _ in range(2)]
    held = lock(client, name, leases[0])
    waiting = client.future("Lock.Lock", name=name, lease=leases[1], timeout=30)
    eventually(lambda: len(names(client, name)) == 2)
    leader.freeze()
    waiting.cancel()
    time.sleep(2 * ELECTION_SECONDS)
    cluster.wait_leader()
    eventually(lambda: names(client, name) == [leases[0]], 15)
    client.call("Lock.Unlock", key=held.key)


def test_a_lagging_member_gives_no_lock_away(cluster, whole, name):
    """It learns that the one before is gone long before it learns that the waiter's lease is gone too."""
    leader, (lagging, *_) = leader_and_followers(cluster)
    leases = [leader.client.grant(60).ID for _ in range(3)]
    held = lock(leader.client, name, leases[0])
    waiting = lagging.client.future("Lock.Lock", name=name, lease=leases[1], timeout=30)
    # It must know the place itself, or the call still waits for its write and may time out.
    eventually(lambda: len(names(lagging.client, name)) == 2)
    lagging.freeze()
    leader.client.call("Lock.Unlock", key=held.key)
    for i in range(90):
        leader.client.put(name + b"-noise", bytes(1_000_000))
    leader.client.revoke(leases[1])
    lock(leader.client, name, leases[2])
    lagging.wake()
    with refused("UNKNOWN", "mutex: session is expired"):
        waiting.result()


@pytest.mark.etcd_differs("its last read may be rejected because the leader changed", run=False)
def test_who_waits_keeps_its_place_while_nobody_leads(cluster, whole, name):
    """A unary call that asked for a leader had one when it began."""
    leader, followers = leader_and_followers(cluster)
    client = leader.client
    leases = [client.grant(60).ID for _ in range(2)]
    held = lock(client, name, leases[0])
    request = METHODS["Lock.Lock"].request(name=name, lease=leases[1])
    waiting = client._call("Lock.Lock").future(request, timeout=40, metadata=(("hasleader", "true"),))
    eventually(lambda: len(names(client, name)) == 2)
    for member in followers:
        member.freeze()
    time.sleep(6 * ELECTION_SECONDS)
    assert not waiting.done()
    for member in followers:
        member.wake()
    cluster.wait_leader()
    eventually(lambda: accepts(leader), 15)
    client.call("Lock.Unlock", key=held.key)
    assert waiting.result().key == name + b"/%x" % leases[1]
