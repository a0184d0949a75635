#!/usr/bin/env python3
"""Writes the pages of docs/generated that come from the source text, or from what the programs print.

The tests of the plugin runtime and of the settings write the other pages there. `make docs` runs both.
"""

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import log_messages
import runbook_page

ROOT = Path(__file__).resolve().parent.parent
FOLDER = ROOT / "docs/generated"
#: A command as swift-argument-parser describes it.
Command = dict[str, Any]

ERRORS = """\
# Errors

`make docs` generates this page from the declarations of the errors.

A call that fails has a gRPC code and a message. Where etcd has the same error, both are etcd's. Moonraft's own messages are for
people, and may change, so programs should read the trailing metadata instead. The JSON gateway sends it as headers with the prefix `Grpc-Trailer-`, but not over
WebSockets or once a stream has begun. A lock call consists of several requests, and the trailers describe the one that failed.

## Trailers

%s
## Reasons

%s"""
SETTINGS = """\
# Settings

`make docs` generates this page from the output of `moonraft config`, which also has the type and the bounds of each setting.
[Configuration](../operating/configuration.md) explains how to set them. Each setting is listed with its default, and with etcd's flag if there is one.

A change needs a restart, unless the setting is marked *apply* (it changes with `moonctl config apply` or SIGHUP), *SIGHUP*, or *start* (it concerns only the
start). Those marked *apply* or *cluster* should be the same on all members.
"""
SCOPES = {
    "the cluster, and changes with `moonctl config apply` or SIGHUP": "apply",
    "the cluster, and needs a restart": "cluster",
    "a member, and changes with SIGHUP": "SIGHUP",
    "a member, and concerns only the start": "start",
}
COMMANDS = """\
# Commands

`make docs` generates this page from the help of both programs. A command's `--help` explains its flags, and shows examples.
The commands of `moonraft plugin` are those of `moonctl plugin` that need no running member.

## moonctl

%s
### Global flags

%s
### Exit codes

%s
## moonraft

%s"""


def errors() -> str:
    source = (ROOT / "Sources/Support/Base/ErrorReason.swift").read_text(encoding="utf-8")

    def items(declaration: str) -> str:
        found = re.findall(rf'((?:^    ///.*\n)*)    {declaration} \w+ = "(.*)"', source, re.MULTILINE)
        if unexplained := [name for comment, name in found if not comment]:
            sys.exit(f"{unexplained[0]} needs a comment in ErrorReason.swift")
        return "".join(f"- `{name}`: {' '.join(comment.replace('///', '').split())}\n" for comment, name in found)

    return ERRORS % (items("package static let"), items("case"))


def setting(section: str, lines: list[str]) -> str:
    """An item for one paragraph of `moonraft config`: the type, perhaps the scope, the reason and the default."""
    details, *reason = [line.removeprefix("# ") for line in lines[:-1]]
    marks = [f"`{flag}`" for flag in re.findall(r"Flag of etcd: (--\S+)\.$", details)]
    if scope := re.fullmatch(r"Belongs to (.*)\.", reason[0]):
        marks.append(f"*{SCOPES.get(scope[1], scope[1])}*")
        reason.pop(0)
    name, _, default = lines[-1].partition(" = ")
    return f"- **`{section}.{name}`** `{default}`" + (f" ({', '.join(marks)})" if marks else "") + f": {' '.join(reason)}\n"


def settings(moonraft: str) -> str:
    printed = subprocess.check_output([moonraft, "config"], text=True)
    page, section = SETTINGS, ""
    for paragraph in printed.split("\n\n"):
        lines = paragraph.strip().splitlines() or ["#"]
        if lines[-1].startswith("["):
            section = lines[-1].strip("[]")
            page += f"\n## {section}\n\n{lines[0].removeprefix('# ')}\n\n"
        elif not lines[-1].startswith("#"):
            page += setting(section, lines)
    page += "\n## cluster.member\n\nThe keys of each table in [a file that lists the members](../operating/configuration.md#one-file-for-a-cluster).\n\n"
    for reason, name in re.findall(r"((?:^#   # .*\n)+)# (\S+) = ", printed, re.MULTILINE):
        page += f"- **`{name}`**: {' '.join(reason.replace('#', '').split())}\n"
    return page


def shown(items: list[Command]) -> list[Command]:
    return [item for item in items if item.get("shouldDisplay", True) and item.get("commandName") != "help"]


def flags(command: Command) -> dict[str, str]:
    """The long names with their help, without `--help` and the negated forms."""
    found = {
        "--" + name["name"]: argument.get("abstract", "") for argument in shown(command.get("arguments", []))
        for name in argument.get("names", []) if name["kind"] == "long" and name["name"] != "help"}
    return {flag: text for flag, text in found.items() if not (flag.startswith("--no-") and "--" + flag[5:] in found)}


def command_items(group: Command, path: str, common: dict[str, str]) -> Iterator[str]:
    for command in shown(group.get("subcommands", [])):
        name = f"{path} {command['commandName']}".strip()
        if shown(command.get("subcommands", [])):
            yield from command_items(command, name, common)
            continue
        own = " ".join(flag for flag, text in flags(command).items() if common.get(flag) != text)
        yield f"- **`{name}`**: {command['abstract']}" + (f" `{own}`\n" if own else "\n")


def commands(moonraft: str, moonctl: str) -> str:
    server, client = (
        json.loads(subprocess.check_output([name, "--experimental-dump-help"], executable=program))["command"]
        for name, program in (("moonraft", moonraft), ("moonctl", moonctl)))
    local, remote = (
        next(command for command in root["subcommands"] if command["commandName"] == "plugin") for root in (server, client))
    server["subcommands"].remove(local)
    # moonctl passes these commands on to the server's program, which declares their flags.
    declared = {command["commandName"]: command.get("arguments", []) for command in shown(local["subcommands"])}
    for command in remote["subcommands"]:
        command["arguments"] = command.get("arguments", []) + declared.get(command["commandName"], [])
    common = flags(client)
    codes = re.findall(r"^ +(\d+) +(.*)", client["discussion"].partition("EXIT CODES:")[2], re.MULTILINE)
    return COMMANDS % (
        "".join(command_items(client, "", common)),
        "".join(f"- `{flag}`: {text}\n" for flag, text in common.items()),
        "".join(f"- {code}: {meaning}\n" for code, meaning in codes),
        "".join(command_items(server, "", {})))


def from_sources() -> dict[Path, str]:
    return {FOLDER / "errors.md": errors(), FOLDER / "runbook.md": runbook_page.page(), FOLDER / "log-messages.md": log_messages.page()}


def from_programs(moonraft: str, moonctl: str) -> dict[Path, str]:
    return {FOLDER / "settings.md": settings(moonraft), FOLDER / "commands.md": commands(moonraft, moonctl)}


def outdated(pages: dict[Path, str]) -> list[Path]:
    return [path for path, text in pages.items() if not path.exists() or path.read_text(encoding="utf-8") != text]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", nargs=2, metavar=("MOONRAFT", "MOONCTL"), help="also make the pages of settings and commands")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a page is outdated")
    arguments = parser.parse_args()
    pages = from_sources() | (from_programs(*arguments.programs) if arguments.programs else {})
    for path in outdated(pages):
        if arguments.check:
            sys.exit(f"{path.relative_to(ROOT)} is outdated; run make docs")
        path.write_text(pages[path], encoding="utf-8")


if __name__ == "__main__":
    main()
