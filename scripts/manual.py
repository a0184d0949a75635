#!/usr/bin/env python3
"""Writes the man pages and shell completions from what the programs print about themselves.

    manual.py FOLDER_OF_THE_PROGRAMS TARGET

TARGET gets man/*.1, man/*.5, bash/NAME and zsh/_NAME.
"""

import os
import re
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path


@dataclass
class Flag:
    name: str
    short: str
    default: str
    help: str
    is_boolean: bool

    @property
    def values(self):
        """The values that the help lists: `set the output format (json, simple)`."""
        listed = re.search(r"\(([a-z]+(?:, [a-z]+)+)\)$", self.help)
        return listed.group(1).split(", ") if listed else []


@dataclass
class Command:
    """A command with its own flags. `usage` starts with the program's name."""
    name: str
    summary: str
    usage: str = ""
    flags: list = field(default_factory=list)
    children: list = field(default_factory=list)

    def walk(self, path=""):
        yield path, self
        for child in self.children:
            yield from child.walk(f"{path} {child.name}".strip())


def printed(*words):
    result = subprocess.run(words, capture_output=True, text=True, env={"PATH": os.environ["PATH"]})
    if result.returncode != 0 or not result.stdout:
        sys.exit(f"{' '.join(map(str, words))} failed: {result.stderr}")
    return result.stdout


# ---- moonctl: its help has the same sections for every command ----

FLAG = re.compile(r"^  (?:-(\w), |    )--([\w-]+)(\[)?=(.*?)\]?  +(\S.*)$")


def help_sections(text):
    return {title: body.strip("\n").split("\n") for title, body in
            re.findall(r"^([A-Z ]+):\n(.*?)(?=\n\n[A-Z ]+:\n|\Z)", text, re.M | re.S)}


def flags(lines):
    found = []
    for line in lines:
        match = FLAG.match(line)
        if match is None:
            sys.exit(f"cannot read the help of a flag: {line}")
        short, name, is_boolean, default, text = match.groups()
        found.append(Flag(name, short or "", default, text, bool(is_boolean)))
    return found


def moonctl_command(program, path, summary):
    sections = help_sections(printed(program, *path, "--help"))
    command = Command(path[-1] if path else "moonctl", summary)
    command.usage = sections["USAGE"][0].strip()
    command.flags = [flag for flag in flags(sections["OPTIONS"]) if flag.name != "help"]
    # The help of a program or group lists the leaves below it.
    rows = [re.split(r"  +", line.strip(), maxsplit=1) for line in sections.get("COMMANDS", [])]
    for name in dict.fromkeys(words.split()[0] for words, _ in rows):
        if name == "help":
            continue
        summaries = [text for words, text in rows if words == name]
        command.children.append(moonctl_command(program, path + [name], summaries[0] if summaries else ""))
    return command


# ---- moonraft: usage lines, then flags in sections ----

def moonraft_command(program):
    """Returns the command, its usage lines with their texts, and the flags by section."""
    usage, _, rest = printed(program, "--help").partition("\n\n")
    rows = []
    for line in usage.removeprefix("usage:").split("\n"):
        if line.strip().startswith("moonraft"):
            form, _, text = line.strip().partition("  ")
            rows.append([form, text.strip()])
        else:
            rows[-1][1] += " " + line.strip()
    root = Command("moonraft", "")
    for form, _ in rows:
        names = re.match(r"moonraft \[?([a-z]+)\]?(?: ([a-z|]+)(?= |$))?", form)
        verb = next((child for child in root.children if child.name == names.group(1)), None)
        if verb is None:
            verb = Command(names.group(1), "")
            root.children.append(verb)
        for name in (names.group(2) or "").split("|"):
            if name:
                verb.children.append(Command(name, ""))
    sections = {"": []}
    title = ""
    for line in rest.split("\n"):
        flag = re.match(r"  --([\w.-]+)(?:  \((.*)\)| ([A-Z]+))?$", line)
        if flag:
            name, default, _ = flag.groups()
            is_boolean = default in ("true", "false") or flag.group(3) is None and default is None
            sections[title].append(Flag(name, "", default or "", "", is_boolean))
        elif line.startswith("      "):
            sections[title][-1].help += " " + line.strip()
        elif line:
            title = line
            sections[title] = []
    root.flags = [flag for section in sections.values() for flag in section]
    return root, rows, sections


# ---- man pages ----

def roff(text):
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return "\n".join("\\&" + line if line[:1] in (".", "'") else line for line in text.split("\n"))


def entry(label, text):
    return [".TP", f"\\fB{roff(label)}\\fR", roff(text.strip())]


def page(name, section, summary, version, body):
    lines = [f'.TH {name.upper()} {section} "" "Moonraft {version}" ""', ".SH NAME",
             f"{roff(name)} \\- {roff(summary)}"]
    return "\n".join(lines + body) + "\n"


def flag_entries(known):
    lines = []
    for flag in known:
        label = (f"-{flag.short}, " if flag.short else "") + f"--{flag.name}"
        value = "" if flag.default in ("", '""', "[]") else f" ({flag.default})"
        lines += entry(label + value, flag.help)
    return lines


def moonctl_page(root, shared, version):
    body = [".SH SYNOPSIS", ".B moonctl", r"\fICOMMAND\fR [\fIflags\fR]", ".SH DESCRIPTION",
            roff("Commands, flags, output and exit codes are those of etcdctl."), ".SH COMMANDS"]
    for _, command in root.walk():
        if not command.children:
            body += [f'.SS "{roff(command.usage.removesuffix(" [flags]"))}"', roff(command.summary)]
            body += flag_entries(command.flags)
    body += [".SH GLOBAL OPTIONS"] + flag_entries(shared)
    body += [".SH ENVIRONMENT", roff("Each global option can also be given as a variable: MOONCTL_ENDPOINTS for "
                                     "--endpoints. etcdctl's ETCDCTL_ variables work too. Flags come first.")]
    body += [".SH SEE ALSO", r"\fBmoonraft\fR(1)"]
    return page("moonctl", 1, "command line client for Moonraft and etcd", version, body)


def moonraft_page(rows, sections, version):
    body = [".SH SYNOPSIS"]
    for form, text in rows:
        body += [".TP", f"\\fB{roff(form)}\\fR", roff(text)]
    body += [".SH OPTIONS"]
    for title, known in sections.items():
        if title:
            body += [f'.SS "{roff(title)}"']
        body += flag_entries(known)
    body += [".SH FILES"] + entry("/etc/moonraft/moonraft.toml", "Settings of the service, see moonraft.toml(5).")
    body += [".SH SEE ALSO", r"\fBmoonraft.toml\fR(5), \fBmoonctl\fR(1)"]
    return page("moonraft", 1, "distributed key-value store with etcd's API", version, body)


def settings_page(reference, version):
    """Turns the commented reference of the settings into a page: a comment describes the line that follows it."""
    body, comment = [".SH DESCRIPTION"], []
    for line in reference.split("\n"):
        if line.startswith("#"):
            comment.append(line[1:].removeprefix(" "))
        elif line.startswith("["):
            body += [f'.SH "{roff(line)}"', roff(" ".join(comment))]
            comment = []
        elif " = " in line:
            # The first line has the type and bounds.
            body += [".TP", f"\\fB{roff(line)}\\fR", roff(comment[0]), ".br", roff("\n".join(comment[1:]))]
            comment = []
        elif comment:
            is_example = any(text.startswith("[[") for text in comment)
            body += [".PP"] + ([".nf"] if is_example else []) + [roff("\n".join(comment))]
            body += [".fi"] if is_example else []
            comment = []
    body += [".SH SEE ALSO", r"\fBmoonraft\fR(1)"]
    return page("moonraft.toml", 5, "settings of a Moonraft server", version, body)


# ---- completions: one table of words for each command, in both shells ----

def candidates(root, shared):
    """Yields the path of each command with the words that may follow it and their descriptions."""
    for path, command in root.walk():
        words = [(child.name, child.summary) for child in command.children]
        yield path, words + [(f"--{flag.name}", flag.help) for flag in command.flags + shared]


def quoted(text):
    return "'" + text.replace("'", "'\\''") + "'"


def value_cases(known):
    for flag in known:
        if flag.values:
            names = f"--{flag.name}" + (f"|-{flag.short}" if flag.short else "")
            yield names, " ".join(flag.values)


def bash(root, shared):
    name = root.name
    lines = [f"# Completion of {name} for bash.", f"_{name}_words() {{", '    case "$1" in']
    for path, words in candidates(root, shared):
        lines.append(f"        {quoted(path)}) echo {quoted(' '.join(word for word, _ in words))} ;;")
    lines += ["    esac", "}", f"_{name}() {{", '    local path="" word', '    COMPREPLY=()', '    case "$3" in']
    for names, values in value_cases(root.flags + shared):
        lines.append(f'        {names}) COMPREPLY=($(compgen -W {quoted(values)} -- "$2")); return ;;')
    lines += [
        "    esac",
        '    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do',
        f'        case "$word" in -*) continue ;; esac',
        f'        case " $(_{name}_words "$path") " in *" $word "*) path="${{path:+$path }}$word" ;; esac',
        "    done",
        "    # Flags only after a dash.",
        "    case \"$2\" in -*) word='' ;; *) word='-*' ;; esac",
        f'    COMPREPLY=($(compgen -X "$word" -W "$(_{name}_words "$path")" -- "$2"))',
        "}",
        "# Files where no word fits.",
        f"complete -o default -F _{name} {name}",
    ]
    return "\n".join(lines) + "\n"


def zsh(root, shared):
    name = root.name
    lines = [f"#compdef {name}", f"_{name}_words() {{", '    case "$1" in']
    for path, words in candidates(root, shared):
        described = " ".join(quoted(word + ":" + text.strip().replace(":", "\\:")) for word, text in words)
        lines.append(f"        {quoted(path)}) candidates=({described}) ;;")
    lines += ["    esac", "}", f"_{name}() {{", "    local path_so_far='' word", "    local -a candidates",
              '    case "${words[CURRENT-1]}" in']
    for names, values in value_cases(root.flags + shared):
        lines.append(f"        {names}) compadd -- {values}; return ;;")
    lines += [
        "    esac",
        "    for word in ${words[2,CURRENT-1]}; do",
        "        [[ $word == -* ]] && continue",
        f'        _{name}_words "$path_so_far"',
        '        (( ${candidates[(I)$word:*]} )) && path_so_far="${path_so_far:+$path_so_far }$word"',
        "    done",
        f'    _{name}_words "$path_so_far"',
        "    # Flags only after a dash, and files where no word fits.",
        "    [[ ${words[CURRENT]} == -* ]] || candidates=(${candidates:#-*})",
        f"    _describe '{name}' candidates || _files",
        "}",
        f'_{name} "$@"',
    ]
    return "\n".join(lines) + "\n"


def main():
    programs, target = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
    moonraft, moonctl = programs / "moonraft", programs / "moonctl"
    version = printed(moonraft, "version").split(",")[0].split()[1]

    client = moonctl_command(moonctl, [], "")
    shared = flags(help_sections(printed(moonctl, "--help"))["GLOBAL OPTIONS"])
    server, rows, sections = moonraft_command(moonraft)
    files = {
        "man/moonctl.1": moonctl_page(client, shared, version),
        "man/moonraft.1": moonraft_page(rows, sections, version),
        "man/moonraft.toml.5": settings_page(printed(moonraft, "config"), version),
        "bash/moonctl": bash(client, shared), "bash/moonraft": bash(server, []),
        "zsh/_moonctl": zsh(client, shared), "zsh/_moonraft": zsh(server, []),
    }
    for name, text in files.items():
        path = target / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")


main()
