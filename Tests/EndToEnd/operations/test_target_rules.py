"""The lint of the targets accepts the layers of ARCHITECTURE.md, and names each import that breaks them."""

import runpy
from pathlib import Path

import pytest

pytestmark = pytest.mark.moonraft
LINT = runpy.run_path(str(Path(__file__).resolve().parents[3] / "scripts/check-targets.py"))
Target = LINT["Target"]
IMPORTS_CONSOLE = " imports the module Console; only its own tests and the list in Modules.swift may"


def target(layer, *imports):
    return Target(layer, set(imports), "".join("import %s\n" % name for name in imports))


def faults(**targets):
    return LINT["faults"](targets)


@pytest.mark.parametrize("lower, higher", [("Core", "Lua"), ("Lua", "EtcdAPI"), ("EtcdAPI", "Server")])
def test_a_layer_imports_only_downwards(lower, higher):
    assert faults(Low=target(lower), High=target(higher, "Low")) == []
    assert faults(Low=target(lower, "High"), High=target(higher)) == ["Low belongs to %s, which may not import High" % lower]


def test_the_core_does_not_import_the_messages_for_operators():
    assert faults(MoonraftAdminWire=target("Support"), API=target("Server", "MoonraftAdminWire")) == []
    assert faults(MoonraftAdminWire=target("Support"), Replica=target("Core", "MoonraftAdminWire"))


def test_the_deterministic_targets_have_no_threads():
    assert faults(MoonraftThreads=target("Support"), MoonraftNode=target("Core", "MoonraftThreads")) == []
    assert faults(MoonraftThreads=target("Support"), MoonraftReplica=target("Core", "MoonraftThreads"))


@pytest.mark.parametrize("layer", ["Core", "Server", "Modules", "Programs"])
def test_only_the_list_of_the_server_imports_a_module(layer):
    console = target("Modules")._replace(module="Console")
    other = target(layer, "Console")._replace(module="Other" if layer == "Modules" else None)
    assert faults(Console=console, MoonraftServer=target("Programs", "Console")) == []
    assert faults(Console=console, Other=other) == ["Other" + IMPORTS_CONSOLE]


@pytest.mark.parametrize("tested_module", [None, "Other"])
def test_only_its_own_tests_import_a_module(tested_module):
    console = target("Modules")._replace(module="Console")
    tests = target(None, "Console")
    assert faults(Console=console, Tests=tests._replace(tested_module="Console")) == []
    assert faults(Console=console, Tests=tests._replace(tested_module=tested_module)) == ["Tests" + IMPORTS_CONSOLE]
    assert faults(Console=console, MoonraftServer=target("Programs", "Console"), Tests=target(None, "MoonraftServer")) == []


@pytest.mark.parametrize("hidden", ["MoonraftNode", "MoonraftReplica"])
def test_a_module_does_not_import_the_node(hidden):
    module = target("Modules", hidden)._replace(module="Console")
    assert faults(**{hidden: target("Core")}, Kit=target("Server", hidden)) == []
    assert faults(**{hidden: target("Core")}, Console=module) == [
        "Console imports %s; a module uses the abilities of ModuleKit instead" % hidden]


def test_neither_program_links_the_code_of_the_other():
    doctor = target("Modules")._replace(module="Doctor")
    commands = doctor._replace(part="Commands")
    foreign = " links %s, which belongs to the other program"
    assert faults(Doctor=doctor, Top=commands, MoonraftServer=target("Programs", "Doctor"), moonctl=target("Programs", "Top")) == []
    assert faults(Doctor=doctor, moonctl=target("Programs", "Doctor")) == ["moonctl" + foreign % "Doctor"]
    assert faults(Top=commands, MoonraftServer=target("Programs", "Top")) == ["MoonraftServer" + foreign % "Top"]
    assert faults(MoonraftNode=target("Core"), Kit=target("Commands", "MoonraftNode"), moonctl=target("Programs", "Kit")) == [
        "moonctl" + foreign % "MoonraftNode"]
    assert faults(Moonraft=target("Client"), MoonraftServer=target("Programs", "Moonraft")) == ["MoonraftServer" + foreign % "Moonraft"]


def test_a_target_lists_exactly_its_imports():
    assert faults(A=Target("Core", {"B"}, "@preconcurrency import struct C.Value"), B=target("Core"), C=target("Core")) == [
        "A imports C, but Package.swift does not list it", "A does not import B, but Package.swift lists it"]


def test_a_chain_has_at_most_eleven_targets():
    eleven = {"A": target("Core")} | {name: target("Core", below) for below, name in zip("ABCDEFGHIJ", "BCDEFGHIJK")}
    assert faults(**eleven) == []
    assert faults(**eleven, L=target("Core", "K")) == ["a chain has at most 11 targets, unlike " + " → ".join("ABCDEFGHIJKL")]


def test_all_of_foundation_is_only_a_fallback():
    assert faults(A=Target("Client", set(), "import FoundationEssentials\n#else\n    import Foundation\n")) == []
    assert faults(A=Target("Server", set(), "import Foundation\n"))
