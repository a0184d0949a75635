"""Certificates made by the `openssl` command, for servers and clients with TLS."""

import subprocess
from pathlib import Path

import grpc

from harness import _CHANNEL, Client, Server, eventually

CONFIGURATION = """
[ca]
default_ca = test
[test]
database = index
serial = serial
certificate = ca.crt
private_key = ca.key
new_certs_dir = .
default_md = sha256
default_days = 30
default_crl_days = 30
policy = any
unique_subject = no
[any]
commonName = optional
"""
HOSTS = "DNS:localhost,IP:127.0.0.1"


class Authority:
    """Issues certificates in a directory of its own; `path` names their files."""

    def __init__(self, directory, name="test authority"):
        self.folder = Path(directory)
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "conf").write_text(CONFIGURATION)
        (self.folder / "index").write_text("")
        (self.folder / "serial").write_text("1000")
        self.openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout",
                     "ca.key", "-out", "ca.crt", "-subj", "/CN=" + name, "-days", "30")

    def openssl(self, *arguments, **options):
        return subprocess.run(["openssl", *arguments], cwd=str(self.folder), check=True, capture_output=True, **options)

    def path(self, name):
        return str(self.folder / name)

    def issue(self, name, usage="clientAuth", hosts=None, days=30):
        """Makes NAME.crt and NAME.key; returns their paths."""
        (self.folder / "extensions").write_text(
            "extendedKeyUsage=%s\n" % usage + ("subjectAltName=%s\n" % hosts if hosts else ""))
        self.openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout",
                     name + ".key", "-out", name + ".csr", "-subj", "/CN=" + name)
        self.openssl("ca", "-config", "conf", "-batch", "-notext", "-in", name + ".csr", "-out", name + ".crt",
                     "-extfile", "extensions", "-days", str(days))
        return self.path(name + ".crt"), self.path(name + ".key")

    def server(self, name="server"):
        return self.issue(name, "serverAuth,clientAuth", HOSTS)

    def revoke(self, name):
        """Writes the list of revocations, in DER as etcd reads it; returns its path."""
        self.openssl("ca", "-config", "conf", "-batch", "-revoke", name + ".crt")
        return self.revocations()

    def revocations(self):
        self.openssl("ca", "-config", "conf", "-gencrl", "-out", "crl.pem")
        self.openssl("crl", "-in", "crl.pem", "-outform", "DER", "-out", "crl.der")
        return self.path("crl.der")


class SecureClient(Client):
    """The raw client with TLS."""

    def __init__(self, address, authority, identity=None):
        super().__init__(address)
        self.channel.close()
        read = lambda path: Path(path).read_bytes()  # noqa: E731
        key, certificate = (read(identity[1]), read(identity[0])) if identity else (None, None)
        credentials = grpc.ssl_channel_credentials(read(authority.path("ca.crt")), key, certificate)
        self.channel = grpc.secure_channel(address, credentials, options=_CHANNEL)


class SecureServer(Server):
    """A server whose client port has TLS."""

    def __init__(self, directory, authority, flags=(), identity=None, **options):
        certificate, key = authority.server()
        files = ["--cert-file", certificate, "--key-file", key]
        super().__init__(directory, flags=files + list(flags), **options)
        self.authority, self.identity = authority, identity
        self.url = "https://" + self.address

    def client(self, *identity):
        """A client with the server's usual identity, or with another one; None is a client without a certificate."""
        return SecureClient(self.address, self.authority, identity[0] if identity else self.identity)

    def wait_ready(self, timeout=20):
        def answers():
            assert self.alive(), self.tail()
            with self.client() as client:
                try:
                    return client.range(b"\x01ready", timeout=1)
                except grpc.RpcError:
                    return None
        eventually(answers, timeout)
        return self
