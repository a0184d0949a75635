"""The four bundled plugins do over the wire what their READMEs say, all bound at once.

Method: one member with `auth`, `key-validation`, `audit-log` and `metrics`; requests with tokens, passwords and JWTs from
raw gRPC and etcdctl; the audit file and /metrics are read from outside. The plugins' own tests have their rules.
These tests show that the server gives the plugins what the rules need, and obeys the verdicts.
"""

import base64
import collections
import contextlib
import crypt
import hashlib
import hmac
import json
import subprocess
import time
import urllib.request

import grpc
import pytest

from harness import ETCDCTL_35, ROOT, SERVER_BINARY, Client, Server, compare, eventually, failure, prefix_end, put_op, \
    refused, run, txn_op

pytestmark = pytest.mark.moonraft

PLUGINS = ROOT / "plugins"
TOKEN, ADMIN_TOKEN, OLD_TOKEN = "static-token-of-robot", "static-token-of-admin", "expired-token-of-robot"
PASSWORD, HS_KEY = "correct horse", "a shared key of at least 32 bytes!!"
DENIED = "etcdserver: permission denied"

CONFIG = """
[plugins]
folder = "{folder}"

[[plugin]]
name = "auth"
[plugin.config]
default = "deny"
anonymous = "deny"
rules = [
  {{ prefix = "", access = "readwrite", roles = ["admin"] }},
  {{ prefix = "/shared/", access = "readwrite", users = ["*"] }},
  {{ prefix = "/alice/", access = "readwrite", users = ["alice"] }},
  {{ prefix = "/public/", access = "read" }},
  {{ prefix = "/drop/", access = "write", users = ["robot"] }},
]
tokens = [
  {{ user = "robot", sha256 = "{robot}" }},
  {{ user = "root", roles = ["admin"], sha256 = "{admin}" }},
  {{ user = "robot", sha256 = "{old}", expires = "2020-01-01T00:00:00Z" }},
]
[plugin.config.users]
alice = {{ bcrypt = "{bcrypt}", roles = ["people"] }}
[[plugin.config.jwt]]
secret = "{hs_key}"
algorithms = ["HS256"]
issuer = "hs"
audience = "*"
user_prefix = "jwt:"
[[plugin.config.jwt]]
keys = "{pem}"
issuer = "rs"
audience = "*"

[[plugin]]
name = "key-validation"
[plugin.config]
rules = [
  {{ prefix = "/shared/json/", fields = {{ "name" = "string", "port" = "integer", "tags" = "array?" }}, closed = true }},
  {{ prefix = "/shared/once/", write_once = "on" }},
  {{ prefix = "/shared/kept/", protected = "delete" }},
  {{ prefix = "/shared/", max_delete_keys = 5 }},
]

[[plugin]]
name = "audit-log"
[plugin.config]
path = "audit.jsonl"
level = "keys"
labels = {{ site = "e2e" }}
rules = [
  {{ level = "full", prefixes = ["/shared/full/"] }},
]

[[plugin]]
name = "metrics"
[plugin.config]
prefixes = ["/shared/", "/shared/json/", "/alice/"]
"""


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    """An RSA key pair for JWTs."""
    directory = tmp_path_factory.mktemp("keys")
    run(["openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", directory / "private.pem"])
    run(["openssl", "pkey", "-in", directory / "private.pem", "-pubout", "-out", directory / "public.pem"])
    return directory


@pytest.fixture(scope="module")
def server(tmp_path_factory, keys, binary):
    directory = tmp_path_factory.mktemp("node")
    digest = {name: hashlib.sha256(token.encode()).hexdigest()
              for name, token in (("robot", TOKEN), ("admin", ADMIN_TOKEN), ("old", OLD_TOKEN))}
    config = directory / "moonraft.toml"
    hashed = crypt.crypt(PASSWORD, crypt.mksalt(crypt.METHOD_BLOWFISH, rounds=1 << 6))
    config.write_text(CONFIG.format(folder=PLUGINS, bcrypt=hashed, hs_key=HS_KEY, pem=keys / "public.pem", **digest))
    run([SERVER_BINARY, "check", "--config", config])
    member = Server(directory, config=config).start()
    yield member
    alive = member.alive()
    member.stop()
    assert alive, member.tail()


def as_user(server, token):
    return Client(server.address, metadata=[("token", token)])


@pytest.fixture(scope="module")
def robot(server):
    with as_user(server, TOKEN) as client:
        yield client


@pytest.fixture(scope="module")
def admin(server):
    with as_user(server, ADMIN_TOKEN) as client:
        yield client


@pytest.fixture(scope="module")
def anonymous(server):
    with server.client() as client:
        yield client


@pytest.fixture(scope="module")
def alice(server, anonymous):
    with as_user(server, anonymous.call("Auth.Authenticate", name="alice", password=PASSWORD).token) as client:
        yield client


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def jwt(claims, alg="HS256", pem=None):
    head = "%s.%s" % (b64(json.dumps({"alg": alg, "typ": "JWT"}).encode()), b64(json.dumps(claims).encode()))
    if alg == "HS256":
        signature = hmac.new(HS_KEY.encode(), head.encode(), hashlib.sha256).digest()
    else:
        signature = subprocess.run(["openssl", "dgst", "-sha256", "-sign", str(pem)], input=head.encode(),
                                   capture_output=True, check=True).stdout
    return "%s.%s" % (head, b64(signature))


# -- auth: who


def test_static_token_in_every_form(server):
    for metadata in ([("token", TOKEN)], [("authorization", TOKEN)], [("authorization", "Bearer " + TOKEN)],
                     [("token", TOKEN), ("authorization", "Bearer wrong")]):
        with Client(server.address, metadata=metadata) as client:
            client.put(b"/shared/robot", b"v")


def test_unknown_and_expired_tokens(server):
    for token in (TOKEN + "x", TOKEN[:-1], OLD_TOKEN, "x" * 5000):
        with as_user(server, token) as client:
            for call in (lambda: client.put(b"/shared/robot", b"v"), lambda: client.range(b"/public/x")):
                with refused("UNAUTHENTICATED", "etcdserver: invalid auth token"):
                    call()


def test_password_and_the_token_it_buys(server, anonymous, alice):
    alice.put(b"/alice/mine", b"v")
    assert alice.get(b"/alice/mine").value == b"v"
    text = "etcdserver: authentication failed, invalid user ID or password"
    for name, password in (("alice", "wrong"), ("nobody", PASSWORD), ("alice", ""), ("", PASSWORD)):
        with refused("INVALID_ARGUMENT", text):
            anonymous.call("Auth.Authenticate", name=name, password=password)


def test_passwords_do_not_stall_other_calls(server, anonymous, robot):
    """bcrypt runs aside: while thirty wrong passwords are checked, writes are served at once."""
    calls = [anonymous.future("Auth.Authenticate", name="alice", password="wrong %d" % n) for n in range(30)]
    started = time.monotonic()
    for number in range(20):
        robot.put(b"/shared/robot", b"%d" % number)
    assert time.monotonic() - started < 2
    for call in calls:
        with pytest.raises(grpc.RpcError):
            call.result()


def test_json_web_tokens(server, keys):
    now = int(time.time())
    good = jwt({"sub": "carol", "iss": "hs", "exp": now + 600})
    with as_user(server, good) as client:
        client.put(b"/shared/carol", b"v")
        with refused("PERMISSION_DENIED", DENIED):
            client.put(b"/alice/x", b"v")
    with as_user(server, jwt({"sub": "ops", "iss": "rs", "exp": now + 600, "roles": ["admin"]}, "RS256",
                             pem=keys / "private.pem")) as client:
        client.put(b"/anything", b"v")
    with as_user(server, jwt({"sub": "carol", "iss": "hs", "exp": now - 3600})) as client:
        with refused("UNAUTHENTICATED", "etcdserver: invalid auth token"):
            client.put(b"/shared/carol", b"v")


def test_etcdctl_with_user_and_password(server):
    ctl = [ETCDCTL_35, "--endpoints", server.address, "--user", "alice:" + PASSWORD]
    assert run(ctl + ["put", "/alice/ctl", "v"]).stdout == "OK\n"
    assert run(ctl + ["get", "/alice/ctl"]).stdout == "/alice/ctl\nv\n"
    done = run(ctl + ["put", "/elsewhere", "v"], check=False)
    assert done.returncode != 0 and DENIED in done.stderr
    done = run([ETCDCTL_35, "--endpoints", server.address, "--user", "alice:nope", "get", "x"], check=False)
    assert done.returncode != 0 and "authentication failed, invalid user ID or password" in done.stderr


# -- auth: what


def test_the_rules_see_the_caller_and_every_part_of_a_request(robot, anonymous, admin):
    admin.put(b"/public/a", b"v")
    assert anonymous.get(b"/public/a")
    robot.put(b"/drop/a", b"v")
    for call in (
        lambda: anonymous.put(b"/public/a", b"w"), lambda: robot.put(b"/drop/a", b"v", prev_kv=True),
        lambda: robot.range(b"/shared/", b"\x00"), lambda: robot.delete(b"/public/", b"/public0"),
        lambda: robot.txn([compare(b"/alice/mine", "VERSION", "GREATER", 0)]),
        lambda: robot.txn(success=[put_op(b"/shared/a"), put_op(b"/public/a")]),
        lambda: robot.txn(failure=[put_op(b"/public/a")]),
    ):
        with refused("PERMISSION_DENIED", DENIED):
            call()


def test_watches_are_ranges_too(robot):
    with robot.watch() as stream:
        for key, end in ((b"/alice/", b"/alice0"), (b"/shared/", b"\x00"), (b"", b"\x00"), (b"/shared/", b"/shared1")):
            reply = stream.open(key, end)
            assert reply.canceled and reply.watch_id == -1
            assert reply.cancel_reason == "rpc error: code = PermissionDenied desc = " + DENIED
        assert not stream.open(b"/shared/", b"/shared0").canceled
        robot.put(b"/shared/watched", b"v")
        assert stream.events(1)[0].kv.key == b"/shared/watched"


def test_calls_without_keys(robot, admin, anonymous):
    robot.call("Maintenance.Status")
    robot.call("Cluster.MemberList")
    lease = robot.grant(60).ID
    robot.keep_alive(lease)
    admin.put(b"/private/leased", b"v", lease=lease)
    for client in (robot, anonymous):
        with refused("PERMISSION_DENIED", DENIED):
            client.compact(1)
        with refused("PERMISSION_DENIED", DENIED):
            client.revoke(lease)
        with refused("PERMISSION_DENIED", DENIED):
            client.call("Maintenance.Defragment")
        for method, fields in [
            ("Cluster.MemberAdd", {"peerURLs": ["http://127.0.0.1:1"]}), ("Cluster.MemberRemove", {"ID": 1}),
            ("Cluster.MemberUpdate", {"ID": 1, "peerURLs": ["http://127.0.0.1:1"]}),
            ("Cluster.MemberPromote", {"ID": 1}), ("Maintenance.MoveLeader", {"targetID": 1}),
        ]:
            with refused("PERMISSION_DENIED", DENIED):
                client.call(method, **fields)
    with refused("NOT_FOUND", "etcdserver: member not found"):
        admin.call("Cluster.MemberPromote", ID=1)
    with refused("PERMISSION_DENIED", DENIED):
        anonymous.call("Maintenance.Status")
    admin.revoke(lease)


def test_a_lease_is_revoked_by_who_may_delete_its_keys(server, robot, alice, admin, anonymous):
    mixed, own, empty = (admin.grant(60).ID for _ in range(3))
    robot.put(b"/shared/leased", b"v", lease=mixed)
    robot.put(b"/shared/leased-too", b"v", lease=own)
    alice.put(b"/alice/leased", b"v", lease=mixed)
    with refused("PERMISSION_DENIED", DENIED):
        robot.revoke(mixed)
    assert robot.get(b"/shared/leased")
    for lease in (own, empty):
        with refused("PERMISSION_DENIED", DENIED):
            anonymous.revoke(lease)
    robot.revoke(own)
    assert not robot.get(b"/shared/leased-too") and robot.get(b"/shared/leased")
    robot.revoke(empty)
    # A lease that is not there counts as one that may hold anything; who may do everything hears the truth.
    with refused("PERMISSION_DENIED", DENIED):
        robot.revoke(empty)
    with refused("NOT_FOUND", "etcdserver: requested lease not found"):
        admin.revoke(empty)
    alice.revoke(mixed)
    assert not alice.get(b"/alice/leased")
    revoked = eventually(lambda: [r for r in records(server) if r["rpc"] == "lease_revoke" and r.get("lease") == "%016x" % own
                                  and r["stage"] == "completed" and r.get("user") == "robot"])
    assert len(revoked) == 1 and revoked[0]["code"] == 0 and len(revoked[0].get("ops", [])) == revoked[0]["deleted"]


def test_nobody_gets_onto_somebody_else_s_lease(robot, alice):
    """A key on a lease keeps everybody from revoking it who may not delete that key."""
    lease = alice.grant(60).ID
    alice.put(b"/alice/session", b"v", lease=lease)
    put = put_op(b"/shared/foreign", b"v", lease=lease)
    for attach in (lambda: robot.put(b"/shared/foreign", b"v", lease=lease), lambda: robot.txn(success=[put]),
                   lambda: robot.txn([compare(b"/shared/foreign", "CREATE", "EQUAL", 0)], failure=[put]),
                   lambda: robot.txn(success=[txn_op(success=[put])]),
                   lambda: robot.call("Lock.Lock", name=b"/shared/lock", lease=lease),
                   lambda: robot.keep_alive(lease), lambda: robot.time_to_live(lease, keys=True)):
        with refused("PERMISSION_DENIED", DENIED):
            attach()
    assert alice.time_to_live(lease, keys=True).keys == [b"/alice/session"]
    alice.put(b"/alice/second", b"v", lease=lease)
    alice.revoke(lease)
    assert not alice.get(b"/alice/session")


def test_a_lease_that_is_not_there_yet_takes_no_key(robot, alice):
    for attach in (lambda: robot.put(b"/shared/early", b"v", lease=4711),
                   lambda: robot.txn(success=[put_op(b"/shared/early", b"v", lease=4711)])):
        with refused("NOT_FOUND", "etcdserver: requested lease not found"):
            attach()
    assert not robot.txn([compare(b"/shared/early", "CREATE", "GREATER", 0)],
                         success=[put_op(b"/shared/early", b"v", lease=4711)]).succeeded, "the branch was not taken"
    alice.grant(60, ID=4711)
    alice.put(b"/alice/session", b"v", lease=4711)
    alice.revoke(4711)


def test_rejections_are_in_the_log(server, robot):
    lease = robot.grant(60).ID

    def line_about(request, words):
        """Asked again until it is there: the rejections of a second share a bounded number of lines."""
        with pytest.raises(grpc.RpcError):
            request()
        return next((line for line in server.log_text().splitlines() if " rejected" in line and words in line), None)

    for request, key, plugin, reason in (
            (lambda: robot.put(b"/alice/logged", b"a-value-not-logged"),
             "/alice/logged", "auth", "no rule grants this write"),
            (lambda: robot.put(b"/shared/kept/logged", b"a-value-not-logged", lease=lease),
             "/shared/kept/logged", "key-validation", "protected from deletion")):
        line = eventually(lambda: line_about(request, key))
        assert all(word in line for word in (plugin, "robot", "127.0.0.1:", "put", reason)), line
    with as_user(server, "no-token-at-all") as client:
        eventually(lambda: line_about(lambda: client.get(b"/shared/a"), "no plugin knows it"))
    assert "a-value-not-logged" not in server.log_text()
    metrics = urllib.request.urlopen(server.url + "/metrics", timeout=5).read().decode()
    assert "etcd_server_has_leader" in metrics and "moonraft_plugin_calls_total" in metrics
    assert 'moonraft_plugin_denies_total{plugin="auth",hook="authz"}' in metrics


def test_health_probes_need_no_user(server):
    for path in ("/health", "/livez", "/readyz", "/metrics", "/version"):
        assert urllib.request.urlopen(server.url + path, timeout=5).status == 200


# -- key-validation


def test_an_invalid_value_is_rejected_wherever_it_is_put(robot):
    key, value = b"/shared/json/a", b'{"name":"x"}'
    for call in (lambda: robot.put(key, value), lambda: robot.txn(success=[put_op(key, value)]),
                 lambda: robot.txn(failure=[put_op(key, value)])):
        code, text = failure(call)
        assert code == "INVALID_ARGUMENT" and text.startswith("plugin key-validation: ") and "port is missing" in text
    robot.put(key, b'{"name":"x","port":80,"tags":[1]}')


def test_write_once(robot):
    robot.put(b"/shared/once/a", b"1")
    with pytest.raises(grpc.RpcError) as error:
        robot.put(b"/shared/once/a", b"2")
    assert error.value.code().name == "FAILED_PRECONDITION" and "is written once and exists" in error.value.details()
    assert robot.get(b"/shared/once/a").value == b"1"


def test_a_bound_on_deletes_counts_the_keys_of_the_store(robot):
    for number in range(7):
        robot.put(b"/shared/many/%d" % number, b"v")
    with pytest.raises(grpc.RpcError) as error:
        robot.delete(b"/shared/many/", b"/shared/many0")
    assert "hits more than 5 keys" in error.value.details()
    assert robot.delete(b"/shared/many/0", b"/shared/many/5").deleted == 5
    assert robot.delete(b"/shared/many/", b"/shared/many0").deleted == 2


def test_a_lease_is_no_way_around_a_bound_on_deletes(robot):
    lease = robot.grant(60).ID
    for number in range(7):
        robot.put(b"/shared/born/%d" % number, b"v", lease=lease)
        robot.put(b"/shared/permanent/%d" % number, b"v")
    with refused("FAILED_PRECONDITION", "plugin key-validation: the delete of \"/shared/born/5\" hits more than 5 keys"):
        robot.revoke(lease)
    assert robot.get(b"/shared/born/0")
    short = robot.grant(60).ID
    for number in range(5):
        robot.put(b"/shared/permanent/%d" % number, ignore_value=True, lease=short)
    with pytest.raises(grpc.RpcError) as error:
        robot.put(b"/shared/permanent/5", ignore_value=True, lease=short)
    assert "would go with its lease" in error.value.details()
    robot.revoke(short)


# -- audit-log


def audit_file(server):
    return next((p for p in server.directory.rglob("audit.jsonl") if p.is_file()), None)


def records(server):
    path = audit_file(server)
    # A write that is in progress can be seen in part, so a line counts only with its end.
    return [json.loads(line) for line in path.read_bytes().split(b"\n")[:-1]] if path else []


def about(server, text, stage="completed"):
    return [r for r in records(server) if r["stage"] == stage and text in json.dumps(r)]


def test_who_did_what(server, robot):
    revision = robot.put(b"/shared/audited", b"value-not-written").header.revision
    record = eventually(lambda: about(server, "/shared/audited"))[0]
    assert (record["rpc"], record["user"], record["code"]) == ("put", "robot", 0)
    assert revision in record.values() or str(revision) in json.dumps(record)
    assert record["extra"] == {"site": "e2e"}
    assert "value-not-written" not in audit_file(server).read_text()
    decided = about(server, "/shared/audited", "decided")[0]
    assert decided["id"] == record["id"]


def test_denials_are_recorded(server, robot):
    with pytest.raises(grpc.RpcError):
        robot.put(b"/alice/not-mine", b"v")
    record = eventually(lambda: about(server, "/alice/not-mine", "decided"))[0]
    assert record["code"] == 7 and record["user"] == "robot" and "auth" in json.dumps(record)


def test_a_secret_stays_out_of_the_audit_file(server, robot):
    """Its transaction touches a key whose values are written."""
    robot.txn([compare(b"/shared/hidden", "VALUE", "EQUAL", b"an-old-secret")],
              success=[put_op(b"/shared/full/b", b"not-secret"), put_op(b"/shared/hidden", b"a-new-secret")],
              failure=[put_op(b"/shared/hidden", b"another-secret")])
    assert "not-secret" in json.dumps(eventually(lambda: about(server, "/shared/full/b"))[0])
    for text in (audit_file(server).read_text(), server.log_text()):
        for secret in ("an-old-secret", "a-new-secret", "another-secret"):
            assert secret not in text and b64(secret.encode())[:12] not in text


def test_every_request_is_completed_once(server, robot, admin):
    """Rejected streams, calls given up while their lease's keys are looked up, and the calls that follow in their place."""
    before = len(records(server))
    leases = [admin.grant(600).ID for _ in range(20)]
    for number, lease in enumerate(leases):
        robot.txn(success=[put_op(b"/drop/%d/%d" % (number, k), lease=lease) for k in range(40)])
    for lease in leases:
        with pytest.raises(grpc.RpcError):
            list(robot.call("KV.RangeStream", key=b"/alice/", range_end=b"/alice0"))
        given_up = robot.future("Lease.LeaseRevoke", ID=lease)
        given_up.cancel()
        list(robot.call("KV.RangeStream", key=b"/shared/", range_end=b"/shared0"))
        robot.put(b"/shared/after", b"v")
    robot.put(b"/shared/the-last", b"v")
    eventually(lambda: about(server, "/shared/the-last"))
    stages = collections.defaultdict(list)
    for record in records(server)[before:]:
        stages[record["id"]].append((record["stage"], record["rpc"]))
    # A watch or a stream that is rejected may have nothing to complete; nothing is completed twice or as something
    # else.
    for number, seen in stages.items():
        assert len(seen) == len(set(seen)) and len({rpc for _, rpc in seen}) == 1, (number, seen)
    puts = [seen for seen in stages.values() if seen[0][1] == "put"]
    assert len(puts) == len(leases) + 1 and all(len(seen) == 2 for seen in puts)


@pytest.mark.parametrize("mode", ["required", "best-effort"])
def test_no_record_is_lost_at_a_stop(tmp_path, binary, mode):
    config = tmp_path / "moonraft.toml"
    config.write_text(('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\n' % PLUGINS)
                      + ('[plugin.failure]\naudit = "closed"\n' if mode == "required" else ""))
    with_load = Server(tmp_path, config=config).start()
    answered = []
    with with_load.client() as client:
        calls = [client.future("KV.Put", key=b"/stop/%d" % number, value=b"v") for number in range(600)]
        # Calls that wait for the connection are sent in any order.
        for call in calls[:101]:
            call.result()
        status = with_load.terminate()
        for number, call in enumerate(calls):
            with contextlib.suppress(grpc.RpcError):
                call.result()
                answered.append(b"/stop/%d" % number)
    assert status == 0 and len(answered) > 100
    audited = [r for r in records(with_load) if r["rpc"] == "put" and r["stage"] == "completed" and r["code"] == 0]
    written = {json.dumps(r) for r in audited}
    assert len(audited) == len(written) >= len(answered)
    keys_written = {op["key"] for r in audited for op in r["ops"]}
    assert {key.decode() for key in answered} <= keys_written


def test_no_secret_is_in_log_or_audit(server, anonymous):
    with pytest.raises(grpc.RpcError):
        anonymous.call("Auth.Authenticate", name="alice", password="a-wrong-password")
    eventually(lambda: [r for r in records(server) if r["rpc"] == "authenticate"])
    for text in (audit_file(server).read_text(), server.log_text()):
        for secret in (PASSWORD, TOKEN, ADMIN_TOKEN, HS_KEY, "a-wrong-password"):
            assert secret not in text


def test_audit_chain_is_verified(server, robot, tmp_path):
    robot.put(b"/shared/chained", b"v")
    eventually(lambda: about(server, "/shared/chained"))
    copy = tmp_path / "copy.jsonl"
    copy.write_text(audit_file(server).read_text().rpartition("\n")[0] + "\n")
    assert run([SERVER_BINARY, "audit", "verify", copy]).returncode == 0
    lines = copy.read_text().splitlines(keepends=True)
    copy.write_text("".join(lines[:2] + lines[3:]))
    assert run([SERVER_BINARY, "audit", "verify", copy], check=False).returncode != 0


# -- metrics


def series(server, start):
    body = urllib.request.urlopen(server.url + "/metrics", timeout=5).read().decode()
    return {line.rsplit(" ", 1)[0]: float(line.rsplit(" ", 1)[1]) for line in body.splitlines() if line.startswith(start)}


def test_prefix_metrics(server, robot):
    def count(prefix, operation, result):
        return sum(v for k, v in series(server, "moonraft_prefix_operations_total").items()
                   if 'prefix="%s"' % prefix in k and 'operation="%s"' % operation in k and 'result="%s"' % result in k)
    before = count("/shared/", "put", "ok"), count("/shared/json/", "put", "ok"), count("/alice/", "put", "denied")
    for number in range(3):
        robot.put(b"/shared/metered%d" % number, b"v")
    robot.put(b"/shared/json/m", b'{"name":"x","port":1}')
    with pytest.raises(grpc.RpcError):
        robot.put(b"/alice/x", b"v")
    eventually(lambda: (count("/shared/", "put", "ok"), count("/shared/json/", "put", "ok"),
                        count("/alice/", "put", "denied")) == (before[0] + 3, before[1] + 1, before[2] + 1))
    names = {name.split("{")[0] for name in series(server, "moonraft_prefix_")}
    assert {"moonraft_prefix_written_bytes_total", "moonraft_prefix_request_duration_seconds_bucket",
            "moonraft_prefix_keys"} <= names
    assert all('plugin="metrics"' in name for name in series(server, "moonraft_prefix_"))
    keys = [v for k, v in series(server, "moonraft_prefix_keys").items() if 'prefix="/shared/json/"' in k]
    assert keys == [robot.range(b"/shared/json/", prefix_end(b"/shared/json/"), count_only=True).count]


@pytest.mark.release_speed
@pytest.mark.parametrize("count, complete", [(4900, 1), (5001, 0)])
def test_a_count_of_objects_says_whether_it_met_the_limit_of_a_scrape(tmp_path, count, complete):
    config = tmp_path / "moonraft.toml"
    config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "metrics"\n' % PLUGINS
                      + 'config = { prefixes = ["/"], objects = [{ kind = "k", path = "/s/*" }] }\n')
    member = Server(tmp_path, config=config).start()
    with member.client() as client:
        for first in range(0, count, 100):
            client.txn(success=[put_op(b"/s/%04d/k" % number, b"x") for number in range(first, min(first + 100, count))])
    eventually(lambda: sum(series(member, "moonraft_objects{").values()) >= 4900)
    assert list(series(member, "moonraft_objects_complete").values()) == [complete]
    member.stop()
