"""A login that the bundled plugin `auth` accepts is good on every member, for as long as one of the cluster's users."""

import shutil
import time

import pytest

from accounts import BAD_TOKEN, DENIED, HASH_OF_SECRET, bearing, token
from cluster import Cluster
from clusters import FLAGS, ctl
from harness import ROOT, Client, failure
from plugin_files import Plugins, reload

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

TOKEN_SECONDS = 4
BINDING = """
[[plugin]]
name = "auth"
config.tokens = [{ user = "guest", secret = "a token without rules" }]
config.rules = [{ prefix = "/app/", access = "readwrite", roles = ["app"] }]
config.users.alice = { bcrypt = "%s", roles = ["%s"] }
"""
GUEST = bearing("a token without rules")


@pytest.fixture(scope="module")
def plugins(tmp_path_factory):
    made = Plugins(tmp_path_factory.mktemp("logins"))
    shutil.copytree(ROOT / "plugins/auth", made.folder / "auth")
    return made


@pytest.fixture(scope="module")
def cluster(plugins, binary):
    flags = [*FLAGS, "--auth-token-ttl", str(TOKEN_SECONDS), "--config", str(plugins.bind(BINDING % (HASH_OF_SECRET, "app")))]
    with Cluster(plugins.folder.parent / "members", 3, flags, token="logins") as made:
        for member in made.list():
            member.client.metadata = GUEST
        yield made.start()


def login(cluster):
    return bearing(token(cluster.list()[0].client, "alice", "secret"))


def put(member, metadata):
    with Client(member.address, metadata) as client:
        client.put(b"/app/a")


def test_etcdctl_works_with_three_endpoints(cluster):
    for _ in range(10):
        ctl(cluster, "--user", "alice:secret", "put", "/app/a", "1")


def test_a_token_is_good_on_every_member_at_once(cluster):
    for member in cluster.list() * 10:
        put(member, login(cluster))


def test_a_token_ends_when_it_is_not_used_for_its_lifetime(cluster):
    used, unused, member = login(cluster), login(cluster), cluster.list()[1]
    put(member, unused)
    end = time.monotonic() + TOKEN_SECONDS + 1.5
    while time.monotonic() < end:
        put(member, used)
        time.sleep(0.2)  # The passing of time is the input.
    assert failure(put, member, unused) == BAD_TOKEN


def test_a_revocation_does_not_delete_a_key_that_the_plugin_has_not_seen(cluster):
    """The guest may revoke a lease without keys, but not once alice has attached hers."""
    first, second, _ = cluster.list()
    with Client(first.address, login(cluster)) as alice:
        for _ in range(100):
            lease = alice.grant(600).ID
            calls = [alice.future("KV.Put", key=b"/app/leased", lease=lease), second.client.future("Lease.LeaseRevoke", ID=lease)]
            assert sorted(call.code().name for call in calls) in (["NOT_FOUND", "OK"], ["OK", "PERMISSION_DENIED"])


@pytest.mark.parametrize("hashed, role, outcome", [
    (HASH_OF_SECRET, "app", None), (HASH_OF_SECRET, "other", DENIED), (HASH_OF_SECRET[:-2] + "AA", "app", BAD_TOKEN)], ids=["same", "role", "password"])
def test_after_a_reload_a_login_follows_the_new_configuration(cluster, plugins, hashed, role, outcome):
    member, metadata = cluster.list()[1], login(cluster)
    put(member, metadata)
    plugins.bind(BINDING % (hashed, role) + 'config.users.bob.bcrypt = "%s"\n' % HASH_OF_SECRET)
    reload(member)
    try:
        if outcome:
            assert failure(put, member, metadata) == outcome
        else:
            put(member, metadata)
    finally:
        plugins.bind(BINDING % (HASH_OF_SECRET, "app"))
        reload(member)
