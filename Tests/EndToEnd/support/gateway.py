"""Requests to the JSON gateway, and the exchanges of recordings/gateway.txt."""

import http.client
import json
import re
import socket
from base64 import b64encode
from pathlib import Path

import websocket

RECORDINGS = Path(__file__).resolve().parent / "recordings/gateway.txt"
HEADER = '"header":{"cluster_id":"0","member_id":"0","revision":"0","raft_term":"0"}'


def b64(text):
    return b64encode(text.encode() if isinstance(text, str) else text).decode()


def connect(server, timeout):
    """An HTTP connection, with TLS if the server has it."""
    if tls := getattr(server, "tls", None):
        return http.client.HTTPSConnection("127.0.0.1", server.client_port, timeout=timeout, context=tls)
    return http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=timeout)


def with_login(server, headers):
    return {**getattr(server, "headers", {}), **(headers or {})}


def dial(server, path, **options):
    """A WebSocket. The token travels as a protocol, as it does from a browser."""
    if "Authorization" in server.headers:
        options["subprotocols"] = ["Bearer", server.headers["Authorization"]]
    return websocket.create_connection(server.url.replace("http", "ws", 1) + path, timeout=5,
                                       sslopt={"context": server.tls}, **options)


def ask(server, path, body=None, method="POST", headers=None, timeout=10):
    """(status, text, headers) of one request on its own connection. The body may be text or a value for JSON."""
    connection = connect(server, timeout)
    try:
        data = body if body is None or isinstance(body, (str, bytes)) else json.dumps(body)
        connection.request(method, path, data, with_login(server, headers))
        reply = connection.getresponse()
        return reply.status, reply.read().decode(), reply.headers
    finally:
        connection.close()


def call(server, path, body=None, **options):
    """The parsed response to a request that must succeed."""
    status, text, _ = ask(server, path, {} if body is None else body, **options)
    assert status == 200, text
    return json.loads(text)


class Stream:
    """The lines of a streaming response."""

    def __init__(self, server, path, body, headers=None, timeout=5):
        self.connection = connect(server, timeout)
        self.connection.request("POST", path, body if isinstance(body, str) else json.dumps(body),
                                with_login(server, headers))
        self.reply = self.connection.getresponse()
        self.socket = self.connection.sock

    def line(self):
        """The next line; empty at the end."""
        return self.reply.readline().decode()

    def next(self):
        return json.loads(self.line())["result"]

    def ends(self, within=0.3):
        """Whether the server ends the stream soon."""
        self.reply.fp.raw._sock.settimeout(within)
        try:
            return self.reply.readline() == b""
        except (socket.timeout, TimeoutError):
            return False

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.reply.close()
        self.connection.close()


# -- Recordings

CHANGING = ("cluster_id member_id revision raft_term create_revision mod_revision compact_revision rev leader raftIndex "
            "raftAppliedIndex raftTerm dbSize dbSizeInUse hash hash_revision remaining_bytes").split()
REVISIONS = "revision create_revision mod_revision compact_revision hash_revision rev".split()


def exchanges():
    """(name, options, method, path, body, responses, is_open, revisions) of each recorded exchange."""
    for block in re.split(r"\n\n+", RECORDINGS.read_text().split("\n\n", 1)[1].strip()):
        name, *lines = block.split("\n")
        options, answers, is_open, revisions = {}, [], False, []
        for line in lines:
            kind, _, rest = line.partition(" ")
            if kind in ("as", "while", "header"):
                options[kind] = rest
            elif kind == ">":
                method, path, body = (rest.split(" ", 2) + [None])[:3]
            elif kind == "<":
                status, _, text = rest.partition(" ")
                answers.append((int(status), re.sub(r"([{,])H([,}])", lambda m: m[1] + HEADER + m[2], text)))
            elif kind == "...":
                is_open = True
            elif kind.startswith("@"):
                revisions = [int(x) for x in kind[1:].split(",")]
        yield name, options, method, path, body, answers, is_open, revisions


def normal(text):
    """A JSON text with 0 for all that differs from run to run, and the revisions in it."""
    revisions = [int(x) for x in re.findall(r'"(?:%s)":\s*"(\d+)"' % "|".join(REVISIONS), text)]
    text = re.sub(r'"(%s)":\s*"\d+"' % "|".join(CHANGING), r'"\1":"0"', text)
    text = re.sub(r'"(%s)":\s*\d+' % "|".join(CHANGING), r'"\1":0', text)
    text = re.sub(r'"ID":\s*"\d{12,}"', '"ID":"0"', text)
    text = re.sub(r'"TTL":\s*"59\d"', '"TTL":"600"', text)
    text = re.sub(r'"token":\s*"[^"]+"', '"token":"TOKEN"', text)
    return re.sub(r"127\.0\.0\.1:\d+", "127.0.0.1:PORT", text), revisions


def replay(server, exchange, tokens):
    """Makes a recorded request. Returns the responses, whether the stream is still open, and the revisions."""
    name, options, method, path, body, answers, is_open, _ = exchange
    headers = {}
    if "as" in options:
        headers["Authorization"] = tokens[options["as"]]
    if "header" in options:
        key, _, value = options["header"].partition(": ")
        headers[key] = value
    if path.endswith(("/watch", "/keepalive", "/observe", "/snapshot")):
        with Stream(server, path, body, headers) as stream:
            lines = [stream.line() for _ in answers[:1]]
            if "while" in options:
                ask(server, *options["while"].split(" ", 1))
            lines += [stream.line() for _ in answers[1:]]
            texts = [(stream.reply.status, line) for line in lines]
            still_open = is_open and not stream.ends()
    else:
        status, text, _ = ask(server, path, body, method, headers)
        texts, still_open = [(status, text)], False
        token = re.search(r'"token":\s*"([^"]+)"', text)
        if token:
            tokens[name] = token[1]
    parts = [(status,) + normal(text) for status, text in texts]
    return [part[:2] for part in parts], still_open, [number for part in parts for number in part[2]]
