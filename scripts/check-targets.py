#!/usr/bin/env python3
"""Checks the targets of Package.swift: the direction of the layers, who imports modules, what each program links, the longest
chain, and the imports of each target.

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
# The directories of Sources, from the lowest. A target imports those of its own directory, and of those before it.
LAYERS = ["System", "Support", "Core", "Lua", "EtcdAPI", "Server", "Client", "Commands", "Modules", "Programs"]
# The queue of the plugins' credentials shares its time as the gRPC server does.
UPWARD_IMPORTS = {("MoonraftPluginHost", "MoonraftRPC")}
BASIC = {"MoonraftBase", "MoonraftFormats", "MoonraftWire"}
# The simulator runs these unchanged, so they have no clock, thread or socket.
DETERMINISTIC = {"Moonraft" + name for name in ("Disk", "KVCodec", "MVCC", "RaftCore", "Replica", "StateMachine", "Storage")}
# The users of the library build no more than this. TLS is only for its trait OpenSSL.
FOR_CLIENT = {"MoonraftBase", "MoonraftWire", "MoonraftTLS"}
# Targets that fewer layers may import than their own layer allows.
IMPORTED_ONLY_BY = {
    "MoonraftAdminWire": {"Lua", "EtcdAPI", "Server", "Commands", "Modules", "Programs"},
    "MoonraftPluginTools": {"Server", "Modules"},
}
# The targets with a list of modules.
SERVER, MOONCTL = "MoonraftServer", "moonctl"
# Package.swift gives the server code and the commands of each module one of these targets and its dependencies.
KITS = {"": "MoonraftModuleKit", "Commands": "MoonraftCommandKit"}
# A module gets abilities from the kit in place of these.
HIDDEN_FROM_MODULES = {"MoonraftNode", "MoonraftReplica"}
# Package.swift gives these to the messages of each module.
FOR_MESSAGES = {"MoonraftAdminWire", "MoonraftWire"}
# Besides these, moonctl does not link the server code of any module.
ONLY_FOR_SERVER = {"MoonraftAPI", "MoonraftMember", "MoonraftNode"}
# A release build compiles the targets of a chain one after the other, however many cores it has.
MAX_CHAIN_TARGETS = 11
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
    #: The directory of Sources/Modules that has it.
    module: str | None = None
    #: The directory of Tests/Unit/Modules that has it.
    tested_module: str | None = None
    #: The directory below that of its module, such as Commands; empty for the module's server code.
    part: str = ""


def read_targets():
    manifest = json.loads(subprocess.check_output(["swift", "package", "--scratch-path", ".build-lint", "dump-package"], cwd=ROOT))
    targets = {}
    for target in manifest["targets"]:
        top, layer, directory, subdirectory = (target["path"] + "//").split("/")[:4]
        folder = ROOT / target["path"]
        excluded = [folder / name for name in target["exclude"]]
        files = [path for path in folder.rglob("*.swift") if not any(map(path.is_relative_to, excluded))]
        targets[target["name"]] = Target(
            layer if top == "Sources" else None,
            {each[kind][0] for each in target["dependencies"] for kind in ("byName", "target") if kind in each},
            "\n".join(path.read_text() for path in files),
            directory if layer == "Modules" else None,
            subdirectory if (layer, directory) == ("Unit", "Modules") else None,
            subdirectory if layer == "Modules" else "")
    del targets[AGGREGATE]
    return targets


def check_imports(targets):
    """SwiftPM compiles a target again only if a module that it lists has changed, and it waits for each one that it lists."""
    for name, target in targets.items():
        imports = set(IMPORT.findall(target.source)) & targets.keys()
        for missing in sorted(imports - target.dependencies):
            yield "%s imports %s, but Package.swift does not list it" % (name, missing)
        for hidden in sorted(imports & HIDDEN_FROM_MODULES) if target.module else ():
            yield "%s imports %s; a module uses the abilities of ModuleKit instead" % (name, hidden)
        kit = KITS.get(target.part) if target.module else None
        given = targets[kit].dependencies if kit in targets else FOR_MESSAGES if target.part == "Messages" else set()
        for unused in sorted(target.dependencies - imports - given):
            yield "%s does not import %s, but Package.swift lists it" % (name, unused)
        if target.layer and ALL_OF_FOUNDATION.search(target.source):
            yield "%s imports Foundation, which adds ICU to the programs; import FoundationEssentials" % name


def may_import(name, target, used_name, used):
    if used.layer is None or target.layer not in IMPORTED_ONLY_BY.get(used_name, LAYERS):
        return False
    if name in DETERMINISTIC:
        return used.layer == "System" or used_name in BASIC | DETERMINISTIC
    if target.layer == "Client":
        return used.layer == "Client" or used_name in FOR_CLIENT
    return LAYERS.index(used.layer) <= LAYERS.index(target.layer) or (name, used_name) in UPWARD_IMPORTS


def check_layers(targets):
    for name, target in targets.items():
        for used in sorted(target.dependencies):
            if targets[used].module:
                if name not in (SERVER, MOONCTL) and targets[used].module not in (target.module, target.tested_module):
                    yield "%s imports the module %s; only its own tests and the list in Modules.swift may" % (name, used)
            elif target.layer and not may_import(name, target, used, targets[used]):
                yield "%s belongs to %s, which may not import %s" % (name, target.layer, used)


def check_programs(targets):
    """Neither program links the other's code, not even through other targets."""
    @functools.cache
    def linked(name):
        return {name}.union(*map(linked, targets[name].dependencies))

    of_server = ONLY_FOR_SERVER | {name for name, target in targets.items() if target.module and not target.part}
    of_moonctl = {name for name, target in targets.items() if target.layer in ("Client", "Commands") or target.part == "Commands"}
    for program, foreign in (MOONCTL, of_server), (SERVER, of_moonctl):
        for used in sorted(linked(program) & foreign) if program in targets else ():
            yield "%s links %s, which belongs to the other program" % (program, used)


def check_chains(targets):
    @functools.cache
    def longest(name):
        return max(map(longest, sorted(targets[name].dependencies)), key=len, default=[]) + [name]

    chain = max((longest(name) for name, target in targets.items() if target.layer), key=len)
    if len(chain) > MAX_CHAIN_TARGETS:
        yield "a chain has at most %d targets, unlike %s" % (MAX_CHAIN_TARGETS, " → ".join(chain))


def faults(targets):
    # An import of a higher layer usually closes a cycle, in which no chain would end.
    return [*check_imports(targets), *check_layers(targets)] or [*check_programs(targets), *check_chains(targets)]


if __name__ == "__main__":
    sys.exit("\n".join(faults(read_targets())) or 0)
