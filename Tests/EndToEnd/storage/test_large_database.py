"""A database that is compressed, larger than the member's memory, or too large to be read at a start
(docs/operating/sizing.md).

Method: the smallest memory budget, so that 50 MB count as large. Benchmarks/control_plane.py measures the latencies.
"""

import ctypes
import json
import os
import random
import re
import time
from contextlib import suppress
from pathlib import Path

import pytest

from harness import M, Server, compare, eventually, prefix_end, put_op, range_op
from restores import offline

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]

PREFIX = b"/pods/"
END = prefix_end(PREFIX)


@pytest.fixture
def start(tmp_path):
    members = []

    def start(*flags):
        directory = tmp_path / str(len(members))
        directory.mkdir()
        members.append(Server(directory, flags=flags).start())
        return members[-1]

    yield start
    for member in members:
        member.stop()


def fill(client, values, step=50):
    """Writes the values in another order than that of their keys. Returns the pairs."""
    pairs = [(PREFIX + b"%05d" % number, value) for number, value in enumerate(values)]
    shuffled = random.Random(1).sample(pairs, len(pairs))
    for first in range(0, len(pairs), step):
        client.txn(success=[put_op(key, value) for key, value in shuffled[first:first + step]])
    return dict(pairs)


def listed(client):
    found, key = {}, PREFIX
    while True:
        page = client.range(key, END, limit=300)
        found.update((pair.key, pair.value) for pair in page.kvs)
        if not page.more:
            return found
        key = page.kvs[-1].key + b"\0"


def documents(count):
    return [json.dumps([{"pod": number, "container": part, "image": "registry.example/web"} for part in range(100)]).encode()
            for number in range(count)]


def size_in_use(client):
    client.call("Maintenance.Defragment", timeout=120)
    return client.call("Maintenance.Status").dbSizeInUse


def snapshot(client):
    return b"".join(reply.blob for reply in client._call("Maintenance.Snapshot")(M.SnapshotRequest(), timeout=60))


# ---- Compression ----

def test_compression_changes_the_size_and_nothing_else(start):
    clients = [start(*flags).client() for flags in ([], ["--storage.compression=false"])]
    for client in clients:
        pairs = fill(client, documents(500))
        assert listed(client) == pairs
        with client.watch() as watch:
            watch.open(PREFIX, END, start_revision=2)
            assert {event.kv.key: event.kv.value for event in watch.events(500)} == pairs
    compressed, switched_off = map(size_in_use, clients)
    assert 5 * compressed < switched_off
    assert len({client.call("Maintenance.HashKV").hash for client in clients}) == 1
    assert len(snapshot(clients[0])) == len(snapshot(clients[1]))


def test_an_export_that_exceeds_the_quota_is_made_with_a_warning_and_fits_again_after_a_restore(start, tmp_path):
    member = start("--quota-backend-bytes", "3000000")
    client = member.client()
    for _ in range(2):
        fill(client, documents(300))
        size_in_use(client)
    file = tmp_path / "export.db"
    file.write_bytes(snapshot(client))
    assert file.stat().st_size > 3_000_000
    eventually(lambda: "start etcd with a higher --quota-backend-bytes" in member.log_text())
    offline("restore", file, "--data-dir", tmp_path / "restored")
    assert (tmp_path / "restored/member/db/data.mdb").stat().st_size < 1_000_000


# ---- More data than memory ----

def page_out(member):
    """Takes the database out of the page cache. Skips the test where the system does not allow that."""
    path = member.data / "member/db/data.mdb"
    line = next(line for line in Path("/proc/%d/maps" % member.process.pid).read_text().splitlines() if line.endswith(str(path)))
    extent = (ctypes.c_size_t * 2)(int(line.split("-")[0], 16), path.stat().st_size)
    process_madvise, pageout = 440, 21
    handle = os.pidfd_open(member.process.pid)
    result = ctypes.CDLL(None).syscall(process_madvise, handle, extent, ctypes.c_size_t(1), pageout, 0)
    os.close(handle)
    if result < 0:
        pytest.skip("this process may not page out the memory of another")
    with open(path) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    # A reader trusts for up to two seconds that a page which it has just used is in memory. Nothing shows when it forgets that.
    time.sleep(3)


def waits_for_the_disk(member):
    """The major page faults of the event loops and of the other threads that run turns."""
    threads = []
    for thread in Path("/proc/%d/task" % member.process.pid).iterdir():
        # Other threads can end at any time.
        with suppress(FileNotFoundError, ProcessLookupError):
            threads.append((thread / "stat").read_text())
    return sum(int(text.rsplit(")", 1)[1].split()[9]) for text in threads if re.search(r"\((NIO|replica|wal)", text))


def test_neither_an_event_loop_nor_a_turn_waits_for_records_on_the_disk(start):
    member = start("--limits.memory", "64MiB")
    client = member.client()
    pairs = fill(client, [os.urandom(1_000 if number % 2 else 11_000) for number in range(8_000)])
    size_in_use(client)
    keys = iter(random.sample(sorted(pairs), len(pairs)))

    def gets():
        for key in (next(keys) for _ in range(200)):
            assert client.range(key).kvs[0].value == pairs[key]

    def lists():
        assert listed(client) == pairs

    def failed_updates():
        for key in (next(keys) for _ in range(200)):
            reply = client.txn([compare(key, "MOD", "EQUAL", 1)], [put_op(key, b"")], [range_op(key)])
            assert reply.responses[0].response_range.kvs[0].value == pairs[key]

    def watched_updates():
        with client.watch() as watch:
            revision = watch.open(PREFIX, END, prev_kv=True).header.revision
            previous = [(key, pairs[key]) for key in (next(keys) for _ in range(200))]
            for key, value in previous:
                client.put(key, value)
            assert [(event.prev_kv.key, event.prev_kv.value) for event in watch.events(200)] == previous
            page_out(member)
            watch.open(PREFIX, END, prev_kv=True, start_revision=revision + 1)
            assert [(event.prev_kv.key, event.prev_kv.value) for event in watch.events(200)] == previous

    for work in gets, lists, failed_updates, watched_updates:
        page_out(member)
        before = waits_for_the_disk(member)
        work()
        # The list of buckets is read in place, and so is the program.
        assert waits_for_the_disk(member) - before < 30, work.__name__


# ---- A start after a crash ----

def test_a_killed_member_starts_from_a_checkpoint_with_all_later_writes(start):
    member = start()
    client = member.client()
    noise = os.urandom(1_000_000)
    for number in range(270):
        client.put(b"/ballast/%d" % number, noise)
    pairs = fill(client, documents(200))
    lease = client.grant(600).ID
    eventually((member.data / "member/index").exists, timeout=60)
    for number, key in enumerate(sorted(pairs)[:100]):
        if number % 2:
            client.delete(key)
            del pairs[key]
        else:
            client.put(key, b"later", lease=lease)
            pairs[key] = b"later"
    before = client.call("Maintenance.HashKV", timeout=60).hash
    member.kill()
    client = member.start(60).client()
    eventually(lambda: re.search(r"index\W+saved", member.log_text()))
    assert listed(client) == pairs
    assert client.call("Maintenance.HashKV", timeout=60).hash == before
    assert len(client.time_to_live(lease, keys=True).keys) == 50
