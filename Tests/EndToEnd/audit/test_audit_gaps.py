"""A search for audit records says whose records it lacks, for which time, and where they may be."""

import gzip
import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone

import pytest

from authors import has_noted_its_first_record
from cluster import Cluster
from clusters import FLAGS
from harness import ROOT, SERVER_BINARY, Server, eventually, moonctl_binary, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]


def audit_log(directory, keys=""):
    config = directory / "node.toml"
    config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\n[plugin.config]\n%s' % (ROOT / "plugins", keys))
    return config


def ctl(member, *arguments, **options):
    return run([moonctl_binary(), "--endpoints", member.address, *arguments], **options)


def search(member, *filters):
    """The records and the gaps."""
    lines = [json.loads(line) for line in ctl(member, "audit", "-w", "json", *filters, check=False).stdout.splitlines()]
    return [line for line in lines if "id" in line], [line for line in lines if line.get("type") == "gap"]


def recorded_put(member, key):
    ctl(member, "put", key, "1")
    return eventually(lambda: [each for each in search(member, "--prefix", key)[0] if each["stage"] == "completed"])[0]


def now():
    return datetime.now(timezone.utc).isoformat()


def test_the_records_of_a_member_that_was_replaced_under_its_name_are_a_gap(tmp_path, binary):
    config = audit_log(tmp_path, 'url = "http://127.0.0.1:9/"')
    with Cluster(tmp_path, flags=[*FLAGS, "--config", str(config)]) as cluster:
        leader = cluster.start().wait_leader()
        dead = cluster.followers()[0]
        old_id, record = "%x" % dead.id, recorded_put(dead, "/lost")
        assert search(leader, "--prefix=/lost") == ([record], [])

        dead.kill()
        gap, = search(leader, "--prefix=/lost")[1]
        assert gap["member"] == dead.name and "lasting" not in gap and "until" not in gap

        eventually(lambda: ctl(leader, "member", "remove", old_id, check=False).returncode == 0, 20)
        dead.wipe()
        cluster.add(leader, member=dead)
        gap, = eventually(lambda: (gaps := search(leader, "--prefix=/lost")[1]) and len(gaps) == 1 and "until" in gaps[0] and gaps)
        assert gap["member"] == dead.name and gap["lasting"] and gap["since"] < record["time"] < gap["until"]
        assert all(part in gap["message"] for part in (old_id, str(dead.data / "sinks"), "audit-log/webhook"))

        done = ctl(leader, "audit", "--prefix=/lost")
        assert record["id"] in done.stdout and "rebuilt" in done.stdout and "records of %s are missing from " % dead.name in done.stderr
        done = ctl(leader, "audit", "--prefix=/lost", "--rpc=range", check=False)
        assert done.returncode == 1 and "are missing" in done.stderr and "No record matches" not in done.stderr
        # The gap says nothing about other times, or about the requests of other members.
        for outside in ("--since=" + now(), "--until=2020-01-01", "--id=%s/x" % leader.name):
            assert search(leader, outside)[1] == []
        changes = [each["rpc"] for each in search(leader, "--writes")[0] if each["code"] == 0]
        assert "member_remove" in changes and "member_add" in changes


@pytest.fixture
def member(tmp_path, binary, request):
    made = Server(tmp_path, config=audit_log(tmp_path, getattr(request, "param", ""))).start()
    yield made
    made.stop()


@pytest.mark.parametrize("member", ['max_bytes = "4KiB"\nmax_files = 2'], indirect=True, ids=["small"])
def test_files_that_were_rotated_away_are_a_gap(member):
    first = recorded_put(member, "/first")
    with member.client() as client:
        eventually(lambda: client.put(b"/k") and "rebuilt" in search(member, "--prefix=/first")[0][0], 30, 0)
    gap, = search(member, "--prefix=/first")[1]
    assert first["time"] < gap["until"] and "rotated away" in gap["message"]
    # A search that finds something succeeds, and one that ends before the gap does not mention it.
    assert "are missing" in ctl(member, "audit", "--last=1000").stderr
    assert "missing" not in ctl(member, "audit", "--last=1").stderr


@pytest.mark.parametrize("member", ['max_bytes = "4KiB"\nmax_files = 2'], indirect=True, ids=["small"])
def test_a_request_that_is_found_by_its_id_has_no_warning_about_older_files(member):
    first = recorded_put(member, "/first")
    with member.client() as client:
        eventually(lambda: client.put(b"/k") and "rebuilt" in search(member, "--prefix=/first")[0][0], 30, 0)
    record = recorded_put(member, "/new")
    assert search(member, "--id", record["id"]) == ([record], [])
    assert search(member, "--id", first["id"])[1] != []


@pytest.mark.parametrize("member", ['max_bytes = "4KiB"\nmax_files = 1000'], indirect=True, ids=["many"])
def test_a_rotation_during_a_search_is_no_gap(member):
    record = recorded_put(member, "/first")
    with member.client() as client, ThreadPoolExecutor(1) as writer:
        writes = writer.submit(lambda: [client.put(b"/k") for _ in range(1200)])
        while not writes.done():
            assert search(member, "--prefix=/first") == ([record], [])
        writes.result()


@pytest.mark.parametrize("member", ["", "chain = false"], indirect=True)
def test_an_emptied_directory_is_a_gap(member):
    record = recorded_put(member, "/lost")
    eventually(lambda: has_noted_its_first_record(member))
    member.stop()
    shutil.rmtree(member.data / "sinks")
    member.start()
    later = recorded_put(member, "/later")
    gap, = search(member, "--prefix=/lost")[1]
    assert gap["since"] <= record["time"] < gap["until"] <= later["time"]


def test_the_records_from_before_a_restore_are_a_gap(member, tmp_path):
    record = recorded_put(member, "/lost")
    ctl(member, "snapshot", "save", tmp_path / "backup")
    member.stop()
    shutil.rmtree(member.data)
    run([SERVER_BINARY, "snapshot", "restore", tmp_path / "backup", "--data-dir", member.data, "--name", member.name,
         "--initial-cluster=%s=%s" % (member.name, member.peer_url), "--initial-advertise-peer-urls", member.peer_url])
    member.start()
    gap, = eventually(lambda: search(member, "--prefix=/lost")[1])
    assert gap["lasting"] and gap["since"] <= record["time"]


def test_a_compressed_file_is_a_gap_with_the_command_that_reads_it(member):
    record = recorded_put(member, "/compressed")
    member.stop()
    path = member.data / "sinks/audit/audit.jsonl"
    path.with_suffix(".jsonl.1.gz").write_bytes(gzip.compress(path.read_bytes()))
    path.unlink()
    member.start()
    recorded_put(member, "/later")
    gap, = search(member, "--prefix=/compressed")[1]
    assert gap["since"] <= record["time"] < gap["until"] and "moonraft audit query %s" % path in gap["message"]


def test_the_filter_for_writes_shows_a_cleared_alarm_but_no_query_for_alarms(member):
    ctl(member, "alarm", "list")
    member.client().call("Maintenance.Alarm", action="DEACTIVATE", alarm="NOSPACE")
    recorded_put(member, "/last")
    assert [each.get("name") for each in search(member, "--writes")[0]] == ["deactivate nospace", None]
