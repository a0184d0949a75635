#!/usr/bin/env python3
"""Rejects uses of a higher directory by a lower one, in the two large targets of `LAYERS`.

A file uses another when it names a top-level type or function that the other declares.
"""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
DECLARED = re.compile(
    r"^(?:@\w+(?:\([^)]*\))? +)*(?:(?:package|public|internal|final|indirect|private|fileprivate|nonisolated) +)*"
    r"(struct|class|enum|protocol|actor|typealias|func) +(\w+)", re.M)
NOISE = re.compile(r'//[^\n]*|/\*.*?\*/|""".*?"""|"(?:\\.|[^"\\\n])*"', re.S)
WORD = re.compile(r"(?<![.\w])[A-Za-z_]\w*")
MEMBER = re.compile(r"\b[A-Z]\w*")
#: The directories of a module from top to bottom, with their purposes. Each may use only those below it.
LAYERS = {
    "API": [
        "Services",  # one file for each service of etcd and of the plugins: decode, call, encode
        "Concurrency",  # locks and elections
        "Watches",  # a loop's watchers, their catch-up from history, and each client's stream
        "Reads",  # long ranges and read-only transactions, on a thread of their own; large responses, in parts
        "Monitoring",  # the health pages, and the collection of metrics and statistics
        "Gateway",  # the same calls as JSON: over HTTP, as streams of lines, and over WebSockets
        "Admission",  # the state machine that takes a request through its checks
        "Writes",  # the pipeline that every write passes, and the limits on a single write
        "Request",  # classifies a request, waits for a read index, sends the response, and reports a slow request
        "Policy",  # the plugins of an event loop, the audit records of its requests, and the requests that wait after a conflict
        "Access",  # finds the user of a call and checks its permissions
        "Loop",  # access to the node from an event loop; quotas; the window of proposals
        "Messages",  # methods, hand-coded messages, and the gRPC codes of errors
    ],
    "Runtime": [
        "Stores",  # views of the store for plugins that run without a member
        "Events",  # the hooks that run on the plugin thread (audit, events, metrics, health), and the positions of change feeds
        "Formats",  # runs the Lua formats of webhooks. The bundled ones are in `Sources/System/CLua/formats`
        "Hooks",  # Lua VMs, the set of loaded plugins, and the chain of hooks through which a request passes
        "Lint",  # finds errors in Lua code without running it
        "Functions",  # the functions that Lua code calls
        "Binding",  # a package with its binding: scope, budget, configuration, and the state that its VMs share
        "Reads",  # tracked reads, and the pending writes that they can see
        "Audit",  # audit records, the table of their fields, and their JSON
        "Package",  # a package on disk: files, manifest, configuration schema
        "Metrics",  # metrics of plugins, and counters of their hooks
        "Model",  # requests, identities, decisions and events as hooks see them
    ],
}


def dependencies(files):
    texts = {path: NOISE.sub(" ", path.read_text()) for path in files}
    owner = {}
    for path, text in texts.items():
        for match in DECLARED.finditer(text):
            if "private" not in match.group(0):
                owner.setdefault(match.group(2), set()).add(path)
    owner = {name: next(iter(paths)) for name, paths in owner.items() if len(paths) == 1}
    uses = {}
    for path, text in texts.items():
        found = {}
        for name in set(MEMBER.findall(text)) | set(WORD.findall(text)):
            if name in owner and owner[name] != path:
                found.setdefault(owner[name], set()).add(name)
        uses[path] = found
    return uses


def upward_uses():
    """Uses of a higher directory by a lower one."""
    for name, directories in LAYERS.items():
        module = next((ROOT / "Sources").glob("*/" + name))
        found = sorted(path.name for path in module.iterdir() if path.is_dir())
        if sorted(directories) != found:
            yield "%s has the directories %s, but LAYERS lists %s" % (name, found, sorted(directories))
            continue
        for path, uses in sorted(dependencies(list(module.rglob("*.swift"))).items()):
            for other, names in sorted(uses.items()):
                user, used = path.relative_to(module).parts[0], other.relative_to(module).parts[0]
                # Files beside the directories put them together, or hold what all of them share.
                if user in directories and used in directories and directories.index(used) < directories.index(user):
                    yield "%s uses %s of %s, a higher directory" % (
                        path.relative_to(ROOT), ", ".join(sorted(names)), other.relative_to(module))


sys.exit("\n".join(upward_uses()) or 0)
