"""TLS on the client port: etcd's flags have their effect on etcdctl, python-etcd3, curl and openssl.

Method: an authority of the openssl command issues certificates; each test starts a server with the flags under test.
"""

import json
import re
import ssl
import subprocess
import threading
import time
from pathlib import Path

import etcd3
import grpc
import pytest

from certificates import Authority, SecureServer
from curl import curl
from harness import ETCDCTL_34, ETCDCTL_35, IS_ETCD, Client, Server, eventually, free_port, moonctl_binary, run, run_to_end
from live_files import complete_lines

moonraft = pytest.mark.moonraft


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    made = Authority(tmp_path_factory.mktemp("authority"))
    made.server()
    made.issue("alice")
    return made


@pytest.fixture
def start(tmp_path, authority, binary):
    """Starts servers that end with the test."""
    started = []

    def start_(*flags, identity=None, issuer=authority, **options):
        server = SecureServer(tmp_path / ("n%d" % len(started)), issuer, flags, identity, **options)
        server.directory.mkdir()
        started.append(server)
        return server.start()
    yield start_
    for server in started:
        server.stop()


def alice(authority):
    return authority.path("alice.crt"), authority.path("alice.key")


def refusals(server, reason):
    """Log records about refused connections with this reason."""
    records = [json.loads(line) for line in complete_lines(server.log_path.read_bytes()) if line.startswith("{")]
    return [r for r in records if r["msg"] == "refused a client connection" and r["reason"] == reason]


def refused(call):
    with pytest.raises(grpc.RpcError) as error:
        call()
    return error.value


# -- Clients


def test_every_client_connects(start, authority):
    server = start()
    ca = authority.path("ca.crt")
    for number, program in enumerate((ETCDCTL_34, ETCDCTL_35)):
        ctl = [program, "--endpoints", server.url, "--cacert", ca]
        environment = {"ETCDCTL_API": "3"}
        run(ctl + ["put", "k%d" % number, "v"], env=environment)
        assert run(ctl + ["get", "k%d" % number], env=environment).stdout == "k%d\nv\n" % number
    library = etcd3.client("localhost", server.client_port, ca_cert=ca, timeout=10)
    assert library.get("k0")[0] == b"v"
    library.close()
    status, _, errors = curl(server.url + "/health")
    assert status == 60, errors


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_pages_are_served_by_both_versions_of_http(start, authority, version):
    """Prometheus, browsers and curl choose HTTP/2 when TLS offers it."""
    server = start()
    options = ["--cacert", authority.path("ca.crt"), version]
    status, body, _ = curl(*options, "-w", "%{http_version}", server.url + "/health")
    assert status == 0 and json.loads(body[:body.index("}") + 1])["health"] == "true"
    assert body.endswith("2" if version == "--http2" else "1.1")
    # Two pages on one connection, the second of some length.
    _, body, _ = curl(*options, server.url + "/version", server.url + "/metrics")
    assert "etcdserver" in body and body.count("\n") > 300
    _, head, _ = curl(*options, "-I", server.url + "/version")
    assert " 405" in head.splitlines()[0], "an answer without a body"
    _, code, _ = curl(*options, "-o", "/dev/null", "-w", "%{http_code}", server.url + "/no/such/page")
    assert code == "404"
    if not IS_ETCD:
        _, code, _ = curl(*options, "-o", "/dev/null", "-w", "%{http_code}", "--data-binary", "x" * 100_000,
                          server.url + "/v3/kv/range")
        assert code == "400"


def test_large_values_and_watches_pass(start):
    server = start()
    value = bytes(range(256)) * 5000
    with server.client() as client, client.watch() as watch:
        watch.create(b"large")
        watch.next()
        client.put(b"large", value)
        assert client.get(b"large").value == value
        assert watch.next().events[0].kv.value == value


@pytest.mark.parametrize("flags, accepted", [
    ([], {"1.2", "1.3"}), (["--tls-min-version", "TLS1.3"], {"1.3"}), (["--tls-max-version", "TLS1.2"], {"1.2"}),
])
@moonraft
def test_versions(start, authority, flags, accepted):
    server = start(*flags)
    for version in ("1.1", "1.2", "1.3"):
        status, _, errors = curl("--cacert", authority.path("ca.crt"), "--tlsv" + version, "--tls-max", version,
                                 server.url + "/health")
        assert (status == 0) == (version in accepted), errors


def test_cipher_suites(start, authority):
    server = start("--cipher-suites", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")
    for cipher, accepted in (("ECDHE-ECDSA-AES256-GCM-SHA384", True), ("ECDHE-ECDSA-CHACHA20-POLY1305", False)):
        status, _, errors = curl("--cacert", authority.path("ca.crt"), "--tls-max", "1.2", "--ciphers", cipher,
                                 server.url + "/health")
        assert (status == 0) == accepted, errors


# -- Client certificates


def test_only_clients_with_a_certificate_are_let_in(start, authority):
    revoked = authority.issue("revoked")
    server = start("--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt"), "--client-crl-file",
                   authority.revoke("revoked"), identity=alice(authority))
    with server.client() as client:
        client.put(b"k", b"v")
    stranger = Authority(server.directory / "stranger").issue("alice")
    for identity in (revoked, stranger, None):
        with server.client(identity) as client:
            assert refused(lambda: client.range(b"k", timeout=3)).code() == grpc.StatusCode.UNAVAILABLE
    if not IS_ETCD:
        assert eventually(lambda: refusals(server, "certificate"))[0]["detail"]


@moonraft
def test_certificates_for_other_hosts_are_rejected(start, authority):
    good = authority.issue("good", hosts="DNS:a.test")
    bad = authority.issue("bad", hosts="DNS:b.test")
    server = start("--trusted-ca-file", authority.path("ca.crt"), "--client-cert-allowed-hostname", "c.test,a.test",
                   identity=good)
    with server.client(bad) as client:
        refused(lambda: client.range(b"k", timeout=3))
    assert eventually(lambda: refusals(server, "certificate"))[0]["detail"].endswith("none of the allowed hosts")


@moonraft
def test_doctor_names_a_client_whose_certificate_has_expired(start, authority):
    root, expired = authority.issue("root"), authority.issue("billing")
    authority.openssl("ca", "-config", "conf", "-batch", "-notext", "-in", "billing.csr", "-out", "billing.crt", "-extfile",
                      "extensions", "-startdate", "20240101000000Z", "-enddate", "20240201000000Z")
    server = start("--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt"), identity=root)
    doctor = [moonctl_binary(), "--endpoints", server.url, "--cacert", authority.path("ca.crt"), "--cert", root[0], "--key", root[1], "doctor"]
    for _ in range(10):
        with server.client(expired) as client:
            refused(lambda: client.range(b"k", timeout=3))
    eventually(lambda: "CN=billing: certificate has expired" in run(doctor, check=False).stdout, 40, 0.5)


def resume(server, session, identity, *arguments):
    """Connects with openssl and the session in a file; returns whether the server resumed it."""
    crt, key = identity
    done = subprocess.run(
        ["openssl", "s_client", "-connect", server.address, "-cert", crt, "-key", key, "-alpn", "h2", *arguments, session],
        input="", capture_output=True, text=True, timeout=10)
    return "Reused, " in done.stdout


@moonraft
def test_a_ticket_ends_with_the_files_under_which_it_was_given(start, authority, tmp_path):
    leaver = authority.issue("leaver")
    server = start("--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt"), "--client-crl-file",
                   authority.revocations(), "--tls-max-version", "TLS1.2", identity=alice(authority))
    session = str(tmp_path / "session")
    assert not resume(server, session, leaver, "-sess_out")
    assert resume(server, session, leaver, "-sess_in")
    authority.revoke("leaver")
    assert not resume(server, session, leaver, "-sess_in")


@moonraft
@pytest.mark.parametrize("change", ["revocation", "authority"])
def test_an_open_connection_ends_with_the_trust_in_its_certificate(start, authority, tmp_path, change):
    other = Authority(tmp_path / "other", "another authority")
    trusted, own = tmp_path / "trusted.crt", Path(authority.path("ca.crt")).read_text()
    trusted.write_text(own + Path(other.path("ca.crt")).read_text())
    leaver = other.issue("leaver")
    server = start("--client-cert-auth", "--trusted-ca-file", str(trusted), "--client-crl-file", other.revocations(),
                   identity=alice(authority))
    with server.client() as stayer, server.client(leaver) as client, stayer.watch() as kept, client.watch() as lost:
        kept.open(b"k")
        lost.open(b"k")
        if change == "revocation":
            other.revoke("leaver")
        else:
            trusted.write_text(own)
        assert lost.ended(15)[0] == "UNAVAILABLE"
        with pytest.raises(grpc.RpcError):
            client.get(b"k", timeout=5)
        stayer.put(b"k", b"after")
        assert kept.events(1)[0].kv.value == b"after"


# -- Files


def served_serial(server):
    """The serial number of the certificate that a new connection gets."""
    pem = ssl.get_server_certificate(("127.0.0.1", server.client_port))
    return subprocess.run(["openssl", "x509", "-noout", "-serial"], input=pem, capture_output=True, text=True).stdout


@moonraft
def test_certificates_are_replaced_under_load(start, tmp_path):
    own = Authority(tmp_path / "own")
    server = start(issuer=own)
    ended, errors, writes = threading.Event(), [], [0]

    def write():
        with server.client() as client:
            while not ended.is_set():
                try:
                    client.put(b"k", b"v")
                    writes[0] += 1
                except grpc.RpcError as error:
                    errors.append(error)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        serials = {served_serial(server)}
        for _ in range(3):
            own.server()
            serials.add(served_serial(server))
        assert len(serials) == 4
        good = Path(own.path("server.crt")).read_text()
        Path(own.path("server.crt")).write_text("nonsense")
        assert served_serial(server) in serials
        eventually(lambda: "certificates not replaced" in server.log_text() or not served_serial(server))
        metrics = curl("--cacert", own.path("ca.crt"), server.url + "/metrics")[1]
        assert 'moonraft_tls_files_broken{use="client"} 1' in metrics
        expiry = re.search(r'moonraft_tls_certificate_expiry_seconds{file="cert-file",name="server",use="client"} (\d+)',
                           metrics)
        assert 29 < (int(expiry[1]) - time.time()) / 86400 < 31
        Path(own.path("server.crt")).write_text(good)
        served_serial(server)
        assert 'moonraft_tls_files_broken{use="client"} 0' in curl("--cacert", own.path("ca.crt"), server.url + "/metrics")[1]
        eventually(lambda: writes[0] > 100, 20)
    finally:
        ended.set()
        writer.join()
    assert not errors


@moonraft
@pytest.mark.parametrize("flag, content, said", [
    ("--cert-file", None, "cannot be read: No such file or directory"),
    ("--cert-file", "nonsense", "it holds no certificate in PEM format"),
    ("--key-file", "nonsense", "it holds no private key in PEM format without a password"),
    ("--trusted-ca-file", "nonsense", "it holds no certificate in PEM format"),
])
def test_errors_name_the_flag_and_the_file(tmp_path, authority, flag, content, said):
    path = tmp_path / "file"
    if content:
        path.write_text(content)
    server = SecureServer(tmp_path, authority, [flag, str(path)])
    status, output = run_to_end(server)
    assert status == 1 and "%s: %s: %s" % (flag, path, said) in output


@moonraft
def test_unknown_cipher_suites_are_rejected(tmp_path, authority):
    status, output = run_to_end(SecureServer(tmp_path, authority, ["--cipher-suites", "TLS_RSA_WITH_NOTHING"]))
    assert status == 1 and '--cipher-suites: unexpected TLS cipher suite "TLS_RSA_WITH_NOTHING"' in output


def test_etcds_own_file_has_the_same_settings(tmp_path, authority, binary):
    port, peer = free_port(), free_port()
    ca = authority.path("ca.crt")
    (tmp_path / "etcd.yml").write_text("""
name: m
data-dir: %s
listen-client-urls: https://127.0.0.1:%d
advertise-client-urls: https://127.0.0.1:%d
listen-peer-urls: http://127.0.0.1:%d
initial-advertise-peer-urls: http://127.0.0.1:%d
initial-cluster: m=http://127.0.0.1:%d
client-transport-security:
  cert-file: %s
  key-file: %s
  client-cert-auth: true
  trusted-ca-file: %s
""" % (tmp_path / "data", port, port, peer, peer, peer, authority.path("server.crt"), authority.path("server.key"), ca))

    class FromFile(SecureServer):
        def command(self):
            return super().command()[:1] + ["--config-file", str(tmp_path / "etcd.yml")]

    server = FromFile(tmp_path, authority, identity=alice(authority))
    server.address = "127.0.0.1:%d" % port
    server.start()
    try:
        assert curl("--cacert", ca, "https://%s/health" % server.address)[0] != 0
    finally:
        server.stop()


@moonraft
def test_a_node_can_make_its_own_certificate(tmp_path, binary):
    server = Server(tmp_path, flags=["--auto-tls"])
    server.url = "https://" + server.address
    certificate = server.data / "fixtures/client/cert.pem"
    server.spawn()
    try:
        eventually(lambda: curl("--cacert", str(certificate), server.url + "/health")[0] == 0, 20)
        first = certificate.read_bytes()
        server.terminate()
        server.spawn()
        eventually(lambda: curl("--cacert", str(certificate), server.url + "/health")[0] == 0, 20)
        assert certificate.read_bytes() == first
        assert (certificate.parent / "key.pem").stat().st_mode & 0o077 == 0
    finally:
        server.stop()


# -- The wrong scheme


@moonraft
def test_plain_text_on_a_port_with_tls(start):
    server = start()
    status, body, _ = curl("http://%s/health" % server.address)
    assert (status, body) == (0, "Client sent an HTTP request to an HTTPS server.\n")
    with Client(server.address) as client:
        error = refused(lambda: client.range(b"k"))
        assert (error.code(), error.details()) == (
            grpc.StatusCode.FAILED_PRECONDITION, "this port speaks TLS: use an https:// endpoint")
    done = run([ETCDCTL_35, "--endpoints", "http://" + server.address, "get", "k"], check=False)
    assert done.returncode == 1 and "this port speaks TLS" in done.stderr
    assert len(eventually(lambda: refusals(server, "scheme"))) == 1, "one line in ten seconds"


@moonraft
def test_tls_on_a_port_without(server):
    began = time.monotonic()
    status, _, errors = curl("-k", "https://%s/health" % server.address)
    assert status == 35, errors
    assert time.monotonic() - began < 2
    assert eventually(lambda: refusals(server, "scheme"))[0]["detail"] == "a TLS handshake on a port without TLS"


# -- Other addresses


def test_metrics_may_have_an_address_without_tls(start, authority):
    port = free_port()
    server = start("--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt"), "--listen-metrics-urls",
                   "http://127.0.0.1:%d" % port, identity=alice(authority))
    assert "etcd_server_has_leader 1" in curl("http://127.0.0.1:%d/metrics" % port)[1]
    assert curl("--cacert", authority.path("ca.crt"), server.url + "/metrics")[0] != 0


@moonraft
def test_unix_sockets(tmp_path, authority, binary):
    plain, secure = tmp_path / "plain", tmp_path / "secure"
    server = SecureServer(tmp_path, authority)
    server.flags += ["--listen-client-urls", "unix://%s,unixs://%s,%s" % (plain, secure, server.url)]
    server.start()
    try:
        with Client("unix:" + str(plain)) as client:
            client.put(b"k", b"v")
            assert client.get(b"k").value == b"v"
        for path, url in ((plain, "http://localhost/health"), (secure, "https://localhost/health")):
            assert curl("--unix-socket", str(path), "--cacert", authority.path("ca.crt"), url)[0] == 0
        # The files of a killed server do not stop the next one.
        server.kill()
        server.start()
    finally:
        server.stop()
