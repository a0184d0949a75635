"""What a request needs of its user, computed from the request itself, and whether permissions cover it.

This is etcd's rule in a few lines, written without a look at the server: reading for every key that a response can tell
about, writing for every key that can change, in both branches of a transaction.
"""

from accounts import BOTH, READ, WRITE


def span(key, range_end):
    """[first key, end); the end None is open. A range that ends before it begins counts like its key alone."""
    if range_end == b"\0":
        return key, None
    return key, range_end if range_end > key else key + b"\0"


def covers(permissions, access, key, range_end=b""):
    """Whether (access, key, range end) permissions together cover a range.

    If a key of the range is not covered, then so is the first key of the range, or the end of some permission.
    """
    spans = [span(start, end) for kind, start, end in permissions if kind in (access, BOTH)]
    first, last = span(key, range_end)
    corners = [first] + [end for _, end in spans if end is not None and end > first and (last is None or end < last)]
    return all(any(start <= corner and (end is None or corner < end) for start, end in spans) for corner in corners)


def allows(permissions, needs):
    """Whether a user may make a request; `permissions` None stands for the role root."""
    return permissions is None or all(covers(permissions, *need) for need in needs)


# ---------------------------------------------------------------------------------------------------------------
# (access, key, range end) for each part of a message


def of_range(request):
    return [(READ, request.key, request.range_end)]


def of_put(request):
    return [(WRITE, request.key, b"")] + [(READ, request.key, b"")] * request.prev_kv


def of_delete(request):
    return [(WRITE, request.key, request.range_end)] + [(READ, request.key, request.range_end)] * request.prev_kv


def of_operation(operation):
    kind = operation.WhichOneof("request")
    rule = {"request_range": of_range, "request_put": of_put, "request_delete_range": of_delete, "request_txn": of_txn}
    return rule[kind](getattr(operation, kind))


def of_txn(request):
    needs = [(READ, compare.key, compare.range_end) for compare in request.compare]
    for operation in [*request.success, *request.failure]:
        needs += of_operation(operation)
    return needs


def of_queue(name, lease):
    """A lock or a candidacy: its own key is read and written, and the whole queue is read."""
    key = name + b"/%x" % lease
    return [(READ, key, b""), (WRITE, key, b""), (READ, name + b"/", name + b"0")]


def of_leader_key(leader):
    """Proclaim and Resign look whether the key is still there before they change it."""
    return [(READ, leader.key, b""), (WRITE, leader.key, b"")]


RULES = {
    "KV.Range": of_range, "KV.RangeStream": of_range, "KV.Put": of_put, "KV.DeleteRange": of_delete, "KV.Txn": of_txn,
    "Watch.Watch": lambda request: of_range(request.create_request),
    "Lock.Lock": lambda request: of_queue(request.name, request.lease),
    "Lock.Unlock": lambda request: [(WRITE, request.key, b"")],
    "Election.Campaign": lambda request: of_queue(request.name, request.lease),
    "Election.Proclaim": lambda request: of_leader_key(request.leader),
    "Election.Resign": lambda request: of_leader_key(request.leader),
    "Election.Leader": lambda request: [(READ, request.name + b"/", request.name + b"0")],
    "Election.Observe": lambda request: [(READ, request.name + b"/", request.name + b"0")],
}


def needs(method, request):
    """All that a request with keys needs."""
    return RULES[method](request)
