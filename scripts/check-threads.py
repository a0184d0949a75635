#!/usr/bin/env python3
"""Checks the rules of CONTRIBUTING.md that neither the compiler nor the formatter knows. It relies on formatted code."""
import collections
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
# Lines of code, without comments and empty lines.
MAX_FILE_LINES = 450
MAX_TYPE_BODY_LINES = 400
MAX_FUNCTION_LINES = 80
# A function that is one `switch` is a table, which reads well at any length. Each of its cases has the limit instead.
MAX_CASE_LINES = 30

# A type together with its extensions in the same module. A nested type counts on its own.
MAX_TYPE_LINES = 600
MAX_TYPE_FIELDS = 40
# The types that are still above a limit, with their ceilings for lines and stored fields. Split a type instead of adding it here.
LARGE_TYPES = {
    "MVCC.MVCCStore": (850, 22),
    "RPC.RPCServerConfiguration": (MAX_TYPE_LINES, 64),
    "RPC.ServerCall": (820, 43),
    "RPC.ServerConnection": (820, 46),
    "RaftCore.RaftCore": (1200, 30),
    "Replica.Replica": (1860, 21),
    "Runtime.HookChain": (760, 14),
    "StateMachine.StateMachine": (1710, 34),
}

# The files that may read or write protobuf with field numbers, and why. All others use the generated messages.
HAND_WRITTEN_PROTOBUF = {
    "every request or response of its kind passes here": """
        Core/KVCodec/ Core/MVCC/ ApplyKV ApplyTxn ApplyLease TxnReader RequestCheck Caller Command Command+Builders Decoding
        TxnPlan NumberFields Lease StoredState WriteSets/ Preconditions/ API/Messages/ API/Watches/ API/Reads/ RequestOps
        RequestOps+Transactions AuditTrail+Effects KeepAliveStream LeaseService ProcedureService PolicyStoreView
        PreconditionFunctions RequestClassifier""",
    "every record of a database passes here, without a copy": """
        AuthoredRecord EtcdAuthors ImportStep RecordBatch SourceChanges RangeStreamCall SnapshotWorker""",
    "it must decode the client's bytes exactly as a real write does": "DryRunCall",
    "it converts a message that has not arrived as a whole": "PartialJSON",
    "it reads messages that no longer exist, and all members must write the same bytes": "Core/Upgrade/",
    "members compare a hash of these bytes": "StateHash UsersAndRoles AuthState+Storage",
}
FIELD_NUMBERS = re.compile(r"ProtoReader\(|readFields\(|NumberFields\(|\.(u?int64|data|message|nested)\(\d+,")
OWNER_ASSERTION = re.compile(r"assertInEventLoop\(|assertOwner\(|assertCurrent\(")
TUPLE_ASSIGNMENT = re.compile(r"(^|\{ |case .*: |in |let |var )\s*\([\w$.?\[\]]+(, [\w$.?\[\]]+)+\) = \((?!\))[^()]*, ", re.M)
LOCKED_CLOSURE = re.compile(r"\b(Mutex|NIOLockedValueBox)(<\(|\(\()[^\n]*->|\b(Mutex|NIOLockedValueBox)<\w*Handler\??>")
METRIC_DECLARATION = re.compile(r'\b(?:counter|gauge|histogram)\(\s*"(\w+)",')
# A call of a C function does not count, and neither does the end of a sentence in a help text.
METRIC_NAME = re.compile(r"\b[a-z]+(?:_[a-z0-9]+)+\b(?![(.])")
DECLARATION = re.compile(r"^( *)(?:@\w+(?:\([^)]*\))? |[a-z]+ )*?(func|init|struct|class|enum|actor|extension)\b[?(< ]")
TYPE = re.compile(r"(?:@\w+(?:\([^)]*\))? |[a-z]+ )*?(?:struct|class|enum|actor|extension) ([A-Z][\w.]*)")
PROPERTY = re.compile(r"(?:@\w+(?:\(.*\))? |(?!static |class )[a-z]+(?:\(\w+\))? )*(?:let|var) ")


def split_lines(text):
    """The lines of a file. Those inside a multi-line string are empty."""
    return re.sub(r'(?s)""".*?"""', lambda literal: '""' + "\n" * literal[0].count("\n"), text).split("\n")


def code(lines):
    return [line for line in lines if line.strip() and not line.lstrip().startswith("//")]


def bodies(lines):
    """Kind, line number and the lines of each declaration whose body has lines of its own."""
    for start, line in enumerate(lines):
        match = DECLARATION.match(line)
        if not match:
            continue
        indent = match[1]
        for end in range(start + 1, len(lines)):
            if lines[end].strip() and not lines[end].startswith(indent + " ") and not lines[end].startswith(
                    (indent + ")", indent + "{", "#")):
                if lines[end] == indent + "}":
                    opening = next(i for i in range(start, end + 1) if lines[i].endswith("{") or i == end)
                    yield match[2], start + 1, code(lines[opening + 1:end])
                break


def check_sizes(path, text):
    lines = split_lines(text)
    if len(code(lines)) > MAX_FILE_LINES:
        yield 1, "a file has at most %d lines of code" % MAX_FILE_LINES
    for kind, number, body in bodies(lines):
        if kind not in ("func", "init"):
            if len(body) > MAX_TYPE_BODY_LINES:
                yield number, "a type or extension has at most %d lines of code, not %d" % (MAX_TYPE_BODY_LINES, len(body))
        elif len(body) > MAX_FUNCTION_LINES and not is_table(body):
            yield number, "a function has at most %d lines of code, not %d" % (MAX_FUNCTION_LINES, len(body))


def lines_of_types(text):
    """For each line of code inside a type: the type's full name, and whether the line declares a stored field."""
    lines = code(split_lines(text))
    enclosing = []
    for line, following in zip(lines, lines[1:]):
        content = line.lstrip()
        indent = len(line) - len(content)
        if enclosing and indent <= enclosing[-1][0] and not content.startswith(("{", "where ", "#")):
            enclosing.pop()
        if match := TYPE.match(content):
            enclosing.append((indent, match[1]))
        elif enclosing:
            is_property = indent == enclosing[-1][0] + 4 and PROPERTY.match(content) is not None
            is_computed = "{" in content.split(" = ")[0] and not re.search(r"\b(willSet|didSet)\b", content + following)
            yield ".".join(name for _, name in enclosing), is_property and not is_computed


def large_types(paths):
    lines, fields, homes = collections.Counter(), collections.Counter(), {}
    for path in paths:
        module = path.relative_to(ROOT).parts[2]
        for name, is_field in lines_of_types(path.read_text()):
            name = module + "." + name
            lines[name] += 1
            fields[name] += is_field
            if is_field or name not in homes:
                homes[name] = path
    for name, path in homes.items():
        max_lines, max_fields = LARGE_TYPES.get(name, (MAX_TYPE_LINES, MAX_TYPE_FIELDS))
        if lines[name] > max_lines:
            yield path, 1, "%s and its extensions have at most %d lines of code, not %d" % (name, max_lines, lines[name])
        if fields[name] > max_fields:
            yield path, 1, "%s has at most %d stored fields, not %d" % (name, max_fields, fields[name])
    for name in LARGE_TYPES:
        if lines[name] <= MAX_TYPE_LINES and fields[name] <= MAX_TYPE_FIELDS:
            yield pathlib.Path(__file__).resolve(), 1, "%s is within the limits; remove it from LARGE_TYPES" % name


def is_table(body):
    indent = body[0][:len(body[0]) - len(body[0].lstrip())]
    cases = [i for i, line in enumerate(body) if line.startswith((indent + "case ", indent + "default:"))]
    edges = [0, *cases, len(body)]
    return len(cases) > 1 and all(end - start <= MAX_CASE_LINES for start, end in zip(edges, edges[1:]))


def line_of(match):
    return match.string.count("\n", 0, match.end()) + 1


def check_unchecked_marks(path, text):
    marks = list(re.finditer(r"^ *[^/\n]*@unchecked Sendable", text, re.M))
    # A type's methods can be in its extensions.
    family = "".join(other.read_text() for other in path.parent.glob(path.stem.split("+")[0] + "*.swift"))
    if len(marks) > text.count("Unchecked:"):
        yield line_of(marks[0]), 'each `@unchecked Sendable` needs a comment "Unchecked: …" that names the owner'
    elif marks and "Unchecked: guarded by" not in text and not OWNER_ASSERTION.search(family):
        yield line_of(marks[0]), "assert the owner of an `@unchecked Sendable` type, for example with a `ThreadOwner`"


def check_protobuf(path, text):
    places = " ".join(HAND_WRITTEN_PROTOBUF.values()).split()
    if any(place in str(path) if place.endswith("/") else place == path.stem for place in places):
        return
    if match := FIELD_NUMBERS.search(text):
        yield line_of(match), "use a generated message from proto/ instead of field numbers"


def check_locked_closures(path, text):
    for match in LOCKED_CLOSURE.finditer(text):
        yield line_of(match), "each access to a lock wraps its closure once more; use a `Callback`, or a struct"


def check_words(path, text):
    for match in re.finditer(r"^[^/\n]*\b(?:let|var|func) ((?:maximum|most|longest)[A-Z]\w*)", text, re.M):
        yield line_of(match), "the name of a limit begins with `max`, unlike " + match[1]
    for match in TUPLE_ASSIGNMENT.finditer(text):
        yield line_of(match), "write one assignment on each line"
    if path.name != "ErrorReason+Etcd.swift":
        for match in re.finditer(r'(==|!=|contains\(|hasPrefix\(|hasSuffix\() ?"(etcdserver: |moonraft: |plugin ")', text):
            yield line_of(match), "compare an `ErrorReason`, not the message of an error"


def unused_settings():
    """A setting that only its declaration mentions is accepted, and then ignored."""
    texts = {path: path.read_text() for directory in ("Server", "Modules")
             for path in (ROOT / "Sources" / directory).rglob("*.swift")}
    used = set(re.findall(r"\.(\w+)", "".join(re.sub(r"//.*", "", text) for text in texts.values())))
    for path, text in texts.items():
        for match in re.finditer(r"let (\w+)(?: = Setting\.\w+\(|: Declared<)", text):
            if match[1] not in used:
                yield path, line_of(match), "nothing reads the setting " + match[1]


def repeated_metrics(paths):
    """The name of a metric is spelled once, in its declaration. All other code refers to that `Metric`."""
    texts = {path: re.sub(r"(?m)^ *//.*", "", path.read_text()) for path in paths}
    declared = {name for text in texts.values() for name in METRIC_DECLARATION.findall(text)}
    seen = set()
    for path, text in texts.items():
        declarations = {match.start(1) for match in METRIC_DECLARATION.finditer(text)}
        for match in METRIC_NAME.finditer(text):
            if match[0] in declared and (match.start() not in declarations or match[0] in seen):
                yield path, line_of(match), "refer to the declaration of the metric " + match[0]
            if match.start() in declarations:
                seen.add(match[0])


def faults():
    yield from unused_settings()
    paths = sorted(path for path in (ROOT / "Sources").rglob("*.swift") if not path.name.endswith(".pb.swift"))
    yield from large_types(paths)
    yield from repeated_metrics(paths + sorted((ROOT / "Sources").rglob("*.js")))
    for path in paths:
        text = path.read_text()
        for check in (check_sizes, check_unchecked_marks, check_protobuf, check_locked_closures, check_words):
            for number, fault in check(path, text):
                yield path, number, fault
    for path in sorted((ROOT / "Tests").rglob("*.py")):
        for match in re.finditer(r"^(from|import) test_", path.read_text(), re.M):
            yield path, line_of(match), "move what tests share to Tests/EndToEnd/support"


found = list(faults())
for path, number, fault in found:
    print("%s:%d: %s" % (path.relative_to(ROOT), number, fault))
sys.exit(bool(found))
