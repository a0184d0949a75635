"""Real log stores get every audit record and every change, through a crash of the store (docs/plugins/audit.md).

The tests of change-feed have the single rules of each format.
"""

import contextlib
import json

import pytest

from harness import ROOT, Server, eventually, moonctl_binary, run
from log_stores import ClickHouse, Nginx, OpenSearch

pytestmark = [pytest.mark.moonraft, pytest.mark.long, pytest.mark.timeout(1500)]

VALUES = ["2026-01-05", 'a "quote", a \\ and a\nline break', "größer 🌙", '{"a": 1}', "", "\x01"]


@pytest.fixture(scope="module")
def opensearch():
    with OpenSearch.running() as store:
        yield store


@contextlib.contextmanager
def sending(directory, store, plugins, **config):
    config.update(url=store.url, format=store.format)
    keys = "".join("config.%s = %s\n" % (name, json.dumps(value)) for name, value in config.items())
    (directory / "node.toml").write_text("".join('[[plugin]]\nname = "%s"\n%s' % (name, keys) for name in plugins))
    member = Server(directory, config=directory / "node.toml", flags=["--plugins.folder", str(ROOT / "plugins")]).start()
    try:
        yield member
    finally:
        member.stop()


def dead_letters(member):
    return "".join(path.read_text() for path in member.data.glob("sinks/dead-letters/*/*"))


def check_crash(directory, store, **config):
    written = {}

    def write(count):
        for number in range(len(written), len(written) + count):
            key, value = "/%d" % number, VALUES[number % len(VALUES)]
            client.put(key.encode(), value.encode())
            written[key] = value

    def counts():
        records = store.records()
        return sum(record.get("rpc") == "put" for record in records), sum(bool(record.get("key")) for record in records)

    with sending(directory, store, ["audit-log", "change-feed"], **config) as member, member.client() as client:
        write(100)
        eventually(lambda: counts() == (200, 100), 60, 0.5)
        write(100)
        store.kill()
        write(200)
        store.start()
        eventually(lambda: counts() == (800, 400), 120, 0.5)
        assert {record["key"]: record.get("value", "") for record in store.records() if record.get("key")} == written
        assert not dead_letters(member)


def test_clickhouse_gets_everything_through_a_crash(tmp_path):
    with ClickHouse.running() as store:
        check_crash(tmp_path, store, gzip=True)


def test_a_row_that_does_not_fit_clickhouse_blocks_no_other(tmp_path):
    with ClickHouse.running() as store, sending(tmp_path, store, ["change-feed"]) as member, member.client() as client:
        store.request("POST", "/", data="ALTER TABLE records MODIFY COLUMN value UInt64")
        for key, value in ((b"/a", b"1"), (b"/b", b"text"), (b"/c", b"3")):
            client.put(key, value)
        eventually(lambda: sorted(record["key"] for record in store.records() if record["key"]) == ["/a", "/c"], 60, 0.5)
        eventually(lambda: "Cannot parse input" in dead_letters(member))


def test_nginx_with_a_limit_on_requests_gets_everything_through_a_crash(tmp_path):
    with Nginx.running() as store:
        check_crash(tmp_path, store)


def test_opensearch_gets_everything_once_through_a_crash(tmp_path, opensearch):
    opensearch.create()
    check_crash(tmp_path, opensearch, gzip=True)


def test_opensearch_explains_the_one_change_that_it_rejects(tmp_path, opensearch):
    opensearch.create(value={"type": "long"})
    with sending(tmp_path, opensearch, ["change-feed"]) as member, member.client() as client:
        for key, value in ((b"/a", b"1"), (b"/b", b"text"), (b"/c", b"3")):
            client.put(key, value)
        eventually(lambda: sorted(record.get("key", record["type"]) for record in opensearch.records()) == ["/a", "/c", "gap"], 60, 0.5)
        assert "mapper_parsing_exception" in dead_letters(member)


def test_changes_wait_for_a_closed_index(tmp_path, opensearch):
    opensearch.create()
    opensearch.request("POST", "/records/_close")
    with sending(tmp_path, opensearch, ["change-feed"]) as member, member.client() as client:
        for key in (b"/a", b"/b", b"/c"):
            client.put(key)
        status = [moonctl_binary(), *member.ctl_flags, "sink", "status"]
        eventually(lambda: "index_closed_exception" in run(status, check=False).stdout, 60)
        opensearch.request("POST", "/records/_open")
        eventually(lambda: sorted(record["key"] for record in opensearch.records()) == ["/a", "/b", "/c"], 60, 0.5)
        assert not dead_letters(member)
