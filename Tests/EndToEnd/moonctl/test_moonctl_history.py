"""`moonctl history` says who has changed a key, when, and from what to what."""

import json
import shutil
import time
from datetime import UTC, datetime

import pytest

from accounts import FLAGS, add_user, switch_on
from archives import age_key, await_revision
from authors import ctl, history
from harness import Server, eventually, put_op

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]

RULES = """
declare { writes = { "/copies/" } }
rule.mutate("/copied/", function(change) kv.put("/copies" .. change.key, change.cause) end)
"""


@pytest.fixture(scope="module")
def member(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("history")
    flags = ["--backup.folder", str(directory / "archive"), "--backup.recipients", age_key(directory / "key"),
             "--history.author-roles", "auditor"]
    made = Server(directory, flags=[*FLAGS, *flags]).start()
    with made.client() as client:
        for user in ("ann", "auditor"):
            add_user(client, user, ("READWRITE", b"/", b"0"))
        switch_on(client)
        made.root = client
        yield made
    made.stop()


def listed(member, *arguments, field="revision"):
    return [version[field] for version in history(member, *arguments, user="root")]


def test_a_diff_shows_the_lines_that_each_author_has_changed(member):
    ctl(member, "put", "/diff", "a\nb\nc", user="ann")
    ctl(member, "put", "/diff", "a\nB\nc", user="root")
    ctl(member, "del", "/diff", user="ann")
    lines = ctl(member, "history", "/diff", "--diff", user="root").stdout.splitlines()[1:]
    assert [line.split()[-2] if line[0].isdigit() else line[4:] for line in lines if "@@" not in line] \
        == ["ann", "-a", "-B", "-c", "root", " a", "-b", "+B", " c", "ann", "+a", "+b", "+c"]


@pytest.mark.parametrize("old, new", [("caf\u00e9".encode(), "cafe\u0301".encode()), (b"\xff", b"\\xff"), (b"a\n" * 20_000, b"b\n" * 20_000)],
                         ids=["normal forms", "binary", "many lines"])
def test_a_diff_shows_every_change_at_once(member, old, new):
    member.root.put(b"/odd", old)
    member.root.put(b"/odd", new)
    lines = ctl(member, "history", "/odd", "--diff", "--limit=1", user="root").stdout.splitlines()[2:]
    assert {line[4] for line in lines} == {"-", "+"}


def test_a_diff_keeps_the_lines_between_new_and_moved_ones(member):
    member.root.put(b"/moved", b"old\na\nb\r\nc\nd\ne")
    member.root.put(b"/moved", b"b\r\nnew\nc\na\nd\ne")
    lines = ctl(member, "history", "/moved", "--diff", "--limit=1", user="root").stdout.splitlines()[3:]
    assert [line[4:6] for line in lines] == ["-o", "-a", " b", "+n", " c", "+a", " d", " e"]


def test_each_of_many_changes_has_its_own_values(member):
    for number in range(100):
        member.root.put(b"/many/%d" % (number % 2), b"%d" % number)
    versions = history(member, "/many/", "--prefix", "--diff", "--limit=100", user="root")
    assert [(each.get("previous_value"), each["value"]) for each in reversed(versions)] \
        == [(str(number - 2) if number >= 2 else None, str(number)) for number in range(100)]


def test_only_administrators_and_the_named_roles_see_authors(member):
    ctl(member, "put", "/seen", "1", user="ann")
    assert [history(member, "/seen", user=user)[0]["user"] for user in ("root", "auditor", "ann")] == ["ann", "ann", ""]
    assert b"ann" not in ctl(member, "history", "/seen", "-w", "protobuf", user="ann", text=False).stdout
    assert "author-roles" in ctl(member, "history", "/seen", "--by=ann", user="ann", check=False).stderr
    assert "permission denied" in ctl(member, "history", "", "--prefix", user="auditor", check=False).stderr


def test_filters_and_pages_select_each_change_once(member):
    early = member.root.txn(success=[put_op(b"/f/%d" % number) for number in range(5)]).header.revision
    second = int(time.time()) + 1
    eventually(lambda: time.time() > second + 0.05)
    late = json.loads(ctl(member, "put", "/f/2", "x", "-w", "json", user="ann").stdout)["header"]["revision"]
    member.root.put(b"/g")
    moment = datetime.fromtimestamp(second, UTC).isoformat()
    assert listed(member, "/f/", "--prefix", "--limit=2", field="key") == ["/f/%d" % number for number in (2, 4, 3, 2, 1, 0)]
    assert listed(member, "/f/", "--prefix", "--since", moment) == listed(member, "/f/", "--prefix", "--by=ann") == [late]
    assert listed(member, "/f/2", "--until", moment) == listed(member, "/f/2", "--by=root") == [early]
    assert "No change was found" in ctl(member, "history", "/f/2", "--by=nobody", user="root").stdout
    for mistake in ("--since=yesterday", "--before=1.x", "--identity=key"):
        assert mistake.split("=")[0] in ctl(member, "history", "/f/2", mistake, user="root", check=False).stderr


def test_the_cause_tells_clients_plugins_and_leases_apart(member, tmp_path):
    (tmp_path / "copier.lua").write_text(RULES)
    ctl(member, "plugin", "apply", tmp_path / "copier.lua", user="root")
    revoked, expired = (member.root.call("Lease.LeaseGrant", TTL=seconds).ID for seconds in (60, 2))
    member.root.put(b"/copied/k", lease=revoked)
    member.root.call("Lease.LeaseRevoke", ID=revoked)
    member.root.put(b"/copied/k", lease=expired)
    eventually(lambda: len(listed(member, "/copied/k")) == 4, 20)

    def authors(key):
        return [(each["cause"], each["plugin"], each["user"]) for each in history(member, key, user="root")]
    assert authors("/copied/k") == [("lease", "", ""), ("client", "", "root"), ("lease", "", "root"), ("client", "", "root")]
    assert authors("/copies/copied/k") == [("plugin", "copier", user) for user in ("", "root", "root", "root")]


def test_it_says_where_the_history_ends_and_continues_in_the_archive(member):
    revisions = []
    for number in range(6):
        ctl(member, "put", "/old", str(number), user=["ann", "root"][number % 2])
        revisions.insert(0, member.root.revision())
        if number % 2:
            member.root.compact(member.root.put(b"/beside").header.revision, physical=True)
    assert listed(member, "/old") == revisions[:1]
    assert "compacted at revision" in ctl(member, "history", "/old", user="root").stdout

    await_revision(member.root.revision(), member.directory / "archive")
    archive = ["--from", member.directory / "archive", "--identity", member.directory / "key"]
    versions = history(member, "/old", "--diff", "--limit=4", *archive, user="root")
    assert [(each["revision"], each["user"], each.get("previous_value"), each["value"]) for each in versions] \
        == list(zip(revisions, ["root", "ann"] * 3, ["4", "3", "2", "1", "0", None], "543210"))
    assert listed(member, "/old", "--by=ann", *archive) == revisions[1::2]
    done = ctl(member, "history", "/old", *archive, user="root")
    assert "compacted" not in done.stdout and "Searching the archive" in done.stderr
    assert "--identity" in ctl(member, "history", "/old", *archive[:2], user="root", check=False).stderr


def test_it_names_the_revisions_between_the_end_of_an_archive_and_the_compaction(member, tmp_path):
    first = member.root.put(b"/gap", b"archived").header.revision
    await_revision(first, member.directory / "archive")
    shutil.copytree(member.directory / "archive", tmp_path / "copy")
    for value in (b"lost", b"kept"):
        last = member.root.put(b"/gap", value).header.revision
    member.root.compact(last, physical=True)
    await_revision(last, member.directory / "archive")
    for archive, has_gap in ((tmp_path / "copy", True), (member.directory / "archive", False)):
        arguments = ["history", "/gap", "--from", archive, "--identity", member.directory / "key"]
        done = ctl(member, *arguments, user="root")
        assert (f"lacks the revisions {first + 1} to {last}" in done.stderr) == has_gap
        assert (f"up to revision {last} may be missing" in done.stdout) == has_gap
        assert json.loads(ctl(member, *arguments, "-o", "json", user="root").stdout).get("compacted", False) == has_gap
