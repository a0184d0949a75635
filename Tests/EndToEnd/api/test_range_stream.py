"""RangeStream sends a range of any size in messages of bounded size, all at one revision."""

import pytest

from harness import failure, prefix_end, put_op, refused
from kv_constants import DESCEND, FUTURE, VALUE

pytestmark = pytest.mark.etcd_differs("it has no RangeStream", before="3.7")
#: It bounds the messages, too, give or take one value.
LIMIT = 100_000
FLAGS = ["--max-request-bytes", str(LIMIT)]


def test_all_pairs_come_at_one_revision(client, prefix):
    for number in range(300):
        client.put(prefix + b"%03d" % number, b"v" * 100)
    now = client.revision()
    chunks = [c.range_response for c in client.call("KV.RangeStream", key=prefix, range_end=prefix_end(prefix))]
    assert [kv.key for c in chunks for kv in c.kvs] == [prefix + b"%03d" % n for n in range(300)]
    assert len(chunks) > 1, "the first chunk holds ten keys"
    assert (chunks[-1].header.revision, chunks[-1].count, chunks[-1].more) == (now, 300, False)
    assert all(c.count == 0 and not c.more and c.header.revision == 0 for c in chunks[:-1])
    chunks = [c.range_response for c in client.call("KV.RangeStream", key=prefix, range_end=prefix_end(prefix),
                                                    limit=25, keys_only=True)]
    pairs = [kv for c in chunks for kv in c.kvs]
    assert (len(pairs), chunks[-1].more, chunks[-1].count) == (25, True, 300) and not any(kv.value for kv in pairs)


def test_a_past_revision_is_read_to_its_end(client, prefix):
    """Only the first of many messages could be of that revision."""
    keys = [prefix + b"%03d" % number for number in range(100)]
    past = client.txn(success=[put_op(key, b"old") for key in keys]).header.revision
    client.txn(success=[put_op(key, b"new") for key in keys])
    chunks = list(client.call("KV.RangeStream", key=prefix, range_end=prefix_end(prefix), revision=past))
    assert len(chunks) > 1
    assert [(kv.key, kv.value) for c in chunks for kv in c.range_response.kvs] == [(key, b"old") for key in keys]


def test_messages_stay_small_where_values_become_large(client, prefix):
    """Chunks grow in keys while values are small."""
    client.txn(success=[put_op(prefix + b"%03d" % number) for number in range(100)])
    for number in range(100, 140):
        client.put(prefix + b"%d" % number, b"v" * 50_000)
    chunks = list(client.call("KV.RangeStream", key=prefix, range_end=prefix_end(prefix)))
    assert sum(len(chunk.range_response.kvs) for chunk in chunks) == 140
    assert max(chunk.ByteSize() for chunk in chunks) < 2 * LIMIT


def test_rejections(client, prefix):
    def stream(**fields):
        return list(client.call("KV.RangeStream", key=prefix, range_end=prefix_end(prefix), **fields))
    now = client.put(prefix, b"").header.revision
    for fields in (dict(sort_order=DESCEND), dict(sort_target=VALUE)):
        assert failure(stream, **fields) == ("UNIMPLEMENTED", "RangeStream does not support custom sort orders")
    assert failure(stream, min_mod_revision=1) == ("UNIMPLEMENTED", "RangeStream does not support revision filters")
    with refused("OUT_OF_RANGE", FUTURE):
        stream(revision=now + 1)
    with refused("INVALID_ARGUMENT", "etcdserver: key is not provided"):
        list(client.call("KV.RangeStream", key=b""))
