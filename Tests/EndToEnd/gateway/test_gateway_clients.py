"""Clients that speak to the JSON gateway: python's etcd3gw, and OpenStack's tooz, which coordinates services with it."""

import threading
import time

import etcd3gw
import pytest
import tooz.coordination

from harness import eventually


@pytest.fixture
def etcd(server):
    return etcd3gw.client(host="127.0.0.1", port=server.client_port, api_path="/v3/")


def test_keys(etcd, prefix):
    key = prefix.decode()
    assert etcd.put(key + "a", "1") and etcd.get(key + "a") == [b"1"]
    assert etcd.create(key + "b", "2") and not etcd.create(key + "b", "3")
    assert etcd.replace(key + "b", "2", "4") and not etcd.replace(key + "b", "2", "5")
    found = etcd.get_prefix(key, sort_order="descend", sort_target="key")
    assert [(value, data["key"]) for value, data in found] == [(b"4", prefix + b"b"), (b"1", prefix + b"a")]
    assert etcd.delete(key + "a") and not etcd.delete(key + "a")
    assert etcd.delete_prefix(key) and etcd.get_prefix(key) == []


def test_a_version_is_found_without_configuration(server, prefix):
    etcd = etcd3gw.client(host="127.0.0.1", port=server.client_port)
    assert etcd.put(prefix.decode(), "1") and etcd.api_path == "/v3/"


def test_a_lease(etcd, prefix):
    lease = etcd.lease(ttl=60)
    etcd.put(prefix.decode(), "1", lease=lease)
    assert 55 < lease.ttl() <= 60 and lease.refresh() == 60 and lease.keys() == [prefix]
    assert lease.revoke() and etcd.get(prefix.decode()) == []


def test_a_lock(etcd, prefix):
    with etcd.lock(prefix.decode(), ttl=10) as lock:
        assert lock.is_acquired() and not etcd.lock(prefix.decode(), ttl=10).acquire()
    assert not lock.is_acquired()


def test_a_watch(etcd, prefix):
    events, cancel = etcd.watch_prefix(prefix.decode(), start_revision=1)
    threading.Timer(0.2, lambda: [etcd.put(prefix.decode() + "a", "1"), etcd.delete(prefix.decode() + "a")]).start()
    first, second = next(events), next(events)
    assert (first["kv"]["key"], first["kv"]["value"]) == (prefix + b"a", b"1") and second["type"] == "DELETE"
    cancel()


@pytest.fixture
def coordinators(server):
    url = "etcd3+http://127.0.0.1:%d?api_version=v3&timeout=5" % server.client_port
    made = [tooz.coordination.get_coordinator(url, name) for name in (b"one", b"two")]
    for coordinator in made:
        coordinator.start(start_heart=True)
    yield made
    for coordinator in made:
        coordinator.stop()


def test_tooz_locks(coordinators, prefix):
    one, two = [coordinator.get_lock(prefix) for coordinator in coordinators]
    with one:
        assert not two.acquire(blocking=False)
        begun, release = time.monotonic(), threading.Timer(0.5, one.release)
        release.start()
        assert two.acquire(blocking=True) and time.monotonic() - begun > 0.3
        release.join()
        assert two.release()
        assert one.acquire()


def test_tooz_groups(coordinators, prefix):
    one, two = coordinators
    group = prefix.strip(b"/")
    one.create_group(group).get()
    one.join_group(group, b"first").get()
    two.join_group(group, b"second").get()
    eventually(lambda: set(one.get_members(group).get()) == {b"one", b"two"})
    assert two.get_member_capabilities(group, b"one").get() == b"first"
    two.leave_group(group).get()
    assert set(one.get_members(group).get()) == {b"one"}
    one.leave_group(group).get()
    one.delete_group(group).get()
    assert group not in one.get_groups().get()
