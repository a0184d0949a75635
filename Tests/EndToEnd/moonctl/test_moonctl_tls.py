"""moonctl connects by TLS and Unix sockets under the same conditions as etcdctl, and says why it cannot.

Method: etcdctl 3.5.1 and moonctl run with the same flags against one server that asks for certificates.
"""

import re

import pytest

from certificates import Authority, SecureServer
from harness import ETCDCTL_35, IS_ETCD, free_port, moonctl_binary, run

pytestmark = pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def files(authority):
    """What {words} in the arguments stand for."""
    certificate, key = authority.issue("client")
    return {"ca": authority.path("ca.crt"), "cert": certificate, "key": key}


@pytest.fixture(scope="module")
def server(tmp_path_factory, authority, files, binary):
    """Also listens without TLS, on another port."""
    directory = tmp_path_factory.mktemp("node")
    made = SecureServer(directory, authority, ["--client-cert-auth", "--trusted-ca-file", files["ca"]],
                        (files["cert"], files["key"]))
    made.plain = "127.0.0.1:%d" % free_port()
    made.flags += ["--listen-client-urls", "%s,http://%s" % (made.url, made.plain)]
    made.start()
    with made.client() as client:
        client.put(b"k", b"v")
    yield made
    made.stop()


FILES = ["--cacert", "{ca}", "--cert", "{cert}", "--key", "{key}"]


@pytest.mark.parametrize("flags, works", [
    (["--endpoints", "https://{address}", *FILES], True), (["--endpoints", "{address}", *FILES], True),
    (["--endpoints", "https://localhost:{port}", *FILES], True),
    (["--endpoints", "{address}", "--insecure-skip-tls-verify", "--cert", "{cert}", "--key", "{key}"], True),
    (["--endpoints", "http://{plain}"], True), (["--endpoints", "http://{plain}", *FILES], True),
    (["--endpoints", "{plain}"], True), (["--endpoints", "{plain}", *FILES], False),
    (["--endpoints", "https://{address}"], False), (["--endpoints", "{address}"], False),
    (["--endpoints", "{address}", "--insecure-transport=false"], False),
    (["--endpoints", "https://{address}", "--cacert", "{ca}"], False),
    (["--endpoints", "http://{address}", *FILES], False),
    (["--endpoints", "{address}", "--cert", "{cert}"], False), (["--endpoints", "{address}", "--cacert", "/none"], False),
    (["--endpoints", "{address}", "--cacert", ""], False), (["--endpoints", "{address}", "--cacert", "{key}"], False),
], ids=lambda value: " ".join(value[1:]) if isinstance(value, list) else "")
def test_the_same_flags_connect(server, files, flags, works):
    words = dict(files, address=server.address, port=server.client_port, plain=server.plain)
    results, limit = [], "10s" if works else "1s"
    for tool in (ETCDCTL_35, moonctl_binary()):
        done = run([tool, *(flag.format(**words) for flag in flags), "--command-timeout", limit, "--dial-timeout", limit,
                    "get", "k"], check=False, env={"ETCDCTL_API": "3"})
        results.append((done.returncode, done.stdout))
    assert results[1] == results[0]
    assert (results[1] == (0, "k\nv\n")) == works


def test_files_from_the_environment(server, files):
    for prefix in ("MOONCTL_", "ETCDCTL_"):
        environment = {prefix + "CACERT": files["ca"], prefix + "CERT": files["cert"], prefix + "KEY": files["key"]}
        done = run([moonctl_binary(), "--endpoints", server.address, "get", "k"], env=environment, check=False)
        assert done.stdout == "k\nv\n", done.stderr


def test_every_endpoint_of_the_cluster_is_asked_by_tls(server, files):
    flags = [flag.format(**files) for flag in FILES]
    done = run([moonctl_binary(), "--endpoints", server.address, *flags, "endpoint", "status", "--cluster"], check=False)
    assert done.stdout.startswith("https://"), done.stderr


def test_the_reason_is_shown(server, files):
    for flags, reason in ((["--insecure-transport=false"], "not signed by a trusted authority"),
                          # The server's own words arrive before the end of the connection, or do not.
                          (["--cacert", files["ca"]], "client certificate|client's certificate")):
        done = run([moonctl_binary(), "--endpoints", server.address, "--command-timeout", "1h", *flags, "get", "k"],
                   check=False)
        assert re.match("Error: no connection to %s: .*(%s)" % (server.address, reason), done.stderr), done.stderr


@pytest.mark.moonraft
def test_each_mistake_has_its_cause(server, authority, files, tmp_path):
    (tmp_path / "empty").touch()
    words = dict(files, empty=tmp_path / "empty", other=authority.issue("other")[1])
    for flags, cause in (
            (["--cacert", "{ca}"], "the server does not speak TLS"),
            (["--cacert", "{empty}"], "empty holds no certificate in PEM format"),
            (["--cacert", "{key}"], "holds no certificate in PEM format"),
            (["--cert", "{cert}", "--key", "{cert}"], "holds no unencrypted private key"),
            (["--cert", "{cert}", "--key", "{other}"], "is not the key of the certificate")):
        done = run([moonctl_binary(), "--endpoints", server.plain, *(flag.format(**words) for flag in flags), "get", "k"],
                   check=False)
        assert done.returncode != 0 and cause in done.stderr, done.stderr


@pytest.mark.moonraft
@pytest.mark.skipif(IS_ETCD, reason="etcd has no plugins")
def test_plugin_pages_come_by_tls(server, authority, files):
    certificate, key = authority.issue("root")
    for flags, env, works in [
            (["--cacert", files["ca"]], {"https_proxy": "http://127.0.0.1:1", "no_proxy": ""}, True),
            (["--insecure-skip-tls-verify"], {}, True), ([], {"SSL_CERT_FILE": str(files["ca"])}, True), ([], {}, False)]:
        done = run([moonctl_binary(), "--endpoints", "https://" + server.address, "--cert", certificate, "--key", key, *flags,
                    "plugin", "bound"], env=env, check=False)
        assert (done.returncode == 0) == works, done.stderr


@pytest.mark.moonraft
def test_a_unix_socket(server, files, tmp_path_factory, authority):
    directory = tmp_path_factory.mktemp("s")
    other = SecureServer(directory, authority)
    sockets = ["unix://%s/plain" % directory, "unixs://%s/localhost" % directory]
    other.flags += ["--listen-client-urls", ",".join([other.url] + sockets)]
    other.start()
    try:
        for endpoint, flags in ((sockets[0], []), (sockets[1], ["--cacert", files["ca"]])):
            done = run([moonctl_binary(), "--endpoints", endpoint, *flags, "put", "k", "v"], check=False)
            assert done.stdout == "OK\n", done.stderr
            done = run([moonctl_binary(), "--endpoints", endpoint, *flags, "plugin", "bound"], check=False)
            assert done.returncode == 0 or "HTTP status 403" in done.stderr, done.stderr
    finally:
        other.stop()
