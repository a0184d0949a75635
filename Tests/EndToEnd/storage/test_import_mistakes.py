"""A wrong or lost copy during a rolling change from etcd costs no acknowledged write.

Method: switch three members of a real etcd one by one, then follow docs/operating/recovery.md as printed.
"""

import shutil

import pytest

from etcd_directories import ETCD, swap
from harness import failure, start_all
from mistakes import QUICK_ELECTIONS, Operator, alarms, commands, corrupt, read, says, until, write
from swapping import members

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]
RIGHT, WRONG = b"the-acknowledged-value", b"the-acknowledged-valud"


@pytest.fixture
def etcd(tmp_path):
    group = members(tmp_path, 3, ETCD)
    for member in group:
        member.flags = QUICK_ELECTIONS
    return start_all(group)


def switch(member):
    member.kill()
    swap(member)
    member.flags += QUICK_ELECTIONS
    return member.spawn()


def test_one_wrong_copy_and_its_copy_do_not_outvote_the_right_one(etcd, tmp_path):
    first, second, third = etcd
    ids = [member.status().header.member_id for member in etcd]
    with third.client() as client:
        client.put(b"key", RIGHT)
    assert all(read(member, b"key") for member in etcd)
    second.stop()
    database = second.data / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(RIGHT, WRONG))
    second.start()
    switch(first)
    written = write(second, b"meanwhile/")
    # A clean stop puts these writes into etcd's database, so the first member needs a snapshot of it.
    second.stop()
    switch(second)
    assert read(first, b"key") == {b"key": WRONG}
    switch(third)

    until(lambda: alarms(third) == corrupt(*ids))
    assert any("too few independent copies agree" in member.log_text() for member in etcd)
    says(third, "This member may be the one that is right")
    assert not any("repair started" in member.log_text() for member in etcd)
    with third.client() as client:
        assert failure(client.put, b"other")[1] == "etcdserver: corrupt cluster"

    operator = Operator(tmp_path)
    compare, export, disarm = commands("The members differ")
    hashes = [line.split(", ")[1] for line in operator.paste(compare, via=third).splitlines()]
    assert len(hashes) == 3 and len(set(hashes)) == 2
    for member in etcd:
        operator.paste(export, member, via=member)
    assert [RIGHT in (operator.directory / (member.name + ".jsonl")).read_bytes() for member in etcd] == [False, False, True]
    operator.continue_with(third, [first, second], when_it_responds=lambda: operator.paste(disarm, via=third))
    written.update(write(first, b"meanwhile/again/"))
    for member in etcd:
        assert read(member, b"key") == {b"key": RIGHT} and read(member, b"meanwhile/") == written
    assert alarms(third) == set()


def test_a_member_that_lost_its_volume_during_the_change_does_not_vote(etcd, tmp_path):
    first, second, third = etcd
    written = write(third, b"key/before/")
    assert read(first, b"key/") == written and read(second, b"key/") == written
    switch(first)
    written.update(write(third, b"key/meanwhile/", 20))
    second.kill()
    shutil.rmtree(second.data)
    says(switch(second), "knows another data directory")
    assert second.process.wait(30) == 1
    says(first, "from etcd to Moonraft too")
    assert "leader elected" not in first.log_text().partition("imported a data directory")[2]
    assert "--force-new-cluster" not in first.log_text()

    switch(third)
    assert read(first, b"key/") == read(third, b"key/") == written
    Operator(tmp_path).replace_data(second, third)
    assert read(second, b"key/") == written and alarms(third) == set()
