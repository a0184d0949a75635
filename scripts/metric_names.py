#!/usr/bin/env python3
"""Writes the names of the server's metrics that a plugin could also declare, so that the server can refuse them."""
import pathlib
import re
import textwrap

ROOT = pathlib.Path(__file__).resolve().parent.parent
TABLE = ROOT / "Sources/Programs/moonraft/MetricNames.swift"
# No plugin can declare a name that begins with plugin_.
DECLARATION = re.compile(r'\b(counter|gauge|histogram)\(\s*"(moonraft_(?!plugin_)\w+)"')
START = """// swift-format-ignore-file
// `make docs` writes this file from the declarations of the metrics.

/// The names that plugins cannot have for their metrics. Many are on the page only while their feature is in use.
let metricNames: Set<String> = [
"""


def table() -> str:
    names: set[str] = set()
    for path in (ROOT / "Sources").rglob("*.swift"):
        for kind, name in DECLARATION.findall(path.read_text()):
            names.update(name + end for end in (["", "_bucket", "_sum", "_count"] if kind == "histogram" else [""]))
    listed = " ".join(f'"{name}",' for name in sorted(names))
    return START + textwrap.fill(listed, 120, initial_indent="    ", subsequent_indent="    ") + "\n]\n"


if __name__ == "__main__":
    TABLE.write_text(table())
