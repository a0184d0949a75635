"""One program takes a plugin from `new` to the cluster, and from there through a shadow to its next version.

Method: `moonctl plugin` as the guide describes it, on files, on one member and on three. No package is copied or renamed.
"""

import json
import re
import shutil

import pytest

from accounts import add_user, password, switch_on
from harness import SERVER_BINARY, Server, eventually, failure, moonctl_binary, run
from plugin_sets import LIMIT, ONE_MEMBER, shared  # noqa: F401 (a fixture)
from plugin_files import Plugins, reload

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150)]


def plugin(*arguments, check=True):
    return run([moonctl_binary(), "plugin", *arguments], check=check, timeout=60)


def commands(program):
    page = run([program, "plugin", "--help"]).stdout
    return set(re.findall(r"^  ([a-z]+)  +[A-Z]", page, re.MULTILINE))


@ONE_MEMBER
def test_the_printed_steps_enforce_a_new_plugin(shared, tmp_path):
    package = tmp_path / "mine" / "small-values"
    steps = re.findall(r"\d\. moonctl plugin (.*)", plugin("new", package).stdout)
    assert len(steps) == 2
    for step in steps:
        shared.ctl(*step.split())
    client = shared.cluster.list()[0].client
    assert "larger than 1024 bytes" in failure(client.put, b"/example/a", b"x" * 1025)[1]
    assert client.put(b"/other", b"x" * 1025)
    again = plugin("new", package, "--template", "mutate", check=False)
    assert again.returncode == 1 and "exists already" in again.stderr
    assert "admit_validate" in (package / "init.lua").read_text()


def test_moonctl_has_every_command_and_moonraft_points_to_it():
    local, every = commands(SERVER_BINARY), commands(moonctl_binary())
    assert "new" in local and local < every
    for name in local:
        page = plugin(name, "--help").stdout
        assert page == run([SERVER_BINARY, "plugin", name, "--help"]).stdout.replace("moonraft plugin", "moonctl plugin")
    for name in every - local:
        done = run([SERVER_BINARY, "plugin", name], check=False)
        assert done.returncode == 1 and "use 'moonctl plugin %s'" % name in done.stderr


def test_arguments_and_exit_codes_pass_through(tmp_path):
    package = tmp_path / "with space" / "p"
    plugin("new", "--template=mutate", package)
    assert plugin("test", package).stdout.endswith("2 passed, 0 failed\n")
    (package / "init.lua").write_text("return { init = function() end, admit_mutate = function() end }")
    done = plugin("test", package, check=False)
    assert done.returncode == 1 and done.stdout.endswith("1 passed, 1 failed\n")
    done = plugin("test", "--filter", "no such test", package, check=False)
    assert done.returncode == 1 and 'no test has "no such test" in its name or file' in done.stderr
    assert re.search(r"^total +\d+ +\d+ +\d+%$", plugin("test", "--coverage", package, check=False).stdout, re.M)
    done = plugin("test", "--nonsense", package, check=False)
    assert done.returncode == 1 and "Usage: moonctl plugin test" in done.stderr


def test_moonraft_is_found_on_the_path_or_reported_as_missing(tmp_path):
    alone = shutil.copy(moonctl_binary(), tmp_path / "moonctl")
    folder = tmp_path / "bin"
    folder.mkdir()
    done = run([alone, "plugin", "types"], env={"PATH": str(folder)}, check=False)
    assert done.returncode == 1 and "needs the program moonraft: it is neither beside moonctl nor" in done.stderr
    (folder / "moonraft").symlink_to(SERVER_BINARY)
    assert run([alone, "plugin", "types"], env={"PATH": str(folder)}).stdout.startswith("---@meta")


def test_an_edited_package_runs_as_a_shadow_and_is_promoted(shared):
    shared.put_in_force("limit", "admit_validate", LIMIT % 9)
    assert "(only in limit-shadow)" in shared.push("limit", "admit_validate", LIMIT % 5, "--shadow").stdout
    changed = [line for line in shared.ctl("diff").stdout.splitlines() if line.startswith("+")]
    assert "+++ limit@limit-shadow/init.lua (set 2)" in changed and not any("plugin.toml" in line for line in changed)
    shared.ctl("activate")
    members = shared.cluster.list()
    for member in members:
        assert member.client.put(b"ok") and member.client.put(b"long/" + member.name.encode(), b"my value")
    status = shared.ctl("status", "--cluster", via=members[0]).stdout
    assert "Shadow limit-shadow of limit: 3 differences (admit_validate 3)\n" in status and "my value" not in status
    for member in members:
        assert 'put "long/%s"\n    limit accepts\n    limit-shadow rejects (too long)\n' % member.name in status

    # A member that starts again finds both versions in its database.
    assert members[2].terminate() == 0
    members[2].spawn()
    eventually(lambda: shared.ctl("bound", via=members[2], check=False).stdout.count("limit") == 4, 30)

    # Another version of the shadow starts a new comparison.
    shared.push("limit", "admit_validate", LIMIT % 6, "--shadow")
    shared.ctl("activate")
    assert all(member.client.put(b"6bytes") for member in members)
    assert "limit-shadow of limit: no differences" in shared.ctl("status").stdout

    shared.ctl("promote", "limit")
    shared.ctl("activate")
    for member in members:
        assert member.client.put(b"6bytes") and failure(member.client.put, b"7 bytes")[1] == "plugin limit: too long"
    assert "Shadow" not in shared.ctl("status").stdout
    shared.ctl("rollback")
    assert members[0].client.put(b"7 bytes")


@ONE_MEMBER
def test_a_shadow_outlasts_other_pushes_until_it_is_dropped(shared):
    directory = str(shared.plugins.write("limit", ["admit_validate"], LIMIT % 9))
    assert "no version of limit to compare with" in shared.refusal("push", directory, "--shadow")
    shared.ctl("push", directory)
    assert "it would never differ" in shared.refusal("push", directory, "--shadow")
    shared.push("limit", "admit_validate", LIMIT % 5, "--shadow")
    assert "plugin promote" in shared.refusal("push", directory)
    assert "limit-shadow" in shared.push("other", "admit_validate", LIMIT % 20).stdout
    assert "Its shadows: limit-shadow" in shared.refusal("drop", "other")
    shared.ctl("drop", "limit-shadow")
    first, *_, last = shared.list()["sets"]
    assert last["packages"][0] == first["packages"][0] and len(last["packages"]) == 2
    assert "shadow" not in last["bindings"]


@ONE_MEMBER
def test_a_promotion_does_not_lose_the_configuration_of_the_shadow(shared):
    shared.push("limit", "admit_validate", LIMIT % 9)
    table = '[[plugin]]\nname = "limit"\nconfig = { most = 3 }\n'
    shadow = shared.bindings(table + 'id = "next"\nshadow_of = "limit"\n')
    shared.push("limit", "admit_validate", LIMIT % 5, "--shadow", shadow, manifest='[config.most]\ntype = "integer"\n')
    assert 'the shadow "next" has its own config' in shared.refusal("promote", "next")
    shared.ctl("promote", "next", shared.bindings(table))
    before, after = shared.list()["sets"][1:]
    assert after["bindings"] == table and [p["digest"] for p in after["packages"]] == [before["packages"][1]["digest"]]


def test_a_member_keeps_the_running_version_beside_the_edited_directory(tmp_path):
    plugins = Plugins(tmp_path)
    digest = plugin("digest", plugins.write("limit", ["admit_validate"], LIMIT % 9)).stdout.strip()
    table = '[[plugin]]\nname = "limit"\n'
    server = Server(tmp_path, config=plugins.bind(table)).start()
    try:
        plugins.write("limit", ["admit_validate"], LIMIT % 5)
        plugins.bind(table + 'digest = "%s"\n' % digest + table + 'id = "next"\nshadow_of = "limit"\n')
        assert "plugins reloaded" in reload(server)
        moonctl = [moonctl_binary(), *server.ctl_flags]
        for restarts in (True, False):
            run([*moonctl, "put", "longer", "v"])
            rows = json.loads(run([*moonctl, "plugin", "status", "-w", "json"]).stdout)
            assert rows[0]["digest"] == digest != rows[1]["digest"]
            assert [request["key"] for request in rows[1]["differences"]["recent"]] == ["longer"]
            if restarts:
                server.stop()
                server.start()
    finally:
        server.stop()


def test_the_list_says_who_pushed_a_set_and_why(shared):
    shared.push("limit", "admit_validate", LIMIT % 9)
    add_user(switch_on(shared.cluster.list()[0].client), "ann", roles=["root"])
    login = "--user=ann:" + password("ann")
    why = "The importer needs short keys. " * 5
    shared.push("limit", "admit_validate", LIMIT % 5, "-m", why, login)
    for member in shared.cluster.list():
        sets = json.loads(shared.ctl("list", "-w", "json", login, via=member).stdout)["sets"]
        assert [(one.get("author"), one.get("message")) for one in sets] == [(None, None), ("ann", why)]
    text = shared.ctl("list", login).stdout
    assert re.search(r"^Set 2 \(new\), pushed 20\S+Z by ann\n  The importer needs", text, re.MULTILINE)
    assert max(map(len, text.splitlines())) <= 80
