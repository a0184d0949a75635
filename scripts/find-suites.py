#!/usr/bin/env python3
"""Prints the directories of the Swift tests that match a regular expression, for MOONRAFT_SUITES in Package.swift.

The runner compares its filter with names such as Core_MVCCTests.LeaseTests/aLeaseExpires(). This script reads them from the
source text, because nothing is built yet.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# A type at the top of a file, or a test. Only a test that is indented belongs to the type before it.
DECLARATION = re.compile(
    r"^(?:@Suite\b.*?)?(?:final )?(?:struct|class|enum|extension) (?P<type>\w+)"
    r"|^(?P<indentation> *)@Test\b(?s:.*?)\bfunc (?P<test>\w+)", re.MULTILINE)


def targets() -> dict[str, Path]:
    unit = ROOT / "Tests/Unit"
    suites = {"_".join(path.relative_to(unit).parts) + "Tests": path for path in [*unit.glob("*/*/"), *unit.glob("Modules/*/Commands/")]}
    return suites | {"SimulatorTests": ROOT / "Tests/Simulator/SimulationTests"}


def files(suite: Path) -> Iterator[Path]:
    """The tests of a module's commands are a suite of their own."""
    return (file for file in suite.rglob("*.swift") if not file.is_relative_to(suite / "Commands"))


def test_names(target: str, source: str) -> Iterator[str]:
    suite = ""
    for match in DECLARATION.finditer(source):
        if match["type"]:
            suite = match["type"] + "/"
        else:
            yield f"{target}.{suite if match['indentation'] else ''}{match['test']}()"


def directories(pattern: str) -> list[str]:
    return sorted(
        str(directory.relative_to(ROOT)) for target, directory in targets().items()
        if any(re.search(pattern, name) for file in files(directory) for name in test_names(target, file.read_text())))


if __name__ == "__main__":
    try:
        found = directories(sys.argv[1])
    except re.error as error:
        sys.exit(f'"{sys.argv[1]}" is not a regular expression: {error}')
    if not found:
        sys.exit(f'no target, suite or test matches "{sys.argv[1]}"')
    print(*found)
