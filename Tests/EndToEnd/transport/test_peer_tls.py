"""Members talk by TLS: a running cluster changes over to it, and nobody without the right certificate takes part.

Method: three members on loopback with certificates of an authority made for the test. The change follows docs/operating/security.md,
member by member, while a client writes all the time. Then one member gets wrong certificates, and right ones again.
"""

import os
import re
import shutil
import socket
import ssl
import threading
import time
import urllib.request

import grpc
import pytest

from certificates import HOSTS, Authority
from clusters import settled
from harness import IS_ETCD, Client, Server, eventually, start_all


class Member(Server):
    """A member whose peer URL and certificates may change between two starts."""

    def __init__(self, directory, name, authority):
        super().__init__(directory, name=name)
        self.authority = authority
        self.certificate, self.key = self.directory / "peer.crt", self.directory / "peer.key"
        self.has_certificates, self.is_secure = False, False

    @property
    def peer_scheme(self):
        return "https" if self.is_secure else "http"

    def show(self, identity):
        """Replaces the member's certificate and its key."""
        for source, target in zip(identity, (self.certificate, self.key)):
            shutil.copy(source, str(target) + ".new")
            (target.parent / (target.name + ".new")).rename(target)

    def extra_flags(self):
        if not self.has_certificates:
            return []
        return ["--peer-cert-file", str(self.certificate), "--peer-key-file", str(self.key),
                "--peer-trusted-ca-file", self.authority.path("ca.crt")] + ["--peer-client-cert-auth"] * self.is_secure

    def id(self):
        return self.status().header.member_id

    def connections(self):
        """How many other members this one reaches."""
        text = urllib.request.urlopen(self.url + "/metrics", timeout=5).read().decode()
        return sum(float(value) for value in re.findall(r"^etcd_network_active_peers\{[^}]*\} (\S+)", text, re.M))

    def is_in_touch(self, others=2):
        try:
            return self.connections() == others
        except OSError:
            return False


class Load(threading.Thread):
    """Writes one key after the other, with the next member whenever one does not respond."""

    def __init__(self, members):
        super().__init__(daemon=True)
        self.addresses = [member.address for member in members]
        self.written, self.longest, self.stopping = 0, 0, False

    def run(self):
        clients = [Client(address) for address in self.addresses]
        turn, last = 0, time.monotonic()
        while not self.stopping:
            try:
                clients[turn % len(clients)].put(b"load/%d" % self.written, b"x", timeout=2)
            except grpc.RpcError:
                turn += 1
                time.sleep(0.02)
                continue
            now = time.monotonic()
            self.longest, last = max(self.longest, now - last), now
            self.written += 1
        for client in clients:
            client.close()

    def finish(self):
        self.stopping = True
        self.join(10)


def identity(authority, name, hosts=HOSTS):
    """A member's certificate and key. Members are clients of each other."""
    return authority.issue(name, "serverAuth,clientAuth", hosts)


def make(directory, authority, size=3):
    members = [Member(directory / ("m%d" % n), "m%d" % n, authority) for n in range(1, size + 1)]
    for member in members:
        member.directory.mkdir()
        if authority:
            member.show(identity(authority, member.name))
        member.initial_members = members
    return members


def start(members):
    start_all(members)
    assert eventually(lambda: all(m.is_in_touch(len(members) - 1) for m in members), 15)


def speaks_tls(member):
    """Whether the peer port completes a TLS handshake."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if member.has_certificates:
        context.load_cert_chain(str(member.certificate), str(member.key))
    try:
        with socket.create_connection(("127.0.0.1", member.peer_port), 5) as connection:
            with context.wrap_socket(connection):
                return True
    except OSError:
        return False


def test_a_running_cluster_changes_to_tls(tmp_path, binary):
    authority = Authority(tmp_path / "ca")
    members = make(tmp_path, authority)
    load = Load(members)
    try:
        start(members)
        assert not any(speaks_tls(member) for member in members)
        load.start()
        # 1. Every member gets certificates. It still listens without TLS, but can reach those that listen with it.
        for member in members:
            member.has_certificates = True
            member.terminate()
            member.start()
            assert eventually(lambda: all(m.is_in_touch() for m in members), 15)
        # 2. One member after the other changes its URL, first in the membership and then in its own settings.
        for member in members:
            number = member.id()
            member.is_secure = True
            with members[0].client() as client:
                settled(client.call, "Cluster.MemberUpdate", ID=number, peerURLs=[member.peer_url])
            member.terminate()
            member.start()
            assert eventually(lambda: all(m.is_in_touch() for m in members), 15)
        eventually(lambda: load.written > 100, 20)
        load.finish()
        assert all(speaks_tls(member) for member in members)
        for member in members:
            with member.client() as client:
                assert client.prefix(b"load/", count_only=True).count >= load.written
        # A leader that is told to stop hands over, so there is no time without one.
        assert load.longest < (10 if IS_ETCD else 3)
    finally:
        load.stopping = True
        for member in members:
            member.stop()


def test_members_make_certificates_for_themselves(tmp_path, binary):
    members = make(tmp_path, None, size=2)
    for member in members:
        member.is_secure, member.flags = True, ["--peer-auto-tls"]
    try:
        start(members)
        assert all(speaks_tls(member) for member in members)
    finally:
        for member in members:
            member.stop()


# ---------------------------------------------------------------------------------------------------------------
# Wrong certificates


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def secure(tmp_path_factory, authority, binary):
    """Three members that accept only certificates with their own common names, unless they are revoked."""
    members = make(tmp_path_factory.mktemp("secure"), authority)
    for member in members:
        member.has_certificates = member.is_secure = True
        member.flags = ["--peer-crl-file", authority.revocations()]
        if not IS_ETCD:         # 3.5.1 takes only one name
            member.flags += ["--peer-cert-allowed-cn", "m1,m2,m3"]
    start(members)
    yield members
    for member in members:
        member.stop()


def stranger(authority, directory):
    return identity(Authority(directory, "another authority"), "m3")


def expired(authority, directory):
    files = identity(authority, "m3")
    authority.openssl("ca", "-config", "conf", "-batch", "-notext", "-in", "m3.csr", "-out", "m3.crt", "-extfile",
                      "extensions", "-startdate", "20240101000000Z", "-enddate", "20240201000000Z")
    return files


def revoked(authority, directory):
    files = identity(authority, "m3")
    authority.revoke("m3")
    return files


def wrong_name(authority, directory):
    return identity(authority, "somebody")


def other_host(authority, directory):
    return identity(authority, "m3", "DNS:other.test")


@pytest.mark.parametrize("wrong, reason", [
    (stranger, "unable to get local issuer certificate"), (expired, "certificate has expired"),
    pytest.param(revoked, "certificate revoked", marks=pytest.mark.etcd_differs("its outcome varies", run=False)),
    pytest.param(wrong_name, "the common name of the certificate is not allowed", marks=pytest.mark.moonraft),
    (other_host, "is valid neither for its address 127.0.0.1 nor for a host in its peer URLs"),
], ids=lambda value: getattr(value, "__name__", ""))
def test_a_member_with_a_wrong_certificate_stays_out(secure, authority, tmp_path, wrong, reason):
    one, two, three = secure
    marks = [len(member.log_text()) for member in secure]
    three.show(wrong(authority, tmp_path / "other"))
    three.terminate()
    three.spawn()
    try:
        eventually(lambda: reason in one.log_text()[marks[0]:] or IS_ETCD, 15)
        for member in (one, two):
            with member.client() as client:
                client.put(b"k", b"v")
        assert not three.is_in_touch(1) and not three.is_in_touch(2)
        with three.client() as client, pytest.raises(grpc.RpcError):
            client.get(b"k", timeout=1)
        if not IS_ETCD:
            eventually(lambda: re.search(r"refused a connection from 127\.0\.0\.1:\d+: .*" + re.escape(reason),
                                         one.log_text()[marks[0]:]), 15)
            assert eventually(lambda: "no connection to member" in three.log_text()[marks[2]:], 10)
    finally:
        # The right files are enough. A member need not be restarted for them.
        three.show(identity(authority, "m3"))
        if IS_ETCD:
            three.kill()
            three.spawn()
    assert eventually(lambda: all(member.is_in_touch() for member in secure), 20)
    with three.client() as client:
        assert client.get(b"k").value == b"v"


@pytest.mark.moonraft
def test_a_running_member_is_cut_off_when_its_certificate_is_revoked(secure, authority):
    one, two, three = secure
    three.show(identity(authority, "m3"))
    three.terminate()
    three.start()
    eventually(lambda: all(member.is_in_touch() for member in secure), 20)
    authority.revoke("m3")
    eventually(lambda: one.is_in_touch(1) and two.is_in_touch(1) and three.is_in_touch(0), 20)
    three.show(identity(authority, "m3"))
    eventually(lambda: all(member.is_in_touch() for member in secure), 20)


def test_a_client_certificate_may_have_only_a_name_of_its_address(tmp_path, authority, binary):
    members = make(tmp_path, authority, size=2)
    for member in members:
        certificate, key = authority.issue(member.name + "-client", "clientAuth", "DNS:localhost")
        member.has_certificates = member.is_secure = True
        member.flags = ["--peer-client-cert-file", str(certificate), "--peer-client-key-file", str(key)]
    start(members)
    for member in members:
        member.stop()


@pytest.mark.long
def test_a_new_member_joins_and_gets_its_data_by_tls(secure, authority, tmp_path):
    """It looks up the cluster, and the leader sends it a snapshot. Meanwhile nobody loses the leader."""
    one = secure[0]
    with one.client() as client:
        for number in range(60):
            client.put(b"big/%d" % number, os.urandom(1 << 20))
        client.compact(client.revision())
        term = client.call("Maintenance.Status").raftTerm
        new = Member(tmp_path, "m4", authority)
        new.show(identity(authority, "m1"))       # the name in a certificate need not be the member's
        new.has_certificates = new.is_secure = True
        new.flags = list(one.flags)
        added = settled(client.call, "Cluster.MemberAdd", peerURLs=[new.peer_url], isLearner=True)
        new.initial_members, new.state = [*secure, new], "existing"
        new.spawn()
        try:
            def has_data():
                try:
                    with new.client() as newcomer:
                        return newcomer.prefix(b"big/", serializable=True, count_only=True).count == 60
                except grpc.RpcError:
                    return False
            assert eventually(has_data, 60), new.tail()
            assert client.call("Maintenance.Status").raftTerm == term
        finally:
            settled(client.call, "Cluster.MemberRemove", ID=added.member.ID)
            new.stop()


@pytest.mark.moonraft
@pytest.mark.long
def test_a_dead_leader_is_not_waited_for_with_tls(tmp_path, binary):
    members = make(tmp_path, Authority(tmp_path / "ca"))
    for member in members:
        member.has_certificates = member.is_secure = True
        member.flags += ["--election-timeout", "10000"]
    try:
        start(members)
        leader, follower, _ = sorted(members, key=lambda member: member.status().leader != member.id())
        leader.kill()
        with follower.client() as client:
            client.put(b"after", timeout=5)
    finally:
        for member in members:
            member.kill()
