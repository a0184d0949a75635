"""Logins through a real Vault and a real kube-apiserver, across rotations of their keys, an outage and expiries."""

import json
import ssl
import subprocess
import time
import urllib.request
from contextlib import closing
from pathlib import Path

import pytest

from accounts import BAD_TOKEN, DENIED
from certificates import Authority
from harness import ETCDCTL_35, ROOT, Command, Server, eventually, free_port, moonctl_binary, run
from identity_provider import member_with_shop, publish_key, rejection

pytestmark = [pytest.mark.moonraft, pytest.mark.long]

PACKAGES = ["vault==2.0.1", "kubernetes-server==1.34.3"]


class Provider:
    process, tls = None, None

    def __init__(self, directory):
        self.directory, self.port = directory, free_port()
        self.programs = Path(run([ROOT / "scripts/conda-programs.sh", "identity-providers", *PACKAGES], timeout=900).stdout.strip())

    def spawn(self, program, flags, ready):
        with open(self.directory / "provider.log", "ab") as log:
            self.process = subprocess.Popen([self.programs / program, *flags], stdout=log, stderr=log, cwd=self.directory)

        def is_ready():
            assert self.process.poll() is None, (self.directory / "provider.log").read_text()[-2000:]
            try:
                return self.call(ready)
            except OSError:
                return False
        eventually(is_ready, 120, 0.3)

    def call(self, path, body=None, token="admin"):
        request = urllib.request.Request(self.url + path, None if body is None else json.dumps(body).encode(),
                                         {"Authorization": "Bearer " + token, "Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=30, context=self.tls) as response:
            return json.loads(response.read() or "{}")

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class Vault(Provider):
    def start(self):
        self.url = "http://127.0.0.1:%d/v1/" % self.port
        self.spawn("vault", ["server", "-dev", "-dev-no-store-token", "-dev-root-token-id=admin",
                             "-dev-listen-address=127.0.0.1:%d" % self.port], "sys/mounts/secret")
        self.call("sys/auth/userpass", {"type": "userpass"})
        self.call("sys/policy/tokens", {"policy": 'path "identity/oidc/token/*" { capabilities = ["read"] }'})
        self.call("identity/oidc/key/main", {"allowed_client_ids": ["*"]})
        for audience in ("moonraft", "other"):
            self.call("identity/oidc/role/" + audience,
                      {"key": "main", "client_id": audience, "template": '{"groups": {{identity.entity.groups.names}}}'})
        self.logins = {}
        for name in ("seller", "stranger"):
            self.call("auth/userpass/users/" + name, {"password": "secret", "token_policies": "tokens"})
            self.logins[name] = self.call("auth/userpass/login/" + name, {"password": "secret"})["auth"]
        self.call("identity/group", {"name": "sellers", "member_entity_ids": [self.logins["seller"]["entity_id"]]})
        return 'issuer = "%sidentity/oidc"\ngroup_roles = { sellers = ["shop"] }\n' % self.url

    def token(self, name, audience="moonraft"):
        return self.call("identity/oidc/token/" + audience, token=self.logins[name]["client_token"])["data"]["token"]

    def rotate(self):
        self.call("identity/oidc/key/main/rotate", {})


class Kubernetes(Provider):
    ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"

    def start(self):
        self.url = "https://127.0.0.1:%d" % self.port
        self.store = Server(self.directory, name="store").start()
        authority = Authority(self.directory)
        authority.server()
        self.tls = ssl.create_default_context(cafile=authority.path("ca.crt"))
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        (self.directory / "users.csv").write_text("admin,admin,1,system:masters\n")
        self.restart_with_new_key()
        for name in ("seller", "stranger", "member"):
            self.call(self.ACCOUNTS, {"metadata": {"name": name}})
        self.project_token()
        return ('issuer = "%s"\nca = "%s"\ntoken_file = "%s"\nuser_roles = { "system:serviceaccount:default:seller" = ["shop"] }\n'
                % (self.url, authority.path("ca.crt"), self.directory / "token"))

    def restart_with_new_key(self):
        super().stop()
        publish_key(self.directory, "signing")
        self.spawn("kube-apiserver", [
            "--etcd-servers=http://" + self.store.address, "--bind-address=127.0.0.1", "--secure-port=%d" % self.port,
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
            "--tls-cert-file=server.crt", "--tls-private-key-file=server.key", "--token-auth-file=users.csv",
            "--authorization-mode=RBAC", "--service-account-issuer=" + self.url, "--service-account-key-file=signing.pem",
            "--service-account-signing-key-file=signing.pem"], "/api/v1/namespaces/default")

    def project_token(self):
        """Does the work of the kubelet, and waits until the API server has loaded its roles."""
        token = self.token("member", self.url)
        (self.directory / "token").write_text(token)

        def is_accepted():
            try:
                return self.call("/openid/v1/jwks", token=token)
            except OSError:
                return False
        eventually(is_accepted, 60, 0.3)

    def token(self, name, audience="moonraft"):
        return self.call("%s/%s/token" % (self.ACCOUNTS, name), {"spec": {"audiences": [audience]}})["status"]["token"]

    def rotate(self):
        self.restart_with_new_key()
        self.project_token()

    def stop(self):
        super().stop()
        self.store.stop()


@pytest.mark.parametrize("kind", [Vault, Kubernetes])
def test_logins_continue_across_two_rotations_and_an_outage(tmp_path, kind):
    (tmp_path / "provider").mkdir()
    provider = kind(tmp_path / "provider")
    try:
        with member_with_shop(tmp_path, "[[plugin.config.jwt]]\n" + provider.start()) as member:
            client = member.client()
            assert rejection(client, provider.token("seller")) is None
            assert rejection(client, provider.token("stranger")) == DENIED
            assert rejection(client, provider.token("seller", "other")) == BAD_TOKEN
            for _ in range(2):
                provider.rotate()
                token = provider.token("seller")
                assert rejection(client, token) is None
            provider.stop()
            member.stop()
            member.start()
            eventually(lambda: "key set cannot be refreshed" in member.log_text())
            for command in (["put", "/shop/a", "1"], ["lock", "/shop/lock", "true"]):
                run([ETCDCTL_35, *member.ctl_flags, "--user=token:" + token, *command])
    finally:
        provider.stop()


def test_a_watch_outlives_the_tokens_that_vaults_own_command_prints(tmp_path):
    (tmp_path / "provider").mkdir()
    vault, printed = Vault(tmp_path / "provider"), tmp_path / "printed"
    try:
        with member_with_shop(tmp_path, "[[plugin.config.jwt]]\n" + vault.start() + 'leeway = "0s"\n') as member:
            vault.call("identity/oidc/role/moonraft", {"ttl": "6s"})
            env = {"XDG_CONFIG_HOME": str(tmp_path), "VAULT_ADDR": vault.url.removesuffix("/v1/"),
                   "VAULT_TOKEN": vault.logins["seller"]["client_token"]}
            command = "%s read -field=token identity/oidc/token/moonraft && echo >>%s" % (vault.programs / "vault", printed)
            run([moonctl_binary(), "context", "add", "work", "--endpoints", member.address, "--token-command", command], env=env)
            run([moonctl_binary(), "put", "/shop/a", "0"], env=env, timeout=60)
            with closing(Command([moonctl_binary(), "watch", "/shop/a", "--rev=1"], env=env)) as watch:
                writes = 1
                while len(printed.read_text()) < 4:
                    assert watch.process.poll() is None, watch.finish()
                    member.root.put(b"/shop/a", b"%d" % writes)
                    writes += 1
                    time.sleep(0.05)
                assert watch.lines(3 * writes, timeout=30)[2::3] == [str(number) for number in range(writes)]
    finally:
        vault.stop()
