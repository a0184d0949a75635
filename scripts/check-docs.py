"""Checks the documents: their links, source files, tests and make targets exist, and they describe every section of the
settings, module, plugin function, error reason and log line.

Prints one line for each fault and exits 1 when there is any.
"""

import re
import subprocess
import sys
from pathlib import Path

import log_messages

ROOT = Path(__file__).resolve().parent.parent
LINK = re.compile(r"(?<!!)\[[^\]]*\]\(([^)\s]+)\)")
HEADING = re.compile(r"^#{1,6}\s+(.*?)\s*#*$", re.M)
FENCE = re.compile(r"^(```|~~~).*?^\1\s*$", re.M | re.S)
SOURCE_PATH = re.compile(
    r"(Sources|Tests|Benchmarks|scripts|deploy|docs|proto)/[\w+./-]+|[\w+][\w+./-]*\.(swift|py|sh|c|proto)|[\w/]*[A-Z]\w+Tests")

faults = []


def fault(path, text):
    faults.append(f"{path.relative_to(ROOT)}: {text}")


def repository_files():
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT, capture_output=True, text=True, check=True)
    return [name for name in listed.stdout.split("\n") if name and (ROOT / name).is_file()]


def anchors(path):
    """The anchors that a reader's renderer makes from headings."""
    text = FENCE.sub("", path.read_text(encoding="utf-8"))
    result = set()
    for heading in HEADING.findall(text):
        plain = re.sub(r"[`*]|\[([^\]]*)\]\([^)]*\)", r"\1", heading).lower()
        result.add(re.sub(r"[^\w\- ]", "", plain).strip().replace(" ", "-"))
    return result


def check_links(path):
    for target in LINK.findall(FENCE.sub("", path.read_text(encoding="utf-8"))):
        if re.match(r"[a-z]+:", target):
            continue
        name, _, anchor = target.partition("#")
        other = (path.parent / name).resolve() if name else path
        if not other.exists():
            fault(path, f"link to {target}, which does not exist")
        elif anchor and other.suffix == ".md" and anchor not in anchors(other):
            fault(path, f"link to {target}, but that page has no such heading")


def check_names(path, files, targets):
    """The source files, test suites and make targets in backticks exist. A path may omit its first directories."""
    for code in re.findall(r"`([^`]+)`", FENCE.sub("", path.read_text(encoding="utf-8"))):
        target = re.match(r"make\s+([a-z-]+)", code)
        if target and target[1] not in targets:
            fault(path, f"names make {target[1]}, which does not exist")
        for word in filter(SOURCE_PATH.fullmatch, code.split()):
            if not re.search(r"/%s(/|\.swift$|$)" % re.escape(word.rstrip("/")), files, re.M):
                fault(path, f"names {word}, which does not exist")


def check_modules():
    """The source map names every target."""
    page = ROOT / "docs/internals/source-map.md"
    described = page.read_text(encoding="utf-8")
    for module in sorted((ROOT / "Sources").glob("*/*/")):
        if not re.search(r"[`/]%s`" % module.name, described):
            fault(page, f"the target {module.name} is not described")


def check_settings():
    page = ROOT / "config/moonraft.toml"
    guide = ROOT / "docs/reference/configuration.md"
    explained = guide.read_text(encoding="utf-8")
    sections = re.findall(r"^\[([a-z-]+)\]$", page.read_text(encoding="utf-8"), re.M)
    for section in sections:
        if f"`[{section}]`" not in explained:
            fault(guide, f"section [{section}] of the settings is not explained")
    known = set(sections) | {"plugin"}
    for section in re.findall(r"`\[+([a-z-]+)\]+`", explained):
        if section not in known:
            fault(guide, f"explains [{section}], which is not a section")


def check_plugin_functions():
    """Every function declared for editors in plugins/types must be described in the plugin API reference."""
    page = ROOT / "docs/plugins/functions.md"
    pages = [page, *page.with_name("reference").glob("*.md")]
    described = "".join(each.read_text(encoding="utf-8") for each in pages)
    for declarations in sorted((ROOT / "plugins/types").glob("*.lua")):
        for name in re.findall(r"^function ([\w.:]+)\(", declarations.read_text(encoding="utf-8"), re.M):
            # Methods are described on a variable (`s:equals`), families as `log.debug/info/…`.
            method = re.split("[.:]", name)[-1]
            forms = [name, name.replace(":", "."), ":%s(" % method, ":%s`" % method]
            family = re.search(r"%s\.[\w/]*\b%s\b" % (re.escape(name.split(".")[0]), method), described)
            if family is None and not any(form in described for form in forms):
                fault(page, f"{name} of {declarations.name} is not described")


def check_error_reasons():
    """Every reason that a client can get must be explained."""
    page = ROOT / "docs/reference/errors.md"
    described = page.read_text(encoding="utf-8")
    for reason in re.findall(r'case \w+ = "(\w+)"', (ROOT / "Sources/Support/Base/ErrorReason.swift").read_text()):
        if f"`{reason}`" not in described:
            fault(page, f"the reason {reason} is not described")


def check_log_lines():
    """Every line that a log event can become is explained in the source, and the page has those explanations."""
    for source, message in log_messages.unexplained():
        fault(source, f'the log message "{message}" needs a comment "// Meaning: …" above it')
    if log_messages.PAGE.read_text(encoding="utf-8") != log_messages.current_page():
        fault(log_messages.PAGE, "the table is outdated; run python3 scripts/log_messages.py")


def check_plugin_events():
    """Every event that plugins can get is described, and no others."""
    page = ROOT / "docs/plugins/reference/sinks.md"
    section = page.read_text(encoding="utf-8").split("\n## Events\n", 1)[1].split("\n#", 1)[0]
    described = set()
    for row in re.findall(r"^\| ((?:`[a-z_]+`(?:, )?)+) \|.*\|$", section.split("| Other event |", 1)[1], re.M):
        described |= set(re.findall(r"`([a-z_]+)`", row))
    made = set()
    for source in (ROOT / "Sources/Lua/PluginHost").rglob("*.swift"):
        made |= set(re.findall(r'(?:^\s+|: )type = "([a-z_]+)"$', source.read_text(encoding="utf-8"), re.M))
    for name in sorted(made - described):
        fault(page, f"the event {name} is not described")
    for name in sorted(described - made):
        fault(page, f"the event {name} does not exist")


names = repository_files()
documents = [name for name in names if name.endswith(".md")]
all_paths = "".join(f"/{name}\n" for name in names)
make_targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.M)
for document in documents:
    check_links(ROOT / document)
    # The changelog also describes earlier releases.
    if document != "CHANGELOG.md":
        check_names(ROOT / document, all_paths, make_targets)
check_modules()
check_plugin_events()
check_error_reasons()
check_log_lines()
check_settings()
check_plugin_functions()
for line in faults:
    print(line)
print(f"documents: {len(documents)} read, {len(faults)} faults")
sys.exit(1 if faults else 0)
