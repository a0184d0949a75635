"""`moonctl undo` makes a prefix what it was, on the production profile (docs/operating/backups.md)."""

import json
import random
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from pathlib import Path

import pytest

from archives import age_key, archived_keys, await_revision
from harness import Server, eventually, moonctl_binary, prefix_end, put_op, run
from plugin_files import Plugins
from production import Production
from shop import ctl

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


@pytest.fixture(scope="module")
def production(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("undo")
    flags = ["--backup.folder", str(directory / "archive"), "--backup.recipients", age_key(directory / "key")]
    with Production(directory, flags) as made:
        yield made.start()


@pytest.fixture(scope="module")
def member(production):
    return production.follower()


@pytest.fixture(scope="module")
def root(member):
    with member.client() as client:
        yield client


def values(client, prefix):
    return {pair.key: pair.value for pair in client.prefix(prefix).kvs}


def undo(member, *arguments):
    return ctl(member, "undo", *map(str, arguments), check=False, timeout=60)


def test_a_prefix_returns_to_a_time_and_watchers_and_the_audit_follow(member, root):
    for key in (b"/a/deleted", b"/a/changed", b"/a/same"):
        root.put(key, b"old")
    before = values(root, b"/a/")
    second = int(time.time()) + 1
    time.sleep(second - time.time() + 0.02)
    root.delete(b"/a/deleted")
    for key in (b"/a/changed", b"/a/created", b"/beside"):
        root.put(key, b"new")
    moment = datetime.fromtimestamp(second, timezone.utc).isoformat()

    asked = undo(member, "/a/", "--to", moment)
    assert asked.stdout.splitlines()[:3] == ["- /a/created", "+ /a/deleted (3 B)", "~ /a/changed (3 B to 3 B)"]
    assert asked.returncode == 1 and "--yes" in asked.stderr and values(root, b"/a/") != before
    with root.watch() as watch:
        watch.open(b"/a/", prefix_end(b"/a/"))
        assert undo(member, "/a/", "--to", moment, "--yes").stdout.endswith("Undid 3 of 3 keys\n")
        assert len(watch.events(3)) == 3
    assert values(root, b"/a/") == before and root.get(b"/beside").value == b"new"
    eventually(lambda: "txn" in ctl(member, "audit", "--prefix=/a/deleted", "--writes").stdout, 20)
    assert "0 to create, 0 to change, 0 to delete" in undo(member, "/a/", "--to", moment).stdout


def test_a_change_since_the_preview_stays_and_an_interrupted_undo_continues(member, root):
    keys = [b"/b/%03d" % number for number in range(200)]
    for first in range(0, 200, 100):
        root.txn(success=[put_op(key, b"old") for key in keys[first:first + 100]])
    good = root.revision()
    root.delete(b"/b/", prefix_end(b"/b/"))
    preview = undo(member, "/b/", "--to", good, "--dry-run")
    assert len(preview.stdout.splitlines()) == 201 and not values(root, b"/b/")
    root.put(keys[0], b"old")
    root.put(keys[70], b"somebody's")

    result = undo(member, "/b/", *re.search(r"--to r.*", preview.stderr)[0].split(), "--yes")
    assert result.returncode == 1 and "not atomic" in result.stderr
    assert result.stdout.splitlines()[-2:] == [
        "! /b/070 stays as it is, because it has changed since the preview", "Undid 199 of 200 keys"]
    assert values(root, b"/b/") == dict.fromkeys(keys, b"old") | {keys[70]: b"somebody's"}


def test_keys_with_a_lease_are_undone_only_on_request(member, root):
    living, gone = root.grant(600).ID, root.grant(600).ID
    root.put(b"/c/living", lease=living)
    good = root.put(b"/c/gone", lease=gone).header.revision
    root.delete(b"/c/living")
    root.revoke(gone)
    root.put(b"/c/held", lease=living)
    assert undo(member, "/c/", "--to", good, "--yes").stdout.splitlines()[:3] == [
        "! /c/gone stays as it is, because its lease is gone", "! /c/held stays as it is, because its lease is alive",
        "! /c/living stays as it is, because its lease is alive"]
    assert list(values(root, b"/c/")) == [b"/c/held"]
    assert "- /c/held, although its lease is alive" in undo(member, "/c/", "--to", good, "--yes", "--live-leases").stdout
    assert {pair.key: pair.lease for pair in root.prefix(b"/c/").kvs} == {b"/c/living": living}
    undo(member, "/c/", "--to", good, "--yes", "--without-leases")
    assert root.get(b"/c/gone").lease == 0


def test_an_undo_to_a_point_before_all_keys_warns(member, root):
    first = root.put(b"/young/a").header.revision
    root.put(b"/young/b")
    assert "deletes all of them" in undo(member, "/young/", "--to", first - 1).stderr
    assert "deletes all of them" not in undo(member, "/young/", "--to", first).stderr


def test_a_policy_rejects_one_key_and_the_others_return(member, root):
    root.put(b"/policy/few/a")
    root.put(b"/policy/few/b")
    good = root.put(b"/policy/free").header.revision
    root.delete(b"/policy/few/b")
    root.delete(b"/policy/free")
    root.put(b"/policy/few/other")
    result = undo(member, "/policy/", "--to", good, "--yes", "--match", "*/b", "--match", "*/free")
    assert result.returncode == 1 and re.search("! /policy/few/b was rejected: .*quota", result.stdout)
    assert sorted(values(root, b"/policy/")) == [b"/policy/few/a", b"/policy/few/other", b"/policy/free"]


def test_objects_of_kubernetes_return_after_their_owners_each_in_a_revision_of_its_own(member, root):
    keys = [b"/registry/namespaces/shop", b"/registry/replicasets/shop/web", b"/registry/pods/shop/web-1"]
    for key in keys:
        good = root.put(key, json.dumps({"kind": "Object"}).encode()).header.revision
    root.delete(b"/registry/", prefix_end(b"/registry/"))
    undo(member, "/registry/", "--to", good, "--yes")
    first, *_ = revisions = [root.get(key).mod_revision for key in keys]
    assert revisions == [first, first + 1, first + 2]


def test_what_is_compacted_comes_from_the_archive_or_from_a_backup(production, member, root, tmp_path):
    archive, key, file = production.directory / "archive", production.directory / "key", tmp_path / "backup.db"
    root.put(b"/beside")
    good = root.put(b"/d/key", b"good").header.revision
    root.put(b"/d/key", b"saved")
    ctl(member, "snapshot", "save", str(file))
    root.compact(root.delete(b"/d/key").header.revision)
    refused = undo(member, "/d/", "--to", good, "--yes")
    assert refused.returncode == 1 and "compacted" in refused.stderr and "--from" in refused.stderr

    await_revision(root.revision(), archive)
    for source, expected in ((["--to", good, "--from", archive, "--identity", key], b"good"),
                             (["--to", "newest", "--from", file], b"saved"), (["--to", good, "--from", file], b"good")):
        result = undo(member, "/d/", "--yes", *source)
        assert result.returncode == 0, result.stderr
        assert values(root, b"/d/") == {b"/d/key": expected}
    # The keys that do not match never reach the memory of moonctl.
    assert archived_keys(good, str(file), "--match=/*/key") == {b"/d/key": b"good"}


def test_newer_keys_that_a_compacted_preview_keeps_are_no_failure(member, root, tmp_path):
    good = root.put(b"/kept/lost", b"good").header.revision
    ctl(member, "snapshot", "save", str(tmp_path / "backup.db"))
    wrong = root.delete(b"/kept/lost").header.revision
    root.compact(root.put(b"/kept/newer", b"stays").header.revision)
    result = undo(member, "/kept/", "--to", good, "--previewed-at", wrong, "--from", tmp_path / "backup.db", "--yes")
    assert result.returncode == 0 and "! /kept/newer stays" in result.stdout
    assert values(root, b"/kept/") == {b"/kept/lost": b"good", b"/kept/newer": b"stays"}


def test_a_key_whose_write_a_plugin_changes_is_not_undone(tmp_path, binary):
    plugins = Plugins(tmp_path)
    plugins.write("stamp", ["admit_mutate"], """return { admit_mutate = function(req)
      for _, op in req:ops() do if op.kind == "put" then op:set_value(op.value .. "!") end end
    end }""")
    single = Server(tmp_path, config=plugins.bind('[[plugin]]\nname = "stamp"')).start()
    try:
        good = single.client().put(b"/key", b"good").header.revision
        single.client().put(b"/key", b"bad")
        result = run([moonctl_binary(), "--endpoints", single.address, "undo", "/", "--to", str(good), "--yes"], check=False)
        assert result.returncode == 1 and "! /key was written, but" in result.stdout and "Undid 0 of 1" in result.stdout
    finally:
        single.stop()


def test_a_key_that_a_client_deletes_after_its_undo_is_no_failure(member, root):
    for number in range(3):
        good = root.put(b"/queue/%d" % number, b"task").header.revision
    for number in range(3):
        root.delete(b"/queue/%d" % number)
    with ThreadPoolExecutor() as pool:
        running = pool.submit(undo, member, "/queue/", "--to", good, "--rate", 1, "--yes")
        eventually(lambda: root.delete(b"/queue/0").deleted, 30)
    result = running.result()
    assert result.returncode == 0 and "Undid 3 of 3" in result.stdout


def test_a_time_before_the_cluster_existed_is_an_error(production, member, root):
    revision = root.put(b"/recent/key", b"v").header.revision
    archive = production.directory / "archive"
    await_revision(revision, archive)
    assert "did not exist yet" in undo(member, "/recent/", "--to", "1h ago", "--yes").stderr
    for source in ([], ["--from", archive, "--identity", production.directory / "key"]):
        assert undo(member, "/recent/", "--to", "1h ago", "--yes", *source).returncode == 1
    assert values(root, b"/recent/") == {b"/recent/key": b"v"}


def test_a_time_before_the_first_write_of_a_running_cluster_is_the_empty_store(tmp_path):
    single = Server(tmp_path).start()
    second = int(time.time()) + 1
    eventually(lambda: time.time() > second)
    with single.client() as client:
        client.put(b"/first", b"v")
        moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))
        run([moonctl_binary(), *single.ctl_flags, "undo", "/", "--to", moment, "--yes"])
        assert values(client, b"/") == {}
    single.stop()


@pytest.mark.parametrize("from_backup", [False, True])
def test_many_keys_return_in_their_order_without_being_in_memory(tmp_path, binary, from_backup):
    """The values have 40 MB, and the order of the keys is not that of their creation."""
    keys = [b"/many/%05d" % number for number in range(10_000)]
    random.Random(1).shuffle(keys)
    single = Server(tmp_path).start()
    program = [moonctl_binary(), *single.ctl_flags]

    def preview(*arguments):
        """The lines, and the most memory in kB. The pipe holds the command up after it has compared all keys."""
        with subprocess.Popen([*program, "undo", *arguments, "--dry-run"], stdout=subprocess.PIPE) as process:
            first = process.stdout.readline()
            peak = re.search(r"VmHWM:\s+(\d+)", Path("/proc/%d/status" % process.pid).read_text())[1]
            return (first + process.stdout.read()).splitlines()[:-1], int(peak)

    with single.client() as client:
        batches = [keys[first:first + 100] for first in range(0, len(keys), 100)]
        for batch in batches:
            client.txn(success=[put_op(key, key * 360) for key in batch])
        past = ["--to", str(client.revision())]
        if from_backup:
            run([*program, "snapshot", "save", tmp_path / "backup.db"])
            past += ["--from", str(tmp_path / "backup.db")]
        client.delete(b"/many/", prefix_end(b"/many/"))

        lines, peak = preview("/many/", *past)
        assert [line.split()[1] for line in lines] == [key for batch in batches for key in sorted(batch)]
        assert peak < preview("/many/", *past, "--match", "/many/0[0-4]*")[1] + 10_000

        failed = run([*program, "undo", "/many/", *past[:2], "--yes"], env={"TMPDIR": "/missing"}, check=False)
        assert failed.returncode == 1 and "cannot create /missing/" in failed.stderr and not values(client, b"/many/")
        assert run([*program, "undo", "/many/", *past, "--yes"], timeout=150).stdout.endswith("Undid 10000 of 10000 keys\n")
        assert all(client.get(key).value == key * 360 for key in keys[::100])
    single.stop()
