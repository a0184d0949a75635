"""A login that the bundled plugin `auth` accepts is good on every member, for as long as one of the cluster's users."""

import shutil
import time

import pytest

from accounts import BAD_TOKEN, DENIED, bearing, token
from cluster import Cluster
from clusters import FLAGS, ctl
from harness import ROOT, failure
from plugin_files import Plugins, reload

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

TOKEN_SECONDS = 4
#: Of the password "secret".
HASH = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"
BINDING = """
[[plugin]]
name = "auth"
config.rules = [{ prefix = "/app/", access = "readwrite", roles = ["app"] }]
config.users.alice = { bcrypt = "%s", roles = ["%s"] }
"""


@pytest.fixture(scope="module")
def plugins(tmp_path_factory):
    made = Plugins(tmp_path_factory.mktemp("logins"))
    shutil.copytree(ROOT / "plugins/auth", made.folder / "auth")
    return made


@pytest.fixture(scope="module")
def cluster(plugins, binary):
    flags = [*FLAGS, "--auth-token-ttl", str(TOKEN_SECONDS), "--config", str(plugins.bind(BINDING % (HASH, "app")))]
    with Cluster(plugins.folder.parent / "members", 3, flags, token="logins") as made:
        yield made.start()


def login(cluster):
    return bearing(token(cluster.list()[0].client, "alice", "secret"))


def test_etcdctl_works_with_three_endpoints(cluster):
    for _ in range(10):
        ctl(cluster, "--user", "alice:secret", "put", "/app/a", "1")


def test_a_token_is_good_on_every_member_at_once(cluster):
    for member in cluster.list() * 10:
        member.client.put(b"/app/a", metadata=login(cluster))


def test_a_token_ends_when_it_is_not_used_for_its_lifetime(cluster):
    used, unused, client = login(cluster), login(cluster), cluster.list()[1].client
    client.put(b"/app/a", metadata=unused)
    end = time.monotonic() + TOKEN_SECONDS + 1.5
    while time.monotonic() < end:
        client.put(b"/app/a", metadata=used)
        time.sleep(0.2)  # The passing of time is the input.
    assert failure(client.put, b"/app/a", metadata=unused) == BAD_TOKEN


@pytest.mark.parametrize("hashed, role, outcome", [
    (HASH, "app", None), (HASH, "other", DENIED), (HASH[:-2] + "AA", "app", BAD_TOKEN)], ids=["same", "role", "password"])
def test_after_a_reload_a_login_follows_the_new_configuration(cluster, plugins, hashed, role, outcome):
    member, metadata = cluster.list()[1], login(cluster)
    member.client.put(b"/app/a", metadata=metadata)
    plugins.bind(BINDING % (hashed, role) + 'config.users.bob.bcrypt = "%s"\n' % HASH)
    reload(member)
    try:
        if outcome:
            assert failure(member.client.put, b"/app/a", metadata=metadata) == outcome
        else:
            member.client.put(b"/app/a", metadata=metadata)
    finally:
        plugins.bind(BINDING % (HASH, "app"))
        reload(member)
