"""A real gRPC client. Every call has a deadline. Responses stay encoded unless a workload needs their fields."""

import collections
import queue

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb

DEADLINE_SECONDS = 900


def prefix(key):
    return {"key": key, "range_end": key[:-1] + bytes([key[-1] + 1])}


def put(key, value, **fields):
    return pb.PutRequest(key=key, value=value, **fields)


def transaction(puts):
    return pb.TxnRequest(success=[pb.RequestOp(request_put=each) for each in puts])


class Client:
    """One connection to one member of a `servers.Cluster`."""

    def __init__(self, cluster, port=None):
        address = "127.0.0.1:%d" % (port or cluster.ports[0])
        options = [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)]
        if cluster.context:
            credentials = grpc.ssl_channel_credentials((cluster.folder / "certificate").read_bytes())
            self.channel = grpc.secure_channel(address, credentials, options)
        else:
            self.channel = grpc.insecure_channel(address, options)
        self.options = {"timeout": DEADLINE_SECONDS, "metadata": [("token", cluster.token)] if cluster.token else None}

    def method(self, name, kind="unary_unary"):
        return getattr(self.channel, kind)(name if name.startswith("/") else "/etcdserverpb." + name)

    def call(self, name, request=b""):
        return self.method(name)(request if isinstance(request, bytes) else request.SerializeToString(), **self.options)

    def calls(self, name, requests, in_flight=1, at_least=0):
        """Fails if a response has fewer bytes than `at_least`, because an empty list would be cheap."""
        send, waiting = self.method(name), collections.deque()
        for request in requests:
            if len(waiting) == in_flight:
                assert len(waiting.popleft().result()) >= at_least
            waiting.append(send.future(request.SerializeToString(), **self.options))
        for call in waiting:
            assert len(call.result()) >= at_least

    def fill(self, keys, value, each=100):
        """Writes the keys in transactions."""
        batches = (transaction(put(key, value) for key in keys[first:first + each]) for first in range(0, len(keys), each))
        self.calls("KV/Txn", batches, 8)

    def revision(self):
        return pb.RangeResponse.FromString(self.call("KV/Range", pb.RangeRequest(key=b"-"))).header.revision

    def compact(self):
        self.call("KV/Compact", pb.CompactionRequest(revision=self.revision(), physical=True))

    def snapshot(self):
        return sum(map(len, self.method("Maintenance/Snapshot", "unary_stream")(b"", **self.options)))

    def watch(self, watchers, events=0, when_created=lambda: None):
        """Creates the watchers on one stream, and ends it after that many events."""
        requests, missing = queue.Queue(), len(watchers)
        for fields in watchers:
            requests.put(pb.WatchRequest(create_request=pb.WatchCreateRequest(**fields)).SerializeToString())
        stream = self.method("Watch/Watch", "stream_stream")(iter(requests.get, None), **self.options)
        for response in map(pb.WatchResponse.FromString, stream):
            assert not response.canceled, response
            missing, events = missing - response.created, events - len(response.events)
            if response.created and missing == 0:
                when_created()
            if missing == 0 and events <= 0:
                break
        assert missing == 0 and events <= 0, "the stream has ended"
        stream.cancel()
        requests.put(None)
