"""No client can hurt another: limits on the work of a request, shares under overload, and the memory budget
(docs/operating/sizing.md).

Method: tiny limits and the smallest memory budget, so that small loads reach them. The tests count and compare orders instead of
measuring latencies; Benchmarks/neighbours.py measures those.
"""

import base64
import itertools
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

import accounts
import gateway
from accounts import BOTH, add_user, sign_in, switch_on
from cluster import Cluster
from clusters import leader_and_followers
from harness import Client, Server, compare, delete_op, eventually, failure, prefix_end, put_op, range_op, txn_op
from monitoring import scrape
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]

SMALLEST = ["--limits.memory", "64MiB"]
WIDE, LARGE = b"/wide/", b"/large/"
MEGABYTE = os.urandom(1_000_000)
PATIENCE = 60

CLASSIFIER = """
return { admit_mutate = function(req)
  for _, op in req:ops() do req:set_class(op.key:match("/(%a+)$")) end
end }
"""


def fill(client, prefix, keys, value=b"v"):
    step = 100 if len(value) < 1000 else 1
    for first in range(0, keys, step):
        client.txn(success=[put_op(prefix + b"%06d" % number, value) for number in range(first, min(keys, first + step))])


def all_exist(prefix):
    return compare(prefix, "VERSION", "GREATER", 0, prefix_end(prefix))


def revision_of(client):
    return client.range(b"/").header.revision


def count_of(member, name, **labels):
    """The sum of the series of a counter that have these labels."""
    wanted = ['%s="%s"' % pair for pair in labels.items()]
    return sum(value for series, value in scrape(member)[1].items()
               if series.startswith(name + "{") and all(label in series for label in wanted))


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    directory = tmp_path_factory.mktemp("shares")
    plugins = Plugins(directory)
    plugins.write("classifier", ["admit_mutate"], CLASSIFIER, 'match.prefixes = ["/class/"]')
    flags = [*SMALLEST, *accounts.FLAGS, "--limits.max-txn-steps", "1000", "--max-txn-ops", "100",
             "--fairness.prefix-weights", "/registry/leases/=4,/registry/=0.5"]
    member = Server(directory, flags=flags, config=plugins.bind('[[plugin]]\nname = "classifier"\n')).start()
    with member.client() as client:
        fill(client, WIDE, 5000)
        fill(client, LARGE, 60, MEGABYTE[:100_000])
        add_user(client, "noisy", (BOTH, b"/", b"0"))
        add_user(client, "steady", (BOTH, b"/", b"0"))
        switch_on(client)
        member.headers = {"Authorization": accounts.token(client, "steady")}
    yield member
    member.stop()


@pytest.fixture
def noisy(member):
    with sign_in(member.address, "noisy") as client:
        yield client


@pytest.fixture
def steady(member):
    with sign_in(member.address, "steady") as client:
        yield client


# ---- The work of one request ----

@pytest.mark.parametrize("txn", [
    dict(compare=[all_exist(WIDE)] * 3),
    dict(failure=[range_op(WIDE, prefix_end(WIDE))]),
    dict(failure=[txn_op(compare=[all_exist(WIDE)] * 3)]),
    dict(failure=[range_op(WIDE, prefix_end(WIDE), limit=1, sort_order="DESCEND", sort_target="MOD")]),
    dict(failure=[put_op(LARGE + b"%06d" % number, ignore_value=True) for number in range(3)]),
], ids=["compares", "a range", "nested", "sorted", "kept values"])
def test_a_transaction_that_would_take_too_many_steps_is_rejected_with_the_name_of_the_limit(noisy, txn):
    revision = revision_of(noisy)
    with pytest.raises(grpc.RpcError) as raised:
        noisy.txn(success=[put_op(b"/costly")], **txn)
    assert raised.value.code().name == "INVALID_ARGUMENT" and "limits.max-txn-steps" in raised.value.details()
    assert {("moonraft-reason", "TOO_COSTLY"), ("moonraft-no-effect", "true")} <= set(raised.value.trailing_metadata())
    assert revision_of(noisy) == revision


def test_a_transaction_may_count_a_wide_range_and_read_a_page_of_it(noisy):
    response = noisy.txn([all_exist(WIDE)], [put_op(b"/cheap"), range_op(WIDE, prefix_end(WIDE), count_only=True),
                                             range_op(WIDE, prefix_end(WIDE), limit=10)])
    assert [part.response_range.count for part in response.responses[1:]] == [5000, 5000]


def test_a_dry_run_has_the_limit_of_a_real_write(member):
    wide = {"key": gateway.b64("/wide/"), "range_end": gateway.b64("/wide0")}
    txn = {"success": [{"request_range": wide}, {"request_put": {"key": gateway.b64("/costly")}}]}
    assert "limits.max-txn-steps" in gateway.call(member, "/v3/inspection/dryrun", {"request": {"request_txn": txn}})["message"]


def test_a_large_delete_has_no_limit_on_its_steps(noisy):
    fill(noisy, b"/doomed/", 5000)
    assert noisy.txn(success=[delete_op(b"/doomed/", prefix_end(b"/doomed/"))]).responses[0].response_delete_range.deleted == 5000


def test_a_delete_whose_response_would_not_fit_deletes_nothing(noisy):
    code, text = failure(noisy.delete, LARGE, prefix_end(LARGE), prev_kv=True)
    assert code == "INVALID_ARGUMENT" and "limits.memory" in text
    assert noisy.prefix(LARGE, count_only=True).count == 60


def test_a_sort_that_would_not_fit_is_rejected(noisy):
    assert "limits.memory" in failure(noisy.prefix, LARGE, sort_order="ASCEND", sort_target="VALUE")[1]


def test_a_sort_of_deleted_keys_would_not_fit_either_but_a_watch_gets_their_values(noisy):
    fill(noisy, b"/gone/", 60, MEGABYTE[:100_000])
    deleted = noisy.delete(b"/gone/", prefix_end(b"/gone/")).header.revision
    assert "limits.memory" in failure(noisy.prefix, b"/gone/", revision=deleted - 1, sort_order="ASCEND", sort_target="VALUE")[1]
    with noisy.watch() as stream:
        stream.open(b"/gone/", prefix_end(b"/gone/"), start_revision=deleted, prev_kv=True)
        assert [len(event.prev_kv.value) for event in stream.next(PATIENCE).events] == [100_000] * 60


def test_the_client_whose_watchers_fill_their_memory_is_rejected_and_the_others_are_not(noisy, steady):
    with noisy.watch() as own, steady.watch() as other:
        for number in range(18):
            own.create(b"/%d" % number + b"k" * 1_000_000)
        reasons = [own.next(PATIENCE).cancel_reason for _ in range(18)]
        assert reasons[0] == "" and "limits.memory" in reasons[-1]
        other.open(b"/steady")


def test_the_metrics_and_the_log_name_the_user_who_was_rejected(member, noisy):
    before = count_of(member, "moonraft_client_rejections_total", client="user:noisy", resource="work")
    failure(noisy.txn, [all_exist(WIDE)] * 3, [put_op(b"/costly")])
    assert count_of(member, "moonraft_client_rejections_total", client="user:noisy", resource="work") == before + 1
    eventually(lambda: [line for line in member.log_text().splitlines() if "requests are rejected" in line and "user:noisy" in line])


@pytest.mark.parametrize("key, name", [
    (b"/registry/leases/a", "/registry/leases/"), (b"/registry/events/a", "/registry/"),
    (b"/class/high", "high"), (b"/class/low", "low")])
def test_a_prefix_or_a_plugin_chooses_the_class_of_a_request(member, noisy, key, name):
    # A rejection shows the class. The transaction has no other key that could choose one.
    noisy.put(key, MEGABYTE)
    failure(noisy.txn, success=[put_op(key, ignore_value=True)])
    assert count_of(member, "moonraft_client_rejections_total", **{"class": name}) == 1


def test_a_plugin_cannot_make_a_request_critical(noisy):
    assert "policy could not be evaluated" in failure(noisy.put, b"/class/critical")[1]


# ---- Responses in parts ----

def test_a_read_only_transaction_returns_more_than_a_response_may_need_memory(noisy):
    reads = [range_op(LARGE, prefix_end(LARGE)), range_op(b"/missing"), range_op(WIDE, prefix_end(WIDE), limit=3000, sort_order="DESCEND")]
    response = noisy.txn([all_exist(WIDE)], reads)
    assert response.succeeded and len(response.responses) == 3
    for read, part in zip(reads, response.responses):
        alone = noisy.send("KV.Range", read.request_range)
        assert (part.response_range.kvs, part.response_range.count, part.response_range.more) == (alone.kvs, alone.count, alone.more)
        assert part.response_range.header.revision == response.header.revision


def test_the_gateway_sends_large_ranges_and_transactions_in_parts(member):
    large = {"key": gateway.b64("/large/"), "range_end": gateway.b64("/large0")}
    assert gateway.ask(member, "/v3/kv/range", large)[2]["Transfer-Encoding"] == "chunked"
    listed = gateway.call(member, "/v3/kv/range", large)
    assert listed["count"] == "60" and [base64.b64decode(pair["value"]) for pair in listed["kvs"]] == [MEGABYTE[:100_000]] * 60

    small = {"key": gateway.b64("/wide/"), "range_end": gateway.b64("/wide0"), "limit": 2}
    reads = [small, large, {"key": gateway.b64("/missing")}]
    txn = gateway.call(member, "/v3/kv/txn", {"success": [{"request_range": read} for read in reads]})
    inner = {"revision": txn["header"]["revision"]}
    assert txn["succeeded"] and txn["responses"] == [
        {"response_range": {**gateway.call(member, "/v3/kv/range", read), "header": inner}} for read in reads]


# ---- Shares ----

def large_puts_at_once(member, client, count):
    """The member is paused meanwhile. Otherwise it could keep up with a slow client, and no queue would form."""
    member.signal(signal.SIGSTOP)
    try:
        return [client.future("KV.Put", timeout=PATIENCE, key=b"/noisy", value=MEGABYTE) for _ in range(count)]
    finally:
        member.signal(signal.SIGCONT)


def test_large_puts_beyond_the_memory_budget_wait_and_a_small_one_passes_them(member, noisy, steady):
    puts = large_puts_at_once(member, noisy, 40)
    puts[0].result()
    passed = steady.put(b"/steady").header.revision
    revisions = [put.result().header.revision for put in puts]
    assert sum(revision > passed for revision in revisions) >= 10
    assert count_of(member, "moonraft_client_delays_total", client="user:noisy", **{"class": "large"}) > 0


def test_the_client_that_sends_more_than_the_budget_is_slowed_and_the_others_are_served(member, noisy, steady):
    lease = noisy.grant(60).ID
    puts = large_puts_at_once(member, noisy, 200)
    puts[0].result()
    steady.put(b"/steady", MEGABYTE)
    noisy.revoke(lease)
    assert not all(put.done() for put in puts)
    assert {put.exception() for put in puts} == {None}
    assert count_of(member, "moonraft_client_rejections_total", client="user:steady", resource="memory") == 0
    noisy.put(b"/noisy", MEGABYTE)


def test_watchers_that_do_not_read_stop_nobody_else_and_lose_no_event(noisy, steady):
    streams = [noisy.watch(lazy=True) for _ in range(20)]
    start = revision_of(steady) + 1
    for number in range(20):
        steady.put(b"/watched/%02d" % number, MEGABYTE[:500_000])
    for stream in streams:
        stream.create(b"/watched/", prefix_end(b"/watched/"), start_revision=start)
    assert len(steady.prefix(LARGE).kvs) == 60

    def read(stream):
        with stream:
            return list(itertools.islice((event.kv.mod_revision for response in stream.call for event in response.events), 20))

    # All at once, because the streams of one client share its memory.
    with ThreadPoolExecutor(len(streams)) as pool:
        assert list(pool.map(read, streams)) == [list(range(start, start + 20))] * len(streams)


def test_a_follower_returns_the_response_that_only_it_has_built(tmp_path):
    with Cluster(tmp_path, flags=SMALLEST).start() as cluster:
        leader, followers = leader_and_followers(cluster)
        for member in (leader, *followers):
            with Client(member.address) as client:
                client.put(b"/key", b"old")
                response = client.txn(success=[put_op(b"/key", b"new", prev_kv=True), range_op(b"/key")]).responses
                assert (response[0].response_put.prev_kv.value, response[1].response_range.kvs[0].value) == (b"old", b"new")
                assert client.delete(b"/key", prev_kv=True).prev_kvs[0].value == b"new"


# ---- Settings ----

def test_long_keys_leave_a_quarter_of_the_index_until_others_are_compacted(tmp_path):
    member = Server(tmp_path, flags=SMALLEST).start()
    try:
        client = member.client()
        for number in range(25):
            client.put(b"/long/%02d" % number + MEGABYTE, b"v")
        assert "database space exceeded" in failure(client.put, b"/more" + MEGABYTE, b"v")[1]
        client.put(b"/short", b"v")
        client.compact(client.delete(b"/", b"0", timeout=PATIENCE).header.revision, physical=True, timeout=PATIENCE)
        # The tombstones have filled the backlog, and are still in the index.
        client.put(b"/more" + MEGABYTE, b"v")
    finally:
        member.stop()


def test_the_budget_and_the_pool_are_metrics(member):
    assert scrape(member)[1]["moonraft_memory_budget_bytes"] == 64 << 20
    assert 8 << 20 < scrape(member)[1]["moonraft_memory_pool_bytes"] <= 24 << 20
    # The clients of the other tests have left.
    eventually(lambda: count_of(member, "moonraft_memory_pool_used_bytes") < 100_000)


@pytest.mark.parametrize("element", ["alice", "alice=0", "=2", "alice=heavy"])
def test_a_malformed_weight_stops_the_start(tmp_path, element):
    ended = subprocess.run(Server(tmp_path, flags=["--fairness.user-weights", element]).command(), capture_output=True, text=True)
    assert ended.returncode != 0 and "expected USER=WEIGHT" in ended.stderr


def test_a_limited_address_space_gets_a_hint(tmp_path):
    ended = subprocess.run(["prlimit", "--as=%d" % (16 << 30), *Server(tmp_path).command()], capture_output=True, text=True,
                           timeout=PATIENCE)
    assert ended.returncode != 0 and "lower storage.map-size" in ended.stderr
