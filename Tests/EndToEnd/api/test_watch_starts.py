"""A new watch reports everything that is written after its creation, however much is written meanwhile.

Method: one stream creates and cancels thousands of watchers, so that each of them is the first one of its event loop. Each
asks for its progress, and must have delivered all revisions up to the response.
"""

import threading

import pytest

import h2raw
from harness import METHODS, M

pytestmark = pytest.mark.moonraft
#: The writer has one of these loops, the watchers mostly have another.
FLAGS = ["--transport.event-loops", "4"]
KEY, COUNT = b"k", 2000


def requests(number):
    yield M.WatchRequest(create_request=M.WatchCreateRequest(key=KEY, watch_id=number))
    yield M.WatchRequest(progress_request=M.WatchProgressRequest())
    yield M.WatchRequest(cancel_request=M.WatchCancelRequest(watch_id=number))


def replies(connection, stream):
    """The responses of a watch stream as they arrive."""
    start = 0
    while True:
        data = connection.data_bytes(stream)
        end = start + 5 + int.from_bytes(data[start + 1:start + 5], "big")
        if len(data) < max(end, start + 5):
            assert connection.pump(10, lambda: connection.data_bytes(stream) != data), "no more replies"
            continue
        yield M.WatchResponse.FromString(data[start + 5:end])
        start = end


def missed(server):
    """Creates the watchers; returns after which revision something is missing, and what came instead."""
    gaps, told, cancelled = [], 0, 0
    with h2raw.Connection(server.address) as connection:
        stream = connection.open(METHODS["Watch.Watch"].path)
        connection.data(stream, b"".join(h2raw.message(request.SerializeToString())
                                         for number in range(1, COUNT + 1) for request in requests(number)))
        for reply in replies(connection, stream):
            if reply.created:
                told = reply.header.revision
            # Every write has a revision of its own.
            for event in reply.events:
                if event.kv.mod_revision != told + 1:
                    gaps.append((told, event.kv.mod_revision))
                told = event.kv.mod_revision
            if reply.watch_id == -1 and reply.header.revision > told:
                gaps.append((told, "progress to %d" % reply.header.revision))
            cancelled += reply.canceled
            if cancelled == COUNT:
                return gaps


def test_no_write_falls_between_the_creation_and_the_first_event(server, client):
    ended = threading.Event()

    def write():
        while not ended.is_set():
            for sent in [client.future("KV.Put", key=KEY) for _ in range(4)]:
                sent.result()

    writer = threading.Thread(target=write)
    writer.start()
    try:
        assert not any([missed(server) for _ in range(4)])
    finally:
        ended.set()
        writer.join()
