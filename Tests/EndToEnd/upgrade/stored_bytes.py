"""Describes the bytes that a release has stored for content.py, so that two runs give the same description.

A description maps each place to what it holds. That is the bytes themselves, unless the tables below say that they depend on
the time, on chance or on a port. It then has their length, or the number and the wire type of each field of their message.
"""

import hashlib
import io
import re
from collections import defaultdict

import stored_files
import zstandard
from fixture_files import WITHOUT_CONTENT

#: Of these places, only the length is the same.
NUMBERS = r"bucket meta: (consistent_index|term|leaseClock)|bucket cluster: .*|command 10"
MESSAGES = r"bucket meta: (history|lastWrite|records|termStarts|timers|times)|bucket (lease|members): .*|bucket plugins: set/.*" \
           r"|command (7|9|23|26|33|38)"
#: The fields of those messages that are messages too.
NESTED = r"bucket meta: (records #1|termStarts #1|timers #1( #2( #7( #10)?)?)?)|bucket plugins: set/\w+ #3|command (7|26) #1" \
         r"|write set #(2|3|5( #2( #7( #10)?)?)?)|record (settings #1( #6)?|auditors #1)"

CHECKSUM_BYTES = 4
#: A compressed record begins with its codec, and the length and the checksum of its plain form. The rest depends on the library.
LZ4, COMPRESSED_PREFIX_BYTES = 1, 9
#: The first byte of a record with an author, and the reason of a write that a plugin has added.
AUTHORED, BY_PLUGIN = 2, 4
#: The words of the summary before the sums of the buckets.
SUMMARY_HEAD_BYTES = 48
#: The parts of a log entry, as in Command.swift.
TAG, CALLER, PRECONDITIONS, ACTIVATION, WRITE_SET, TIME, SIGNATURE = (1 << bit for bit in range(7))
NAMED_RECORD = 38


def varint(stream):
    number, shift = 0, 0
    while (byte := stream.read(1)[0]) & 0x80:
        number, shift = number | (byte & 0x7F) << shift, shift + 7
    return number | byte << shift


def block(stream):
    return stream.read(varint(stream))


def fields(message):
    """The number, the wire type and the value of each field."""
    stream = io.BytesIO(message)
    readers = {0: varint, 1: lambda _: stream.read(8), 2: block, 5: lambda _: stream.read(4)}
    while stream.tell() < len(message):
        number, wire_type = divmod(varint(stream), 8)
        yield number, wire_type, readers[wire_type](stream)


def message_facts(place, message):
    yield place, "a message"
    for number, wire_type, value in fields(message):
        field = "%s #%d" % (place, number)
        yield field, "wire type %d" % wire_type
        if wire_type == 2 and re.fullmatch(NESTED, field):
            yield from message_facts(field, value)


def value_facts(place, value, trailer_bytes=0):
    if re.fullmatch(NUMBERS, place):
        yield place, "%d bytes" % len(value)
    elif re.fullmatch(MESSAGES, place):
        yield from message_facts(place, value[:len(value) - trailer_bytes])
    else:
        yield place, repr(value) if len(value) < 200 else "SHA-256 " + hashlib.sha256(value).hexdigest()


def named_record_facts(record):
    parts = {number: value for number, _, value in fields(record)}
    yield from message_facts("record " + parts[1].decode(), parts.get(3, b""))


def signature_facts(stream):
    """The member and the user. The numbers between them differ from run to run."""
    if stream.tell() == len(stream.getvalue()):
        return None
    member, _ = block(stream), [varint(stream) for _ in range(3)]
    return member, stream.read()


def without_author(record):
    """What the author says, and the record without it and without the checksums that cover it."""
    stream = io.BytesIO(record[1:-2 * CHECKSUM_BYTES])
    author = io.BytesIO(block(stream))
    reason = varint(author)
    return repr((reason, reason == BY_PLUGIN and block(author), signature_facts(author))), stream.read()


def database_facts(snapshot):
    content = snapshot.read_bytes()
    yield "snapshot", "ends with its SHA-256: %s" % (hashlib.sha256(content[:-32]).digest() == content[-32:])
    for bucket, pairs in stored_files.buckets(snapshot).items():
        yield "bucket " + bucket, "exists"
        for key, value in pairs.items():
            place = "bucket %s: %s" % (bucket, key.hex() if bucket in ("key", "lease") else key.decode())
            if bucket == "key" and value[0] == AUTHORED:
                author, value = without_author(value)
                yield place + " author", author
            if bucket == "key" and value[0] == LZ4:
                value = value[:COMPRESSED_PREFIX_BYTES]
            elif key == b"moonraftSummary":
                yield place, "%d bytes" % len(value)
                value = value[:SUMMARY_HEAD_BYTES]
            yield from value_facts(place, value, CHECKSUM_BYTES)


def command_facts(entry):
    version, kind, origin, flags = entry[:4]
    place, stream = "command %d" % kind, io.BytesIO(entry[4:-8] if flags & TIME else entry[4:])
    yield place + " header", "version %d, origin %d" % (version, origin)
    yield from (("flag %d of entries" % bit, "is used") for bit in range(8) if flags >> bit & 1)
    stream.read((16 if flags & TAG else 0) + (8 if flags & ACTIVATION else 0))
    if flags & CALLER:
        yield place + " caller", repr((varint(stream), block(stream)))
    if flags & PRECONDITIONS:
        yield place + " preconditions", repr(block(stream))
    if flags & WRITE_SET:
        yield from message_facts("write set", block(stream))
    if flags & SIGNATURE:
        yield place + " signature", repr(signature_facts(io.BytesIO(block(stream))))
    body = stream.read()
    yield from value_facts(place, body)
    if kind == NAMED_RECORD:
        yield from named_record_facts(body)


def log_facts(data):
    for segment in stored_files.segments(data):
        yield "log header", repr(segment.read_bytes()[:16])
    for record_type, kind, _ in stored_files.log_records(data):
        yield "log record of type %d, kind %d" % (record_type, kind), "exists"
    for entry in stored_files.entries(data).values():
        yield from command_facts(entry)


def file_facts(directory):
    for path in [*(directory / "data").rglob("*"), *(directory / "archive").iterdir()]:
        # A member that is killed can leave a file that it was about to rename.
        if path.name not in WITHOUT_CONTENT and path.suffix not in (".part", ".tmp", ".new"):
            name = re.sub(r"\b([a-z]?)([0-9a-f]*\d[0-9a-f]*|[a-f]{5,}|\d+T\d+Z)\b", mask, str(path.relative_to(directory)))
            # A base backup names the time of its revision only if a write has come before it.
            yield "file " + name.replace("-sN-tN", "-sN"), "exists"
    yield "member/term", "%d bytes" % (directory / "data/member/term").stat().st_size
    yield "sinks/.positions", re.sub(r"\d+$", "N", (directory / "data/sinks/.positions").read_text(), flags=re.MULTILINE)
    for path in (directory / "archive").glob("changes-*.zst"):
        frames = zstandard.ZstdDecompressor().stream_reader(path.read_bytes(), read_across_frames=True)
        yield from message_facts("archived changes", frames.read())


def mask(number):
    """Keeps the letter before a number, as in `r17`, unless it could be a hexadecimal digit."""
    return number[1].strip("abcdef") + "N"


def describe(directory):
    """{place: set of texts} of an unpacked fixture, or of what `recording.record` has left."""
    description = defaultdict(set)
    for place, text in [*file_facts(directory), *database_facts(directory / "snapshot.db"), *log_facts(directory / "data")]:
        description[place].add(text)
    return dict(description)
