"""One incident after the other on the production profile. The first finding of `moonctl doctor` must name the cause of each.

Tests/Unit/Modules/Doctor has the rules and their bounds.
"""

import itertools
import json
import os
import signal
import time

import pytest

from accounts import BOTH, add_user
from harness import compare, eventually, put_op
from plugin_files import Plugins, reload, replace
from production import Production
from providers import Provider
from repetition import repeating
from stalled_disk import fault, library  # noqa: F401

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]

RULES = """
return { admit_validate = function(req)
  if req.key == "/app/broken" then error("no such tenant") end
  if req.key == "/app/old" then req:warn("this key is deprecated") end
  if req.key == "/app/ask" then return provider.get("tickets", { "open" }).allow == true, "no ticket" end
end }
"""
#: A busy machine can cause these at any time.
NOISE = {"disk-slow", "commits-slow", "heartbeats-late", "member-paused", "plugin-slow", "requests-slow"}
users = ("user%d" % number for number in itertools.count())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, library):  # noqa: F811
    directory = tmp_path_factory.mktemp("causes")
    with Provider(lambda _: (503, b"")) as tickets, Production(directory, ["--election-timeout=2000"]) as production:
        production.tickets = tickets
        production.plugins = Plugins(directory / "local")
        production.plugins.write("rules", ["admit_validate"], RULES, 'providers = ["tickets"]\n')
        config = production.plugins.bind(
            '[[plugin]]\nname = "rules"\norder = 990\nmatch.rpcs = ["put"]\n[plugin.providers.tickets]\nurl = "%s"\ncache = "0s"\n'
            % tickets.url)
        for member in production.members:
            member.flags += ["--config", str(config)]
            member.env["LD_PRELOAD"] = str(library)
        yield production.start()


@pytest.fixture
def app(cluster):
    """A new user on the last member. Doctor asks the first one."""
    name = next(users)
    with cluster.members[0].client() as root:
        add_user(root, name, (BOTH, b"/app/", b"/app0"))
    with cluster.members[2].client(name) as client:
        client.name = name
        yield client


def findings(cluster, expected=""):
    result = cluster.ctl("doctor", "-w", "json", check=False)
    assert result.returncode in (0, 1), result.stderr
    return [each for each in json.loads(result.stdout)["findings"] if each["check"] not in NOISE - {expected}]


def cause(cluster, check, *parts, effects=()):
    """Waits until the first finding is this one and the only one that fails the command."""
    seen = []

    def is_named():
        seen[:] = [each for each in findings(cluster, check) if not each.get("over")]
        return (seen and seen[0]["check"] == check and all(part in json.dumps(seen[0]) for part in parts)
                and set(effects) <= {each["check"] for each in seen[0].get("effects", [])}
                and all(each["severity"] == "info" for each in seen[1:]))

    try:
        eventually(is_named, 60, 1)
    except AssertionError:
        pytest.fail(json.dumps(seen, indent=1))
    return seen[0]


def test_a_provider_that_is_down_is_not_blamed_on_its_plugin_and_ends_as_a_finding_that_is_over(cluster, app):
    with repeating(lambda: app.put(b"/app/ask"), 0.05):
        found = cause(cluster, "provider-fails", "tickets", effects=["plugin-fails", "requests-fail"])
    assert "rollback" not in found["advice"] + found["command"]
    eventually(lambda: [each.get("over") for each in findings(cluster)] == [True], 40, 1)
    assert "OVER m3: This has not happened for" in cluster.ctl("doctor", "--fail-on", "critical").stdout


def test_a_write_loop_that_changes_nothing(cluster, app):
    with repeating(lambda: app.put(b"/app/status", b"ready"), 0.03):
        cause(cluster, "silent-trouble", app.name, "write the same value again")


@pytest.mark.long
def test_a_slow_provider(cluster, app):
    cluster.tickets.respond = lambda _: time.sleep(0.3) or (200, {"allow": True})
    with repeating(lambda: app.put(b"/app/ask", os.urandom(8)), 0.05):
        cause(cluster, "provider-fails", "is slow")


@pytest.mark.long
def test_a_plugin_that_fails_is_quoted(cluster, app):
    with repeating(lambda: app.put(b"/app/broken"), 0.05):
        cause(cluster, "plugin-fails", "no such tenant", effects=["requests-fail"])


@pytest.mark.long
def test_a_compare_and_swap_loop_that_never_succeeds(cluster, app):
    with repeating(lambda: app.txn([compare(b"/app/count", "VERSION", "EQUAL", 7)], [put_op(b"/app/count")]), 0.03):
        cause(cluster, "silent-trouble", app.name, "their comparisons fail")


@pytest.mark.long
def test_a_client_that_lists_again_and_again(cluster, app):
    app.put_all((b"/app/items/%d" % number, b"") for number in range(600))
    with repeating(lambda: app.prefix(b"/app/items/"), 0.5):
        cause(cluster, "silent-trouble", app.name, "list the same large range")


@pytest.mark.long
def test_a_client_that_polls(cluster, app):
    with repeating(lambda: app.get(b"/app/flag", serializable=True)):
        cause(cluster, "silent-trouble", app.name, "the client polls")


@pytest.mark.long
def test_warnings_that_nobody_reads(cluster, app):
    with repeating(lambda: app.put(b"/app/old", os.urandom(8)), 0.1):
        cause(cluster, "silent-trouble", app.name, "this key is deprecated")


@pytest.mark.long
def test_a_full_disk_of_the_audit(cluster, app):
    with fault(cluster.members[2], "full"), repeating(lambda: app.put(b"/app/a", os.urandom(8)), 0.05):
        cause(cluster, "audit-fails", "No space left", effects=["requests-fail"])


@pytest.mark.long
def test_a_slow_disk(cluster, app):
    with fault(cluster.members[2], "slow-member"), repeating(lambda: app.put(b"/app/a", os.urandom(8)), 0.05):
        cause(cluster, "disk-slow", "m3")


@pytest.mark.long
def test_a_reload_that_was_refused_is_quoted(cluster):
    source = cluster.plugins.folder / "rules/init.lua"
    replace(source, "return {")
    reload(cluster.members[1])
    replace(source, RULES)
    cause(cluster, "error-logged", "plugins not reloaded", "init.lua")


@pytest.mark.long
def test_a_broken_certificate_file_is_named(cluster):
    path = cluster.members[1].certificate[1]
    with open(path, "r+") as key:
        good = key.read()
        key.truncate(20)
    try:
        cause(cluster, "input-unusable", os.path.basename(path))
    finally:
        with open(path, "w") as key:
            key.write(good)


@pytest.mark.long
def test_a_full_database_needs_no_compaction_once_it_has_room(cluster, app):
    def apply(quota):
        replace(cluster.directory / "quota.toml", '[storage]\nquota = "%s"\n' % quota)
        cluster.ctl("config", "apply", cluster.directory / "quota.toml", check=False)

    apply("16MiB")
    with repeating(lambda: app.put(b"/app/large", os.urandom(500_000)), 0.05):
        found = cause(cluster, "database-full", "The database is full", app.name, effects=["requests-fail", "near-limit"])
    assert "compaction" not in found["command"]
    with cluster.members[0].client() as root:
        root.compact(root.revision(), physical=True)
    assert cause(cluster, "database-full", "has room again")["command"] == "moonctl alarm disarm"
    cluster.ctl("alarm", "disarm")
    apply("2GiB")


@pytest.mark.long
def test_a_frozen_member(cluster):
    cluster.members[1].signal(signal.SIGSTOP)
    try:
        cause(cluster, "member-down", "m2")
    finally:
        cluster.members[1].signal(signal.SIGCONT)


def test_a_lease_that_expires_while_its_client_is_connected(cluster, app):
    lease = app.call("Lease.LeaseGrant", TTL=3).ID
    app.keep_alive(lease, lease)
    cause(cluster, "silent-trouble", app.name, "have expired although it is connected", "%x" % lease)
