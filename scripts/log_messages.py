"""Makes docs/generated/log-messages.md from comments in the sources.

A comment that begins with `Meaning:` explains the messages of the statement below it:

    // Meaning: This member has written a backup.
    var event = CustomLogEvent(.info, "backup saved", topic: "backup")

If the statement does not name the level, the comment does: `// Meaning (info, warn): …`. The text is Markdown, and its
links are relative to the page.
"""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
INTRODUCTION = """\
# Log messages

`make docs` generates this page from comments in the sources. [Monitoring](../operating/monitoring.md#the-log) describes the format of the log.
Some messages that explain themselves are left out. The [runbook](runbook.md#a-plugin-fails) covers the failures of hooks, audit records, change feeds and sinks.

"""
COMMENT = re.compile(r"^ *// Meaning(?: \((.*?)\))?: (.*\n(?: *//.*\n)*)", re.M)
STRING = re.compile(r'"([^"\n]*)"')
LEVELS = {"info": "info", "warning": "warn", "error": "error"}


def sources():
    for path in sorted((ROOT / "Sources").rglob("*.swift")):
        yield path, path.read_text(encoding="utf-8")


def statement(text, start):
    """The lines from `start` until all brackets are closed, without the fields that follow the message."""
    code = ""
    for line in text[start:].splitlines(keepends=True):
        code += line
        if len(re.findall(r"[({]", code)) <= len(re.findall(r"[)}]", code)):
            break
    return re.split(r"\[|\b(?:topic|reason):", code)[0]


def messages(code):
    return [re.sub(r"\\\(.*?\)", "…", message) for message in STRING.findall(code)]


def rows():
    """The messages, the levels and the meaning of each explained statement."""
    for _, text in sources():
        for comment in COMMENT.finditer(text):
            code = statement(text, comment.end())
            levels = [LEVELS[name] for name in re.findall(r"\.(info|warning|error)\b", STRING.sub("", code))]
            yield messages(code), comment[1] or ", ".join(levels), re.sub(r"\n *//", "", comment[2]).strip()


def unexplained():
    """The messages of log events that the page lacks."""
    explained = {message for names, levels, _ in rows() if levels for message in names}
    for path, text in sources():
        pattern = r"self\.init\(" if path.name == "LogEventLine.swift" else r"CustomLogEvent\("
        for call in re.finditer(pattern, text):
            for message in messages(statement(text, call.start())):
                if message not in explained:
                    yield path, message


def page() -> str:
    return INTRODUCTION + "".join(
        "- %s (%s): %s\n" % (", ".join(f"`{name}`" for name in names), levels, meaning) for names, levels, meaning in sorted(rows()))
