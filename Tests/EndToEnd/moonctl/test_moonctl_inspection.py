"""Dry runs, conditional writes, `history`, `usage` and `audit` say what is true, on the production profile."""

import json
import re
import shlex
import signal
import time
from datetime import datetime

import pytest

from accounts import add_user, password
from gateway import ask, b64, call
from harness import compare, eventually, moonctl_binary, put_op
from shop import ctl, kubernetes_object, shop
from terminals import Terminal

pytestmark = pytest.mark.moonraft


@pytest.fixture(scope="module")
def production(tmp_path_factory, binary):
    with shop(tmp_path_factory.mktemp("shop")) as made:
        yield made


@pytest.fixture(scope="module")
def member(production):
    return production.follower()


@pytest.fixture(scope="module")
def root(member):
    with member.client() as client:
        yield client


def records(member, *filters):
    return [json.loads(line) for line in ctl(member, "audit", "-w", "json", *filters).stdout.splitlines()]


def completed(member, count, *filters):
    """Waits for this many requests with their results."""
    return eventually(lambda: (found := records(member, *filters))
                      and [each["stage"] for each in found] == ["completed"] * count and found, 20)


# -- Dry runs


def test_a_dry_run_shows_added_and_changed_writes_and_writes_nothing(member, root):
    revision = root.revision()
    assert ctl(member, "put", "/shop/items/a", "1", "--dry-run").stdout.splitlines() == [
        "Would be accepted", '  put "/shop/items/a" "1"', '  put "/index/shop/items/a" "listed" (added by plugin shop-index)']
    assert '"HELLO" (changed by a plugin)' in ctl(member, "put", "/shop/shouted", "hello", "--dry-run").stdout
    assert root.revision() == revision


@pytest.mark.parametrize("user, arguments", [
    ("root", ["/policy/json/a", "{"]), ("root", ["/policy/few/3", "a quota is checked at apply"]),
    ("ann", ["/elsewhere", "1"]), ("ann", ["/shop/a", "forbidden"]), ("root", ["/shop/a", "1", "--lease=1234"]),
    ("root", ["/shop/none", "1", "--ignore-lease"])])
def test_a_dry_run_is_rejected_with_the_message_of_the_real_write(member, root, user, arguments):
    for key in (b"/policy/few/1", b"/policy/few/2"):
        root.put(key)
    dry = ctl(member, "put", *arguments, "--dry-run", user=user, check=False)
    real = ctl(member, "put", *arguments, user=user, check=False)
    assert (dry.returncode, real.returncode) == (1, 1)
    assert re.match("Would be rejected: (.+)", dry.stdout)[1] in real.stderr


def test_a_dry_run_of_a_transaction_checks_its_reads_too(member):
    txn = {"success": [{"request_put": {"key": b64("/shop/a")}}, {"request_range": {"key": b64("/shop/b"), "revision": 1 << 40}}]}
    assert "future revision" in call(member, "/v3/inspection/dryrun", {"request": {"request_txn": txn}})["message"]


def test_a_dry_run_hides_what_scripts_write_to_keys_that_the_caller_may_not_read(member):
    put = ["put", "/shop/items/a", "1", "--dry-run"]
    assert ctl(member, *put, user="ann").stdout.splitlines()[2] \
        == "  put of a key that you may not read (added by plugin shop-index)"
    assert "decisions" not in json.loads(ctl(member, *put, "-w", "json", user="ann").stdout)
    assert "decisions" in json.loads(ctl(member, *put, "-w", "json").stdout)


def test_a_plugin_that_denies_access_also_denies_dry_runs_history_and_usage(member, root):
    add_user(root, "guest", roles=["root"])
    for command in (["del", "--prefix", "--dry-run"], ["history"], ["usage"]):
        denied = ctl(member, *command, "/policy/hidden/a", user="guest", check=False)
        assert "permission denied" in denied.stdout + denied.stderr


def test_dry_runs_leave_no_trace_in_the_state_or_the_counters_of_a_plugin(member):
    def denials():
        return sum(row["denies"] for row in json.loads(ctl(member, "plugin", "status", "-w", "json").stdout))
    before = denials()
    for _ in range(3):
        assert "sum 1" in ctl(member, "put", "/shop/counted", "1", "--dry-run").stdout
        ctl(member, "put", "/shop/a", "forbidden", "--dry-run", check=False)
    assert "call 1, sum 1" in ctl(member, "put", "/shop/counted", "1").stderr
    assert "sum 2" in ctl(member, "put", "/shop/counted", "1", "--dry-run").stdout
    assert denials() == before


def test_a_dry_run_is_audited_as_one_and_not_as_a_write(member):
    ctl(member, "put", "/shop/tried", "1", "--dry-run", user="ann")
    ctl(member, "put", "/tried", "1", "--dry-run", user="ann", check=False)
    found = [completed(member, 1, "--by=ann", "--prefix", key)[0] for key in ("/shop/tried", "/tried")]
    assert [(each["rpc"], each["allowed"], each["ops"]) for each in found] == [("dry_run", True, []), ("dry_run", False, [])]
    assert records(member, "--prefix=/tried", "--writes") == []


def test_a_dry_run_of_a_delete_counts_its_keys(member, root):
    for number in range(3):
        root.put(b"/shop/old/%d" % number)
    assert "(3 keys)" in ctl(member, "del", "--prefix", "/shop/old/", "--dry-run").stdout
    assert root.prefix(b"/shop/old/").count == 3


def test_if_revision_never_overwrites_another_change(member, root):
    assert ctl(member, "put", "/shop/once", "1", "--if-revision=0").stdout == "OK\n"
    first = root.range(b"/shop/once").kvs[0].mod_revision
    ctl(member, "put", "/shop/once", "2", "--if-revision=%d" % first)
    for command in (["put", "/shop/once", "3"], ["put", "/shop/once", "3", "--dry-run"], ["del", "/shop/once"]):
        stale = ctl(member, *command, "--if-revision=%d" % first, check=False)
        assert stale.returncode == 1 and "was not last changed at revision %d" % first in stale.stderr
    assert "cannot have --dry-run" in ctl(member, "txn", stdin="\nput /shop/once 3 --dry-run\n\n\n", check=False).stderr
    assert root.range(b"/shop/once").kvs[0].value == b"2"


def test_the_password_is_asked_on_the_terminal_if_the_value_comes_from_a_pipe(member, root):
    command = shlex.join([str(moonctl_binary()), *map(str, member.ctl_flags[:-1]), "ann", "put", "/shop/piped"])
    with Terminal(["setsid", "--ctty", "--wait", "bash", "-c", "printf value | " + command]) as terminal:
        terminal.wait_for("Password")
        terminal.type(password("ann") + "\n")
        terminal.wait_for("OK")
    assert root.range(b"/shop/piped").kvs[0].value == b"value"


# -- History


def test_history_names_authors_from_every_member_and_only_for_administrators(production, member, root):
    first, second, third = production.members
    began = time.time()
    ctl(first, "put", "/shop/items/lamp", "12345", user="ann")
    # These have the revision of that put, and change nothing.
    root.txn([compare(b"/shop/items/lamp", "VERSION", "EQUAL", 9)], [put_op(b"/shop/items/lamp")])
    root.delete(b"/shop/nothing")
    ctl(second, "del", "/shop/items/lamp")
    ctl(third, "put", "/shop/items/lamp", "", user="ann")

    def versions(key="/shop/items/lamp", user="root"):
        return json.loads(ctl(member, "history", key, "-w", "json", user=user).stdout)["versions"]
    eventually(lambda: all("user" in version for version in versions()), 20)
    assert [(each["user"], each["request_id"][:2], each["value_size"], "deleted" in each) for each in versions()] \
        == [("ann", "m3", 0, False), ("root", "m2", 0, True), ("ann", "m1", 5, False)]
    assert versions("/index/shop/items/lamp")[0]["plugin"] == "shop-index"
    for version in versions(user="ann"):
        assert "user" not in version and began - 1 < datetime.fromisoformat(version["latest"]).timestamp() < time.time() + 1
    assert "Only administrators see authors" in ctl(member, "history", "/shop/items/lamp", user="ann").stderr
    assert "permission denied" in ctl(member, "history", "/index/shop/items/lamp", user="ann", check=False).stderr


# -- Usage


def test_usage_has_the_exact_bytes_until_a_compaction_frees_the_history(member, root):
    for value in (b"a" * 1000, b"b" * 100, b"c" * 10):
        root.put(b"/u/hot/k", value)
    root.put(b"/u/gone/k", b"d" * 50)
    root.delete(b"/u/gone/k")

    def usage():
        answer = json.loads(ctl(member, "usage", "/u/", "-o", "json").stdout)
        return ([(each["prefix"], each["keys"], each["live_bytes"], each["history_bytes"]) for each in answer["root"]["children"]],
                [(each["key"], each["changes"]) for each in answer["hottest"]])
    assert usage() == ([("/u/hot/", 1, 18, 1116), ("/u/gone/", 0, 0, 68)], [("/u/hot/k", 3), ("/u/gone/k", 2)])
    assert re.search(r"1 +18 B +1.1 kB +░+ +/u/hot/\n", ctl(member, "usage", "/u/").stdout)
    root.compact(root.put(b"/later").header.revision, physical=True)
    assert usage() == ([("/u/hot/", 1, 18, 0)], [])


def test_the_oldest_version_can_be_restored_although_it_is_older_than_the_compaction(member, root):
    gone, kept = (root.put(b"/kept", value).header.revision for value in (b"gone", b"kept"))
    root.compact(root.put(b"/later").header.revision, physical=True)
    root.put(b"/kept", b"new")
    assert "compacted" in ctl(member, "put", "/kept", "--from-revision=%d" % gone, check=False).stderr
    assert "future revision" in ctl(member, "put", "/kept", "--from-revision=%d" % (2**63 - 1), check=False).stderr
    ctl(member, "put", "/kept", "--from-revision=%d" % kept)
    assert root.get(b"/kept").value == b"kept"


def test_usage_needs_the_permission_to_read_the_whole_prefix(member):
    assert "/shop/" in ctl(member, "usage", "/shop/", user="ann").stdout
    assert "permission denied" in ctl(member, "usage", user="ann", check=False).stderr
    assert "lower its depth" in ctl(member, "usage", "--depth=9", check=False).stderr


def test_kubernetes_objects_have_names_on_a_terminal_and_their_bytes_in_a_pipe(member, root):
    pod = kubernetes_object("Pod", "default", "web")
    root.put(b"/registry/pods/default/web", pod)
    root.put(b"/registry/widgets/a", b'{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"a"},"spec":[{}]}')
    root.put(b"/shop/secret/object", kubernetes_object("Secret", "default", "hidden"))
    usage = ctl(member, "usage", "--depth=4").stdout
    assert "(Pod default/web)" in usage and "(Widget a)" in usage
    assert "/shop/secret/object\n" in ctl(member, "usage", "/shop/secret/").stdout
    root.put(b"/shop/listed/object", pod)
    assert "/shop/listed/object\n" in ctl(member, "usage", "/shop/listed/").stdout
    get = ["get", "/registry/pods/default/web", "--print-value-only"]
    with Terminal([moonctl_binary(), *member.ctl_flags, *get]) as terminal:
        terminal.wait_for("Pod default/web")
    assert ctl(member, *get, text=False).stdout == pod + b"\n"


# -- Audit


def test_the_audit_of_all_members_is_searched_by_user_key_id_and_time(production, member):
    mine = ["--prefix=/shop/audited/", "--writes"]
    for count, each in enumerate(production.members, 1):
        ctl(each, "put", "/shop/audited/" + each.name, "1", user="ann")
        found = completed(member, count, *mine, "--since=5m")
    assert [each["id"][:2] for each in found] == ["m1", "m2", "m3"]
    error = ctl(production.leader(), "put", "/shop/audited/no", "forbidden", check=False).stderr
    completed(member, 4, *mine)
    assert records(member, *mine, "--by=ann", "--since=" + found[1]["time"]) == found[1:]
    assert records(member, *mine, "--by=ann", "--last=2") == found[1:]
    assert "not that word" in ctl(member, "audit", "--id", re.search(r"\[id .*\]", error)[0]).stdout
    assert "expected a time" in ctl(member, "audit", "--since=soon", check=False).stderr


def test_only_administrators_see_and_steer_sinks(member):
    for command in ("status", "test", "dead-letters", "replay"):
        assert "permission denied" in ctl(member, "sink", command, "a/b", user="ann", check=False).stderr
    assert completed(member, 1, "--rpc=sink_replay", "--refused", "--by=ann")[0]["name"] == "a/b"
    assert "change-feed/webhook" in ctl(member, "sink", "status").stdout


def test_only_administrators_and_no_other_sites_search_the_audit(member):
    assert "permission denied" in ctl(member, "audit", user="ann", check=False).stderr
    completed(member, 1, "--rpc=audit_search", "--refused", "--by=ann")
    for path in ("inspection/audit", "inspection/plugins", "inspection/history", "inspection/dryrun",
                 "plugins/list", "plugins/activate", "plugins/piece"):
        assert ask(member, "/v3/" + path, {}, headers={"Origin": "https://elsewhere.example"})[0] == 403
    assert sorted(call(member, "/v3/inspection/plugins")["plugins"]) == ["m1", "m2", "m3"]


def test_a_member_that_hangs_or_is_down_is_named_and_the_others_are_searched(production, member):
    other = next(each for each in production.members if each is not member and not each.is_leader())
    ctl(member, "put", "/shop/partial", "1")
    for stop in (lambda: other.signal(signal.SIGSTOP), other.kill):
        stop()
        done = ctl(member, "audit", "--prefix=/shop/partial", "--writes", "--command-timeout=15s", check=False)
        assert done.returncode == 1 and "/shop/partial" in done.stdout
        assert "records of %s may be missing" % other.name in done.stderr
    assert call(member, "/v3/inspection/history", {"key": b64("/shop/partial")})["versions"][0]["user"] == "root"
