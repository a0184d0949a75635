"""Checks that the links, source files, tests and make targets in the documents exist, and so do the pages and headings that
error messages and alerts name.

Prints one line for each fault and exits 1 when there is any.
"""

import re
import subprocess
import sys
from pathlib import Path

import log_messages
import reference_pages

ROOT = Path(__file__).resolve().parent.parent
LINK = re.compile(r"(?<!!)\[[^\]]*\]\(([^)\s]+)\)")
HEADING = re.compile(r"^#{1,6}\s+(.*?)\s*#*$", re.M)
FENCE = re.compile(r"^(```|~~~).*?^\1\s*$", re.M | re.S)
SOURCE_PATH = re.compile(
    r"(Sources|Tests|Benchmarks|scripts|deploy|docs|proto)/[\w+./-]+|[\w+][\w+./-]*\.(swift|py|sh|c|proto)|[\w/]*[A-Z]\w+Tests")
CITATION = re.compile(r'(?:"([^"\n]+)" in )?(?<![\w/])(docs/[\w/-]+\.md|UPGRADING\.md)(?:#([\w-]+))?')

faults = []


def fault(path, text):
    faults.append(f"{path.relative_to(ROOT)}: {text}")


def repository_files():
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT, capture_output=True, text=True, check=True)
    return [name for name in listed.stdout.split("\n") if name and (ROOT / name).is_file()]


def anchor_of(heading):
    """The anchor that a reader's renderer makes from a heading."""
    plain = re.sub(r"[`*]|\[([^\]]*)\]\([^)]*\)", r"\1", heading).lower()
    return re.sub(r"[^\w\- ]", "", plain).strip().replace(" ", "-")


def anchors(path):
    return set(map(anchor_of, HEADING.findall(FENCE.sub("", path.read_text(encoding="utf-8")))))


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


def check_citations(path):
    """The pages that a program or an alert names exist, with their headings."""
    text = re.sub(r"^\s*(//|#|--).*", "", path.read_text(encoding="utf-8", errors="replace"), flags=re.M)
    # A message can span lines, and can take the name of its page from a constant.
    text = re.sub(r'\\\n\s*|"\s*\+ "', "", text).replace('\\"', '"')
    for name, page in page_constants.items():
        text = re.sub(r"\\\(\w+\.%s\)" % name, page, text)
    for heading, name, anchor in CITATION.findall(text):
        if not (ROOT / name).exists():
            fault(path, f"names {name}, which does not exist")
        elif (anchor or heading) and (anchor or anchor_of(heading)) not in anchors(ROOT / name):
            fault(path, f'names "{anchor or heading}" in {name}, but that page has no such heading')


def check_log_lines():
    """Every line that a log event can become is explained in the source."""
    for source, message in log_messages.unexplained():
        fault(source, f'the log message "{message}" needs a comment "// Meaning: …" above it')


def check_generated_pages():
    """Tests compare the pages that need a build."""
    for page in reference_pages.outdated(reference_pages.from_sources()):
        fault(page, "is outdated; run scripts/reference_pages.py")


names = repository_files()
documents = [name for name in names if name.endswith(".md")]
all_paths = "".join(f"/{name}\n" for name in names)
make_targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.M)
for document in documents:
    check_links(ROOT / document)
    # The changelog also describes earlier releases.
    if document != "CHANGELOG.md":
        check_names(ROOT / document, all_paths, make_targets)
programs = [ROOT / name for name in names if name.startswith(("Sources/", "deploy/")) and not name.endswith(".md")]
page_constants = {
    name: page for path in programs if path.suffix == ".swift"
    for name, page in re.findall(r'let (\w+) = "(docs/\S+\.md)"', path.read_text(encoding="utf-8"))}
for program in programs:
    check_citations(program)
check_log_lines()
check_generated_pages()
for line in faults:
    print(line)
print(f"documents: {len(documents)} read, {len(faults)} faults")
sys.exit(1 if faults else 0)
