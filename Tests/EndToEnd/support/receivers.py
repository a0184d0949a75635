"""Other systems that receive lines: a webhook and syslog servers, with the faults that real ones make."""

import json
import socket
import ssl
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import free_port


class Webhook:
    """An HTTP server that keeps every event it accepts. `answer` chooses the status of a request, or does worse."""

    def __init__(self, certificate=None, authority=None):
        self.events, self.requests = [], []
        self.answer = lambda request: 204
        #: Keeps `close` from cutting off the response to accepted events. They would be sent again.
        self.answering = threading.Lock()
        # Not a port that the system chooses: it could give that to another program while the webhook is closed.
        self.port, self.certificate, self.authority = free_port(), certificate, authority
        self.server = None
        self.open()

    def open(self):
        webhook = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                self.body = self.rfile.read(int(self.headers["Content-Length"]))
                webhook.requests.append(self)
                status = webhook.answer(self)
                if status is None:
                    return
                with webhook.answering:
                    if 200 <= status < 300:
                        found = json.loads(self.body)
                        webhook.events.extend(found if isinstance(found, list) else [found])
                    self.reply(status)

            def reply(self, status, **headers):
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name.replace("_", "-"), value)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        ThreadingHTTPServer.allow_reuse_address = True
        self.server = ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        self.server.daemon_threads = True
        self.server.handle_error = lambda *_: None
        if self.certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*self.certificate)
            if self.authority:
                context.load_verify_locations(self.authority)
                context.verify_mode = ssl.CERT_REQUIRED
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    @property
    def url(self):
        return "%s://127.0.0.1:%d/hook" % ("https" if self.certificate else "http", self.port)

    def close(self):
        """Stops listening and ends open connections."""
        if self.server:
            self.server.shutdown()
            self.server.server_close()
            for request in self.requests:
                with self.answering, suppress(OSError):
                    request.connection.shutdown(socket.SHUT_RDWR)
        self.server = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def keys(self):
        """Keys of the puts, in the order in which they came."""
        return [event["data"]["key"] for event in list(self.events) if event["type"] == "moonraft.put"]


class Syslog:
    """A syslog server on a Unix socket, UDP, TCP or TLS."""

    def __init__(self, kind, path=None, certificate=None):
        self.messages, self.kind = [], kind
        family = socket.AF_UNIX if kind == "unix" else socket.AF_INET
        self.socket = socket.socket(family, socket.SOCK_DGRAM if kind in ("unix", "udp") else socket.SOCK_STREAM)
        # UDP drops what does not fit while the reading thread waits for its turn.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        self.socket.bind(str(path) if kind == "unix" else ("127.0.0.1", 0))
        self.address = str(path) if kind == "unix" else "%s://127.0.0.1:%d" % (kind, self.socket.getsockname()[1])
        if kind in ("tcp", "tls"):
            self.socket.listen()
            if kind == "tls":
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                context.load_cert_chain(*certificate)
                self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        try:
            while self.kind in ("unix", "udp"):
                self.messages.append(self.socket.recv(1 << 20).decode())
            while True:
                connection, _ = self.socket.accept()
                stream = connection.makefile("rb")
                while length := b"".join(iter(lambda: stream.read(1).strip(), b"")):
                    self.messages.append(stream.read(int(length)).decode())
        except OSError:
            pass

    def close(self):
        self.socket.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()
