"""What a client may ask for in a handshake costs the server little, so a flood of handshakes does not keep others out.

Method: the `openssl` command prefers a curve that takes milliseconds to compute.
"""

import socket
import ssl
import subprocess

import pytest

from certificates import Authority, SecureServer

pytestmark = pytest.mark.moonraft


def test_keys_are_made_with_fast_curves(tmp_path, binary):
    server = SecureServer(tmp_path, Authority(tmp_path / "authority")).start()
    for preferred, used in (("P-384:X25519", "X25519"), ("P-384:P-256", "prime256v1")):
        done = subprocess.run(["openssl", "s_client", "-connect", server.address, "-groups", preferred], input="",
                              capture_output=True, text=True, timeout=10)
        assert used in done.stdout.partition("Temp Key: ")[2].partition("\n")[0]
    server.stop()


def test_a_client_of_tls_13_that_can_resume_gets_a_ticket(tmp_path, binary):
    authority = Authority(tmp_path / "authority")
    server = SecureServer(tmp_path, authority).start()
    context, session = ssl.create_default_context(cafile=authority.path("ca.crt")), None
    for resumes in (False, True):
        plain = socket.create_connection(("127.0.0.1", server.client_port), timeout=10)
        with context.wrap_socket(plain, server_hostname="127.0.0.1", session=session) as connection:
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert connection.recv(4096).startswith(b"HTTP/1.1 200")
            assert (connection.session_reused, connection.cipher()[0]) == (resumes, "TLS_AES_128_GCM_SHA256")
            session = connection.session
    server.stop()
