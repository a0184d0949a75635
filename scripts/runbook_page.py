"""Makes the runbook from the checks of `moonctl doctor`, which it reads from their declarations in the sources.

Each `Topic` becomes a section with the names, alerts, advice and commands of its checks. A comment that begins with
`Runbook:` directly above the topic adds Markdown to that section. Its links are relative to the page.
"""

import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
AREAS = ["members", "storage", "limits", "security", "plugins", "clients"]
TOPIC = re.compile(
    r'(?:^ *// Runbook:(?P<text>.*\n(?: *//.*\n)*))?^.*\bTopic\(\s*\.(?P<area>\w+),\s*title: "(?P<title>[^"]+)"', re.MULTILINE)
LITERAL = r'"""(?s:.*?)"""|#".*"#|"(?:[^"\\\n]|\\.)*"'
#: The name, the advice and the command of a check. Each is a literal or the name of a constant.
CHECK = re.compile(
    rf'\bCheck\(\s*name: ({LITERAL}|[\w.]+),\s*severity: \.\w+,\s*advice:\s*({LITERAL}|[\w.]+)(?:,\s*command:\s*({LITERAL}|[\w.]+))?')
INTRODUCTION = """\
# Runbook

`make docs` generates this page from the checks of `moonctl doctor`. Each section names its checks with their alerts, and says what to do.
[Monitoring](../operating/monitoring.md) shows how to run doctor and how to install the alerts.
"""


def value(expression: str, source: str) -> str:
    """The text of a string literal, or of a constant that `source` declares. It is empty for what the program computes."""
    if expression and not expression.startswith(('"', "#")):
        constant = re.search(rf"let {expression.split('.')[-1]} =\s*({LITERAL})", source)
        expression = constant[1] if constant else ""
    return " ".join(re.sub(r"\\\n *", "", expression.strip('#').strip('"')).replace('\\"', '"').split())


def with_extents(matches: Iterator[re.Match[str]], text: str) -> Iterator[tuple[re.Match[str], str]]:
    """Each match, with the text from its end to the next one."""
    found = list(matches)
    for match, following in zip(found, [*found[1:], None]):
        yield match, text[match.end():following.start() if following else None]


def section(topic: re.Match[str], body: str, source: str) -> str:
    if len(CHECK.findall(body)) != len(re.findall(r"\bCheck\(", body)):
        raise SystemExit(f'scripts/runbook_page.py cannot read a check of the topic "{topic["title"]}"')
    lines = []
    for check, rest in with_extents(CHECK.finditer(body), body):
        alerts = ", ".join(re.findall(r'\bAlert\(\s*"(\w+)"', rest))
        name, advice, command = (value(argument or "", source) for argument in check.groups())
        line = f"- `{name}`" + (f" ({alerts})" if alerts else "") + (f": {advice}" if advice else "")
        lines.append(line + (f" Command: `{command}`" if command else ""))
    parts = [f"## {topic['title']}", "\n".join(lines)]
    if signs := re.match(rf",\s*signs: \[((?:\s*(?:{LITERAL}),?)*)", body):
        parts.append("Other signs: %s." % ", ".join(value(sign, source) for sign in re.findall(LITERAL, signs[1])))
    if topic["text"]:
        parts.append(re.sub(r"^ *// ?", "", topic["text"], flags=re.MULTILINE).strip())
    return "\n\n".join(parts)


def page() -> str:
    files = [path.read_text(encoding="utf-8") for path in sorted((ROOT / "Sources").rglob("*.swift"))]
    source = "".join(files)
    sections = [
        (AREAS.index(topic["area"]), section(topic, body, source))
        for text in files if "Topic(" in text for topic, body in with_extents(TOPIC.finditer(text), text)]
    return INTRODUCTION + "".join(f"\n{text}\n" for _, text in sorted(sections))
