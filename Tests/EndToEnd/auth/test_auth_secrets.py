"""Passwords and tokens are written nowhere: not to the log, the audit file, /metrics, error texts or the data
directory.

Method: one member logs everything and audits everything, while users are made, log in, mistype and change passwords.
Every secret contains a mark; afterwards everything that the member has written is searched for it.
"""

import base64
import contextlib
import json
import urllib.request

import grpc
import pytest

from accounts import FLAGS, add_role, bearing, switch_on, token
from harness import ETCDCTL_34, ETCDCTL_35, METHODS, ROOT, SERVER_BINARY, Server, run
from wire import M

pytestmark = pytest.mark.moonraft
#: Part of every password. It is no word of the server's, and long enough not to appear by chance.
MARK = "Hm5qWv8z"
CONFIG = """
[plugins]
folder = "%s"

[[plugin]]
name = "audit-log"
[plugin.config]
path = "audit.jsonl"
level = "full"

[[plugin]]
name = "metrics"
[plugin.config]
prefixes = ["/"]
"""


class Witness:
    """Makes calls, and keeps what the server says about those that fail."""

    def __init__(self, client):
        self.client, self.texts = client, []

    def __call__(self, method, **fields):
        try:
            return self.client.call(method, **fields)
        except grpc.RpcError as error:
            self.texts.append("%s %s %s" % (error.details(), error.initial_metadata(), error.trailing_metadata()))
            return None


@pytest.fixture(scope="module")
def member(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("node")
    config = directory / "moonraft.toml"
    config.write_text(CONFIG % (ROOT / "plugins"))
    flags = [*FLAGS, "--log-level", "debug", "--warning-unary-request-duration", "1us"]
    server = Server(directory, flags=flags, config=config).start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def secrets(member):
    """Uses passwords in every way. Returns the tokens that were given out, and all error texts."""
    with member.client() as root:
        switch_on(root)
        ask = Witness(root)
        add_role(root, "role", ("READWRITE", b"/", b"0"))
        ask("Auth.UserAdd", name="alice", password=MARK + "1")
        ask("Auth.UserGrantRole", user="alice", role="role")
        ask("Auth.UserAdd", name="alice", password=MARK + "2")
        ask("Auth.UserAdd", name="", password=MARK + "3")
        ask("Auth.UserAdd", name="bob", password=MARK * 10)
        ask("Auth.UserAdd", name="carol", password=MARK, options={"no_password": True})
        tokens = [token(root, "alice", MARK + "1")]
        for name, password in (("alice", MARK + "typo"), ("nobody", MARK), ("carol", MARK), ("", MARK), ("x" * 600, MARK)):
            ask("Auth.Authenticate", name=name, password=password)
        ask("Auth.UserChangePassword", name="alice", password=MARK + "new")
        ask("Auth.UserChangePassword", name="nobody", password=MARK)
        tokens.append(token(root, "alice", MARK + "new"))
        with member.client(metadata=bearing(tokens[1])) as alice:
            alice.put(b"/a", b"value")
            told = Witness(alice)
            told("Auth.UserAdd", name="mallory", password=MARK)
            told("KV.Put", key=b"elsewhere")
            alice.put(b"/a", b"value", metadata=bearing(MARK, "authorization"))
        for mistake in (bearing(MARK), bearing("Bearer " + MARK, "authorization"), bearing(tokens[1] + MARK)):
            with member.client(metadata=mistake) as liar:
                told.client = liar
                told("KV.Range", key=b"/a")
        # A message that breaks off behind the password.
        whole = M.AuthUserAddRequest(name="dave", password=MARK).SerializeToString() + b"\x1a\x7f"
        for method in ("Auth.UserAdd", "Auth.Authenticate"):
            with pytest.raises(grpc.RpcError) as error:
                root.raw(METHODS[method].path, whole)
            ask.texts.append(error.value.details())
        for tool in (ETCDCTL_34, ETCDCTL_35):
            run([tool, "--endpoints", member.address, "--user", "alice:" + MARK + "new", "get", "/a"],
                env={"ETCDCTL_API": "3"})
        root.call("Maintenance.Defragment")
    return tokens, ask.texts + told.texts


def written(member):
    """(name, bytes) of everything that the member has written."""
    for file in member.directory.rglob("*"):
        # The member replaces some files by renaming temporary ones.
        with contextlib.suppress(FileNotFoundError):
            if file.is_file():
                yield str(file.relative_to(member.directory)), file.read_bytes()
    with urllib.request.urlopen(member.url + "/metrics", timeout=10) as reply:
        yield "/metrics", reply.read()


def test_passwords_are_written_nowhere(member, secrets):
    _, texts = secrets
    forms = [MARK.encode(), base64.b64encode(MARK.encode() * 3)[4:12], MARK.encode().hex().encode()]
    found = [(name, form) for name, content in written(member) for form in forms if form in content]
    assert not found
    assert len(texts) >= 10 and not [text for text in texts if MARK in text]


def test_tokens_stand_only_in_the_log_of_entries(member, secrets):
    """All members learn a token from there, as in etcd."""
    tokens, texts = secrets
    found = {name for name, content in written(member) for one in tokens if one.split(".")[0].encode() in content}
    assert all("/wal/" in name for name in found), found
    assert not [text for text in texts if tokens[1] in text]


def test_the_audit_file_names_who_did_it(member, secrets):
    """The search above means something: the calls are in the log and in the audit file, with their users."""
    files = dict(written(member))
    lines = next(content for name, content in files.items() if name.endswith("audit.jsonl")).splitlines()
    records = [json.loads(line) for line in lines]
    seen = {(record["rpc"], record.get("user"), record.get("name")) for record in records}
    assert {("authenticate", None, "alice"), ("user_add", "root", "alice"), ("user_add", "alice", "mallory"),
            ("user_change_password", "root", "alice")} <= seen
    refused = [record for record in records if record["code"] == 7]
    assert refused and not any(record["allowed"] for record in refused), refused[0]
    assert "/etcdserverpb.Auth/UserAdd" in member.log_text()


def test_the_effective_configuration_hides_no_less(member, secrets):
    shown = run([SERVER_BINARY, "config", "--effective", "--config", member.config, *FLAGS]).stdout
    assert "bcrypt-cost = 4" in shown and MARK not in shown


def test_hashes_are_no_secret_to_root_alone(member, secrets):
    """No call returns the hash of a password, and no user reads it as a key."""
    with member.client() as client:
        switched = bearing(token(client, "root"))
        for method, fields in (("Auth.UserGet", {"name": "alice"}), ("Auth.UserList", {})):
            assert b"$2" not in client.call(method, metadata=switched, **fields).SerializeToString()
        assert b"$2" not in client.range(b"\0", b"\0", metadata=switched).SerializeToString()
