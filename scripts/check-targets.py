#!/usr/bin/env python3
"""Checks the targets of Package.swift: the direction of the layers, the longest chain, and the imports of each target.

ARCHITECTURE.md describes the layers.
"""
import functools
import json
import pathlib
import re
import subprocess
import sys
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parent.parent
# The directories of Sources whose targets each directory may import, besides its own.
MAY_IMPORT = {
    "System": set(),
    "Common": set(),
    "Support": {"System", "Common"},
    # Support has clocks and threads, and the core must be deterministic.
    "Core": {"System", "Common"},
    "Transport": {"System", "Common", "Support", "Core"},
    "Plugins": {"System", "Common", "Support", "Core", "Transport"},
    "Server": {"System", "Common", "Support", "Core", "Transport", "Plugins"},
    "Configuration": {"System", "Common", "Support", "Core", "Transport", "Plugins", "Server"},
    "Client": {"Common"},
    "Programs": {"System", "Common", "Support", "Core", "Transport", "Plugins", "Server", "Configuration", "Client"},
}
# Targets that fewer layers may import than their own layer allows.
IMPORTED_ONLY_BY = {"MoonraftAdminWire": {"Server", "Programs"}, "MoonraftPluginTools": {"Programs"}}
# The library's trait OpenSSL is optional, so its users need no more than the layer Common.
OPTIONAL_IMPORTS = {("Moonraft", "MoonraftTLS")}
# A release build compiles the targets of a chain one after the other, however many cores it has.
MAX_CHAIN_TARGETS = 8
# This target has no code.
AGGREGATE = "MoonraftPrograms"
IMPORT = re.compile(r"^ *(?:@\w+(?:\(\w+\))? |[a-z]+ )*import (?:[a-z]+ )?(\w+)", re.M)
ALL_OF_FOUNDATION = re.compile(r"(?<!#else\n)^ *import (?:[a-z]+ )?Foundation\b", re.M)


class Target(NamedTuple):
    #: None outside Sources.
    layer: str | None
    dependencies: set
    #: The text of its Swift files.
    source: str


def read_targets():
    manifest = json.loads(subprocess.check_output(["swift", "package", "--scratch-path", ".build-lint", "dump-package"], cwd=ROOT))
    targets = {}
    for target in manifest["targets"]:
        top, layer = target["path"].split("/")[:2]
        targets[target["name"]] = Target(
            layer if top == "Sources" else None,
            {each[kind][0] for each in target["dependencies"] for kind in ("byName", "target") if kind in each},
            "\n".join(path.read_text() for path in (ROOT / target["path"]).rglob("*.swift")))
    del targets[AGGREGATE]
    return targets


def check_imports(targets):
    """SwiftPM compiles a target again only if a module that it lists has changed, and it waits for each one that it lists."""
    for name, target in targets.items():
        imports = set(IMPORT.findall(target.source)) & targets.keys()
        for missing in sorted(imports - target.dependencies):
            yield "%s imports %s, but Package.swift does not list it" % (name, missing)
        for unused in sorted(target.dependencies - imports):
            yield "%s does not import %s, but Package.swift lists it" % (name, unused)
        if target.layer and ALL_OF_FOUNDATION.search(target.source):
            yield "%s imports Foundation, which adds ICU to the programs; import FoundationEssentials" % name


def check_layers(targets):
    for name, target in targets.items():
        for used in sorted(target.dependencies) if target.layer else []:
            is_below = targets[used].layer in MAY_IMPORT[target.layer] | {target.layer}
            if (name, used) in OPTIONAL_IMPORTS:
                continue
            if not is_below or target.layer not in IMPORTED_ONLY_BY.get(used, MAY_IMPORT):
                yield "%s belongs to %s, which may not import %s" % (name, target.layer, used)


def check_chains(targets):
    @functools.cache
    def longest(name):
        return max(map(longest, sorted(targets[name].dependencies)), key=len, default=[]) + [name]

    chain = max((longest(name) for name, target in targets.items() if target.layer), key=len)
    if len(chain) > MAX_CHAIN_TARGETS:
        yield "a chain has at most %d targets, unlike %s" % (MAX_CHAIN_TARGETS, " → ".join(chain))


def faults(targets):
    # An import of a higher layer usually closes a cycle, in which no chain would end.
    return [*check_imports(targets), *check_layers(targets)] or list(check_chains(targets))


if __name__ == "__main__":
    sys.exit("\n".join(faults(read_targets())) or 0)
