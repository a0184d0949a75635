"""The data directory is private, held by one process, and believed only when its bytes are whole.

Method: start, kill, damage files on disk, start again; what must be rejected ends with a status other than zero and a
message that says what and where.
"""

import os
import shutil
import stat
import subprocess
import time

import pytest

from harness import NOT_APPLICABLE, Server, compare, eventually, put_op, run, run_to_end

pytestmark = pytest.mark.moonraft


def filled(directory, writes, flags=()):
    """A member with some writes in it, killed; what it acknowledged."""
    member = Server(directory, flags=flags).start()
    with member.client() as client:
        known = {b"d/%d" % n: client.put(b"d/%d" % n, b"value %d" % n).header.revision for n in range(writes)}
    member.kill()
    return member, known


def check(member, known):
    with member.client() as client:
        pairs = {kv.key: kv.mod_revision for kv in client.prefix(b"d/").kvs}
    assert pairs == known


def segments(member):
    return sorted((member.data / "member" / "wal").glob("*.wal"))


def used(path):
    """Bytes of a preallocated file up to the last that is not zero."""
    content = path.read_bytes()
    return len(content.rstrip(b"\x00"))


def test_a_newer_lmdb_is_not_taken_for_damage(tmp_path, binary):
    source, library = tmp_path / "version.c", tmp_path / "version.so"
    source.write_text('char *mdb_version(int *major, int *minor, int *patch) { *major = 1; *minor = *patch = 0; return ""; }')
    run(["cc", "-shared", "-fPIC", "-o", library, source])
    member, known = filled(tmp_path, 3)
    ended = subprocess.run(member.command(), env={**os.environ, "LD_PRELOAD": str(library)}, capture_output=True, text=True, timeout=60)
    assert ended.returncode != 0 and "has LMDB 1.0.0" in ended.stderr and "damaged" not in ended.stderr
    member.start()
    try:
        check(member, known)
    finally:
        member.stop()


# -- Access


def test_directory_is_made_private(tmp_path, binary):
    member = Server(tmp_path).start()
    try:
        for path in (member.data, member.data / "member"):
            assert stat.S_IMODE(path.stat().st_mode) == 0o700
        for path in member.data.rglob("*"):
            assert stat.S_IMODE(path.stat().st_mode) & 0o077 == 0, path
    finally:
        member.stop()


@pytest.mark.parametrize("mode", [0o2777, *(pytest.param(mode, marks=pytest.mark.long) for mode in (0o777, 0o1777))])
def test_a_volume_that_others_can_write_to_gets_a_warning_and_closed_directories(tmp_path, binary, mode):
    member = Server(tmp_path)
    member.data.mkdir()
    member.data.chmod(mode)
    member.start().stop()
    assert "other users have access to the data directory" in member.log_text()
    assert {path.stat().st_mode & 0o077 for path in member.data.iterdir()} == {0}


@pytest.mark.skipif(os.geteuid() != 0, reason=NOT_APPLICABLE + "only root can give a directory away")
@pytest.mark.parametrize("name", ["member", "sinks"])
def test_a_directory_that_another_user_has_put_into_an_open_volume_is_rejected(tmp_path, binary, name):
    member = Server(tmp_path)
    (member.data / name).mkdir(parents=True)
    member.data.chmod(0o777)
    os.chown(member.data / name, 4711, 4711)
    status, output = run_to_end(member)
    assert status == 1 and '%s" belongs to user 4711' % name in output, output


def test_a_stopping_member_leaves_an_emptied_directory_empty(tmp_path, binary):
    member = Server(tmp_path).start()
    with member.client() as client:
        client.put(b"before")
        for path in list(member.data.iterdir()):
            shutil.rmtree(path)
        client.put(b"after")
    member.stop()
    assert list(member.data.iterdir()) == []


def test_second_process_on_the_same_directory_is_rejected(tmp_path, binary):
    first = Server(tmp_path).start()
    try:
        second = Server(tmp_path / "other")
        second.directory.mkdir()
        second.data = first.data
        started = time.monotonic()
        status, output = run_to_end(second)
        assert status not in (0, None) and time.monotonic() - started < 10, output
        assert str(first.data) in output and "lock" in output, output
        with first.client() as client:
            assert client.put(b"still", b"here")
    finally:
        first.stop()


def test_port_in_use_is_rejected_with_its_address(tmp_path, binary):
    first = Server(tmp_path / "a")
    first.directory.mkdir()
    first.start()
    try:
        second = Server(tmp_path / "b")
        second.directory.mkdir()
        second.client_port, second.url = first.client_port, first.url
        status, output = run_to_end(second)
        assert status not in (0, None) and str(first.client_port) in output, output
    finally:
        first.stop()


# -- Damage in the log


def test_damage_in_the_middle_of_the_log_is_rejected(tmp_path, binary):
    """WALDamageTests damages every byte. Here the server must name the file and exit."""
    member, known = filled(tmp_path, writes=50)
    segment = segments(member)[0]
    original = segment.read_bytes()
    damaged = bytearray(original)
    damaged[used(segment) // 2] ^= 0x40
    segment.write_bytes(damaged)
    status, output = run_to_end(member)
    assert status not in (0, None), output
    assert segment.name in output and "damaged" in output, output
    segment.write_bytes(original)
    member.start()
    check(member, known)
    member.stop()


def test_torn_last_record_is_cut(tmp_path, binary):
    """The last record was not written whole; everything before it is there, and the log continues."""
    # The database must not get the write that the test tears.
    member = Server(tmp_path, flags=["--backend-batch-interval", "60s"]).start()
    with member.client() as client:
        known = {b"d/%d" % n: client.put(b"d/%d" % n, b"v").header.revision for n in range(20)}
        client.put(b"d/last", b"torn" * 100)
        member.kill()
    segment = segments(member)[-1]
    with open(segment, "r+b") as file:
        file.seek(used(segment) - 150)
        file.write(b"\x00" * 150)
    member.start()
    with member.client() as client:
        pairs = {kv.key: kv.mod_revision for kv in client.prefix(b"d/").kvs}
    assert {k: v for k, v in pairs.items() if k != b"d/last"} == known
    with member.client() as client:
        pairs[b"d/after"] = client.put(b"d/after", b"v").header.revision
    member.kill()
    member.start()
    check(member, pairs)
    member.stop()


# -- Damage in the backend


def test_a_damaged_database_is_rejected_with_a_message(tmp_path, binary):
    """BackendFileTests damages every kind of page. Here the server must name the file and exit."""
    member, known = filled(tmp_path, writes=60)
    database = member.data / "member/db/data.mdb"
    original = database.read_bytes()

    def changed(at, content):
        return original[:at] + content + original[at + len(content):]
    damages = {
        "first meta page zero": changed(0, b"\x00" * 4096),
        "second meta page zero": changed(4096, b"\x00" * 4096),
        "garbage": b"garbage! " * 1000,
    }
    for what, content in damages.items():
        database.write_bytes(content)
        status, output = run_to_end(member)
        assert status is not None and status > 0, "%s: %s\n%s" % (what, status, output)
        assert "member/db" in output and ("damaged" in output or "cannot open" in output), "%s: %s" % (what, output)
    database.write_bytes(original)
    member.start()
    check(member, known)
    member.stop()


@pytest.mark.parametrize("use", ["watch", "put", "txn"])
def test_a_record_that_changes_under_the_running_process(tmp_path, binary, use):
    """The file is mapped, so rot shows at once. What cannot go on without the record fails, and the member goes on."""
    member, _ = filled(tmp_path, writes=30)
    # After a clean stop all records are in the file, and none in memory.
    member.start()
    assert member.terminate() == 0
    member.start()
    database = member.data / "member/db/data.mdb"
    with member.client() as client:
        start = client.get(b"d/7").mod_revision - 1
        content, record = database.read_bytes(), b"\x0a\x03d/7"
        assert record in content
        with open(database, "r+b") as file:
            place = content.find(record)
            while place >= 0:
                file.seek(place)
                file.write(b"\xff")
                place = content.find(record, place + 1)
        if use == "watch":
            with client.watch() as stream:
                stream.create(b"d/", b"d0", start_revision=start)
                assert stream.ended()[0] == "DATA_LOSS"
        else:
            future = client.future("KV.Put", key=b"d/7", ignore_value=True) if use == "put" else client.future(
                "KV.Txn", compare=[compare(b"d/7", "VALUE", "EQUAL", b"x")], success=[put_op(b"d/7")])
            assert future.exception().code().name == "DATA_LOSS"
        assert client.get(b"d/8")
    eventually(lambda: "a record is damaged" in member.log_text())
    member.stop()


# -- The backend behind the log


def test_backend_older_than_the_log_is_brought_up_by_replay(tmp_path, binary):
    """An old copy of the database with the newer log, as after a restored disk snapshot."""
    member, known = filled(tmp_path, writes=30)
    old = tmp_path / "old-db"
    shutil.copytree(member.data / "member" / "db", old)
    member.start()
    with member.client() as client:
        for number in range(30, 60):
            known[b"d/%d" % number] = client.put(b"d/%d" % number, b"v").header.revision
        time.sleep(0.3)
    member.kill()
    shutil.rmtree(member.data / "member" / "db")
    shutil.copytree(old, member.data / "member" / "db")
    (member.data / "member" / "db").chmod(0o700)
    member.start()
    check(member, known)
    member.stop()


def test_a_copied_directory_serves_the_same_data_despite_its_lock_file(tmp_path, binary):
    member, known = filled(tmp_path, writes=30)
    copied = tmp_path / "copy"
    shutil.copytree(member.data, copied)
    assert (copied / "member" / "lock").exists()
    copied.chmod(0o700)
    member.data = copied
    member.start()
    check(member, known)
    member.stop()


def test_other_cluster_s_name_and_urls_do_not_change_identity(tmp_path, binary):
    """Cluster flags count at the first start only."""
    member, known = filled(tmp_path, writes=5)
    with member.start().client() as client:
        header = client.call("Maintenance.Status").header
    member.stop()
    member.flags = ["--initial-cluster-token", "another"]
    member.start()
    with member.client() as client:
        again = client.call("Maintenance.Status").header
    assert (again.member_id, again.cluster_id) == (header.member_id, header.cluster_id)
    check(member, known)
    member.stop()
    assert os.path.isdir(member.data)
