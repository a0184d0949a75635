"""Signed tokens (`--auth-token jwt,…`) are etcd's: their claims, what ends them, and what is no valid signature.

Method: tokens of the server are taken apart, changed, and signed anew with openssl and with Python's own HMAC.
"""

import base64
import json
import time

import pytest

from accounts import BAD_TOKEN, BOTH, OLD_REVISION, REFUSALS, add_user, bearing, sign_in_again, switch_on, token
from harness import IS_ETCD, Server, failure, refused, run, run_to_end
from web_tokens import encode, signed

LIFETIME = 5


def decode(part):
    return json.loads(base64.urlsafe_b64decode(part + "=" * (-len(part) % 4)))


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    """Two RSA key pairs: the cluster's and an untrusted one."""
    directory = tmp_path_factory.mktemp("keys")
    for name in ("own", "other"):
        private, public = directory / (name + ".pem"), directory / (name + ".pub")
        run(["openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", private])
        run(["openssl", "pkey", "-in", private, "-pubout", "-out", public])
    return directory


def method(keys, *, private=True, ttl=LIFETIME):
    parts = ["jwt", "pub-key=%s" % (keys / "own.pub"), "sign-method=RS256", "ttl=%ds" % ttl]
    return ["--bcrypt-cost", "4", "--auth-token", ",".join(parts + ["priv-key=%s" % (keys / "own.pem")] * private)]


@pytest.fixture(scope="module")
def member(tmp_path_factory, keys, binary):
    server = Server(tmp_path_factory.mktemp("node"), flags=method(keys, ttl=600)).start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def root(member):
    with member.client() as client:
        add_user(client, "alice", (BOTH, b"a"))
        yield switch_on(client)


@pytest.fixture
def visitor(member, root):
    with member.client() as client:
        yield client


def test_the_claims_are_etcds(root, visitor):
    before = time.time()
    one = token(visitor, "alice")
    header, claims, _ = one.split(".")
    assert decode(header) == {"alg": "RS256", "typ": "JWT"}
    claims = decode(claims)
    assert set(claims) == {"username", "revision", "exp"}
    assert claims["username"] == "alice"
    assert claims["revision"] == visitor.call("Auth.AuthStatus", metadata=root.metadata).authRevision
    assert before + 590 < claims["exp"] < before + 610
    visitor.put(b"a", b"", metadata=bearing(one))


def test_only_the_clusters_key_signs(visitor, keys):
    _, text, signature = token(visitor, "alice").split(".")
    claims, public = decode(text), (keys / "own.pub").read_bytes()
    rsa, mac = {"alg": "RS256", "typ": "JWT"}, {"alg": "HS256", "typ": "JWT"}
    visitor.put(b"a", b"", metadata=bearing(signed(rsa, claims, keys / "own.pem")))
    for wrong in (
        signed(rsa, claims, keys / "other.pem"),
        signed(rsa, claims),
        signed({"alg": "none", "typ": "JWT"}, claims),
        signed(mac, claims, secret=public),
        signed(dict(rsa, jwk={}, kid="../../etc"), dict(claims, username="root"), keys / "other.pem"),
        ".".join([encode(rsa), encode(dict(claims, username="root")), signature]),
        signed(rsa, dict(claims, exp=time.time() - 1), keys / "own.pem"),
    ):
        with refused(*BAD_TOKEN):
            visitor.put(b"a", b"", metadata=bearing(wrong))


@pytest.mark.etcd_differs("the error of a write has another text", before="3.5.2")
def test_any_change_of_users_and_roles_ends_signed_tokens(root, visitor):
    """Nothing else could end them early. Clients log in again when they hear this."""
    login = bearing(token(visitor, "alice"))
    visitor.put(b"a", b"1", metadata=login)
    root.call("Auth.RoleAdd", name="unrelated")
    for call in (visitor.get, visitor.put):
        with refused(*OLD_REVISION):
            call(b"a", metadata=login)
    sign_in_again(root)
    visitor.put(b"a", b"2", metadata=bearing(token(visitor, "alice")))


def test_root_manages_users_with_one_token(root):
    """Calls without keys ask for the present roles of the user, not for the revision of its token."""
    sign_in_again(root)
    for name in ("one", "two"):
        root.call("Auth.RoleAdd", name=name)
    assert root.call("Maintenance.Status").version
    sign_in_again(root)


@pytest.mark.moonraft
def test_a_signed_token_gives_no_more_than_its_user_has_now(root, visitor):
    """Not to an administrator who is none any more, and not after the password has changed or the user is another."""
    sign_in_again(root)
    changes = {
        "demoted": [("UserRevokeRole", {"name": "demoted", "role": "root"})],
        "changed": [("UserChangePassword", {"name": "changed", "password": "new"})],
        "deleted": [("UserDelete", {"name": "deleted"})],
        "replaced": [("UserDelete", {"name": "replaced"}), ("UserAdd", {"name": "replaced", "password": "x"}),
                     ("UserGrantRole", {"user": "replaced", "role": "root"})],
    }
    for name in changes:
        add_user(root, name, roles=["root"])
    logins = {name: bearing(token(visitor, name)) for name in changes}
    for name, calls in changes.items():
        visitor.call("Auth.UserList", metadata=logins[name])
        for call, fields in calls:
            root.call("Auth." + call, **fields)
        for method, fields in (("Auth.RoleAdd", {"name": "made by " + name}), ("Auth.UserList", {}),
                               ("Maintenance.HashKV", {}), ("Auth.AuthDisable", {})):
            assert failure(visitor.call, method, metadata=logins[name], **fields) in {*REFUSALS, OLD_REVISION}, name
    sign_in_again(root)


def test_a_signed_token_survives_a_restart(tmp_path, keys):
    server = Server(tmp_path, flags=method(keys)).start()
    with server.client() as client:
        switch_on(client)
        started = time.monotonic()
        server.kill()
        server.start()
        # The end of a token is rounded down to a second, and the put takes time too.
        if time.monotonic() < started + LIFETIME - 3:
            client.put(b"k", timeout=5)
        time.sleep(max(0, started + LIFETIME + 1 - time.monotonic()))
        with refused(*BAD_TOKEN):
            client.put(b"k")
    server.stop()


def test_a_member_with_only_the_public_key_gives_out_none(tmp_path, keys):
    """Users bring tokens that somebody else has signed."""
    server = Server(tmp_path, flags=method(keys, private=False)).start()
    with server.client() as client:
        with pytest.raises(Exception):
            switch_on(client)
        claims = {"username": "root", "revision": 4, "exp": time.time() + 60}
        login = bearing(signed({"alg": "RS256", "typ": "JWT"}, claims, keys / "own.pem"))
        client.put(b"k", metadata=login)
        client.call("Auth.AuthDisable", metadata=login)
    server.stop()


@pytest.mark.parametrize("value", [
    "jwt", "jwt,sign-method=RS256", "jwt,sign-method=none", "jwt,sign-method=RS256,pub-key=/none", "jwt,sign-method=HS256",
    "nonsense", "jwt,ttl"])
def test_a_setting_that_is_wrong_stops_the_start(tmp_path, value):
    status, said = run_to_end(Server(tmp_path, flags=["--auth-token", value]), timeout=5)
    assert status not in (0, None), said
    if not IS_ETCD:
        assert "auth.token" in said or "auth-token" in said
