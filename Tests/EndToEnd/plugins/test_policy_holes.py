"""Nobody passes a policy by accident: not in a race, in a transaction, beside an override or through another person's push."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

import accounts
from harness import ROOT, Server, compare, eventually, failure, moonctl_binary, put_op, range_op, run
from plugin_files import Plugins, without_tests

pytestmark = pytest.mark.moonraft


@pytest.fixture
def plugins(tmp_path):
    made = Plugins(tmp_path)
    without_tests("key-validation", tmp_path).rename(made.folder / "key-validation")
    return made


@pytest.fixture
def start(tmp_path, plugins):
    started = []

    def start(bindings=""):
        started.append(Server(tmp_path, config=plugins.bind(bindings), flags=accounts.FLAGS).start())
        return started[-1]

    yield start
    for member in started:
        member.stop()


def moonctl(member, *arguments, check=True):
    return run([moonctl_binary(), *member.ctl_flags, *arguments], check=check, timeout=60)


def test_what_a_validating_hook_has_read_still_holds_at_the_commit(plugins, start):
    plugins.write("no-cycles", ["admit_validate"], """return { admit_validate = function(req)
      local target = kv.get(req.value)
      if target and target.value == req.key then return false, "a cycle" end
    end }""", 'capabilities = ["kv.read"]')
    member = start('[[plugin]]\nname = "no-cycles"\n')

    def is_stored(client, key, value):
        try:
            return bool(client.put(key, value))
        except grpc.RpcError as error:
            assert "a cycle" in error.details()
            return False

    with member.client() as one, member.client() as other, ThreadPoolExecutor(2) as pool:
        for number in range(100):
            a, b = b"/a/%d" % number, b"/b/%d" % number
            assert sum(pool.map(is_stored, (one, other), (a, b), (b, a))) == 1


def test_the_key_of_a_request_never_stands_for_other_keys(plugins, start):
    plugins.write("guard", ["init", "admit_validate"], """return {
      init = function() hook.pure("admit_validate") end,
      admit_validate = function(req) return req.key ~= "/prod", "protected" end }""")
    member = start('[[plugin]]\nname = "guard"\n')
    with member.client() as client:
        client.put(b"/dev")
        assert client.txn([compare(b"/dev", "VERSION", "EQUAL", 1)], [put_op(b"/dev"), range_op(b"/prod")]).succeeded
        assert "protected" in failure(client.txn, success=[put_op(b"/prod")])[1]
        assert "could not be evaluated" in failure(client.txn, success=[put_op(b"/dev"), put_op(b"/prod")])[1]
    assert "loop over req:ops()" in moonctl(member, "plugin", "errors").stdout


def test_a_protected_key_gets_no_lifetime_from_another_plugin(plugins, start):
    plugins.write("ttl", ["admit_mutate"], "return { admit_mutate = function(req) req:op(1):set_ttl(1) end }", 'writes = ["/"]')
    member = start('[[plugin]]\nname = "ttl"\n[[plugin]]\nname = "key-validation"\n'
                   'config.rules = [{ prefix = "/prod/", protected = "delete" }]\n')
    with member.client() as client:
        client.put(b"/dev/a")
        assert "protected from deletion" in failure(client.put, b"/prod/a")[1]


def test_the_expression_for_a_value_decides_about_all_of_it(start):
    patterns = ["[a-z]*", "a+|b.*", "(?!.*!).*", "(k8s|a).*"]
    rules = ", ".join("{ prefix = '/%d', value = '%s' }" % each for each in enumerate(patterns))
    member = start('[[plugin]]\nname = "key-validation"\nconfig.rules = [%s]\n' % rules)
    letters = b"a" * (1 << 20)
    with member.client() as client:
        for key in (b"/0", b"/1", b"/2"):
            client.put(key, letters)
            assert failure(client.put, key, letters + b"!")[0] == "INVALID_ARGUMENT"
        client.put(b"/3", letters + b"!")
        assert "is malformed" in failure(client.put, b"/3", b"!" + letters)[1]


def test_a_job_keeps_the_lease_of_a_key_that_it_rewrites(plugins, start):
    plugins.write("migrate", [], """return { jobs = { run = function()
      kv.put("/kept", "new") kv.put("/freed", "new", { lease = 0 }) kv.put("/made", "new")
    end } }""", 'writes = ["/"]\n[jobs.run]\n')
    member = start('[[plugin]]\nname = "migrate"\n')
    with member.client() as client:
        lease = client.grant(600).ID
        client.txn(success=[put_op(b"/kept", lease=lease), put_op(b"/freed", lease=lease)])
        moonctl(member, "plugin", "run", "migrate/run")
        assert [(pair.value, pair.lease) for pair in client.prefix(b"/").kvs] == [(b"new", 0), (b"new", lease), (b"new", 0)]


def test_an_override_lock_lets_only_its_holder_pass(start):
    member = start('[[plugin]]\nname = "key-validation"\n'
                   'config = { override_lock = "override", rules = [{ prefix = "/prod/", protected = "write" }] }\n')
    root = accounts.switch_on(member.client())
    accounts.add_user(root, "app", (accounts.BOTH, b"/prod/", b"/prod0"))
    root.put(b"override/1", lease=root.grant(600).ID)
    root.put(b"/prod/a")
    assert "is protected" in failure(accounts.sign_in(member.address, "app").put, b"/prod/a")[1]


def test_a_script_copies_a_stored_secret_only_to_a_secret_key(plugins, start):
    plugins.write("copy", ["admit_mutate"], """return { admit_mutate = function(req)
      local secret = kv.get("/secrets/a").value
      kv.put(req.value, req.key == "/in/size" and #secret or "it is " .. secret)
    end }""", 'capabilities = ["kv.read"]\nwrites = ["/open/", "/secrets/"]\n')
    member = start('secret-prefixes = ["/secrets/"]\n[[plugin]]\nname = "copy"\nmatch.prefixes = ["/in/"]\n')
    with member.client() as client:
        client.put(b"/secrets/a", b"correct horse")
        assert "copies a secret value" in failure(client.put, b"/in/copy", b"/open/a")[1]
        client.put(b"/in/copy", b"/secrets/b")
        client.put(b"/in/size", b"/open/a")
        assert [pair.value for pair in client.prefix(b"/open/").kvs] == [b"13"]


def test_a_plugin_for_all_keys_copies_no_part_of_a_secret(plugins, start):
    plugins.write("copy", ["admit_mutate"], """return { admit_mutate = function(req)
      kv.put("/last", json.get(req.value, "word") or req.value)
    end }""", 'writes = ["/last"]\n')
    member = start('secret-prefixes = ["/secrets/"]\n[[plugin]]\nname = "copy"\n')
    with member.client() as client:
        for value in (b"1234", b'{"word": "correct horse"}'):
            assert "copies a secret value" in failure(client.put, b"/secrets/a", value)[1]
            client.put(b"/open", value)


def test_quoted_parts_of_values_stay_out_of_the_log_and_of_the_audit(plugins, start):
    plugins.write("quote", ["admit_validate"], """return { admit_validate = function(req)
      local stored = kv.get("/hidden/a")
      if req.key == "/pin" then return false, "bad pin " .. req.value end
      if req.key == "/field" then return false, "bad " .. json.decode(req.value).word .. ", not " .. stored.value:sub(2) end
    end }""", 'capabilities = ["kv.read"]')
    member = start("""[[plugin]]\nname = "quote"\n[[plugin]]\nname = "audit-log"\npath = "%s"\nconfig.level = "full"
config.rules = [{ level = "keys", rpcs = ["put"], prefixes = ["/hidden/"] }]\n""" % (ROOT / "plugins/audit-log"))
    with member.client() as client:
        client.txn([compare(b"/hidden/a", "VALUE", "NOT_EQUAL", b"OLDPASSWORD")], failure=[put_op(b"/hidden/a", b"-NEWPASSWORD")])
        assert failure(client.put, b"/pin", b"PIN4711")[1] == "plugin quote: bad pin PIN4711"
        assert failure(client.put, b"/field", b'{"word": "OPENSESAME"}')[1] == "plugin quote: bad OPENSESAME, not NEWPASSWORD"
    eventually(lambda: "bad pin <value>" in member.log_text() and "bad <value>, not <value>" in member.log_text())
    audit = eventually(lambda: [text for text in [moonctl(member, "audit", "-w", "json").stdout] if "bad OPENSESAME, not <value>" in text])
    assert "PASSWORD" not in audit[0]


def test_a_stored_value_stays_out_of_the_log_beside_a_large_request(plugins, start):
    plugins.write("quote", ["admit_validate"], """return { admit_validate = function(req)
      if req.key == "/large" then return false, "it is " .. kv.get("/stored").value end
    end }""", 'capabilities = ["kv.read"]')
    member = start('[[plugin]]\nname = "quote"\n')
    with member.client() as client:
        client.put(b"/stored", b"OPENSESAME")
        assert failure(client.put, b"/large", b"x" * (1 << 20))[1] == "plugin quote: it is OPENSESAME"
    eventually(lambda: "it is <value>" in member.log_text())


def test_a_push_shows_all_that_its_set_would_change_and_no_secret(tmp_path, plugins, start):
    member = start()
    lua = "return { admit_validate = function() end }"
    guard = plugins.write("guard", ["admit_validate"], lua, '[config.token]\ntype = "string"\nsecret = true\n')
    other = plugins.write("other", ["admit_validate"], lua)
    bindings = tmp_path / "set.toml"
    moonctl(member, "plugin", "push", guard)
    moonctl(member, "plugin", "activate")
    bindings.write_text('[[plugin]]\nname = "guard"\nmode = "off"\nconfig.token = "correct horse"\n')
    moonctl(member, "plugin", "push", "--bindings", bindings)
    assert moonctl(member, "plugin", "push", other).stdout.splitlines()[1:-1] == [
        "It builds on set 2, which is not active.", '  guard: mode = "off"', "  guard: config.token has a new value", "  other: added"]
    assert "  guard: removed" in moonctl(member, "plugin", "push", other, "--replace").stdout


def test_an_activation_without_a_number_does_not_take_the_later_push_of_somebody_else(plugins, start):
    member = start()
    accounts.add_user(accounts.switch_on(member.client()), "ann", roles=["root"])

    def as_user(name, *arguments):
        return moonctl(member, "--user", "%s:%s" % (name, accounts.password(name)), "plugin", *arguments, check=False)

    for name in ("ann", "root"):
        as_user(name, "push", plugins.write(name, ["init"], "return { init = function() end }"))
    assert "somebody else has pushed set 2 after your set 1" in as_user("ann", "activate").stderr
    assert "Set 2 is active" in as_user("root", "activate").stdout
