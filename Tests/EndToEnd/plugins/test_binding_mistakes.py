"""A guard that would have no effect is rejected with its file and line, and a plugin that is in force keeps loading with it."""

import json

import pytest

import accounts
from harness import ROOT, Server, eventually, failure, moonctl_binary, moonraft_binary, run, run_to_end
from identity_provider import publish_key, rejection, token
from plugin_files import Plugins, reload, without_tests

pytestmark = pytest.mark.moonraft

HEAD = '[plugins]\nfolder = "%s"\nsecret-prefixes = ["/secrets/", "/copies/"]\n' % (ROOT / "plugins")
PROTECT = 'config.rules = [{ prefix = "/prod/", protected = "write" }]'


def rule(text):
    return 'config.rules = [{ prefix = "/app/", %s }]' % text


def deny(text):
    return 'config.rules = [{ prefix = "/app/", access = "deny", %s }]' % text


def index(source, prefix, by='by = "city"'):
    return 'config = { kind = "count", source = "%s", prefix = "%s", %s }' % (source, prefix, by)


# The plugin, a line with a mistake, the line that was meant, other lines, and a part of the message.
MISTAKES = [
    ("key-validation", 'match.prefixes = ["/prod/*"]', 'match.prefixes = ["/prod/"]', PROTECT, "not a pattern"),
    ("key-validation", 'match.prefixes = ["/*/config"]', 'match.prefixes = ["/a*b", "/prod/"]', "", "not a pattern"),
    ("key-validation", 'match.prefixes = [" /prod/"]', "match.prefixes = []", PROTECT, "with a space"),
    ("key-validation", "match.rpcs = []", 'match.rpcs = ["put"]', PROTECT, "names no call"),
    ("key-validation", 'match.rpcs = ["compact"]', 'match.rpcs = ["compact", "put"]', 'match.prefixes = ["/"]', "have no keys"),
    ("key-validation", "match.users = []", 'match.users = []\nmatch.roles = ["ci"]', PROTECT, "names nobody"),
    ("key-validation", 'match.users = ["*"]', 'match.users = ["ci"]', PROTECT, "not a pattern"),
    ("key-validation", PROTECT, PROTECT.replace("/prod/", "/dev/a"), 'match.prefixes = ["/dev/"]', "outside match.prefixes"),
    ("key-validation", PROTECT.replace("/prod/", "^/prod/"), PROTECT, "", "not a pattern"),
    ("key-validation", rule("patterns = ['^/app/[a-z+$']"), rule("patterns = ['^/app/[]a-z]+$']"), "", 'has no "]"'),
    ("key-validation", rule(r"patterns = ['^/app/\d+$']"), rule("patterns = ['^/app/%d+$']"), "", "regular expressions"),
    ("key-validation", rule("patterns = ['^/app/(a|b)']"), rule("patterns = ['^/app/(a%|b)']"), "", "regular expressions"),
    ("key-validation", rule("patterns = ['^/app/my-shop']"), rule("patterns = ['^/app/.-my%-shop']"), "", "for a hyphen"),
    ("key-validation", rule("closed = true"), rule('closed = true, fields = { a = "any" }'), "", "without fields"),
    ("key-validation", rule("keys = '/app/a', json = true"), rule("keys = 'a', json = true"), "", "must not repeat"),
    ("key-validation", rule("patterns = ['^/(a)%2']"), rule("patterns = ['^/(a)%1']"), "", "no capture"),
    ("key-validation", rule('protected = "delete"'), rule("json = true"), 'match.rpcs = ["put"]', "match.rpcs leaves out"),
    ("key-validation", 'match.prefixes = ["/a/*.json"]', 'match.users = ["*.example.com"]', "", "not a pattern"),
    ("key-validation", 'match.prefixes = ["/a/,/b/"]', 'match.prefixes = ["/a,b/"]', "", "write a list"),
    ("key-validation", rule("""schema = '{"dependencies": {}}'"""), rule("schema = '{}'"), "", "#/dependencies cannot be checked"),
    ("metrics", 'config.prefixes = ["/app/*"]', 'config.prefixes = ["/app/"]', "", "not a pattern"),
    ("audit-log", 'config.rules = [{ level = "keys", users = ["a*"] }]', 'config.rules = [{ level = "keys", users = ["*"] }]', "", "never match"),
    ("quota", 'config.rules = [{ prefix = "/app/*", keys = 1 }]', rule("keys = 1"), "", "not a pattern"),
    ("json-schema", 'config.rules = [{ prefix = "/app/*", key = "/s" }]', rule('key = "/s"'), "", "not a pattern"),
    ("auth", deny("users = []"), deny('users = [], roles = ["guest"]'), "", "names nobody"),
    ("auth", deny('users = ["ann"]'), rule('access = "read"'), 'match.prefixes = ["/dev/"]', "outside match.prefixes"),
    ("audit-log", 'config.key_hash = ["/people/*"]', 'config.key_hash = ["/people/"]', "", "not a pattern"),
    ("audit-log", 'config.rules = [{ level = "keys", prefixes = ["/a/*"] }]', "", "", "not a pattern"),
    ("audit-log", 'config.rules = [{ level = "keys", rpcs = [] }]', "", "", "an empty list"),
    ("audit-log", "match.stages = []", 'match.stages = ["completed"]', "", "names no stage"),
    ("index", index("/secrets/", "/copies/"), index("/users/", "/cities/"), "", "would show this field"),
]


def check(directory, text):
    (directory / "node.toml").write_text(text)
    return run([moonraft_binary(), "check", "--config", directory / "node.toml"], check=False)


def moonctl(member, *arguments, check=True):
    return run([moonctl_binary(), *member.ctl_flags, *arguments], check=check, timeout=60)


@pytest.mark.parametrize("name, wrong, right, others, message", MISTAKES, ids=[each[1] for each in MISTAKES])
def test_a_check_names_the_line_of_a_mistake_and_accepts_what_was_meant(tmp_path, name, wrong, right, others, message):
    binding = HEAD + '[[plugin]]\nname = "%s"\n%%s\n%s\n' % (name, others)
    done = check(tmp_path, binding % wrong)
    assert done.returncode == 1 and "node.toml:6:" in done.stderr and message in done.stderr
    done = check(tmp_path, binding % right)
    assert (done.returncode, done.stderr) == (0, "")


def test_a_secret_prefix_is_no_pattern(tmp_path):
    assert "node.toml:2:" in check(tmp_path, '[plugins]\nsecret-prefixes = ["/secrets/*"]\n').stderr


@pytest.mark.parametrize("follows, writes, is_rejected", [
    (["/secrets/db/"], "/previous/", True), (["/a/", "/secrets/"], "/previous/", True), (["/"], "/previous/", False),
    (["/secrets/"], "/copies/old/", False), (["/config/"], "/previous/", False)])
def test_a_plugin_that_follows_secrets_writes_only_secret_keys(tmp_path, follows, writes, is_rejected):
    package = Plugins(tmp_path).write("copy", ["admit_mutate"], "return { admit_mutate = function() end }", 'writes = ["%s"]' % writes)
    done = check(tmp_path, HEAD + '[[plugin]]\nname = "copy"\npath = "%s"\nmatch.prefixes = %s\n' % (package, json.dumps(follows)))
    assert done.returncode == is_rejected
    assert ("which is not secret" in done.stderr) == is_rejected


def test_a_mistake_stops_a_new_cluster_and_a_reload_but_not_a_member_with_data(tmp_path):
    config = tmp_path / "node.toml"
    right = HEAD + '[[plugin]]\nname = "key-validation"\nconfig.rules = [{ prefix = "/prod/", protected = "write" }%s]\n'
    right, wrong = right % "", right % ', { prefix = "/dev/*", json = true }'
    member = Server(tmp_path, config=config)
    config.write_text(wrong)
    status, output = run_to_end(member)
    assert status == 1 and "node.toml:6:" in output
    config.write_text(right)
    member.start()
    config.write_text(wrong)
    assert "not a pattern" in reload(member)
    member.stop()
    member.start()
    with member.client() as client:
        assert "is protected" in failure(client.put, b"/prod/a")[1]
    eventually(lambda: "config.rules[2].prefix" in moonctl(member, "doctor", check=False).stdout, 30)
    assert "not reloaded" not in reload(member)
    config.write_text(right)
    reload(member)
    eventually(lambda: "config.rules[2].prefix" not in moonctl(member, "doctor", check=False).stdout, 30)
    member.stop()


def test_a_schema_with_an_unchecked_keyword_stops_a_reload_but_not_a_member_with_data(tmp_path):
    config, schema = tmp_path / "node.toml", tmp_path / "schema.json"
    config.write_text(HEAD + '[[plugin]]\nname = "json-schema"\n' + rule('file = "schema.json"'))
    schema.write_text('{"type": "array"}')
    member = Server(tmp_path, config=config).start()
    schema.write_text('{"type": "array", "x-kubernetes-list-type": "set"}')
    assert "#/x-kubernetes-list-type cannot be checked" in reload(member)
    member.stop()
    member.start()
    with member.client() as client:
        client.put(b"/app/a", b"[1, 1]")
        assert "must be array" in failure(client.put, b"/app/a", b"1")[1]
    eventually(lambda: "x-kubernetes-list-type" in moonctl(member, "doctor", check=False).stdout, 30)
    member.stop()


def test_a_push_names_the_line_in_the_bindings_or_in_the_code(tmp_path):
    member = Server(tmp_path).start()
    bindings = tmp_path / "set.toml"
    bindings.write_text('# The guard\n\n[[plugin]]\nname = "key-validation"\n\nmatch.users = []\n')
    done = moonctl(member, "plugin", "push", without_tests("key-validation", tmp_path), "--bindings", bindings, check=False)
    assert done.returncode == 1 and "set.toml:6:15:" in done.stderr
    plugins = Plugins(tmp_path)
    code = "return { admit_validate = function(req)\n  return not req:op(1).key:find(%s)\nend }"
    for pattern in ('"^/prod/[a-z"', '"^/my-shop/"'):
        done = moonctl(member, "plugin", "push", plugins.write("guard", ["admit_validate"], code % pattern), check=False)
        assert done.returncode == 1 and "guard/init.lua:2: in the pattern" in done.stderr
    for pattern in ('"^/my%-shop/(.-)|"', '"/my-shop/[", 1, true'):
        assert moonctl(member, "plugin", "push", plugins.write("guard", ["admit_validate"], code % pattern)).stderr == ""
    guard = plugins.write("guard", ["admit_validate"], 'return { admit_validate = function(req) return not req:op(1):touches("/a/*") end }')
    assert "guard/init.lua:1:" in moonctl(member, "plugin", "push", guard, check=False).stderr
    member.stop()


def test_doctor_reports_what_the_newer_version_of_a_stored_plugin_would_reject(tmp_path):
    plugins = Plugins(tmp_path)
    member = Server(tmp_path, config=plugins.bind("")).start()
    guard = plugins.write("guard", ["init"], "return { init = function() end }", '[config.prefix]\ntype = "string"\n')
    (tmp_path / "set.toml").write_text('[[plugin]]\nname = "guard"\nconfig.prefix = "/prod/*"\n')
    moonctl(member, "plugin", "push", guard, "--bindings", tmp_path / "set.toml")
    moonctl(member, "plugin", "activate")
    member.stop()
    (guard / "init.lua").write_text('return { init = function(conf) hook.check_prefix("prefix", conf.prefix) end }')
    (guard / "plugin.toml").write_text((guard / "plugin.toml").read_text().replace("1.0.0", "1.1.0"))
    member.start()
    eventually(lambda: "config.prefix" in moonctl(member, "doctor", check=False).stdout, 30)
    assert "plugin diff" in moonctl(member, "plugin", "push", guard, check=False).stderr
    member.stop()


def test_sign_on_that_relies_on_roles_needs_authentication(tmp_path):
    key = publish_key(tmp_path, "first")
    sign_on = HEAD + """[[plugin]]\nname = "auth"\nconfig.default = "allow"\n[[plugin.config.jwt]]\nkeys = "jwks.json"
issuer = "*"\naudience = "*"\nuser_claim = ["email"]\ngroup_roles = { sellers = ["shop"], platform = ["root"] }\n"""
    config = tmp_path / "node.toml"
    config.write_text(sign_on)
    member = Server(tmp_path, config=config, flags=accounts.FLAGS)
    status, output = run_to_end(member)
    assert status == 1 and "authentication is off" in output
    config.write_text(HEAD)
    member.start()
    config.write_text(sign_on)
    assert "authentication is off" in reload(member)
    root = accounts.switch_on(member.client())
    accounts.add_role(root, "shop", (accounts.BOTH, b"/shop/", b"/shop0"))
    assert "not reloaded" not in reload(member)
    client = member.client()
    seller, administrator = (token(key, group)[0][1] for group in ("sellers", "platform"))
    assert rejection(client, seller) is None
    root.call("Auth.AuthDisable")
    assert "authentication is off" in rejection(client, seller)[1]
    client.call("Auth.AuthEnable", metadata=accounts.bearing(administrator))
    assert rejection(client, seller) is None
    member.stop()
