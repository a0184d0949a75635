"""Recipes of docs/policy-cookbook.md do what they say, as printed, on three members.

Method: the recipes' files and bindings are taken from the page. Each is used through every member.
"""

import datetime
import re
import time
import urllib.request
import zoneinfo

import pytest

from cluster import Cluster
from clusters import FLAGS, leader_and_followers
from harness import ROOT, SERVER_BINARY, eventually, failure, run

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

RECIPES = ["Locks need a short lease", "Quiet hours", "The author inside the value", "The age of the oldest job"]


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
    for package in (directory / "plugins").iterdir():
        run([SERVER_BINARY, "plugin", "check", str(package)])
    with Cluster(directory / "members", 3, FLAGS + ["--config", str(config)], token="recipes") as made:
        yield made.start()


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
        member.client.put(b"/doc", b'{"n": 1.0,  "updated-by": "root"}')
        assert member.client.get(b"/doc").value == b'{"n": 1.0}'
        member.client.put(b"/text", b"no JSON")
        assert member.client.get(b"/text").value == b"no JSON"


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
