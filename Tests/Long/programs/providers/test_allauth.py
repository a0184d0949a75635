"""The recipe "Groups from a userinfo endpoint" asks django-allauth, whose tokens have no groups."""

import hashlib
import json
import sys
from urllib.parse import parse_qs, urlparse

import requests

from accounts import BOTH, add_role, password, switch_on
from cookbook import install
from harness import ROOT, free_port, moonctl_binary
from identity_provider import publish_key
from waiting import http, run, until
from web_tokens import encode

#: allauth puts the `resource` of a login into the claim `aud`, and accepts only a URL there.
AUDIENCE = "https://moonraft.example.com"
DENIED = "Error: etcdserver: permission denied"
REJECTED = "Error: etcdserver: authentication failed, invalid user ID or password"


class Allauth:
    def __init__(self, start, directory):
        port = free_port()
        self.issuer = "http://127.0.0.1:%d" % port
        self.process = start("allauth", [sys.executable, ROOT / "Tests/Long/programs/support/allauth_site.py", port,
                                         publish_key(directory, "key"), "ann:staff,shop", "bob:staff", "eve:root"])
        self.endpoints = json.loads(until(lambda: self.process.poll() or http("GET", self.issuer + "/.well-known/openid-configuration")))

    def tokens(self, user, scope="openid groups", resource=AUDIENCE):
        """Logs in as a browser would, and exchanges the code."""
        client, verifier = {"client_id": "cli", "redirect_uri": "http://127.0.0.1/done"}, "v" * 43
        with requests.Session() as browser:
            browser.post(self.issuer + "/accounts/login/", {"login": user, "password": user}, allow_redirects=False).raise_for_status()
            redirect = browser.get(self.endpoints["authorization_endpoint"], allow_redirects=False, params={
                **client, "response_type": "code", "scope": scope, "resource": resource, "code_challenge_method": "S256",
                "code_challenge": encode(hashlib.sha256(verifier.encode()).digest())})
        code = parse_qs(urlparse(redirect.headers["Location"]).query)["code"]
        return requests.post(self.endpoints["token_endpoint"], {
            **client, "grant_type": "authorization_code", "code": code, "code_verifier": verifier}).json()

    def access_token(self, user, **options):
        return self.tokens(user, **options)["access_token"]

    def revoke(self, token):
        requests.post(self.endpoints["revocation_endpoint"], {"client_id": "cli", "token": token}).raise_for_status()


def test_the_groups_of_the_userinfo_endpoint_become_roles(start, member_with, tmp_path):
    provider = Allauth(start, tmp_path)
    member = member_with(install(tmp_path, ["Groups from a userinfo endpoint"]), {
        "https://id.example.com/userinfo": provider.endpoints["userinfo_endpoint"], "https://id.example.com": provider.issuer,
        'audience = "moonraft"': 'audience = "%s"' % AUDIENCE})
    with member.client() as root:
        add_role(switch_on(root), "sso:shop", (BOTH, b"/shop/", b"/shop0"))

    def put(token, key="/shop/a"):
        return member.error_of("put", key, "1", user="token:" + token)

    ann = provider.access_token("ann")
    assert [put(ann), put(ann, "/elsewhere")] == [None, DENIED]
    run([moonctl_binary(), *member.ctl_flags, "--auth-jwt-token", ann, "put", "/shop/b", "1"])
    assert [put(provider.access_token(user)) for user in ("bob", "eve")] == [DENIED, DENIED]
    assert put(provider.access_token("ann", scope="openid")) == DENIED

    revoked = provider.access_token("ann")
    provider.revoke(revoked)
    for name, token in {
        "revoked": revoked,
        "without the scope openid": provider.access_token("ann", scope="groups"),
        "for another service": provider.access_token("ann", resource="https://other.example.com"),
        "without an audience": provider.access_token("ann", resource=None),
        "an ID token": provider.tokens("ann")["id_token"],
    }.items():
        assert put(token) == REJECTED, name

    cached, unknown = provider.access_token("ann"), provider.access_token("ann")
    assert put(cached) is None
    provider.process.kill()
    provider.process.wait()
    assert put(cached) is None
    assert put(unknown) == REJECTED
    assert member.error_of("put", "/shop/a", "1", user="root:" + password("root")) is None
    assert ann not in member.log_text()
