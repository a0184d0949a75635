"""Messages of etcd's API, and a client that sends them at next to no cost.

Server and client share a machine here. A gRPC library would use more CPU time than the server that it measures, so this
client sends prepared HTTP/2 frames and decodes nothing but the heads of frames.
"""

import socket
import struct

DATA, HEADERS, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
LARGEST_WINDOW = (1 << 31) - 1
FRAME_BYTES = 16384


def varint(number):
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    return bytes(out) + bytes([number])


def field(number, value):
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def put(key, value):
    return field(1, key) + field(2, value)


def get(key):
    return field(1, key)


def update(key, value):
    """Kubernetes' write: compare the revision, then put, else read. "Greater than 0" lets one message succeed often."""
    compare = field(1, 1) + field(2, 2) + field(3, key) + field(6, 0)
    return field(1, compare) + field(2, field(2, put(key, value))) + field(3, field(1, get(key)))


def watch(prefix):
    return field(1, field(1, prefix) + field(2, prefix[:-1] + bytes([prefix[-1] + 1])))


def framed(message):
    return b"\0" + struct.pack(">I", len(message)) + message


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


class Connection:
    """One HTTP/2 connection, with TLS if there is a context. The messages of one call must fit into the
    window of its stream."""

    def __init__(self, port, context=None):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if context:
            context.set_alpn_protocols(["h2"])
            self.socket = context.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, LARGEST_WINDOW))
                            + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", LARGEST_WINDOW - 65535)))
        self.stream, self.window, self.unacknowledged, self.input = -1, 65535, 0, b""
        self.open, self.answered, self.heads = 0, set(), {}

    def head(self, method):
        if method not in self.heads:
            path = method if method.startswith("/") else "/etcdserverpb." + method
            headers = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "localhost",
                       "content-type": "application/grpc", "te": "trailers"}
            self.heads[method] = b"".join(b"\0%c%s%c%s" % (len(name), name.encode(), len(value), value.encode())
                                          for name, value in headers.items())
        return self.heads[method]

    def start(self, method, *messages, ends=True):
        self.stream += 2
        self.open += 1
        self.send(self.stream, messages, ends, frame(HEADERS, END_HEADERS, self.stream, self.head(method)))
        return self.stream

    def send(self, stream, messages, ends=False, out=b""):
        body = b"".join(map(framed, messages))
        while self.window < len(body):
            self.receive()
        self.window -= len(body)
        for start in range(0, len(body), FRAME_BYTES):
            is_last = ends and start + FRAME_BYTES >= len(body)
            out += frame(DATA, END_STREAM if is_last else 0, stream, body[start:start + FRAME_BYTES])
        self.socket.sendall(out)

    def receive(self):
        """Reads once. A call that ends without a message has failed, and stops the benchmark."""
        more = self.socket.recv(1 << 20)
        if not more:
            raise ConnectionError("the server has closed the connection")
        data, position, taken = self.input + more, 0, 0
        while position + 9 <= len(data):
            word, flags, stream = struct.unpack_from(">IBI", data, position)
            kind, end = word & 255, position + 9 + (word >> 8)
            if end > len(data):
                break
            if kind == DATA:
                taken += word >> 8
                self.answered.add(stream)
            else:
                self.handle(kind, flags, stream, data[position + 9:end])
            position = end
        self.input = data[position:]
        self.unacknowledged += taken
        if self.unacknowledged > LARGEST_WINDOW // 2:
            self.socket.sendall(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", self.unacknowledged)))
            self.unacknowledged = 0

    def handle(self, kind, flags, stream, payload):
        if kind == HEADERS and flags & END_STREAM:
            if stream not in self.answered:
                raise ConnectionError("the server has rejected a call")
            self.answered.remove(stream)
            self.open -= 1
        elif kind == WINDOW_UPDATE and stream == 0:
            self.window += struct.unpack(">I", payload)[0]
        elif kind in (SETTINGS, PING) and not flags & ACK:
            self.socket.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
        elif kind == GOAWAY:
            raise ConnectionError("the server ends the connection: %r" % payload[8:])

    def wait(self, open_calls=0):
        while self.open > open_calls:
            self.receive()

    def call(self, method, message):
        self.start(method, message)
        self.wait()
