"""moonctl, and so the Swift library, trusts the certificates that etcdctl trusts."""

import pytest

from harness import ETCDCTL_35, Server, free_port, moonctl_binary, run

pytestmark = pytest.mark.moonraft

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
#: `issue NAME SUBJECT ISSUER EXTENSION` makes a certificate. The file `expired.crt` is the root before its renewal.
CERTIFICATES = """
root() { openssl req -x509 %(key)s -days 2 -subj /CN=$2 -keyout $1.key -out $1.crt; }
issue() { openssl req -x509 %(key)s -days 2 -subj /CN=$2 -keyout $1.key -out $1.crt -CA $3.crt -CAkey $3.key -addext "$4" -addext "$5"; }
root root company; root namesake company; root stranger stranger
issue issuing issuing root basicConstraints=critical,CA:TRUE keyUsage=keyCertSign
issue sibling sibling root basicConstraints=critical,CA:TRUE keyUsage=keyCertSign
for name in server other; do issue $name issuing issuing basicConstraints=CA:FALSE subjectAltName=IP:127.0.0.1,DNS:*.service; done
again() { openssl req -x509 -days 2 -subj /CN=issuing -key issuing.key -out $1.crt -CA root.crt -CAkey root.key -addext "$2"; }
again no-authority basicConstraints=CA:FALSE; again for-clients extendedKeyUsage=clientAuth; again for-servers extendedKeyUsage=serverAuth
openssl x509 -in root.crt -key root.key -days -1 -out expired.crt
cat server.crt issuing.crt >chain.crt
""" % {"key": NEW_KEY}


@pytest.fixture(scope="module")
def server(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("trust")
    run(["sh", "-ec", "cd %s\n%s" % (directory, CERTIFICATES)])
    member = Server(directory, flags=["--cert-file", str(directory / "chain.crt"), "--key-file", str(directory / "server.key")])
    member.secure_url = "https://127.0.0.1:%d" % free_port()
    member.flags += ["--listen-client-urls", member.url + "," + member.secure_url]
    yield member.start()
    member.kill()


@pytest.mark.parametrize("trusted, is_valid", [
    ("root", True), ("issuing", True), ("server", True), ("namesake root", True), ("expired root", True), ("other root", True),
    ("stranger", False), ("namesake", False), ("sibling", False), ("other", False), ("expired", False),
    ("for-servers", True), ("for-clients", False), ("no-authority", False)])
def test_moonctl_agrees_with_etcdctl(server, tmp_path, trusted, is_valid):
    bundle = tmp_path / "trusted.crt"
    bundle.write_text("".join((server.directory / (name + ".crt")).read_text() for name in trusted.split()))
    arguments = ["--endpoints", server.secure_url, "--cacert", bundle, "get", "a"]
    result = run([moonctl_binary(), *arguments], check=False)
    assert (result.returncode == 0) == is_valid, result.stderr
    patience = [] if is_valid else ["--command-timeout", "300ms"]
    assert (run([ETCDCTL_35, *patience, *arguments], env={"ETCDCTL_API": "3"}, check=False).returncode == 0) == is_valid


def test_a_trusted_certificate_for_another_name_is_rejected(server):
    by_name = server.secure_url.replace("127.0.0.1", "localhost")
    result = run([moonctl_binary(), "--endpoints", by_name, "--cacert", server.directory / "root.crt", "get", "a"], check=False)
    assert "the server's certificate is not valid for localhost" in result.stderr


def test_a_server_that_offers_only_an_older_cipher_suite_is_reached(server, tmp_path):
    files = server.directory
    older = Server(tmp_path, flags=["--cert-file", str(files / "chain.crt"), "--key-file", str(files / "server.key"),
                                    "--tls-max-version", "TLS1.2", "--cipher-suites", "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA"])
    secure_url = "https://127.0.0.1:%d" % free_port()
    older.flags += ["--listen-client-urls", older.url + "," + secure_url]
    older.start()
    assert run([moonctl_binary(), "--endpoints", secure_url, "--cacert", files / "root.crt", "put", "a", "b"]).stdout == "OK\n"
