"""Certificates that etcd accepts are accepted, although OpenSSL's defaults reject them. Their wrong variants are not.

Method: the `openssl` command makes them. One server trusts all authorities, and a client presents each certificate.
`moonraft check` tries host names.
"""

import ssl
import subprocess
import urllib.request

import pytest

from certificates import Authority, SecureServer
from harness import SERVER_BINARY, run

pytestmark = pytest.mark.moonraft

#: As cfssl and older versions of `openssl` leave it.
NO_KEY_ID = "authorityKeyIdentifier=none\n"
AUTHORITY = "basicConstraints=critical,CA:true\n"


class Files:
    """NAME.crt and NAME.key in one directory."""

    def __init__(self, directory):
        self.directory = directory

    def openssl(self, *arguments):
        subprocess.run(["openssl", *arguments], cwd=self.directory, check=True, capture_output=True)

    def make(self, name, subject=None, by=None, extensions="", days=2, curve="P-256", key_of=None):
        """Without `by`, it is self-signed."""
        if key_of:
            (self.directory / (name + ".key")).write_bytes((self.directory / (key_of + ".key")).read_bytes())
        else:
            self.openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:" + curve, "-out", name + ".key")
        self.openssl("req", "-new", "-key", name + ".key", "-subj", "/CN=" + (subject or name), "-out", "request")
        (self.directory / "extensions").write_text(extensions + "nsComment=test\n")
        signer = ["-CA", by + ".crt", "-CAkey", by + ".key"] if by else ["-key", name + ".key"]
        self.openssl("x509", "-req", "-in", "request", *signer, "-days", str(days), "-extfile", "extensions", "-out",
                     name + ".crt")

    def join(self, name, *parts):
        text = "".join((self.directory / (part + ".crt")).read_text() for part in parts)
        (self.directory / (name + ".crt")).write_text(text)
        return str(self.directory / (name + ".crt"))


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    made = Files(tmp_path_factory.mktemp("paths"))
    for name in ("old", "new", "stranger"):
        made.make(name, "twin", extensions=AUTHORITY)
        made.make("by-" + name, by=name, extensions=NO_KEY_ID)
    made.make("namesake", "twin", "new", NO_KEY_ID)
    made.make("forged-namesake", "twin", "stranger", NO_KEY_ID)
    made.make("self-signed-namesake", "twin", extensions=NO_KEY_ID)
    made.make("expired-namesake", "twin", "new", NO_KEY_ID, days=-1)
    made.make("namesake-for-servers", "twin", "new", NO_KEY_ID + "extendedKeyUsage=serverAuth\n")
    made.make("namesake-with-unknown-rule", "twin", "new", NO_KEY_ID + "1.2.3.4=critical,ASN1:NULL\n")
    made.make("by-a-client", by="namesake", extensions=NO_KEY_ID)
    made.join("by-a-client", "by-a-client", "namesake")

    made.make("first", "renewed", extensions=AUTHORITY)
    made.make("second", "renewed", extensions=AUTHORITY, key_of="first")
    made.make("before-renewal", by="first", extensions="authorityKeyIdentifier=keyid,issuer:always\n")

    made.make("next", extensions=AUTHORITY)
    made.make("cross", "next", "old", AUTHORITY, key_of="next")
    made.make("cross-signed", by="next")
    made.join("cross-signed", "cross-signed", "next", "cross")

    made.make("narrow", extensions="basicConstraints=critical,CA:true,pathlen:0\nnameConstraints=permitted;DNS:a.test\n")
    made.make("within-constraints", "narrow", "narrow", NO_KEY_ID + "subjectAltName=DNS:x.a.test\n")
    made.make("beyond-constraints", "narrow", "narrow", NO_KEY_ID + "subjectAltName=DNS:x.b.test\n")
    made.make("below-narrow", by="narrow", extensions=AUTHORITY)
    made.make("too-deep", "below-narrow", "below-narrow", NO_KEY_ID)
    made.join("too-deep", "too-deep", "below-narrow")

    made.make("expired", extensions=AUTHORITY, days=-1)
    made.make("by-expired", "expired", "expired", NO_KEY_ID)
    for curve in ("P-384", "P-521"):
        made.make(curve, by="old", curve=curve)
    return made


@pytest.fixture(scope="module")
def is_served(files, binary):
    authority = Authority(files.directory / "server")
    trusted = files.join("trusted", "old", "new", "second", "narrow", "expired", "server/ca")
    server = SecureServer(files.directory, authority, ["--trusted-ca-file", trusted], authority.issue("probe")).start()

    def ask(name, version):
        context = ssl.create_default_context(cafile=authority.path("ca.crt"))
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(files.directory / (name + ".crt"), files.directory / (name + ".key"))
        context.maximum_version = version
        try:
            return urllib.request.urlopen(server.url + "/version", context=context, timeout=10).status == 200
        except OSError:
            return False

    yield lambda name: [ask(name, version) for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)]
    server.stop()


@pytest.mark.parametrize("name", ["by-old", "by-new", "namesake", "before-renewal", "cross-signed", "within-constraints",
                                  "P-384", "P-521"])
def test_what_go_accepts_is_accepted(is_served, name):
    assert is_served(name) == [True, True]


@pytest.mark.parametrize("name", ["by-stranger", "forged-namesake", "self-signed-namesake", "expired-namesake",
                                  "namesake-for-servers", "namesake-with-unknown-rule", "by-a-client",
                                  "beyond-constraints", "too-deep", "by-expired"])
def test_what_go_rejects_is_rejected(is_served, name):
    assert is_served(name) == [False, False]


def check(files, *flags):
    return run([SERVER_BINARY, "check", *flags], env={"ETCD_DATA_DIR": str(files.directory / "unused")}).stdout


def peer_warnings(files, name, host, trusted="old"):
    return check(files, "--listen-peer-urls=https://127.0.0.1:1", "--initial-advertise-peer-urls=https://%s:1" % host,
                 "--peer-cert-file", files.directory / (name + ".crt"), "--peer-key-file", files.directory / (name + ".key"),
                 "--peer-trusted-ca-file", files.directory / (trusted + ".crt"), "--peer-client-cert-auth")


@pytest.mark.parametrize("host, is_valid", [
    ("pod.store", True), ("POD.Store", True), ("pod.store.", True), ("a_b.store", True), ("exact.test.", True),
    ("store", False), ("a.b.store", False), ("pod.stores", False), ("xa.part.test", False), ("common-name", False)])
def test_host_names_match_as_in_go(files, binary, host, is_valid):
    files.make("hosts", "common-name", "old", "subjectAltName=DNS:*.store,DNS:exact.test,DNS:x*.part.test\n")
    assert ("will reject --peer-cert-file: hostname mismatch" not in peer_warnings(files, "hosts", host)) == is_valid


def test_check_explains_a_certificate_that_will_not_work(files, binary):
    host = "subjectAltName=DNS:a.test\n"
    files.make("good", by="old", extensions=host)
    files.make("late", by="old", extensions=host, days=-1)
    files.make("one-way", by="old", extensions=host + "extendedKeyUsage=serverAuth\n")
    assert "will reject" not in peer_warnings(files, "good", "a.test")
    assert "unable to get local issuer certificate" in peer_warnings(files, "good", "a.test", trusted="next")
    assert "certificate has expired" in peer_warnings(files, "late", "a.test")
    assert "with which this one connects: CN=one-way: unsu" in peer_warnings(files, "one-way", "a.test")
    said = check(files, "--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://a.test:1,https://b.test:1",
                 "--cert-file", files.directory / "good.crt", "--key-file", files.directory / "good.key")
    assert "connect to https://b.test:1 will reject --cert-file: hostname mismatch" in said and "a.test" not in said
