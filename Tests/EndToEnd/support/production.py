"""The production profile: three members with mutual TLS for clients and peers, users, and a shared set with every bundled
plugin.

A module with the mark `profiles` runs its tests of `server` twice: on a single plain member, and on a follower of this
cluster. Clients show a certificate that names no user, and log in as root.
"""

import shutil
import ssl
from pathlib import Path

import grpc

from accounts import FLAGS as CHEAP_HASHES, bearing, password, switch_on, token
from certificates import Authority, SecureClient
from harness import ROOT, Server, eventually, moonctl_binary, run, start_all
from receivers import Webhook

#: Every plugin evaluates requests to all keys, but rejects only below /policy/, which the main suites do not use.
#: A debug build on a slow machine needs more than the default time for the quotas of 128 puts.
BINDINGS = """
[[plugin]]
name = "index"
config = {{ source = "/indexed/users/", prefix = "/indexed/by-city/", by = "city" }}

[[plugin]]
name = "auth"
config = {{ default = "allow", rules = [{{ prefix = "/policy/hidden/", access = "deny", users = ["guest"] }}] }}

[[plugin]]
name = "key-validation"
config.rules = [{{ prefix = "", max_depth = 1000 }}, {{ prefix = "/policy/json/", json = true }}]

[[plugin]]
name = "quota"
budget = {{ time = "1s" }}
config.rules = [{{ prefix = "", keys = 1000000 }}, {{ prefix = "/policy/few/", keys = 2 }}]

[[plugin]]
name = "rate-limit"
config = {{ writes_per_second = 1000000 }}

[[plugin]]
name = "metrics"
config = {{ prefixes = ["/policy/"], count_keys = true }}

[[plugin]]
name = "audit-log"
failure = {{ audit = "closed" }}

[[plugin]]
name = "change-feed"
match = {{ prefixes = ["/policy/"] }}
config = {{ url = "{changes}" }}
"""


class ProductionMember(Server):
    """One member of the profile. Its clients have TLS and the token of root."""

    def __init__(self, production, name, flags):
        directory = production.directory / name
        directory.mkdir(parents=True)
        super().__init__(directory, name=name, flags=flags)
        self.production = production
        self.url, self.peer_scheme = "https://" + self.address, "https"
        self.tls = production.tls
        self.certificate = production.authority.server(name)
        self._token = None

    def environment(self):
        """The log has segments of the default size."""
        return self.env

    def extra_flags(self):
        (certificate, key), authority = self.certificate, self.production.authority.path("ca.crt")
        return [
            "--cert-file", certificate, "--key-file", key, "--trusted-ca-file", authority, "--client-cert-auth",
            "--peer-cert-file", certificate, "--peer-key-file", key, "--peer-trusted-ca-file", authority,
            "--peer-client-cert-auth", *CHEAP_HASHES]

    def stranger(self):
        """A client with a certificate and without a login."""
        return SecureClient(self.address, self.production.authority, self.production.identity)

    def client(self, user="root"):
        client = self.stranger()
        client.metadata = bearing(token(client, user))
        return client

    @property
    def headers(self):
        if self._token is None:
            with self.stranger() as client:
                self._token = token(client, "root")
        return {"Authorization": self._token}

    @property
    def ctl_flags(self):
        certificate, key = self.production.identity
        return ["--endpoints", self.url, "--cacert", self.production.authority.path("ca.crt"), "--cert", certificate,
                "--key", key, "--user", "root:" + password("root")]

    def wait_ready(self, timeout=40):
        """Waits until the member can confirm a read with its leader."""
        def answers():
            assert self.alive(), self.tail()
            with self.stranger() as client:
                try:
                    return client.call("Auth.AuthStatus", timeout=2)
                except grpc.RpcError as error:
                    return error.code().name == "PERMISSION_DENIED"
        self._token = None
        eventually(answers, timeout)
        return self

    def is_leader(self):
        status = self.status()
        return status.leader == status.header.member_id


class Production:
    """The three members, their certificate authority, and the receiver of their change feed."""

    def __init__(self, directory, flags=()):
        self.directory = Path(directory)
        self.authority = Authority(self.directory / "authority")
        self.identity = self.authority.issue("workstation")
        self.tls = ssl.create_default_context(cafile=self.authority.path("ca.crt"))
        self.tls.load_cert_chain(*self.identity)
        self.changes = Webhook()
        self.members = [ProductionMember(self, name, flags) for name in ("m1", "m2", "m3")]
        for member in self.members:
            member.initial_members = self.members

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
        self.changes.close()

    def spawn(self):
        """Starts the members with the data that they have."""
        start_all(self.members, 40)
        return self

    def start(self, bindings=BINDINGS):
        """Bootstraps the cluster, switches on users, and activates the plugins."""
        self.spawn()
        with self.members[0].stranger() as client:
            switch_on(client)
        path = self.directory / "plugins.toml"
        path.write_text(bindings.format(changes=self.changes.url))
        # A push runs the tests of each package, which takes most of a minute in a debug build.
        plugins = shutil.copytree(ROOT / "plugins", self.directory / "bundled-plugins",
                                  ignore=shutil.ignore_patterns("*_test.lua"), dirs_exist_ok=True)
        packages = sorted(manifest.parent for manifest in plugins.glob("*/plugin.toml"))
        self.ctl("plugin", "push", *packages, "--bindings", path, "--replace")
        self.ctl("plugin", "activate")
        return self

    def ctl(self, *arguments, **options):
        """Runs moonctl as root on the first member that runs."""
        member = next(member for member in self.members if member.alive())
        return run([moonctl_binary(), *member.ctl_flags, "--command-timeout", "30s", *arguments], timeout=60, **options)

    def follower(self):
        return next(member for member in self.members if member.alive() and not member.is_leader())

    def leader(self):
        return eventually(lambda: [member for member in self.members if member.alive() and member.is_leader()], 30)[0]
