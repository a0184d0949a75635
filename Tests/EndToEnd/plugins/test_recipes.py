"""The recipes in Examples/recipes do what they say, on three members.

Method: each recipe is used through every member.
Recipes that need users are in test_recipes_with_users.py.
"""

import datetime
import json
import os
import re
import time
import urllib.request
import zoneinfo
from pathlib import Path

import grpc
import pytest

from clusters import leader_and_followers
from cookbook import FOLDER, members_with, recipes
from harness import (
    ETCDCTL_35, ROOT, SERVER_BINARY, eventually, failure, prefix_end, put_op, range_op, run, txn_op, without_id)

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

RECIPES = ["No accidental mass delete", "Only well-formed values", "Quota for each tenant", "No unbounded reads",
           "Locks need a short lease", "Quiet hours", "The author inside the value", "The age of the oldest job",
           "A number within limits", "A rule on YAML values", "A JSON Schema stored under a key"]

#: Recipes whose test is not named after them.
TESTED_ELSEWHERE = {
    "Only the lock holder writes": ("test_requirements.py", "test_only_the_holder_of_a_lock_writes"),
    "Change feed with reasons": ("test_feeds.py", "test_every_member_has_the_whole_feed"),
    "A pipeline for changes": ("test_authors.py", "test_a_pipeline_reaches_both_receivers_although_the_leader_is_killed"),
    "A webhook for every change": ("test_remote_sinks.py", "test_three_members_send_every_change_once"),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    with members_with(tmp_path_factory.mktemp("recipes"), RECIPES) as made:
        yield made


def test_every_recipe_has_a_test():
    """The test of the recipe "Quiet hours" is `test_quiet_hours`, in a file test_recipes*.py that names the title."""
    def is_tested(title):
        name = "test_" + re.sub(r"\W+", "_", title.lower().replace("'", ""))
        files, name = TESTED_ELSEWHERE.get(title, ("test_recipes*.py", name))
        texts = [file.read_text() for file in (ROOT / "Tests/EndToEnd").rglob(files)]
        return any("\ndef %s(" % name in text and (title in TESTED_ELSEWHERE or '"%s"' % title in text) for text in texts)

    assert set(TESTED_ELSEWHERE) <= set(recipes())
    assert [title for title in recipes() if not is_tested(title)] == []


@pytest.mark.parametrize("name", sorted(file.name.removesuffix("_test.lua") for file in FOLDER.glob("*_test.lua")))
def test_a_recipe_passes_its_own_tests(binary, name):
    assert re.search(r"^[1-9]\d* passed, 0 failed", run([SERVER_BINARY, "plugin", "test", FOLDER / (name + ".lua")]).stdout, re.M)


def test_no_accidental_mass_delete(cluster):
    for member in cluster.serving():
        client, everything = member.client, (b"/bulk/", prefix_end(b"/bulk/"))
        lease = client.grant(600).ID
        for number in range(101):
            client.put(b"/bulk/%03d" % number, lease=lease if number < 21 else 0)
        refusal = ("FAILED_PRECONDITION", "plugin bulk-delete: more than 20 keys: put /allow-bulk-delete first")
        assert failure(client.delete, b"/bulk/000", b"/bulk/021") == refusal
        assert failure(client.revoke, lease) == refusal
        client.put(b"/allow-bulk-delete")
        assert failure(client.delete, *everything)[1].startswith("plugin guard-rails: ")
        client.delete(b"/bulk/000")
        assert client.delete(*everything).deleted == 100
        client.delete(b"/allow-bulk-delete")


def test_only_well_formed_values(cluster):
    wrong = {
        b"{}": "enabled",
        b'{"enabled": "yes"}': "enabled",
        b'{"enabled": true, "percent": 0.5}': "percent",
        b'{"enabled": true, "users": ["ann", 7]}': "users",
        b'{"enabled": true, "colour": "red"}': "colour",
        b"enabled": "JSON",
        json.dumps({"enabled": True, "users": ["x" * 4096]}).encode(): "4096",
    }
    for member in cluster.serving():
        client = member.client
        client.put(b"/flags/dark-mode", b'{"enabled": true, "percent": 5, "users": ["ann"]}')
        client.put(b"/flags/dark-mode", b'{"enabled": false}')
        for value, named in wrong.items():
            text = failure(client.put, b"/flags/dark-mode", value)[1]
            assert text.startswith("plugin flags: ") and named in text
        assert failure(client.put, b"/flags/Dark Mode", b'{"enabled": true}')[1].startswith("plugin flags: ")
        both = [put_op(b"/elsewhere"), put_op(b"/flags/a", b"{}")]
        assert failure(client.txn, success=both)[1].startswith("plugin flags: ")
        assert client.get(b"/flags/dark-mode").value == b'{"enabled": false}'


def test_quota_for_each_tenant(cluster):
    members = cluster.serving()
    for member in members:
        team = "/teams/%s/" % member.name
        member.client.txn(success=[put_op(b"%s%d" % (team.encode(), number)) for number in range(100)])
        for other in members:
            assert failure(other.client.put, team.encode() + b"more") == (
                "FAILED_PRECONDITION", 'plugin quota: at most 100 keys below "%s"' % team)
            other.client.put(team.encode() + b"0", b"changed")


def test_no_unbounded_reads(cluster):
    refusal = "plugin page-reads: more than 500 keys: set a limit and read page by page"
    everything = (b"/pages/", prefix_end(b"/pages/"))
    for start in range(0, 501, 100):
        cluster.serving()[0].client.txn(success=[put_op(b"/pages/%03d" % n) for n in range(start, min(start + 100, 501))])
    for member in cluster.serving():
        client = member.client
        # This read also waits until the member has all keys.
        assert client.range(*everything, count_only=True).count == 501
        assert failure(client.range, *everything)[1] == refusal
        assert failure(client.range, *everything, limit=501)[1] == refusal
        assert failure(client.range, b"/pages/", b"\0", serializable=True)[1] == refusal
        assert failure(client.txn, success=[txn_op(success=[range_op(*everything)])])[1] == refusal
        page = client.range(*everything, limit=500)
        assert len(page.kvs) == 500 and page.more
        assert len(client.range(b"/pages/001", everything[1]).kvs) == 500


def test_locks_need_a_short_lease(cluster):
    for member in cluster.serving():
        short, long = member.client.grant(60).ID, member.client.grant(61).ID
        refusal = ("FAILED_PRECONDITION", "plugin leased: keys below /locks/ need a lease of at most 60 seconds")
        assert failure(member.client.put, b"/locks/a") == refusal
        assert failure(member.client.put, b"/locks/a", lease=long) == refusal
        member.client.put(b"/locks/a", lease=short)
        member.client.put(b"/locks/a", b"2", ignore_lease=True)
        member.client.put(b"/tmp/a", lease=long)


def test_quiet_hours(cluster):
    def hour():
        return datetime.datetime.now(zoneinfo.ZoneInfo("Europe/Berlin")).hour

    for member in cluster.serving():
        before = hour()
        outcome = failure(member.client.put, b"/prod/a") if before >= 20 or before < 6 else member.client.put(b"/prod/a")
        if before == hour() and (before >= 20 or before < 6):
            assert outcome == ("FAILED_PRECONDITION", "plugin quiet-hours: no changes from 20 to 6 o'clock")
        assert failure(member.client.put, b"/prod/a", lease=member.client.grant(600).ID)[1].startswith("plugin quiet-hours: no ")


def test_the_author_inside_the_value(cluster):
    for member in cluster.serving():
        # Nobody is logged in, so nobody is the author.
        member.client.put(b"/docs/a", b'{"n": 1.0,  "updated-by": "root"}')
        assert member.client.get(b"/docs/a").value == b'{"n": 1.0}'
        member.client.put(b"/docs/text", b"no JSON")
        assert member.client.get(b"/docs/text").value == b"no JSON"
        assert "no author can be added" in failure(member.client.put, b"/docs/a", b"{{ template }}")[1]
        member.client.put(b"/elsewhere", b"{{ template }}")


def test_the_age_of_the_oldest_job(cluster):
    leader, _ = leader_and_followers(cluster)
    begun = time.time()
    leader.client.put(b"/jobs/a")
    time.sleep(3)
    leader.client.put(b"/jobs/b")

    def age(member):
        page = urllib.request.urlopen(member.url + "/metrics", timeout=5).read().decode()
        return float(re.search(r"^moonraft_oldest_job_seconds\{.*\} (\S+)$", page, re.M).group(1))

    for member in cluster.serving():
        assert eventually(lambda: 1.5 < age(member) < time.time() - begun + 0.5)
    leader.client.delete(b"/jobs/", b"/jobs0")
    for member in cluster.serving():
        assert eventually(lambda: age(member) == 0 or None)


def test_no_secret_value_in_any_file(tmp_path, binary):
    """Runs the two commands of the recipe against each member."""
    title = "No secret value in any file"
    write, search = re.findall(r"^# +\$ (.*)", (FOLDER / "secrets.toml").read_text(), re.M)
    environment = {"PATH": "%s:%s" % (Path(ETCDCTL_35).parent, os.environ["PATH"]), "ETCDCTL_DIAL_TIMEOUT": "10s",
                   "ETCDCTL_COMMAND_TIMEOUT": "10s"}
    with members_with(tmp_path, [title]) as cluster:
        for member in cluster.list():
            run(["sh", "-c", write], env=dict(environment, ETCDCTL_ENDPOINTS=member.address))
            member.client.put(b"/open", b"battery staple")
        for member in cluster.list():
            audit = member.data / "sinks/audit/audit.jsonl"
            # Other values are in the file, in both stages of their request.
            eventually(lambda: [audit.read_text().count(text) for text in ("battery staple", "/secrets/db")] == [2, 2], 20)
            # grep fails if a file is renamed while it searches.
            member.freeze()
            found = run(["sh", "-c", search.replace("DATA-DIR", str(member.data))]).stdout.splitlines()
            member.wake()
            assert {Path(file).relative_to(member.data).parts[0] for file in found} == {"member"}
            assert "correct horse" not in member.log_text()


def test_a_number_within_limits(cluster):
    for member in cluster.serving():
        def put(**fields):
            member.client.put(b"/services/db", json.dumps(fields).encode())

        for port in (1, 65535):
            put(host="db", port=port)
        for port in (-1, 0, 65536):
            assert re.match("plugin services: /port must be at (least 1|most 65535) ", failure(put, host="db", port=port)[1])
        assert re.match("plugin services: .*port", failure(put, host="db", port="80")[1])
        assert re.match("plugin services: .*host", failure(put, port=80)[1])
        assert re.match("plugin services: .*JSON", failure(member.client.put, b"/services/db", b"db:80")[1])
        member.client.put(b"/services/db", ignore_value=True)
        assert json.loads(member.client.get(b"/services/db").value) == {"host": "db", "port": 65535}
        member.client.put(b"/elsewhere", b"db:80")


def test_a_rule_on_yaml_values(cluster):
    good = "image: registry.example.com/shop/web:1.2.3\nreplicas: 3\n"
    for member in cluster.serving():
        def put(text):
            member.client.put(b"/deployments/web", text.encode())

        def reason(text):
            return failure(put, text)[1].removeprefix("plugin deployments: ")

        put(good + "---\n<<: {replicas: 20}\nimage: registry.example.com/db@sha256:" + "0" * 64)
        assert reason(good.replace("1.2.3", "latest")).startswith("document 1: image must come from")
        assert reason(good + "---\n" + good.replace(": 3", ": 21")) == "document 2: replicas must be from 1 to 20"
        assert reason("image: registry.example.com/web:1.2.3") == "document 1: replicas must be from 1 to 20"
        assert reason(good + "replicas: 50") == "the value is not YAML: repeated key at line 3"
        assert reason("text") == "document 1: expected a mapping"
        assert reason("") == "the value has no document"
        member.client.put(b"/elsewhere", b"{")


def test_a_json_schema_stored_under_a_key(cluster):
    members = cluster.serving()
    assert failure(members[0].client.put, b"/orders/1", b"{}")[1] == "plugin orders: put a schema at /schemas/orders first"
    assert failure(members[0].client.put, b"/schemas/orders", b'{"required": "id"}')[1] == (
        "plugin orders: #/required must be array, is string")
    for most, author in enumerate(members, 1):
        author.client.put(b"/schemas/orders", b'{"properties": {"count": {"maximum": %d}}}' % most)
        for member in members:
            member.client.put(b"/orders/1", b'{"count": %d}' % most)
            assert failure(member.client.put, b"/orders/1", b'{"count": %d}' % (most + 1)) == (
                "INVALID_ARGUMENT", "plugin orders: /count must be at most %d (rule #/properties/count/maximum)" % most)


def test_the_cache_of_the_quota_recipe_ends_at_64_mebibytes(cluster):
    """It comes last, because so much data can cost a busy cluster its leader."""
    def put(member, key, size):
        """Writes `size` bytes, with those of the key. Returns "done", the rejection, or None if the outcome is unknown."""
        try:
            member.client.put(key, b"x" * (size - len(key)), timeout=30)
            return "done"
        except grpc.RpcError as error:
            return without_id(error.details()) if error.code().name == "FAILED_PRECONDITION" else None

    members = cluster.serving()
    leader = cluster.wait_leader()
    for number in range(64):
        assert eventually(lambda: put(leader, b"/cache/%02d" % number, 1 << 20), 60) == "done"
    for member in members:
        assert re.match('plugin quota: .*"/cache/"', eventually(lambda: put(member, b"/cache/more", 11), 60))
