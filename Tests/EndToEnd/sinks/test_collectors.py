"""With the printed configurations, Fluent Bit, Tenzir and Rotel get every audit record through a crash, and keep its hash chain."""

import re

import pytest

from harness import ROOT, SERVER_BINARY, Server, eventually, run
from log_collectors import FILES, ROWS, Collector

pytestmark = [pytest.mark.moonraft, pytest.mark.long, pytest.mark.timeout(1500)]

#: Tenzir takes the first three for a subnet, a time and a duration.
VALUES = ["10.1.2.3/24", "2026-01-05", "90s", 'a "quote", a \\ and a\nline break', "größer 🌙", '{"a": 1}', "", "\x01"]


def test_the_files_name_the_pinned_versions():
    pins = re.findall(r"^(\w+)==(.*)", (ROOT / "scripts/receivers-requirements.txt").read_text(), re.M)
    assert all(FILES[name.title()].startswith("# %s %s\n" % (name.title(), version)) for name, version in pins)
    assert {receiver for receiver, _, _ in ROWS} == {"Fluent Bit", "Tenzir", "Rotel"}


@pytest.mark.parametrize("row", ROWS, ids=lambda row: "%s-%s" % (row[0].split()[0], row[1]))
def test_a_collector_gets_every_record_through_a_crash(tmp_path, row):
    def write(numbers):
        for number in numbers:
            client.put(b"/k/%d" % number, VALUES[number % len(VALUES)].encode())

    def wait_for(puts):
        # Each put has two records.
        eventually(lambda: collector.export.read_text().count("value_size") >= 2 * puts, 120, 0.3)

    with Collector(tmp_path, *row) as collector:
        collector.start()
        config = tmp_path / "node.toml"
        config.write_text("\n".join(['[[plugin]]\nname = "audit-log"\n[plugin.config]\nlevel = "full"\nrules = []', *collector.keys]))
        member = Server(tmp_path, config=config, flags=["--plugins.folder", str(ROOT / "plugins")]).start()
        try:
            client = member.client()
            write(range(50))
            wait_for(50)
            collector.kill()
            write(range(50, 100))
            collector.start()
            wait_for(100)
        finally:
            member.stop()
    assert set(re.findall(r"/k/(\d+)", collector.export.read_text())) == set(map(str, range(100)))
    assert not list(member.data.glob("sinks/dead-letters/*/*"))
    run([SERVER_BINARY, "audit", "verify", collector.export])
