"""Members follow the keys of an issuer, and give its users roles of the cluster (docs/operating/security.md)."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import accounts
from accounts import BAD_LOGIN, BAD_TOKEN, DENIED, bearing
from certificates import Authority, SecureServer
from harness import Client, WatchStream, eventually, failure, free_port, moonctl_binary, run
from identity_provider import member_with_shop, publish_key, rejection, token
from plugin_files import reload, replace

pytestmark = pytest.mark.moonraft

WHO_AM_I = "/moonraftpb.SignOn/WhoAmI"
ISSUER = """[[plugin.config.jwt]]
issuer = "%s"
user_claim = ["email"]
leeway = "0s"
group_roles = { sellers = ["shop"], platform = ["root"] }
"""


class Provider(ThreadingHTTPServer):
    def __init__(self, directory):
        super().__init__(("127.0.0.1", free_port()), Documents)
        self.url, self.directory = "http://127.0.0.1:%d" % self.server_port, directory
        self.fetches, self.is_broken = 0, False
        self.rotate("first")
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def rotate(self, name):
        self.key = publish_key(self.directory, name)

    def token(self, group="sellers", **claims):
        return token(self.key, group, **{"iss": self.url, **claims})[0][1]


class Documents(BaseHTTPRequestHandler):
    def do_GET(self):
        provider = self.server
        body = json.dumps({"issuer": provider.url, "jwks_uri": provider.url + "/keys"})
        if self.path == "/keys":
            provider.fetches += 1
            body = '{"keys":[]}' if provider.is_broken else (provider.directory / "jwks.json").read_text()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as provider:
        yield provider
        provider.shutdown()


@pytest.fixture
def member(tmp_path, provider):
    with member_with_shop(tmp_path, ISSUER % provider.url) as member:
        yield member


def test_groups_become_roles_of_the_cluster(provider, member):
    client, seller = member.client(), provider.token()
    assert rejection(client, seller) is None
    assert rejection(client, seller, b"/other") == DENIED
    assert rejection(client, provider.token("platform"), b"/other") is None
    assert rejection(client, provider.token("root")) == DENIED
    accounts.add_user(member.root, "local")
    assert "its own user of this name" in rejection(client, provider.token(email="local"))[1]
    assert rejection(client, provider.token(email="root")) == BAD_TOKEN
    for claims in ({"iss": "https://other"}, {"aud": "other"}, {"exp": 1}, {"email_verified": False}):
        assert rejection(client, provider.token(**claims)) == BAD_TOKEN
        assert failure(accounts.token, client, "token", provider.token(**claims)) == BAD_LOGIN
    assert rejection(client, seller) is None
    member.root.call("Auth.RoleDelete", role="shop")
    assert rejection(client, seller) == DENIED


def test_keys_follow_rotations_and_survive_an_outage_with_a_restart(provider, member):
    client, other, first = member.client(), member.client(), provider.token()
    assert rejection(client, first) is None
    provider.rotate("second")
    assert rejection(other, provider.token()) is None
    assert rejection(client, first) == BAD_TOKEN
    provider.rotate("third")
    session = accounts.token(client, "token", provider.token())
    fetches = provider.fetches
    assert {rejection(client, first) for _ in range(30)} == {BAD_TOKEN}
    assert provider.fetches - fetches <= 3

    provider.is_broken = True
    member.kill()
    member.start()
    eventually(lambda: "key set cannot be refreshed" in member.log_text())
    assert rejection(member.client(), session) is None


@pytest.mark.long
def test_keys_that_cannot_be_refreshed_expire_despite_a_restart(tmp_path, provider):
    with member_with_shop(tmp_path, ISSUER % provider.url + 'refresh = "1s"\nkeys_max_age = "12s"\n') as member:
        def findings():
            flags = ["--endpoints", member.address, "--auth-jwt-token", provider.token("platform")]
            return " ".join(run([moonctl_binary(), *flags, "doctor"], check=False).stdout.split())

        client, seller = member.client(), provider.token()
        assert rejection(client, seller) is None
        provider.is_broken = True
        eventually(lambda: "Its tokens will be rejected in" in findings())
        assert rejection(client, seller) is None
        assert eventually(lambda: rejection(client, seller), 20) == BAD_TOKEN, "the cached identity must end"
        member.kill()
        member.start()
        assert rejection(member.client(), seller) == BAD_TOKEN
        provider.is_broken = False
        eventually(lambda: rejection(member.client(), seller) is None)


def test_a_token_is_no_administrator_by_its_name(tmp_path, provider):
    with member_with_shop(tmp_path, '[[plugin.config.jwt]]\nissuer = "%s"\n' % provider.url) as member:
        accounts.add_user(member.root, "chief", roles=["root"])
        accounts.add_user(member.root, "ann", roles=["shop"])
        client = member.client()
        assert rejection(client, provider.token(sub="root")) == BAD_TOKEN
        assert "with the role root" in rejection(client, provider.token(sub="chief"))[1]
        ann = provider.token(sub="ann", roles=["root"])
        assert [rejection(client, ann), rejection(client, ann, b"/other")] == [None, DENIED]


def test_a_user_without_a_role_can_only_ask_who_it_is(provider, member):
    stranger = Client(member.address, bearing(provider.token("guests")))
    member.root.grant(60, ID=7)
    assert failure(stranger.revoke, 7) == DENIED
    assert failure(stranger.grant, 60) == DENIED
    assert failure(stranger.call, "Cluster.MemberList") == DENIED
    assert b"ann@example.com" in stranger.raw(WHO_AM_I)


def test_a_new_watch_on_a_stream_whose_token_has_ended_can_resume(provider, member):
    watch = WatchStream(member.client(), bearing(provider.token()))
    watch.open(b"/shop/a")
    provider.rotate("second")
    assert rejection(member.client(), provider.token(), b"/shop/c") is None
    watch.create(b"/shop/b")
    with pytest.raises(AssertionError, match="the stream ended"):
        watch.next()
    assert watch.ended() == ("UNAVAILABLE", BAD_TOKEN[1])


@pytest.mark.long
def test_a_watch_follows_its_group_to_another_role(provider, member):
    accounts.add_role(member.root, "narrow", (accounts.BOTH, b"/shop/a"))
    watch = WatchStream(member.client(), bearing(provider.token()))
    watch.open(b"/shop/a")
    lost = watch.open(b"/shop/b")
    replace(member.config, member.config.read_text().replace('["shop"]', '["narrow"]'))
    reload(member)
    assert watch.next().watch_id == lost.watch_id
    member.root.call("Auth.RoleDelete", role="shop")
    member.root.put(b"/shop/a")
    assert watch.next().events
    member.root.call("Auth.RoleDelete", role="narrow")
    member.root.put(b"/shop/a")
    assert watch.next().canceled


@pytest.mark.long
def test_a_watch_ends_with_the_token_that_was_the_password(provider, member):
    session = accounts.token(member.client(), "token", provider.token(exp=time.time() + 3))
    client = Client(member.address, bearing(session))
    watch = WatchStream(client)
    watch.create(b"/shop/a")
    assert "invalid auth token" in eventually(lambda: watch.error).details()
    assert rejection(client, session) == BAD_TOKEN


@pytest.fixture
def secure(tmp_path):
    authority = Authority(tmp_path / "authority")
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt")]
    with member_with_shop(tmp_path, 'spiffe_roles = { "spiffe://a.org/shop/*" = ["shop"] }', SecureServer, flags,
                          authority=authority, identity=authority.issue("root")) as member:
        yield member


def test_a_workload_is_known_by_its_only_spiffe_id(secure):
    def client(name, *paths):
        return secure.client(secure.authority.issue(name, hosts=",".join("URI:spiffe://a.org/" + path for path in paths)))

    api = client("api", "shop/api")
    assert [rejection(api), rejection(api, key=b"/other"), rejection(api, "wrong")] == [None, DENIED, BAD_TOKEN]
    assert rejection(client("stranger", "other")) == DENIED
    assert rejection(client("ambiguous", "shop/a", "shop/b")) == DENIED
    accounts.add_user(secure.root, "named", roles=["shop"])
    assert rejection(client("named", "other")) is None


@pytest.mark.long
def test_a_workload_must_reconnect_when_its_certificate_expires(secure):
    files = secure.authority.issue("api", hosts="URI:spiffe://a.org/shop/api")
    secure.authority.openssl("ca", "-config", "conf", "-batch", "-notext", "-in", "api.csr", "-out", "api.crt", "-subj", "/CN=short",
                             "-extfile", "extensions", "-enddate", time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + 4)))
    client, watcher = secure.client(files), secure.client(files)
    assert rejection(client) is None and rejection(watcher) is None
    assert eventually(lambda: rejection(client)) == BAD_TOKEN
    watch = WatchStream(watcher)
    watch.create(b"/shop/a")
    assert watch.ended() == ("UNAVAILABLE", "moonraft: the access of this stream has ended")
    eventually(lambda: rejection(client)[0] == "UNAVAILABLE")
