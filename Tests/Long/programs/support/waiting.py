"""Commands, HTTP requests and waiting, with deadlines that suit large programs on a busy machine."""

import functools
import json
import time
import urllib.request

import grpc

import harness

DEADLINE_SECONDS = 180

run = functools.partial(harness.run, timeout=DEADLINE_SECONDS)


def until(condition):
    """Returns the first true value of the condition. A failed command or request counts as false until the deadline."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while True:
        try:
            value = condition()
            assert value, "still %r after %d s" % (value, DEADLINE_SECONDS)
            return value
        except (AssertionError, OSError, grpc.RpcError):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.25)


def http(method, url, body=None, headers=None):
    """The body of a successful response. A dictionary is sent as JSON."""
    data = json.dumps(body).encode() if isinstance(body, dict) else body
    with urllib.request.urlopen(urllib.request.Request(url, data, headers or {}, method=method), timeout=30) as response:
        return response.read()
