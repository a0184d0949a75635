"""A setting that restricts access takes effect, or stops the start. `moonraft check` decides as a start would."""

import grpc
import pytest

from certificates import Authority, SecureServer
from harness import SERVER_BINARY, run

pytestmark = pytest.mark.moonraft


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    made = Authority(tmp_path_factory.mktemp("authority"))
    made.server()
    made.revocations()
    return made


@pytest.fixture
def check(tmp_path, authority, binary):
    """The error of `moonraft check`, or None. TLS stands for an https:// address of clients with its certificate."""
    def check(flags="", file=None, **variables):
        flags = flags.replace("TLS", "--listen-client-urls https://127.0.0.1:2379 --cert-file @server.crt --key-file @server.key")
        arguments = flags.replace("@", authority.path("") + "/").split()
        if file is not None:
            (tmp_path / "etcd.yml").write_text(file)
            arguments += ["--config-file", tmp_path / "etcd.yml"]
        done = run([SERVER_BINARY, "check", *arguments], env=variables, check=False)
        return done.stdout + done.stderr if done.returncode else None
    return check


@pytest.mark.parametrize("flags, error", [
    ("TLS --client-cert-auth", "--client-cert-auth: needs --trusted-ca-file"),
    ("TLS --client-crl-file @crl.der", "--client-crl-file: needs --trusted-ca-file"),
    ("TLS --client-tls.allowed-names a", "needs --trusted-ca-file"),
    ("TLS --client-cert-allowed-hostname a", "needs --trusted-ca-file"),
    ("--listen-peer-urls https://127.0.0.1:2380 --peer-auto-tls --peer-client-cert-auth", "needs --peer-trusted-ca-file"),
    ("--trusted-ca-file @ca.crt", "--trusted-ca-file: keeps nobody out without TLS"),
    ("--client-cert-auth --trusted-ca-file @ca.crt", "use https:// in --listen-client-urls"),
    ("--peer-cert-allowed-cn a --peer-trusted-ca-file @ca.crt", "use https:// in --listen-peer-urls"),
    ("--auth-token jwt,sign-method=ES256,priv-key=@server.key,tll=1m", 'unknown option "tll"'),
    ("--auth-token simple,ttl=1m", 'expected "simple" or'),
])
def test_a_combination_that_protects_nothing_is_an_error(check, flags, error):
    assert error in check(flags)


@pytest.mark.parametrize("file", [
    "client-transport-security:\n  allowed-names: [a]", "peer-transport-security:\n  what: a",
    "client-transport-securty:\n  client-cert-auth: true", "allowed-cn: [a]", "client-cert-auht: true",
    "client_cert_auth: true", "auth:\n  users-file: a", "auth.users-file: a",
])
def test_an_unknown_key_about_security_is_an_error(check, file):
    assert "unknown key" in check(file=file)


@pytest.mark.parametrize("name", ["ETCD_CLIENT_CERT_AUHT", "MOONRAFT_AUTH_USER_FILE", "MOONRAFT_CLIENT_TLS_ALLOWED_CN"])
def test_a_misspelled_variable_about_security_is_an_error(check, name):
    assert name in check(**{name: "true"})


def test_etcds_file_does_not_silently_replace_a_restriction(check):
    assert "--host-whitelist: would be ignored" in check("--host-whitelist a", file="name: a")
    assert "ETCD_CLIENT_CERT_AUTH: would be ignored" in check(file="name: a", ETCD_CLIENT_CERT_AUTH="true")
    assert check("--host-whitelist a", file="host-whitelist: a", ETCD_CLIENT_CERT_AUTH="false") is None


def test_correct_and_harmless_settings_pass(check):
    assert check("TLS --client-cert-auth --trusted-ca-file @ca.crt --client-crl-file @crl.der") is None
    assert check("--peer-cert-file @server.crt --peer-key-file @server.key --peer-trusted-ca-file @ca.crt") is None
    assert check(file="x-tls: &tls {auto-tls: false}\nclient-transport-security: *tls\nother: 1") is None
    assert check(ETCD_PORT="tcp://10.0.0.1:2379", MOONRAFT_TLS_SERVICE_HOST="10.0.0.1", ETCD_CA_FILE="ca.crt") is None


def test_allowed_cn_in_etcds_file_keeps_other_clients_out(tmp_path, authority, binary):
    server = SecureServer(tmp_path, authority, identity=authority.issue("shop"))
    (tmp_path / "etcd.yml").write_text("""
data-dir: {data}
listen-client-urls: https://{address}
listen-peer-urls: http://127.0.0.1:{peer}
client-transport-security: {{cert-file: {0}/server.crt, key-file: {0}/server.key, trusted-ca-file: {0}/ca.crt, allowed-cn: [shop]}}
""".format(authority.folder, data=server.data, address=server.address, peer=server.peer_port))
    server.command = lambda: [SERVER_BINARY, "--config-file", str(tmp_path / "etcd.yml")]
    server.start()
    with server.client(authority.issue("printer")) as client, pytest.raises(grpc.RpcError):
        client.put(b"k", timeout=5)
    server.stop()
