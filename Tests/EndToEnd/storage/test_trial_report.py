"""A read-only copy shows what its policies would have done to etcd's writes, reports how current it is, and serves the tools of
an operator.

Method: a real etcd, a link that follows it, and a copy with one or three members. `PolicyReviewTests` has the rules for verdicts.
"""

import json
import subprocess
from contextlib import contextmanager

import grpc
import pytest

import clusters
import packs
from browser import CHROMIUM, Browser
from cluster import Cluster
from console_pages import blank_page, show
from etcd_snapshots import etcd, moonraft
from gateway import b64
from harness import ROOT, compare, delete_op, eventually, moonctl_binary, prefix_end, put_op, run
from monitoring import scrape
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]
LAG = 'moonraft_link_lag_%s{direction="%s"}'


def ctl(member, *arguments, check=True):
    return run([moonctl_binary(), "--endpoints", member.address, *arguments], check=check).stdout


def report(member):
    return json.loads(ctl(member, "migrate", "--report", "-o", "json"))


@contextmanager
def link(endpoints, *flags):
    tool = subprocess.Popen([moonctl_binary(), "--endpoints", endpoints, "migrate", *flags], stdout=subprocess.DEVNULL,
                            stderr=subprocess.DEVNULL)
    try:
        yield tool
    finally:
        tool.kill()
        tool.wait()


def is_at(member, revision):
    try:
        with member.client() as client:
            return client.range(b"k", serializable=True).header.revision >= revision
    except grpc.RpcError:
        return False


def judged(member, client):
    """The report, when the policies have seen all that etcd has."""
    revision = client.revision()
    return eventually(lambda: (found := report(member)) and found["judged"] and found["judged"]["all_stored_keys"]
                      and found["judged"]["last_revision"] >= revision and found, 40)


def examples(found, kind):
    """{policy: keys}"""
    keys = {policy["id"]: sorted(example["key"] for finding in policy[kind] for example in finding["examples"])
            for policy in found["policies"]}
    return {policy: keys for policy, keys in keys.items() if keys}


def with_packs(directory):
    config = directory / "packs.toml"
    config.write_text('[plugins]\nfolder = "%s"\n' % (ROOT / "plugins") + "".join(packs.path(pack).read_text() for pack in packs.ACCIDENTS))
    return ["--config", str(config)]


@pytest.fixture
def source(tmp_path):
    server = etcd(tmp_path / "old").start()
    with server.client() as client:
        client.address = server.address
        yield client
    server.stop()


@contextmanager
def copy_of(source, directory, flags=()):
    member = moonraft(directory / "new", flags=flags).start()
    try:
        with link(member.address, "--from", source.address, "--readable") as member.link:
            eventually(lambda: report(member)["read_only"] and is_at(member, source.revision()), 30)
            yield member
    finally:
        member.stop()


def ordinary_traffic(client):
    """What the four programs do, in their own forms of request."""
    def guarded(key, op):
        present = client.range(key).kvs
        assert client.txn([compare(key, "MOD", "EQUAL", present[0].mod_revision if present else 0)], [op]).succeeded

    pod, event, leader = b"/registry/pods/default/a", b"/registry/events/default/a", b"/service/demo/leader"
    lease = client.grant(600).ID
    for value in (b"k8s\0one", b"k8s\0two"):
        guarded(pod, put_op(pod, value))
    guarded(pod, delete_op(pod))
    guarded(event, put_op(event, b"k8s\0event", lease=lease))
    for _ in range(2):
        guarded(leader, put_op(leader, b"first", lease=lease))
        client.put(b"/service/demo/members/first", b"{}", lease=lease)
    guarded(leader, delete_op(leader))
    guarded(leader, put_op(leader, b"second", lease=lease))
    client.put(b"/service/demo/config", b'{"ttl": 30}')
    client.revoke(lease)
    for key, value in ((packs.RECORD, '{"host": "192.0.2.9"}'), (packs.ROUTER + "rule", "Host(`example.test`)")):
        client.put(key.encode(), value.encode())
        client.delete(key.encode())
        client.put(key.encode(), value.encode())
    client.delete(b"/service/demo/", prefix_end(b"/service/demo/"))


def test_the_packs_accept_their_programs_and_report_malformed_values_without_showing_them(source, tmp_path):
    source.put(b"/skydns/test/example/old", b"top-secret")
    source.put(b"/registry/namespaces/default", b"k8s\0fine")
    with copy_of(source, tmp_path, with_packs(tmp_path)) as member:
        stored = {"coredns": ["/skydns/test/example/old"]}
        assert examples(judged(member, source), "rejected") == stored
        ordinary_traffic(source)
        found = judged(member, source)
        assert examples(found, "rejected") == stored and not examples(found, "failed")
        assert "/registry/pods/default/a" in examples(found, "not_judged")["kubernetes"]

        malformed = {"kubernetes": "/registry/configmaps/default/a", "patroni": "/service/demo/config",
                     "traefik": packs.ROUTER + "priority", "coredns": packs.RECORD}
        for key in malformed.values():
            source.put(key.encode(), b"top-secret")
        found = judged(member, source)
        assert examples(found, "rejected") == {pack: stored.get(pack, []) + [key] for pack, key in malformed.items()}
        text = ctl(member, "migrate", "--report")
        print(text)
        assert "Would have rejected 1 revision" in text and "storage format" in text and "Could not judge" in text
        assert "top-secret" not in text + json.dumps(found)
        assert found["link"]["running"] and all(each["equal"] for each in found["link"]["comparisons"])
        assert all(found[side][figure] > 0 for side in ("etcd", "moonraft") for figure in ("database_bytes", "memory_bytes"))


def test_a_rule_is_judged_unless_it_asks_for_the_author(source, tmp_path):
    plugins = Plugins(tmp_path)
    (plugins.folder / "fixed.lua").write_text("""rule.validate("/fixed/", function(change) return not change.old, "it is fixed" end)
        rule.validate("/own/", function(change) return change.author.user == "ann", "it is Ann's" end)""")
    with copy_of(source, tmp_path, ["--config", str(plugins.bind('[[plugin]]\nname = "fixed"\n'))]) as member:
        judged(member, source)
        for key in b"/fixed/once", b"/fixed/twice", b"/fixed/twice", b"/fixed/gone", b"/own/a":
            source.put(key, b"v")
        source.delete(b"/fixed/gone")
        found = judged(member, source)
        assert examples(found, "rejected") == {"fixed": ["/fixed/gone", "/fixed/twice"]}
        assert examples(found, "not_judged") == {"fixed": ["/own/a"]}


def test_a_slow_policy_does_not_hold_up_the_copy_and_what_it_misses_is_counted(source, tmp_path):
    plugins = Plugins(tmp_path)
    plugins.write("slow", ["admit_validate"], "return { admit_validate = function() while true do end end }")
    config = plugins.bind('[[plugin]]\nname = "slow"\nbudget = { instructions = 20000000, time = "100ms" }\n')
    with copy_of(source, tmp_path, ["--config", str(config)]) as member:
        first = judged(member, source)["judged"]["last_revision"]
        for _ in range(1000):
            last = source.put(b"k").header.revision
        eventually(lambda: is_at(member, last), 10)
        source.compact(last)
        found = judged(member, source)
        missed = found["judged"]["missed_revisions"]
        # The hook meets either of its two limits, and each has its own finding.
        failed = sum(finding["count"] for finding in found["policies"][0]["failed"])
        assert missed > 0 and failed + missed == last - first, found["policies"]


def test_every_member_has_the_report_and_a_new_leader_counts_each_revision_once(source, tmp_path):
    with Cluster(tmp_path / "new", 3, clusters.FLAGS + with_packs(tmp_path), token="e2e") as cluster:
        cluster.start()
        with link(",".join(member.address for member in cluster.list()), "--from", source.address, "--readable"):
            leader = cluster.wait_leader()
            judged(leader, source)
            source.put(packs.RECORD.encode(), b"text")
            others = [member for member in cluster.list() if member is not leader]
            assert examples(judged(others[0], source), "rejected") == {"coredns": [packs.RECORD]}
            source.put(packs.RECORD.encode(), b"text")
            judged(leader, source)
            leader.kill()
            source.put(packs.RECORD.encode(), b"text")
            for member in others:
                policy = next(each for each in judged(member, source)["policies"] if each["id"] == "coredns")
                assert [finding["count"] for finding in policy["rejected"]] == [3]


def test_the_tools_of_an_operator_work_on_a_copy(source, tmp_path):
    for value in (b"one", b"two"):
        source.put(packs.RECORD.encode(), value)
    with copy_of(source, tmp_path, with_packs(tmp_path)) as member:
        assert "/skydns/" in ctl(member, "usage")
        assert len(json.loads(ctl(member, "history", packs.RECORD, "-o", "json"))["versions"]) == 2
        assert packs.RECORD in ctl(member, "plugin", "scan", "--live", check=False)
        assert "read-only copy" in ctl(member, "top")
        diagnosis = eventually(lambda: (told := ctl(member, "doctor")) and "read-only copy" in told and told)
        print(diagnosis)
        assert json.loads(ctl(member, "doctor", "-o", "json"))["findings"] == []
        assert scrape(member)[1][LAG % ("seconds", "from_etcd")] < 30


@pytest.mark.skipif(CHROMIUM is None, reason="needs Chromium")
def test_the_console_shows_a_copy_and_offers_no_changes(source, tmp_path):
    for value in (b"lamp", b"chair"):
        source.put(b"/shop/item", value)
    with copy_of(source, tmp_path, ["--clients.console"]) as member, Browser(tmp_path / "profile") as browser, blank_page(browser) as page:
        page.open(member.url + "/console/")
        page.wait_text("read-only copy of etcd", "#alerts")
        for view in ("load", "clients", "usage", "activity", "plugins", "users", "operations", "keys"):
            show(page, view)
        page.wait_text("shop", "#keys")
        assert page.run("document.getElementById('new-key').hidden")
        page.run("location.hash = '#keys/key/' + encodeURIComponent('%s')" % b64(b"/shop/item"))
        page.wait_text("lamp", "#history")
        source.put(b"/shop/item", b"table")
        page.wait_text("table", "#keys")


@pytest.mark.long
def test_a_dead_link_to_etcd_shows_in_the_report_the_metrics_and_doctor(source, tmp_path):
    member = moonraft(tmp_path / "new").start()
    assert "never had a link" in ctl(member, "migrate", "--report")
    assert not any(name.startswith("moonraft_link") for name in scrape(member)[1])
    with member.client() as client:
        with link(member.address, "--to", source.address):
            eventually(lambda: (found := report(member)["link"]) and found["direction"] == "to_etcd", 30)
            client.put(b"k")
            eventually(lambda: report(member)["etcd"]["revision"] == 2, 30)
            assert "follows Moonraft" in ctl(member, "migrate", "--report")
        client.put(b"k")
    eventually(lambda: "The link does not work" in ctl(member, "doctor", check=False), 40, interval=1)
    series = scrape(member)[1]
    assert series[LAG % ("revisions", "to_etcd")] == 1 and series[LAG % ("seconds", "to_etcd")] > 15
    assert "The link is not running" in ctl(member, "migrate", "--report")
    member.stop()
