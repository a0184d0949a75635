"""The examples on the pages about hooks, scripts, indexes, claims and tools work as printed."""

import pytest

from harness import ROOT, eventually, moonctl_binary, run
from plugin_files import write_printed_files
from transcripts import Reader

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]

RULES, HOOKS, SCRIPTS, DEVELOP = ("docs/plugins/%s.md" % name for name in ("rules", "hooks", "scripts", "develop"))
PLUGINS, SECURITY = "docs/operating/plugins.md", "docs/operating/security.md"


def assert_passes(directory, page, plugin, test):
    write_printed_files(page, directory)
    (directory / (plugin + "_test.lua")).write_text('test("it", function(t)\n%s\nend)' % test)
    for command in ("check", "test"):
        run([moonctl_binary(), "plugin", command, directory / (plugin + ".lua")])


def test_a_hook_hides_a_prefix(tmp_path):
    with Reader(tmp_path, HOOKS) as reader:
        reader.run("moonctl plugin apply private")
        reader.follow(HOOKS, "Write a hook")
        reader.run("moonctl get --prefix /public/")
        reader.run("moonctl plugin remove private")
        reader.run("moonctl get --prefix /")


def test_the_first_policy_with_the_tools_and_a_shadow(tmp_path):
    with Reader(tmp_path, RULES) as reader:
        reader.run("moonctl plugin apply replicas.lua")
        reader.run("""moonctl put /services/web '{"replicas": 3}'""")
        reader.follow(DEVELOP)
        for file in tmp_path.glob("replicas*.lua"):
            file.write_text(file.read_text().replace("10", "20").replace("11", "21"))
        reader.follow(PLUGINS, "Run a new version in shadow mode")
        reader.run("moonctl plugin promote replicas")
        reader.run("moonctl plugin activate")
        reader.run("""moonctl put /services/web '{"replicas": 15}'""")


def test_the_counter(tmp_path):
    with Reader(tmp_path, SCRIPTS) as reader:
        reader.run("moonctl plugin apply counter.lua")
        reader.follow(SCRIPTS, "Procedures")


def test_the_timer_deletes_old_reports_in_steps(tmp_path):
    assert_passes(tmp_path, SCRIPTS, "old-reports", """
        local p = t.plugin{}
        for number = 1, 250 do p:write{ rpc = "put", key = "/reports/" .. number, value = "" } end
        p:advance(32 * 86400)
        p:write{ rpc = "put", key = "/reports/new", value = "" }
        t.equal(p:timer("clean").steps, 3)
        for number = 1, 250 do t.falsy(p:kv_get("/reports/" .. number)) end
        t.truthy(p:kv_get("/reports/new"))""")


def test_a_tenant_writes_only_its_own_keys(tmp_path):
    assert_passes(tmp_path, SECURITY, "tenants", """
        local p, ann = t.plugin{}, { user = "ann", claims = { tenant = "shop" } }
        t.allowed(p:write({ rpc = "put", key = "/tenants/shop/a", value = "" }, ann))
        t.denied(p:write({ rpc = "put", key = "/tenants/bank/a", value = "" }, ann), nil, "another tenant")
        t.denied(p:write({ rpc = "put", key = "/tenants/a", value = "" }, { user = "root" }), nil, "another tenant")""")


def test_the_indexes(tmp_path):
    with Reader(tmp_path, SCRIPTS) as reader:
        reader.run("moonctl plugin apply %s --bindings plugins.toml" % (ROOT / "plugins/index"))
        eventually(lambda: reader.run("moonctl plugin status").count(": ready.") == 3, 60)
        reader.follow(SCRIPTS, "Indexes and totals")
        reader.run("moonctl plugin verify")
