"""The recipe "A decision by OPA" asks the Open Policy Agent, which runs the recipe's Rego."""

import pytest

from accounts import BOTH, add_user, password, sign_in, switch_on
from cookbook import install
from harness import failure, free_port
from waiting import http, run, until

DENIED = "Error: etcdserver: permission denied"
BLUE, RED = ("%s:%s" % (name, password(name)) for name in ("blue", "red"))


@pytest.fixture
def opa(start, tmp_path):
    install(tmp_path, ["A decision by OPA"])
    run(["opa", "check", "--strict", "opa.rego"])
    address = "127.0.0.1:%d" % free_port()
    process = start("opa", ["opa", "run", "--server", "--addr", address, "--skip-version-check", "opa.rego"])
    process.url = "http://" + address
    until(lambda: http("GET", process.url + "/health"))
    return process


@pytest.fixture
def member(opa, member_with, tmp_path):
    """The roles `blue` and `red` have every permission, so only OPA denies."""
    made = member_with(tmp_path / "node.toml", {"http://127.0.0.1:8181": opa.url})
    assert [made.error_of("get", "/teams/blue/a"), made.error_of("put", "/teams/blue/a", "anonymous")] == [None, DENIED]
    with made.client() as root:
        for name in ("blue", "red"):
            add_user(root, name, (BOTH, b"\0", b"\0"))
        switch_on(root)
    return made


def test_everybody_reads_and_each_role_writes_single_keys_in_its_directory(member):
    for command in ["put /teams/blue/a 1", "put /teams/blue/é 1", "get --prefix /teams/", "get --from-key /teams/", "del /teams/blue/a",
                    "lock /teams/blue/lock true", "put /elsewhere 1"]:
        assert member.error_of(*command.split(), user=BLUE) is None, command
    for command in ["put /teams/red/a 1", "put /teams/blue 1", "put /teams/blueberry/a 1", "del /teams/red/a",
                    "del /teams/blue/a /teams/s", "del --from-key /teams/blue/", "del --prefix /"]:
        assert member.error_of(*command.split(), user=BLUE) == DENIED, command
    transaction = 'version("/teams/red/a") = "0"\n\nput /teams/blue/a 1\n\nput /teams/%s/b 1\n\n'
    assert [member.error_of("txn", stdin=transaction % team, user=BLUE) for team in ("blue", "red")] == [None, DENIED]

    with sign_in(member.address, "blue") as blue, sign_in(member.address, "red") as red:
        assert failure(blue.put, b"/teams/blue/\xff")[0] == "PERMISSION_DENIED"
        lease = blue.grant(600).ID
        blue.put(b"/teams/blue/leased", lease=lease)
        assert failure(red.revoke, lease)[0] == "PERMISSION_DENIED"
        with red.watch() as stream:
            stream.open(b"/teams/", b"/teams0")
            blue.revoke(lease)
            assert len(stream.events(1)) == 1


def test_only_the_result_true_allows(member, opa):
    def put_under(rules, key):
        http("PUT", opa.url + "/v1/policies/opa.rego", b"package moonraft\n" + rules)
        return member.error_of("put", "/teams/blue/" + key, "1", user=BLUE)

    conflict = b"allow := true if input.user\nallow := false if input.rpc"
    for number, rules in enumerate([b"", b"allow := false", b'allow := "true"', b'allow := {"result": true}', b"allow := null", conflict]):
        assert put_under(rules, str(number)) == DENIED, rules
    assert put_under(b"allow := true", "allowed") is None
    opa.kill()
    opa.wait()
    assert member.error_of("put", "/teams/blue/stopped", "1", user=BLUE) == DENIED
    assert member.error_of("put", "/elsewhere", "1", user=BLUE) is None
