"""Secrets, certificates and directories change while a member runs, which gets no signal (docs/operating/configuration.md)."""

import shutil
from pathlib import Path

import grpc
import pytest

from accounts import sign_in_again, switch_on
from certificates import Authority
from harness import ROOT, SERVER_BINARY, Server, eventually, failure, moonctl_binary, run
from plugin_files import Plugins, replace
from receivers import Webhook

pytestmark = pytest.mark.moonraft

AUDIT = '[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\nfailure.audit = "closed"\n[plugin.config]\n' % (
    ROOT / "plugins")


@pytest.fixture
def start(tmp_path, binary):
    members = []

    def start(config="", flags=()):
        file = tmp_path / "moonraft.toml"
        file.write_text(config)
        members.append(Server(tmp_path, config=file, flags=flags))
        return members[-1].start()

    yield start
    for member in members:
        member.stop()


def ctl(member, *arguments):
    return run([moonctl_binary(), "--endpoints", member.address, *arguments], check=False)


def diagnosis(member):
    return ctl(member, "doctor", "-w", "json").stdout


def delivery(member, webhook, key):
    """Writes a key, and returns the request in which the webhook gets its record."""
    member.client().put(key)
    return eventually(lambda: [request for request in webhook.requests if key in request.body])[-1]


def test_a_sink_follows_its_token_and_keeps_the_last_good_one(start, tmp_path):
    secret = tmp_path / "header"
    replace(secret, "first\n")
    with Webhook() as webhook:
        member = start(AUDIT + 'url = "%s"\nheaders.Authorization = { file = "header" }' % webhook.url)
        assert delivery(member, webhook, b"/a").headers["Authorization"] == "first"
        replace(secret, "second\n")
        eventually(lambda: "plugins reloaded" in member.log_text())
        assert delivery(member, webhook, b"/b").headers["Authorization"] == "second"

        for text, error in (("", "is empty"), ("two\nlines", "control character")):
            replace(secret, text)
            eventually(lambda: error in diagnosis(member))
            assert str(secret) in diagnosis(member)
        assert delivery(member, webhook, b"/c").headers["Authorization"] == "second"
        replace(secret, "third\n")
        eventually(lambda: "input-unusable" not in diagnosis(member))
        keys = (b"/d/%d" % number for number in range(1_000))
        eventually(lambda: delivery(member, webhook, next(keys)).headers["Authorization"] == "third")


def test_a_new_secret_does_not_load_edited_code(start, tmp_path):
    plugins = Plugins(tmp_path)
    lua = """local word
    return { init = function(conf) word = conf.word end,
             admit_validate = function() return false, "%s " .. tostring(word:equals("new")) end }"""
    package = plugins.write("door", ["init", "admit_validate"], lua % "running", '[config.word]\ntype = "string"\nsecret = true')
    replace(tmp_path / "word", "old")
    client = start(plugins.bind('[[plugin]]\nname = "door"\nconfig.word = { file = "word" }').read_text()).client()
    replace(package / "init.lua", lua % "edited")
    replace(tmp_path / "word", "new")
    eventually(lambda: failure(client.put, b"k")[1].endswith("running true"))


def test_a_webhook_that_keeps_accepting_gets_the_new_certificate(start, tmp_path):
    authority = Authority(tmp_path / "ca")
    certificate, key = (Path(path) for path in authority.issue("first"))

    def accept(request):
        request.client_name = request.connection.getpeercert()["subject"][0][0][1]
        return 204

    def client_name(request):
        return eventually(lambda: getattr(request, "client_name", None))

    with Webhook(authority.server(), authority.path("ca.crt")) as webhook:
        webhook.answer = accept
        member = start(AUDIT + 'url = "%s"\nca = "%s"\ncertificate = "%s"\nkey = "%s"' % (
            webhook.url, authority.path("ca.crt"), certificate, key))
        assert client_name(delivery(member, webhook, b"/a")) == "first"
        new_certificate, new_key = authority.issue("second")
        shutil.copy(new_certificate, certificate)
        eventually(lambda: str(key) in diagnosis(member))
        webhook.close()
        webhook.open()
        assert client_name(delivery(member, webhook, b"/b")) == "first"
        shutil.copy(new_key, key)
        eventually(lambda: "input-unusable" not in diagnosis(member))
        assert client_name(delivery(member, webhook, b"/c")) == "second"


def test_the_key_for_signed_tokens_is_replaced(start, tmp_path):
    key = tmp_path / "token.key"
    replace(key, "a" * 32)
    member = start(flags=["--bcrypt-cost", "4", "--auth-token", "jwt,sign-method=HS256,priv-key=%s" % key])
    client = member.client()
    root = switch_on(client)
    replace(key, "")
    eventually(lambda: "keys for tokens not replaced" in member.log_text())
    root.put(b"with the old key")
    replace(key, "b" * 32)

    def is_rejected():
        try:
            root.put(b"k")
        except grpc.RpcError as error:
            return error.code().name == "UNAUTHENTICATED"

    eventually(is_rejected)
    sign_in_again(root)
    root.put(b"with the new key")


@pytest.mark.parametrize("moved", ["sinks/audit", "sinks"])
def test_a_moved_audit_directory_stops_no_write_and_the_chain_continues(start, tmp_path, moved):
    member = start(AUDIT)
    member.client().put(b"before")
    (member.data / moved).rename(tmp_path / "elsewhere")
    member.client().put(b"after")
    member.stop()
    [old], new = (tmp_path / "elsewhere").rglob("audit.jsonl"), member.data / "sinks/audit/audit.jsonl"
    assert '"after"' in new.read_text()
    run([SERVER_BINARY, "audit", "verify", old, new])


def test_a_deleted_outbox_begins_anew(start):
    with Webhook() as webhook:
        member = start(AUDIT + 'url = "%s"' % webhook.url)
        delivery(member, webhook, b"/before")
        [file] = member.data.rglob("*.lines")
        file.parent.rename(member.directory / "elsewhere")
        eventually(lambda: "has lost files" in diagnosis(member))
        delivery(member, webhook, b"/after")
        assert b"/after" in file.read_bytes()


def test_a_missing_data_directory_is_reported_and_not_created_again(start, tmp_path):
    with Webhook() as webhook:
        member = start(AUDIT + 'url = "%s"' % webhook.url)
        member.client().put(b"before")
        member.data.rename(tmp_path / "elsewhere")
        eventually(lambda: "the data directory is missing" in member.log_text() and "sink failed" in member.log_text())
        assert not member.data.exists()
        (tmp_path / "elsewhere").rename(member.data)
        eventually(lambda: ctl(member, "put", "after", "").returncode == 0)


def test_doctor_names_a_missing_data_directory_and_a_defragmentation_does_not_create_it(start, tmp_path):
    member = start()
    member.data.rename(tmp_path / "elsewhere")
    eventually(lambda: "data-directory-missing" in diagnosis(member))
    assert ctl(member, "defrag").returncode != 0 and not member.data.exists()
    (tmp_path / "elsewhere").rename(member.data)
    eventually(lambda: "data-directory-missing" not in diagnosis(member))


@pytest.mark.parametrize("invalid, error", [("", "is empty"), ("short", "at least 16")])
def test_an_invalid_secret_does_not_keep_a_replaced_token_valid(start, tmp_path, invalid, error):
    tokens = "".join('[[plugin.config.tokens]]\nuser = "%s"\nsecret = { file = "%s" }\n' % (user, user) for user in "ab")
    for user in "ab":
        replace(tmp_path / user, user * 16)
    member = start('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "auth"\n[plugin.config]\ndefault = "allow"\n%s' % (
        ROOT / "plugins", tokens))

    def is_valid(token):
        return ctl(member, "--auth-jwt-token", token, "put", "k", "v").returncode == 0

    assert is_valid("b" * 16)
    replace(tmp_path / "a", invalid)
    replace(tmp_path / "b", "c" * 16)
    eventually(lambda: is_valid("c" * 16))
    assert is_valid("a" * 16) and not is_valid("b" * 16)
    eventually(lambda: error in member.log_text())
    assert member.log_text().count("plugins reloaded") == 1


def test_a_chain_whose_key_was_replaced_can_be_verified(start, tmp_path):
    key, old = tmp_path / "chain.key", tmp_path / "old.key"
    for file in (key, old):
        replace(file, "a" * 16)
    member = start(AUDIT + 'chain_key = { file = "chain.key" }')
    member.client().put(b"before")
    replace(key, "b" * 16)
    eventually(lambda: "plugins reloaded" in member.log_text())
    member.client().put(b"after")
    member.stop()
    verify = [SERVER_BINARY, "audit", "verify", member.data / "sinks", "--key-file", key]
    assert run(verify, check=False).returncode == 1
    run(verify + ["--key-file", old])
