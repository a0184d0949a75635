"""The common name of a client's certificate names its user, as with etcd's --client-cert-auth.

Method: an authority of the openssl command issues certificates for users, for somebody unknown and for nobody; raw gRPC
and etcdctl log in with them, with and without tokens.
"""

import etcd3
import pytest

from accounts import BAD_TOKEN, BOTH, DENIED, FLAGS, NO_USER, add_user, bearing, password, switch_on, token
from certificates import Authority, SecureServer
from harness import ETCDCTL_34, ETCDCTL_35, failure, refused, run


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    made = Authority(tmp_path_factory.mktemp("authority"))
    made.server()
    for name in ("root", "alice", "bob", "stranger"):
        made.issue(name)
    return made


@pytest.fixture(scope="module")
def secure(tmp_path_factory, authority, binary):
    """A server on which alice and bob have ranges of their own. It lets in only clients with a certificate."""
    flags = [*FLAGS, "--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt")]
    directory = tmp_path_factory.mktemp("node")
    server = SecureServer(directory, authority, flags, identity=identity(authority, "root")).start()
    with server.client() as root:
        switch_on(root)
        add_user(root, "alice", (BOTH, b"a"))
        add_user(root, "bob", (BOTH, b"b"))
    yield server
    server.stop()


def identity(authority, name):
    return authority.path(name + ".crt"), authority.path(name + ".key")


@pytest.fixture
def alice(secure, authority):
    with secure.client(identity(authority, "alice")) as client:
        yield client


def test_the_name_in_the_certificate_is_the_user(secure, alice):
    alice.put(b"a", b"1")
    assert alice.get(b"a").value == b"1"
    with refused(*DENIED):
        alice.put(b"b")
    with alice.watch() as stream:
        stream.open(b"a")
        alice.put(b"a", b"2")
        assert stream.events(1)[0].kv.value == b"2"
        stream.create(b"b")
        assert stream.next().canceled
    with secure.client() as root:
        assert root.get(b"a").value == b"2", "the certificate of root"


def test_a_token_wins_over_the_certificate(alice):
    bob = bearing(token(alice, "bob"))
    alice.put(b"b", b"", metadata=bob)
    with refused(*DENIED):
        alice.put(b"a", b"", metadata=bob)
    with refused(*BAD_TOKEN):
        alice.put(b"a", b"", metadata=bearing("wrong"))


def test_a_name_without_a_user_may_nothing(secure, authority):
    with secure.client(identity(authority, "stranger")) as client:
        for call in (lambda: client.get(b"a"), lambda: client.put(b"a"), lambda: client.call("Auth.UserList"),
                     lambda: client.call("Auth.AuthDisable")):
            assert failure(call)[0] in ("PERMISSION_DENIED", "FAILED_PRECONDITION")


def test_a_gateway_is_no_user(alice):
    """It uses one certificate for all its clients, and says so in a header."""
    with refused(*NO_USER):
        alice.put(b"a", b"", metadata=(("grpcgateway-accept", "*/*"),))


@pytest.mark.etcd_differs("watches go on")
def test_permissions_of_a_certificate_are_taken_away(secure, authority):
    authority.issue("leaver")
    with secure.client() as root, secure.client(identity(authority, "leaver")) as leaver:
        add_user(root, "leaver", (BOTH, b"l"))
        leaver.put(b"l")
        with leaver.watch() as stream:
            stream.open(b"l")
            root.call("Auth.UserDelete", name="leaver")
            root.put(b"l", b"later")
            assert stream.next().canceled
        assert failure(leaver.get, b"l") == DENIED


def test_etcdctl(secure, authority):
    certificate, key = identity(authority, "alice")
    for tool in (ETCDCTL_34, ETCDCTL_35):
        ctl = [tool, "--endpoints", secure.url, "--cacert", authority.path("ca.crt"), "--cert", certificate, "--key", key]
        environment = {"ETCDCTL_API": "3"}
        assert run([*ctl, "put", "a", "ctl"], env=environment).stdout == "OK\n"
        assert "permission denied" in run([*ctl, "put", "b", ""], env=environment, check=False).stderr
        as_bob = [*ctl, "--user", "bob:" + password("bob")]
        assert run([*as_bob, "put", "b", "ctl"], env=environment).stdout == "OK\n"


def test_python_etcd3_with_a_password(secure, authority):
    """The library sends its token only over TLS."""
    certificate, key = identity(authority, "alice")
    client = etcd3.client(host="localhost", port=secure.client_port, ca_cert=authority.path("ca.crt"),
                          cert_cert=certificate, cert_key=key, user="bob", password=password("bob"), timeout=5)
    client.put("b", "python")
    assert client.get("b")[0] == b"python"
    with pytest.raises(Exception, match="permission denied"):
        client.put("a", "python")
    client.close()
