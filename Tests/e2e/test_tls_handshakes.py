"""What a client may ask for in a handshake costs the server little, so a flood of handshakes does not keep others out.

Method: the `openssl` command prefers a curve that takes milliseconds to compute.
"""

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
