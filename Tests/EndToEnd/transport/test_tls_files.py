"""An emptied file is a broken file: it neither lets untrusted clients in nor keeps clients out.

Files are emptied before they are written anew, by `>` in a shell for example, or when the disk is full. Method: each
file of a server that demands certificates is emptied in turn, and one good and one revoked client connect.
"""

import shutil
from pathlib import Path

import grpc
import pytest

from certificates import Authority, SecureServer
from harness import run_to_end

pytestmark = pytest.mark.moonraft


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    made = Authority(tmp_path_factory.mktemp("authority"))
    made.issue("good")
    made.issue("revoked")
    made.revoke("revoked")
    return made


def secured(directory, authority):
    """A server that demands certificates, and its files by their flags."""
    good = authority.path("good.crt"), authority.path("good.key")
    # The clients read the original.
    shutil.copy(authority.path("ca.crt"), authority.path("trusted.crt"))
    trusted = {"--trusted-ca-file": authority.path("trusted.crt"), "--client-crl-file": authority.path("crl.der")}
    flags = ["--client-cert-auth"] + [word for flag in trusted.items() for word in flag]
    server = SecureServer(directory, authority, flags, identity=good)
    return server, {"--cert-file": authority.path("server.crt"), "--key-file": authority.path("server.key"), **trusted}


def comes_in(server, *identity):
    with server.client(*identity) as client:
        try:
            return bool(client.put(b"k", timeout=5))
        except grpc.RpcError:
            return False


def test_the_last_good_files_stay_in_use(tmp_path, authority, binary):
    server, files = secured(tmp_path, authority)
    server.start()
    revoked, found = (authority.path("revoked.crt"), authority.path("revoked.key")), {}
    for flag, path in files.items():
        content = Path(path).read_bytes()
        Path(path).write_bytes(b"")
        found[flag] = comes_in(server), comes_in(server, revoked)
        Path(path).write_bytes(content)
    assert found == dict.fromkeys(files, (True, False))
    server.stop()


@pytest.mark.parametrize("flag", ["--trusted-ca-file", "--client-crl-file"])
def test_no_server_starts_with_an_empty_file(tmp_path, authority, binary, flag):
    server, _ = secured(tmp_path, authority)
    empty = tmp_path / "empty"
    empty.touch()
    server.flags += [flag, str(empty)]
    status, output = run_to_end(server)
    assert status == 1 and "%s: %s: is empty" % (flag, empty) in output
