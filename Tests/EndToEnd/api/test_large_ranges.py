"""A large range is sent while it is read: at one revision, with little memory, and without stopping compaction for long."""

import json
import threading
import urllib.request
from base64 import b64encode

import pytest

import h2raw
from harness import Server, eventually, prefix_end, put_op
from wire import M

pytestmark = [pytest.mark.moonraft, pytest.mark.profiles]
MiB = 1 << 20
REFUSED_STREAM = 7


def fill(client, prefix, count, size):
    pairs = [(prefix + b"%06d" % number, b"%06d" % (number * 7919 % count) + b"x" * size) for number in range(count)]
    each = max(1, min(100, MiB // size))
    for first in range(0, count, each):
        client.txn(success=[put_op(*pair) for pair in pairs[first:first + each]])
    return pairs


def pairs_of(response):
    return [(kv.key, kv.value) for kv in response.kvs]


@pytest.mark.parametrize("count, size", [(3000, 1000), (12, 700_000)], ids=["many keys", "large values"])
def test_every_form_of_a_large_range_is_complete(client, prefix, count, size):
    old = fill(client, prefix, count, size)
    revision = client.revision()
    client.put(old[1][0], b"shorter")
    client.delete(old[-1][0])
    now = [old[0], (old[1][0], b"shorter"), *old[2:-1]]
    assert pairs_of(client.prefix(prefix)) == now
    assert pairs_of(client.prefix(prefix, revision=revision)) == old
    assert pairs_of(client.prefix(prefix, sort_order="DESCEND")) == now[::-1]
    assert pairs_of(client.prefix(prefix, sort_target="VALUE", revision=revision)) == sorted(old, key=lambda pair: pair[1])
    assert pairs_of(client.prefix(prefix, max_mod_revision=revision)) == [old[0], *old[2:-1]]
    page = client.prefix(prefix, limit=count - 2, revision=revision)
    assert (pairs_of(page), page.more, page.count, page.header.revision) == (old[:-2], True, count, revision + 2)


def test_the_gateway_gets_a_large_range_as_one_message(server, client, prefix):
    fill(client, prefix, 3000, 1000)
    body = json.dumps({"key": b64encode(prefix).decode(), "range_end": b64encode(prefix_end(prefix)).decode()})
    request = urllib.request.Request(server.url + "/v3/kv/range", body.encode(), server.headers)
    assert len(json.load(urllib.request.urlopen(request, context=server.tls))["kvs"]) == 3000


@pytest.fixture
def member(tmp_path):
    started = Server(tmp_path, flags=["--storage.reader-timeout", "1s"]).start()
    yield started
    assert started.alive(), started.tail()


def begin_range(connection, prefix, headers=()):
    """Returns the stream once its response has begun. The connection gives it no further window."""
    stream = connection.open("/etcdserverpb.KV/Range", headers)
    connection.data(stream, h2raw.message(M.RangeRequest(key=prefix, range_end=prefix_end(prefix)).SerializeToString()), end=True)
    assert connection.pump(10, lambda: connection.data_bytes(stream))
    return stream


def test_a_list_of_150_mib_needs_little_memory(member):
    with member.client() as client:
        fill(client, b"/", 300, MiB // 2)
    member.stop()
    before, done, samples = member.start().anonymous_bytes(), threading.Event(), []

    def sample():
        while not done.wait(0.005):
            samples.append(member.anonymous_bytes())

    threading.Thread(target=sample, daemon=True).start()
    with member.client() as client:
        assert len(client.prefix(b"/", timeout=60).kvs) == 300
    done.set()
    assert max(samples) - before < 32 * MiB


def test_a_slow_reader_gets_the_revision_at_which_it_began(member):
    with member.client() as client, h2raw.Connection(member.address, initial_window=1000) as connection:
        old = fill(client, b"/", 80, 100_000)
        stream = begin_range(connection, b"/")
        client.delete(b"/", b"0")
        client.put(b"/new")
        assert connection.finish(stream, 60, window_step=MiB)["grpc-status"] == "0"
        assert pairs_of(M.RangeResponse.FromString(connection.data_bytes(stream)[5:])) == old


def test_a_reader_that_delays_a_compaction_for_too_long_is_ended(member):
    with member.client() as client, h2raw.Connection(member.address, initial_window=1000) as connection:
        fill(client, b"/", 80, 100_000)
        stream = begin_range(connection, b"/")
        client.delete(b"/", b"0")
        client.compact(client.put(b"/new").header.revision, physical=True, timeout=30)
        assert connection.finish(stream)["reset"] == REFUSED_STREAM
        eventually(lambda: "a compaction waits for it" in member.log_text())


def test_a_deadline_on_a_blocked_socket_releases_the_revision(member):
    with member.client() as client, h2raw.Connection(member.address, initial_window=1 << 30) as connection:
        fill(client, b"/", 80, MiB // 2)
        begin_range(connection, b"/", [(b"grpc-timeout", b"1S")])
        client.compact(client.put(b"/new").header.revision, physical=True, timeout=30)


def test_a_reader_that_leaves_releases_its_revision(tmp_path):
    member = Server(tmp_path, flags=["--storage.reader-timeout", "1h"]).start()
    with member.client() as client:
        fill(client, b"/", 80, 100_000)
        with h2raw.Connection(member.address, initial_window=1000) as connection:
            begin_range(connection, b"/")
        client.compact(client.put(b"/new").header.revision, physical=True, timeout=30)
