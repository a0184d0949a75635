#!/usr/bin/env python3
"""Reports declarations in Sources that nothing uses.

It compares names, and needs no build. A declaration is unused if its name occurs only in declarations wherever it is visible:
in its file or in the package. So it misses one that shares its name with something that is used there.
A use in a test counts, because some properties exist only to be observed.
"""
import collections
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
COMMENT = re.compile(r"^ *//.*$", re.M)
DECLARATION = re.compile(r"^ *(?:@\w+(?:\([^)]*\))? +)*((?:[a-z]+(?:\(\w+\))? +)*?)"
                         r"(?:func|var|let|struct|class|enum|protocol|typealias) +([A-Za-z_]\w*)", re.M)
# Requirements of protocols that a library or the language calls.
CALLED_FROM_OUTSIDE = re.compile(
    r"channel[A-Z]\w*|handler(Added|Removed)|errorCaught|userInboundEventTriggered|(In|Out)bound(In|Out)|initiateA+Query|cancelQueries"
    r"|visit[A-Z]\w*|callAsFunction|defaultValueDescription|_errorPrefix|description|debugDescription|errorDescription|CodingKeys"
    r"|configuration|validate|run|hash|encode|next|makeIterator|makeAsyncIterator|startIndex|endIndex|_")


def read(path):
    return COMMENT.sub("", path.read_text())


def names(text):
    return collections.Counter(re.findall(r"[A-Za-z_]\w*", text))


def main():
    texts = {path: read(path) for path in ROOT.glob("Sources/**/*.swift")}
    in_tests = set()
    for path in [*ROOT.glob("Tests/*/**/*.swift"), *ROOT.glob("Benchmarks/**/*.swift")]:
        in_tests.update(names(read(path)))
    # For each scope, how often a name occurs other than in a declaration.
    uses = collections.defaultdict(collections.Counter)
    for path, text in texts.items():
        found = names(text) - collections.Counter(match[2] for match in DECLARATION.finditer(text))
        for scope in (path, "package"):
            uses[scope].update(found)
    problems = []
    for path, text in sorted(texts.items()):
        if path.name.endswith(".pb.swift"):
            continue
        for match in DECLARATION.finditer(text):
            modifiers, name = match[1].split(), match[2]
            if {"public", "override"} & set(modifiers) or "@main" in text or CALLED_FROM_OUTSIDE.fullmatch(name):
                continue
            if {"private", "fileprivate"} & set(modifiers):
                is_used = uses[path][name]
            else:
                is_used = uses["package"][name] or name in in_tests
            if not is_used:
                line = text.count("\n", 0, match.end()) + 1
                problems.append("%s:%d: nothing uses %s" % (path.relative_to(ROOT), line, name))
    print(*problems, sep="\n", end="\n" if problems else "")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
