"""Writes databases as bbolt does (its page.go, node.go and bucket.go), for files of etcd releases that cannot run here.

Small buckets stand inline in the list of buckets, as in every real file. Larger ones are trees of leaves and branches.
"""

import hashlib
import struct

PAGE = 4096
BRANCH, LEAF, META, FREE_LIST = 1, 2, 4, 16
#: bbolt's rule: a bucket stays inline until it needs a quarter of a page.
INLINE = PAGE // 4


def _leaf(pairs, is_bucket=0):
    """Elements, then keys and values. `pos` counts from the element itself."""
    elements, data = b"", b""
    for index, (key, value) in enumerate(pairs):
        position = (len(pairs) - index) * 16 + len(data)
        elements += struct.pack("<IIII", is_bucket, position, len(key), len(value))
        data += key + value
    return elements + data


def _branch(children):
    elements, data = b"", b""
    for index, (key, page) in enumerate(children):
        elements += struct.pack("<IIQ", (len(children) - index) * 16 + len(data), len(key), page)
        data += key
    return elements + data


class _Pages:
    def __init__(self):
        # Two meta pages and the free list come first.
        self.bytes = bytearray(3 * PAGE)

    def add(self, flags, count, body):
        number = len(self.bytes) // PAGE
        size = 16 + len(body)
        overflow = (size - 1) // PAGE
        page = struct.pack("<QHHI", number, flags, count, overflow) + body
        self.bytes += page.ljust((overflow + 1) * PAGE, b"\0")
        return number

    def tree(self, pairs):
        """The number of the root page."""
        level, group, size = [], [], 0
        for key, value in pairs:
            if group and size + len(key) + len(value) + 16 > PAGE // 2:
                level.append((group[0][0], self.add(LEAF, len(group), _leaf(group))))
                group, size = [], 0
            group.append((key, value))
            size += len(key) + len(value) + 16
        level.append((group[0][0], self.add(LEAF, len(group), _leaf(group))))
        while len(level) > 1:
            parts = [level[start:start + 50] for start in range(0, len(level), 50)]
            level = [(part[0][0], self.add(BRANCH, len(part), _branch(part))) for part in parts]
        return level[0][1]


def _checksum(data):
    """FNV-1a with 64 bits."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 % (1 << 64)
    return value


def database(buckets):
    """The bytes of a file with these buckets: {name: {key: value}}, all of them bytes."""
    pages, roots = _Pages(), []
    for name, pairs in sorted(buckets.items()):
        pairs = sorted(pairs.items())
        body = _leaf(pairs)
        if len(body) + 16 <= INLINE:
            roots.append((name, struct.pack("<QQ", 0, 0) + struct.pack("<QHHI", 0, LEAF, len(pairs), 0) + body))
        else:
            roots.append((name, struct.pack("<QQ", pages.tree(pairs), 0)))
    root = pages.add(LEAF, len(roots), _leaf(roots, is_bucket=1))
    count = len(pages.bytes) // PAGE
    for number in (0, 1):
        # etcd does not store the free list; all bits set say so.
        meta = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, PAGE, 0, root, 0, (1 << 64) - 1, count, 7 + number)
        page = struct.pack("<QHHI", number, META, 0, 0) + meta + struct.pack("<Q", _checksum(meta))
        pages.bytes[number * PAGE:number * PAGE + len(page)] = page
    pages.bytes[2 * PAGE:2 * PAGE + 16] = struct.pack("<QHHI", 2, FREE_LIST, 0, 0)
    return bytes(pages.bytes)


def snapshot(buckets):
    """The same as `etcdctl snapshot save` stores it: with its SHA-256."""
    data = database(buckets)
    return data + hashlib.sha256(data).digest()
