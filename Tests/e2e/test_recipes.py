"""Recipes of docs/policy-cookbook.md do what they say, as printed, on three members.

Method: the recipes' files and bindings are taken from the page. Each is used through every member.
"""

import datetime
import re
import shutil
import time
import urllib.request
import zoneinfo

import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import ROOT, SERVER_BINARY, eventually, failure, prefix_end, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

RECIPES = ["No accidental mass delete", "Locks need a short lease", "Quiet hours", "The author inside the value",
           "The age of the oldest job"]


def install(directory, titles):
    """Writes the plugins of these recipes and a configuration that binds them; returns the configuration's path."""
    page = (ROOT / "docs/policy-cookbook.md").read_text()
    config = '[plugins]\nfolder = "%s"\n' % (directory / "plugins")
    for title in titles:
        recipe = re.search(r"^## \d+\. %s\n.*?(?=^## |\Z)" % re.escape(title), page, re.M | re.S).group()
        for path, body in re.findall(r"^```\w+\n(?:#|--) (\S+)\n(.*?)^```", recipe, re.M | re.S):
            if path.startswith("plugins/"):
                (directory / path).parent.mkdir(parents=True, exist_ok=True)
                (directory / path).write_text(body)
            else:
                config += body
    (directory / "moonraft.toml").write_text(config)
    return directory / "moonraft.toml"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("recipes")
    config = install(directory, RECIPES)
    shutil.copytree(ROOT / "plugins/key-validation", directory / "plugins/key-validation")
    for package in (directory / "plugins").iterdir():
        run([SERVER_BINARY, "plugin", "check", str(package)])
    with Cluster(directory / "members", 3, FLAGS + ["--config", str(config)], token="recipes") as made:
        yield made.start()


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


def test_the_longest_lease_may_have_a_fraction(tmp_path, binary):
    install(tmp_path, ["Locks need a short lease"])
    (tmp_path / "plugins/leased/tests").mkdir()
    (tmp_path / "plugins/leased/tests/fraction_test.lua").write_text("""
test("a fraction", function(t)
  local p = t.plugin{ config = { longest = { ["/l/"] = "60500ms" } },
    leases = { [7] = { ttl = 60 }, [8] = { ttl = 61 } } }
  t.allowed(p:admit_validate({ rpc = "put", key = "/l/a", lease = 7 }))
  t.denied(p:admit_validate({ rpc = "put", key = "/l/a", lease = 8 }), nil, "at most 60 seconds")
end)
""")
    run([SERVER_BINARY, "plugin", "test", str(tmp_path / "plugins/leased")])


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
