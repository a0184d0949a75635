#!/usr/bin/env python3
"""Copies the flags of moonctl's commands into the table from which it reads a command line.

  command_signatures.py MOONCTL
"""
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# As ArgumentParser describes it.
Command = dict[str, Any]
TABLE = Path(__file__).resolve().parents[1] / "Sources/Programs/moonctl/Arguments/CommandSignature+Declared.swift"
START = """\
// swift-format-ignore-file
// `make docs` writes this file from the declarations of the commands.

extension CommandSignature {
    /// The commands by their path, with their flags. `=` marks a flag that takes a value, `*` stands for the flags of the root,
    /// and `--` for a program to run.
    static let declared: [String: (arguments: ClosedRange<Int>, flags: String)] = [
"""


def flags(command: Command) -> Iterator[str]:
    for argument in command.get("arguments", []):
        names = sorted(("--" if name["kind"] == "long" else "-") + name["name"] for name in argument.get("names", []))
        if argument["parsingStrategy"] == "postTerminator":
            yield "--"
        elif names:
            yield "|".join(names) + ("=" if argument["kind"] == "option" else "")


def row(path: tuple[str, ...], command: Command, of_root: set[str]) -> str:
    positionals = [argument for argument in command.get("arguments", [])
                   if argument["kind"] == "positional" and argument["parsingStrategy"] != "postTerminator"]
    least = sum(not argument["isOptional"] for argument in positionals)
    most = "Int.max" if any(argument["isRepeating"] for argument in positionals) else len(positionals)
    own = list(flags(command))
    if path and of_root <= set(own):
        own = ["*"] + [flag for flag in own if flag not in of_root]
    return f'        "{" ".join(path)}": ({least}...{most}, "{" ".join(own)}"),\n'


def leaves(group: Command, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Command]]:
    for command in group["subcommands"]:
        own = (*path, command["commandName"])
        yield from leaves(command, own) if command.get("subcommands") else [(own, command)]


def table(moonctl: str) -> str:
    # Under this name, the program has all its commands.
    root = json.loads(subprocess.check_output(["etcdctl", "--experimental-dump-help"], executable=moonctl))["command"]
    rows = [row(path, command, set(flags(root))) for path, command in [((), root), *leaves(root)] if path != ("help",)]
    return START + "".join(rows) + "    ]\n}\n"


if __name__ == "__main__":
    TABLE.write_text(table(sys.argv[1]))
