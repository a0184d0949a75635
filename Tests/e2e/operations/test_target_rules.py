"""The lint of the targets accepts the layers of ARCHITECTURE.md, and names each import that breaks them."""

import runpy
from pathlib import Path

import pytest

pytestmark = pytest.mark.moonraft
LINT = runpy.run_path(str(Path(__file__).resolve().parents[3] / "scripts/check-targets.py"))
Target = LINT["Target"]


def target(layer, *imports):
    return Target(layer, set(imports), "".join("import %s\n" % name for name in imports))


def faults(**targets):
    return LINT["faults"](targets)


@pytest.mark.parametrize("lower, higher", [("Plugins", "Server"), ("Server", "Configuration"), ("Core", "Transport")])
def test_a_layer_imports_only_downwards(lower, higher):
    assert faults(Low=target(lower), High=target(higher, "Low")) == []
    assert faults(Low=target(lower, "High"), High=target(higher)) == ["Low belongs to %s, which may not import High" % lower]


def test_the_core_does_not_import_the_messages_for_operators():
    assert faults(MoonraftAdminWire=target("Common"), API=target("Server", "MoonraftAdminWire")) == []
    assert faults(MoonraftAdminWire=target("Common"), Replica=target("Core", "MoonraftAdminWire"))


def test_a_target_lists_exactly_its_imports():
    assert faults(A=Target("Core", {"B"}, "@preconcurrency import struct C.Value"), B=target("Core"), C=target("Core")) == [
        "A imports C, but Package.swift does not list it", "A does not import B, but Package.swift lists it"]


def test_a_chain_has_at_most_eight_targets():
    eight = {"A": target("Core")} | {name: target("Core", below) for below, name in zip("ABCDEFG", "BCDEFGH")}
    assert faults(**eight) == []
    assert faults(**eight, I=target("Core", "H")) == ["a chain has at most 8 targets, unlike " + " → ".join("ABCDEFGHI")]


def test_all_of_foundation_is_only_a_fallback():
    assert faults(A=Target("Client", set(), "import FoundationEssentials\n#else\n    import Foundation\n")) == []
    assert faults(A=Target("Server", set(), "import Foundation\n"))
