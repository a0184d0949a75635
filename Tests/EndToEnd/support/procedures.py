"""Calls of procedures as any etcd client makes them, and many writers at once."""

import json
from concurrent.futures import ThreadPoolExecutor

from harness import Client

#: Long enough for a slow machine. No test waits that long.
PATIENCE = 60


def call(client, name, arguments=None, **options):
    """The result of a procedure."""
    value = b"" if arguments is None else json.dumps(arguments).encode()
    options.setdefault("timeout", PATIENCE)
    return json.loads(client.put(b"moonraft:call/" + name.encode(), value, prev_kv=True, **options).prev_kv.value)


def concurrently(cluster, write, writers=100):
    """Each writer runs `write(client, number)` on a connection of its own. All members get writers. Returns the results."""
    members = cluster.serving()

    def run(number):
        with Client(members[number % len(members)].address) as client:
            return write(client, number)
    with ThreadPoolExecutor(writers) as pool:
        return list(pool.map(run, range(writers)))


def contents(client, prefix):
    """The keys below a prefix with their values, as text."""
    return {pair.key.decode(): pair.value.decode() for pair in client.prefix(prefix).kvs}
