"""A member exports traces as docs/operating/monitoring.md says, to collectors made from OpenTelemetry's own messages."""

import json
import os
import socket
from contextlib import contextmanager

import pytest

from accounts import password
from certificates import Authority
from collectors import GRPCCollector, HTTPCollector, attributes
from harness import Server, eventually, free_port
from monitoring import scrape
from production import Production

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]
CALLER = "b7ad6b7169203331"


def parent(flags="01"):
    """The id of a new trace, and the metadata of a call in it."""
    trace_id = os.urandom(16).hex()
    return trace_id, (("traceparent", "00-%s-%s-%s" % (trace_id, CALLER, flags)),)


@contextmanager
def running(directory, flags=(), **environment):
    server = Server(directory, flags=flags, env=environment).start()
    try:
        with server.client() as client:
            yield server, client
    finally:
        server.stop()


def test_a_write_continues_the_trace_of_its_caller_through_plugins_and_the_log(tmp_path):
    with GRPCCollector() as collector, Production(
            tmp_path, ["--enable-distributed-tracing", "--distributed-tracing-address", collector.address]) as cluster:
        follower = cluster.start().follower()
        with follower.client() as client:
            unsampled, metadata = parent("00")
            client.put(b"/policy/json/unseen", b"1", metadata=client.metadata + metadata)
            client.put(b"/policy/json/unseen", b"2")

            def traced_write():
                trace_id, metadata = parent()
                client.put(b"/policy/json/private-key", b'"private-value"', metadata=client.metadata + metadata)
                spans = collector.trace(trace_id)
                # The other two members can commit an entry before this one has synced it.
                return any(span.name == "sync" for span in spans) and (trace_id, spans)

            trace_id, (root, *steps) = eventually(traced_write, 60)
            read, metadata = parent()
            client.range(b"/policy/json/private-key", metadata=client.metadata + metadata)
            assert "read index" in {span.name for span in collector.trace(read)}
            token = client.metadata[0][1]

        assert (root.name, root.parent_span_id.hex()) == ("etcdserverpb.KV/Put", CALLER)
        assert attributes(root)["enduser.id"] == "root" and attributes(root)["rpc.grpc.status_code"] == 0
        assert {"plugin key-validation", "plugin quota", "audit", "queue", "sync", "replication", "apply"} <= {span.name for span in steps}
        for span in steps:
            assert span.parent_span_id == root.span_id
            assert root.start_time_unix_nano <= span.start_time_unix_nano <= span.end_time_unix_nano <= root.end_time_unix_nano
        assert {resource["service.instance.id"] for resource, _ in collector.spans()} == {follower.name}
        assert all(span.parent_span_id and span.trace_id.hex() != unsampled for _, span in collector.spans())
        everything = b"".join(request.SerializeToString() for request in collector.requests)
        assert not [secret for secret in ("private", token, password("root")) if secret.encode() in everything]

        records = cluster.ctl("audit", "--prefix", "/policy/json/", "-w", "json").stdout.splitlines()
        traces = [json.loads(line).get("trace_id") for line in records]
        assert traces[:2] == [None, None] and trace_id in traces


@pytest.mark.parametrize("kind", [GRPCCollector, HTTPCollector])
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_the_variables_of_opentelemetry_are_enough(tmp_path, kind, scheme):
    authority = Authority(tmp_path / "authority") if scheme == "https" else None
    environment = {"OTEL_SERVICE_NAME": "store", "OTEL_EXPORTER_OTLP_HEADERS": "x-tenant=a%20b"}
    if authority:
        names = ["OTEL_EXPORTER_OTLP_" + name for name in ("CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY")]
        environment.update(zip(names, (authority.path("ca.crt"), *authority.issue("member"))))
    with kind(authority) as collector:
        with running(tmp_path, OTEL_EXPORTER_OTLP_ENDPOINT="%s://%s" % (scheme, collector.address), **environment) as (server, client):
            # Each batch after the first may use the same connection.
            for _ in range(3):
                trace_id, metadata = parent()
                client.put(b"key", metadata=metadata)
                collector.trace(trace_id)
            assert scrape(server)[1]["moonraft_tracing_spans_dropped_total"] == 0
            client.delete(b"key")
        # A member that stops sends what it has.
        resource, last = [each for each in collector.spans() if each[1].name.endswith("DeleteRange")][0]
        assert resource["service.name"] == "store" and not last.parent_span_id
        assert collector.headers[0]["x-tenant"] == "a b"


def test_a_collector_that_does_not_respond_costs_spans_and_no_requests(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        flags = ["--enable-distributed-tracing", "--distributed-tracing-address=127.0.0.1:%d" % silent.getsockname()[1],
                 "--distributed-tracing-sampling-rate=1000000"]
        with running(tmp_path, flags) as (server, client):
            def drops():
                for _ in range(500):
                    client.range(b"key")
                return scrape(server)[1]["moonraft_tracing_spans_dropped_total"]
            eventually(drops, 60)
            assert server.terminate() == 0


def test_the_log_says_why_traces_are_lost(tmp_path):
    with running(tmp_path, OTEL_EXPORTER_OTLP_ENDPOINT="http://127.0.0.1:%d" % free_port()) as (server, client):
        client.put(b"key")
        eventually(lambda: "traces cannot be exported" in server.log_text(), 30)
