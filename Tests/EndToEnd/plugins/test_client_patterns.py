"""No bundled plugin and no recipe breaks a pattern of real clients, except those that it breaks on purpose.

Method: `plugin patterns` runs on the bindings, with keys and values that they accept. test_real_clients.py has real members.
"""

import json
import re

import pytest

from cookbook import copy_bundled_plugins, install, recipes
from harness import ROOT, SERVER_BINARY, moonctl_binary, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

PAGE = (ROOT / "docs/generated/client-patterns.md").read_text()
REQUESTS = dict(re.findall(r"^\| `([a-z-]+)` \| [^|]+ \| ([^|]+) \| [^|]+ \|$", PAGE, re.M))
WITH_LEASE = {name for name, requests in REQUESTS.items() if "`grant`" in requests}
NOT_JSON = {"lock", "lock-by-value", "patroni-leader"}
#: The patterns that a policy breaks on purpose.
INTENDED = {
    "write_once": {"plain", "guarded-update", "replace-by-value", "campaign", "patroni-leader"},
    'protected = "delete"': {"plain", "guarded-delete"} | WITH_LEASE,
    'protected = "write"': set(REQUESTS),
    "json": NOT_JSON,
    "fields": NOT_JSON,
    "json-schema": NOT_JSON,
    "index with by or sum": NOT_JSON,
    "A secondary index": NOT_JSON,
    "A number within limits": NOT_JSON,
    "A rule on YAML values": NOT_JSON,
    "A JSON Schema stored under a key": NOT_JSON,
    "A unique field": NOT_JSON,
    "Only well-formed values": {"lock", "lock-by-value", "campaign", "patroni-leader"},
    "Locks need a short lease": set(REQUESTS) - WITH_LEASE,
    "Quiet hours": WITH_LEASE,
    "A default lifetime": set(REQUESTS) - WITH_LEASE,
    "The author inside the value": {"unchanged-update", "replace-by-value"},
    "Only the lock holder writes": set(REQUESTS),
    "An approval that can be used once": {"plain", "guarded-update", "replace-by-value", "lock",
                                           "lock-by-value", "campaign", "patroni-leader"},
}
#: Above every limit on this page.
BURST = 120

#: The name of the policy, the plugin, its configuration, and the options of the command.
BUNDLED = [
    ("audit-log", "audit-log", '{ level = "full" }', []),
    ("auth", "auth", '{ rules = [{ prefix = "/app/", access = "readwrite", users = ["ann"] }] }', []),
    ("change-feed", "change-feed", '{ url = "http://127.0.0.1:9/" }', []),
    ("index with by or sum", "index", '{ source = "/app/", prefix = "/by-name/", by = "name" }', []),
    ("count", "index", '{ kind = "count", source = "/app/", prefix = "/count/", by_segment = 1 }', []),
    ("index with by or sum", "index", '{ kind = "unique", source = "/app/", prefix = "/names/", by = "name" }', []),
    ("json-schema", "json-schema", '{ rules = [{ prefix = "/app/", key = "/schema" }] }', ['--given=/schema={"type":"object"}']),
    ("sizes", "key-validation",
     '{ rules = [{ prefix = "/app/", max_key_bytes = 99, max_depth = 3, max_value_bytes = "1KiB", max_delete_keys = 1 }] }', []),
    ("json", "key-validation", '{ rules = [{ prefix = "/app/", json = true }] }', []),
    ("fields", "key-validation", '{ rules = [{ prefix = "/app/", fields = { name = "string" } }] }', []),
    ("write_once", "key-validation", '{ rules = [{ prefix = "/app/", write_once = "on" }] }', []),
    ('protected = "delete"', "key-validation", '{ rules = [{ prefix = "/app/", protected = "delete" }] }', []),
    ('protected = "write"', "key-validation", '{ rules = [{ prefix = "/app/", protected = "write" }] }', []),
    ("metrics", "metrics", '{ prefixes = ["/app/"] }', []),
    ("quota", "quota", '{ rules = [{ prefix = "/app/", keys = 1 }, { prefix = "", bytes = "100B" }] }', []),
    ("rate-limit", "rate-limit", "{ writes_per_second = 1 }", []),
]

#: The keys and values of each recipe whose bindings do not name its prefix, or that does not accept the default value.
RECIPE_OPTIONS = {
    "No accidental mass delete": ["--prefix=/app/"],
    "Only well-formed values": ['--value={"enabled":true}'],
    "Log in with the company's identity provider": ["--prefix=/shop/", "--as-roles=sso:shop"],
    "Quota for each tenant": ["--prefix=/teams/blue/"],
    "Locks need a short lease": ["--prefix=/locks/"],
    "Only the lock holder writes": ["--prefix=/ledger/"],
    "The author inside the value": ["--prefix=/docs/"],
    "A number within limits": ["--prefix=/services/", '--value={"host":"a","port":80}'],
    "A rule on YAML values": ["--prefix=/deployments/", "--value={image: 'registry.example.com/a:1.0.0', replicas: 1}"],
    "A JSON Schema stored under a key": ["--prefix=/orders/", '--given=/schemas/orders={"type":"object"}'],
    "A secondary index": ["--prefix=/users/", '--value={"city":"oslo"}', '--new-value={"city":"rome"}'],
    "A unique field": ['--value={"email":"a@example.com"}', '--new-value={"email":"b@example.com"}'],
    "A total for each team": ["--prefix=/workers/blue/", "--value=4", "--new-value=8"],
    "An approval that can be used once": ["--value=v1", "--given=/approvals/releases/sample=v1"],
    "A decision by OPA": ['--response=opa={"result":true}'],
}


def intended(policy):
    return INTENDED.get(policy, set())


def patterns(*arguments):
    return run([SERVER_BINARY, "plugin", "patterns", *arguments], check=False, timeout=100)


def assert_breaks_only_what_is_intended(policy, *arguments):
    done = patterns(*arguments, "--as-user=ann", "--burst=%d" % BURST, "--time=2027-01-04T12:00:00Z")
    broken = set(re.findall(r"^  BROKEN +(\S+)", done.stdout, re.M))
    assert (done.returncode, broken) == (2 if intended(policy) else 0, intended(policy)), done.stdout + done.stderr
    return done.stdout


def binding(directory, plugin, config, more=""):
    path = directory / "plugins.toml"
    path.write_text('[[plugin]]\nname = "%s"\nconfig = %s\n%s' % (plugin, config, more))
    return path


def test_every_bundled_plugin_is_checked():
    assert {path.parent.name for path in ROOT.glob("plugins/*/plugin.toml")} == {plugin for _, plugin, _, _ in BUNDLED}
    assert set(RECIPE_OPTIONS) <= set(recipes())


@pytest.mark.parametrize("policy, plugin, config, options", BUNDLED, ids=[row[0] for row in BUNDLED])
def test_bundled_plugin(binary, tmp_path, policy, plugin, config, options):
    report = assert_breaks_only_what_is_intended(
        policy, ROOT / "plugins" / plugin, "--config", binding(tmp_path, plugin, config), "--prefix=/app/", *options)
    assert ("No plugin decides" in report) == (plugin in ("audit-log", "change-feed", "metrics"))
    if plugin in ("quota", "rate-limit"):
        assert "reached no limit" not in report


@pytest.mark.parametrize("title", recipes())
def test_recipe(binary, tmp_path, title):
    config = install(tmp_path, [title])
    copy_bundled_plugins(config)
    (tmp_path / "jwks.json").write_text(json.dumps({"keys": [
        {"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}))  # From RFC 8037.
    assert_breaks_only_what_is_intended(title, config, *RECIPE_OPTIONS.get(title, []))


@pytest.mark.parametrize("pack, prefix, used", [
    ("kubernetes", "/registry/configmaps/default/", "create-by-mod-revision,guarded-update,guarded-delete,unchanged-update"),
    ("patroni", "/service/demo/", "patroni-leader"),
])
def test_a_pack_breaks_no_pattern_of_its_program(binary, pack, prefix, used):
    done = patterns(ROOT / "plugins/packs" / (pack + ".toml"), "--plugins.folder", ROOT / "plugins", "--prefix", prefix, "--only", used)
    assert done.returncode == 0 and "No plugin decides" not in done.stdout, done.stdout + done.stderr


def test_the_exit_status_says_whether_an_unintended_pattern_breaks(binary, tmp_path):
    file = binding(tmp_path, "key-validation", '{ rules = [{ prefix = "/ids/", write_once = "on" }] }', 'mode = "warn"')
    command = [file, "--plugins.folder", ROOT / "plugins", "--only=plain,create-by-mod-revision"]
    done = run([moonctl_binary(), "plugin", "patterns", *command], check=False)
    assert (done.returncode, done.stdout.splitlines()) == (2, [
        'Keys below "/ids/":',
        "  BROKEN    plain",
        '            step 2: put is rejected: plugin key-validation: key "/ids/sample" is written once and exists',
        "  ok        create-by-mod-revision",
        "1 of 2 patterns work.",
    ])
    done = patterns(*command, "--except=plain")
    assert done.returncode == 0 and "  intended  plain" in done.stdout


def test_a_policy_that_breaks_every_pattern_may_need_another_sample(binary, tmp_path):
    file = binding(tmp_path, "key-validation", '{ rules = [{ prefix = "/a/", max_value_bytes = "2B" }] }')
    command = [ROOT / "plugins/key-validation", "--config", file, "--only=plain"]
    options = [[], ["--except=plain"], ["--value=1"]]
    assert ["set --name, --value" in patterns(*command, *each).stdout for each in options] == [True, False, False]


def test_the_name_the_value_and_the_time_reach_the_policy(binary, tmp_path):
    rules = '{ rules = [{ prefix = "/a/", patterns = ["^/a/b$"], max_value_bytes = "2B" }] }'
    (tmp_path / "value").write_bytes(b"\xff\x00")
    command = [ROOT / "plugins/key-validation", "--config", binding(tmp_path, "key-validation", rules), "--only=plain"]
    name, value = ["--name=b"], ["--value-file", tmp_path / "value"]
    options = [name + value, name, value, name + value + ["--new-value=long"]]
    assert [patterns(*command, *each).returncode for each in options] == [0, 2, 2, 2]
    quiet_hours = install(tmp_path, ["Quiet hours"])
    assert [patterns(quiet_hours, "--only=plain", "--time=2027-01-04T%s:00:00Z" % hour).returncode for hour in ("12", "23")] == [0, 2]


@pytest.mark.parametrize("arguments, message", [
    ([], "needs one directory"),
    (["nowhere"], "does not exist"),
    ([ROOT / "plugins/quota"], "needs the configuration rules"),
    ([ROOT / "plugins/rate-limit", "--except=locks"], 'no pattern "locks"'),
    ([ROOT / "plugins/rate-limit", "--given=key"], "KEY=VALUE"),
    ([ROOT / "plugins/rate-limit", "--response=tickets={}"], 'no plugin has the provider "tickets"'),
    ([ROOT / "plugins/rate-limit", "--burst=-1"], "--burst must be"),
])
def test_a_check_that_cannot_run_says_why(binary, arguments, message):
    done = patterns(*arguments)
    assert done.returncode == 1 and message in done.stderr, done.stderr
