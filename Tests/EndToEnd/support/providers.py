"""An HTTP server that stands for the system behind a provider."""

import json
import ssl
import threading
from collections import namedtuple
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import free_port

Call = namedtuple("Call", "method path headers body")


class Provider(ThreadingHTTPServer):
    """`respond(call)` returns the status and a document, bytes or an iterator of bytes. While `is_open` is clear, calls hang."""

    request_queue_size = 128

    def __init__(self, respond=lambda call: (200, {}), certificate=None, authority=None):
        super().__init__(("127.0.0.1", free_port()), Handler)
        self.respond, self.calls, self.is_open = respond, [], threading.Event()
        self.is_open.set()
        self.url = "%s://127.0.0.1:%d" % ("https" if certificate else "http", self.server_port)
        if certificate:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority)
            context.load_cert_chain(*certificate)
            context.verify_mode = ssl.CERT_REQUIRED
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *_):
        """A member closes the connection of a response that it has given up."""

    def __exit__(self, *_):
        self.is_open.set()
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        call = Call(self.command, self.path, self.headers, self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.server.calls.append(call)
        self.server.is_open.wait()
        status, body = self.server.respond(call)
        if isinstance(body, (dict, list)):
            body = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Location", "/elsewhere")
        self.send_header(*(("Content-Length", len(body)) if isinstance(body, bytes) else ("Connection", "close")))
        self.end_headers()
        for chunk in [body] if isinstance(body, bytes) else body:
            self.wfile.write(chunk)

    do_POST = do_GET

    def log_message(self, *_):
        pass
