"""Reads the database and the log of a stopped member, as docs/internals/storage-format.md describes them."""

import struct

import lmdb

SEGMENT_HEADER_BYTES = 128
RECORD_HEADER = struct.Struct("<IIBB2xI8x")
ENTRY = 2


def buckets(file):
    """{bucket: {key: stored bytes}} of a database or a snapshot."""
    with lmdb.open(str(file), subdir=False, readonly=True, lock=False, max_dbs=64) as database:
        with database.begin() as transaction:
            names = list(transaction.cursor().iternext(values=False))
        found = {}
        for name in names:
            with database.begin(db=database.open_db(name, create=False)) as transaction:
                found[name.decode()] = dict(transaction.cursor())
        return found


def database(data):
    return buckets(data / "member/db/data.mdb")


def database_format(data):
    return int.from_bytes(database(data)["meta"][b"moonraftFormat"], "big")


def segments(data):
    return sorted(data.glob("member/wal/*.wal"))


def log_records(data):
    """The type, the kind and the payload of each record."""
    for segment in segments(data):
        content, offset = segment.read_bytes(), SEGMENT_HEADER_BYTES
        segment_tag = int.from_bytes(content[offset - 4:offset], "little")
        while offset + RECORD_HEADER.size <= len(content):
            _, length, record_type, kind, tag = RECORD_HEADER.unpack_from(content, offset)
            if tag != segment_tag:
                break
            offset += RECORD_HEADER.size
            yield record_type, kind, content[offset:offset + length]
            offset += length + -length % 8


def entries(data):
    """{index: command} of the log, without the entries that are empty."""
    return {int.from_bytes(payload[:8], "little"): payload[16:]
            for record_type, _, payload in log_records(data) if record_type == ENTRY and payload[16:]}


def unsaved_commands(data):
    """The numbers of the commands that only the log has."""
    applied = int.from_bytes(database(data)["meta"][b"consistent_index"][:8], "big")
    return {command[1] for index, command in entries(data).items() if index > applied}
