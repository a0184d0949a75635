"""Collectors of traces, made from OpenTelemetry's own messages."""

import http.server
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as messages, trace_service_pb2_grpc as services

from harness import eventually, free_port


def attributes(holder):
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in holder.attributes}


class Collector:
    """Keeps every request with its headers."""

    def __init__(self):
        self.address = "127.0.0.1:%d" % free_port()
        self.requests, self.headers = [], []

    def take(self, request, headers):
        self.headers.append({name.lower(): value for name, value in headers})
        self.requests.append(request)
        return messages.ExportTraceServiceResponse()

    def spans(self):
        """Pairs of the attributes of a resource and a span."""
        return [(attributes(group.resource), span) for request in list(self.requests) for group in request.resource_spans
                for scope in group.scope_spans for span in scope.spans]

    def trace(self, trace_id, timeout=30):
        """Waits for the spans of a trace. A member sends those of one request together."""
        return eventually(lambda: [span for _, span in self.spans() if span.trace_id.hex() == trace_id], timeout)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class GRPCCollector(Collector, services.TraceServiceServicer):
    """With an authority, it speaks TLS and demands a client certificate."""

    def __init__(self, authority=None):
        super().__init__()
        self.server = grpc.server(ThreadPoolExecutor(2))
        services.add_TraceServiceServicer_to_server(self, self.server)
        if authority:
            certificate, key, trusted = (Path(path).read_bytes() for path in (*authority.server("collector"), authority.path("ca.crt")))
            self.server.add_secure_port(self.address, grpc.ssl_server_credentials([(key, certificate)], trusted, True))
        else:
            self.server.add_insecure_port(self.address)
        self.server.start()

    def Export(self, request, context):
        return self.take(request, context.invocation_metadata())

    def close(self):
        self.server.stop(0)


class HTTPCollector(Collector):
    def __init__(self, authority=None):
        super().__init__()
        collector = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                if self.path != "/v1/traces":
                    return self.send_error(404)
                collector.take(messages.ExportTraceServiceRequest.FromString(body), self.headers.items())
                self.send_response(200)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", int(self.address.split(":")[1])), Handler)
        if authority:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*authority.server("collector"))
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()
