"""A heavy client is slowed, never rejected, and what a member has accepted reaches its watchers.

Method: loads from public reports, all of which etcd serves. The member has four event loops, because with fewer a limit for each
loop would go unnoticed.
"""

import base64
import json
import os
import signal
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import grpc
import pytest

import accounts
import etcd_snapshots
import gateway
import h2raw
from cluster import Cluster
from clusters import leader_and_followers
from harness import DELETE, Client, M, Server, compare, eventually, free_port, prefix_end, put_op, range_op, txn_op

pytestmark = [pytest.mark.moonraft, pytest.mark.release_speed, pytest.mark.timeout(300)]

LOOPS = 4
PATIENCE = 60
MiB = 1 << 20
#: 30,000 small keys that no test changes.
FILES = b"/files/"


@pytest.fixture(scope="module", params=["256MiB", pytest.param("0B", id="default", marks=pytest.mark.long)])
def flags(request):
    return ["--limits.memory", request.param, "--transport.event-loops", str(LOOPS), *accounts.FLAGS]


@pytest.fixture(scope="module")
def server(flags, tmp_path_factory):
    member = Server(tmp_path_factory.mktemp("heavy"), flags=flags).start()
    with member.client() as client:
        fill(client, FILES, 30_000, os.urandom(100))
    yield member
    alive = member.alive()
    member.stop()
    assert alive, "the server ended during the tests:\n" + member.tail()


@pytest.fixture
def own():
    """Closes what it is given at the end of the test."""
    with ExitStack() as stack:
        yield stack.enter_context


def keys_of(prefix, count):
    return [prefix + b"%07d" % number for number in range(count)]


def fill(client, prefix, count, value, **fields):
    keys = keys_of(prefix, count)
    batches = [keys[first:first + 100] for first in range(0, count, 100)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda batch: client.txn(success=[put_op(key, value, **fields) for key in batch], timeout=PATIENCE), batches))
    return keys


def whole_range(prefix):
    return dict(key=prefix, range_end=prefix_end(prefix))


def results(calls):
    errors = Counter(call.exception().details() for call in calls if call.exception())
    assert not errors
    return [call.result() for call in calls]


def at_once(server, client, method, requests):
    """The responses to parallel calls. The member pauses while they begin, because Python begins calls more slowly than Go."""
    client.revision()
    server.signal(signal.SIGSTOP)
    try:
        calls = [client.future(method, PATIENCE, **request) for request in requests]
    finally:
        server.signal(signal.SIGCONT)
    return results(calls)


def begin_watch(connection, headers=(), **fields):
    """A watch stream on a raw connection, which reads only when the test says so."""
    stream = connection.open("/etcdserverpb.Watch/Watch", headers)
    connection.data(stream, h2raw.message(M.WatchRequest(create_request=fields).SerializeToString()))
    assert connection.pump(PATIENCE, lambda: connection.data_bytes(stream))
    return stream


# ---- Parallel requests ----

@pytest.mark.parametrize("count, size", [(3000, 100), (150, 100_000), (500, 100_000), (60, 1_000_000)])
def test_parallel_puts_are_not_rejected(server, client, prefix, count, size):
    """etcd 11923 and 15402, jetcd 1434."""
    value = os.urandom(size)
    at_once(server, client, "KV.Put", [dict(key=key, value=value) for key in keys_of(prefix, count)])
    assert client.prefix(prefix, count_only=True).count == count


def test_the_parallel_batches_of_a_loader_are_not_rejected(server, client, prefix):
    """etcd 11923."""
    value = os.urandom(800)
    at_once(server, client, "KV.Txn", [dict(success=[put_op(key, value) for key in keys_of(batch, 100)])
                                       for batch in keys_of(prefix, 240)])
    assert client.prefix(prefix, count_only=True).count == 24_000


def test_5000_gets_at_once_on_one_connection(server, client):
    """Vitess 17073 and 17876."""
    keys = keys_of(FILES, 5000)
    assert [response.kvs[0].key for response in at_once(server, client, "KV.Range", [dict(key=key) for key in keys])] == keys


def test_5000_gets_whose_streams_all_open_before_their_requests(server, own):
    """The Go client opens as many streams as the member's settings allow, and sends their messages afterwards."""
    connection, statuses = own(h2raw.Connection(server.address)), Counter()
    request = M.RangeRequest(key=FILES).SerializeToString()
    connection.unary("/etcdserverpb.KV/Range", request)
    while left := 5000 - statuses.total():
        streams = [connection.open("/etcdserverpb.KV/Range") for _ in range(min(left, connection.max_streams))]
        for stream in streams:
            connection.data(stream, h2raw.message(request), end=True)
        ends = [connection.finish(stream, PATIENCE) for stream in streams]
        statuses.update((end.get("grpc-status"), end.get("grpc-message")) for end in ends)
    assert statuses == {("0", None): 5000}


def test_writes_with_large_responses_wait_for_their_client_and_none_is_applied_and_rejected(server, client, prefix, own):
    client.put(prefix, os.urandom(MiB))
    silent = own(h2raw.Connection(server.address, initial_window=0))
    request = dict(key=prefix, ignore_value=True, prev_kv=True)
    for _ in range(100):
        silent.data(silent.open("/etcdserverpb.KV/Put"), h2raw.message(M.PutRequest(**request).SerializeToString()), end=True)
    assert {len(response.prev_kv.value) for response in at_once(server, client, "KV.Put", [request] * 100)} == {MiB}
    assert 101 < client.range(prefix, keys_only=True).kvs[0].version < 140


def test_100_equal_lists_at_once(server, client, prefix):
    """Vitess 18323."""
    fill(client, prefix, 750, os.urandom(500))
    assert {len(response.kvs) for response in at_once(server, client, "KV.Range", [whole_range(prefix)] * 100)} == {750}


def test_300_gets_of_a_large_value_at_once(server, client, prefix):
    """Vitess 3997."""
    value = os.urandom(200_000)
    client.put(prefix, value)
    assert all(response.kvs[0].value == value for response in at_once(server, client, "KV.Range", [dict(key=prefix)] * 300))


def test_1000_long_reads_of_one_client_wait_for_their_turn(client):
    request = M.RangeRequest(limit=2100, **whole_range(FILES)).SerializeToString()
    length_of_list = client.channel.unary_unary("/etcdserverpb.KV/Range", bytes, len)
    assert min(results([length_of_list.future(request, timeout=PATIENCE) for _ in range(1000)])) > 2100 * 100


def test_60_agents_with_one_address_list_at_once(server, client, prefix, own):
    """Cilium 44774 and 13458."""
    fill(client, prefix, 2000, os.urandom(500))
    lists = [own(server.client()).future("KV.Range", PATIENCE, **whole_range(prefix)) for _ in range(60)]
    assert {len(response.kvs) for response in results(lists)} == {2000}


def test_300_waiters_get_one_lock_in_turn(client, prefix):
    """etcd 10756."""
    def lock():
        return client.call("Lock.Lock", PATIENCE, name=prefix + b"lock", lease=client.grant(600).ID).key

    def count_under_lock():
        key = lock()
        client.put(prefix + b"count", b"%d" % (int(client.get(prefix + b"count").value) + 1))
        client.call("Lock.Unlock", key=key)

    client.put(prefix + b"count", b"0")
    first = lock()
    with ThreadPoolExecutor(300) as pool:
        waiters = [pool.submit(count_under_lock) for _ in range(300)]
        eventually(lambda: client.prefix(prefix + b"lock", count_only=True).count == 301, PATIENCE)
        client.call("Lock.Unlock", key=first)
        results(waiters)
    assert client.get(prefix + b"count").value == b"300"


def test_a_large_directory_is_loaded_and_dumped_through_followers(flags, tmp_path, own):
    """JuiceFS 1864 and 2803."""
    _, followers = leader_and_followers(own(Cluster(tmp_path, flags=flags)).start())
    loader, dumper = (own(Client(follower.address)) for follower in followers)
    keys = fill(loader, FILES, 30_000, os.urandom(70))
    assert [pair.key for pair in dumper.prefix(FILES, timeout=PATIENCE).kvs] == keys


# ---- Wide transactions ----

def unchanged(client):
    return [compare(FILES, "MOD", "LESS", client.revision() + 1, prefix_end(FILES))]


def test_a_write_compares_30000_keys_and_returns_them(client, prefix):
    """etcd 18187."""
    files = range_op(**whole_range(FILES))
    assert client.txn(unchanged(client), [put_op(prefix)]).succeeded
    response = client.txn(unchanged(client), [put_op(prefix), files], [files])
    assert response.succeeded and len(response.responses[1].response_range.kvs) == 30_000


def test_a_nested_transaction_that_only_reads_is_served_like_a_range(client):
    files = txn_op(unchanged(client), [range_op(**whole_range(FILES))])
    response = client.txn(success=[txn_op(success=[files] * 6)], timeout=PATIENCE)
    listed = M.RangeResponse(header=dict(revision=response.header.revision), kvs=client.prefix(FILES).kvs, count=30_000)
    expected = M.TxnResponse(header={}, succeeded=True, responses=[dict(response_range=listed)]).SerializeToString()
    assert [inner.response_txn.SerializeToString() == expected for inner in response.responses[0].response_txn.responses] == [True] * 6


def test_a_transaction_with_thousands_of_wide_comparisons_lets_other_reads_pass(client):
    endless = client.future("KV.Txn", 600, success=[txn_op(success=[txn_op(unchanged(client) * 25)] * 25)] * 25)
    for _ in range(3):
        assert len(client.prefix(FILES, limit=3000).kvs) == 3000
    assert endless.cancel(), endless.exception()


def test_the_gateway_sends_a_nested_transaction_in_parts(server, own):
    page = {"key": gateway.b64(FILES), "range_end": gateway.b64(prefix_end(FILES)), "limit": 6000}
    request = {"success": [{"request_txn": {"success": [{"request_range": page}, {"request_txn": {}}]}}]}
    listed = gateway.call(server, "/v3/kv/range", page)
    inner = [{"response_range": {**listed, "header": {"revision": listed["header"]["revision"]}}},
             {"response_txn": {"header": {}, "succeeded": True}}]
    socket = own(closing(gateway.dial(server, "/v3/kv/txn", skip_utf8_validation=True)))
    socket.send(json.dumps(request))
    for response in json.loads(socket.recv()), gateway.call(server, "/v3/kv/txn", request):
        assert response["responses"] == [{"response_txn": {"header": {}, "succeeded": True, "responses": inner}}]


# ---- Many watchers ----

def test_100_clients_watch_a_large_value(server, client, prefix, own):
    """Vitess 3997."""
    watches = [own(own(server.client()).watch()) for _ in range(100)]
    for watch in watches:
        watch.open(prefix)
    value = os.urandom(500_000)
    client.put(prefix, value)
    assert all(watch.events(1)[0].kv.value == value for watch in watches)


def test_700_watchers_with_previous_values_on_one_stream(client, watch, prefix):
    """etcd 17529."""
    values = [os.urandom(5000) for _ in range(4)]
    client.put(prefix, values[0])
    for _ in range(700):
        watch.open(prefix, prev_kv=True)
    for value in values[1:]:
        client.put(prefix, value)
    changes = Counter((values.index(event.prev_kv.value), values.index(event.kv.value)) for event in watch.events(2100))
    assert changes == {(0, 1): 700, (1, 2): 700, (2, 3): 700}


def test_one_client_watches_each_of_its_30000_keys(server, client, prefix, own):
    """jetcd 1039. One revision then has an event for each watcher. A raw connection is much quicker here than Python's gRPC."""
    keys = fill(client, prefix, 30_000, b"v")
    connection = own(h2raw.Connection(server.address, initial_window=1 << 30))
    stream = connection.open("/etcdserverpb.Watch/Watch")

    def responses(count):
        return map(M.WatchResponse.FromString, connection.take_messages(stream, count, PATIENCE))

    # This client ignores flow control, so it sends a small part of a window at a time.
    for first in range(0, len(keys), 100):
        requests = [M.WatchRequest(create_request=dict(key=key, prev_kv=True)) for key in keys[first:first + 100]]
        connection.data(stream, b"".join(h2raw.message(request.SerializeToString()) for request in requests))
        assert {response.cancel_reason for response in responses(100)} == {""}
    client.delete(**whole_range(prefix))
    assert {response.watch_id: response.events[0].prev_kv.key for response in responses(len(keys))} == dict(enumerate(keys))


@pytest.mark.parametrize("has_user, streams, size", [(True, 24, 1_000_000), (False, 200, 100_000)], ids=["user", "address"])
def test_a_paused_client_does_not_stop_its_siblings(flags, tmp_path, own, has_user, streams, size):
    """etcd 18109."""
    member = Server(tmp_path, flags=flags).start()
    writer, login = own(member.client()), ()
    writer.put(b"/config", os.urandom(10_000))
    if has_user:
        accounts.add_user(writer, "service", (accounts.BOTH, b"/", b"0"))
        login = accounts.bearing(accounts.token(accounts.switch_on(writer), "service"))
    # They connect one after the other, so each event loop gets one.
    siblings, watches = [own(member.client(metadata=login)) for _ in range(LOOPS)], []
    for sibling in siblings:
        watches.append(own(sibling.watch()))
        watches[-1].open(b"/leader")
    paused = own(h2raw.Connection(member.address))
    for _ in range(streams):
        begin_watch(paused, [(name.encode(), value.encode()) for name, value in login], key=b"/state")
    for _ in range(2):
        writer.put(b"/state", os.urandom(size))

    writer.put(b"/leader", b"replica-2")
    for sibling, watch in zip(siblings, watches):
        assert watch.events(1, timeout=20)[0].kv.value == b"replica-2"
        assert len(sibling.get(b"/config", timeout=20).value) == 10_000


# ---- Large revisions ----

JOB = os.urandom(10_000)


def assert_deletes(response, keys):
    assert (response.cancel_reason, response.fragment) == ("", False)
    assert [event.kv.key for event in response.events] == keys
    assert all(event.type == DELETE and event.prev_kv.value == JOB for event in response.events)


@pytest.mark.parametrize("cause", ["delete", "revocation"])
def test_a_large_delete_reaches_watchers_of_previous_values(client, watch, prefix, cause):
    """cb-tumblebug 2493, etcd 4620."""
    lease = client.grant(600).ID
    keys = fill(client, prefix, 2000, JOB, lease=lease)
    watch.open(prev_kv=True, **whole_range(prefix))
    deleted = client.delete(**whole_range(prefix)) if cause == "delete" else client.revoke(lease)
    client.put(prefix + b"new")
    with client.watch() as resumed:
        resumed.open(prev_kv=True, start_revision=deleted.header.revision, **whole_range(prefix))
        for stream in watch, resumed:
            assert_deletes(stream.next(PATIENCE), keys)
            assert stream.events(1)[0].kv.key == prefix + b"new"


def test_a_large_delete_reaches_a_watcher_behind_the_proxy_of_etcd(server, client, prefix, tmp_path, own):
    """The proxy always asks for previous values, and does not pass a cancellation on."""
    keys = fill(client, prefix, 2000, JOB)
    address = "127.0.0.1:%d" % free_port()
    proxy = own(subprocess.Popen([etcd_snapshots.ETCD, "grpc-proxy", "start", "--endpoints", server.address, "--listen-addr", address,
                                  "--advertise-client-url", address, "--data-dir", tmp_path]))
    try:
        proxied = own(Client(address))
        grpc.channel_ready_future(proxied.channel).result(PATIENCE)
        watch = own(proxied.watch())
        watch.open(**whole_range(prefix))
        client.delete(**whole_range(prefix))
        client.put(prefix + b"new")
        assert [event.kv.key for event in watch.events(2001)] == keys + [prefix + b"new"]
    finally:
        proxy.kill()


def test_a_large_delete_is_one_message_of_the_gateway(server, client, prefix, own):
    fill(client, prefix, 2000, JOB)
    request = {"create_request": {"key": gateway.b64(prefix), "range_end": gateway.b64(prefix_end(prefix)), "prev_kv": True,
                                  "start_revision": client.delete(**whole_range(prefix)).header.revision}}
    client.put(prefix + b"new")
    socket = own(closing(gateway.dial(server, "/v3/watch", skip_utf8_validation=True)))
    socket.settimeout(PATIENCE)
    socket.send(json.dumps(request))
    for read in socket.recv, own(gateway.Stream(server, "/v3/watch", request, timeout=PATIENCE)).line:
        assert json.loads(read())["result"]["created"]
        deleted = json.loads(read())["result"]
        assert deleted.keys() == {"header", "events"}
        assert [base64.b64decode(event["prev_kv"]["value"]) == JOB for event in deleted["events"]] == [True] * 2000
        assert json.loads(read())["result"]["events"][0]["kv"]["key"] == gateway.b64(prefix + b"new")


def test_a_watcher_that_pauses_in_a_large_revision_holds_little_memory_and_no_compaction_for_long(flags, tmp_path, own):
    member = Server(tmp_path, flags=[*flags, "--storage.reader-timeout", "1s"]).start()
    client, paused = own(member.client()), own(h2raw.Connection(member.address, initial_window=1000))
    fill(client, b"/", 5000, JOB)
    stream = begin_watch(paused, prev_kv=True, **whole_range(b"/"))
    before = member.anonymous_bytes()
    client.delete(**whole_range(b"/"))
    assert paused.pump(20, lambda: len(paused.data_bytes(stream)) == 1000)
    assert member.anonymous_bytes() - before < 25 * MiB
    client.compact(client.put(b"/new").header.revision, physical=True, timeout=PATIENCE)
    assert paused.finish(stream)["reset"]
    eventually(lambda: "a compaction waits for it" in member.log_text())
