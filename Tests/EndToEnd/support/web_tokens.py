"""Makes JSON web tokens."""

import base64
import hashlib
import hmac
import json
import subprocess


def encode(content):
    data = content if isinstance(content, bytes) else json.dumps(content).encode()
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signed(header, claims, key=None, secret=None):
    """A token with an RSA signature, with an HMAC, or with none."""
    text = encode(header) + "." + encode(claims)
    signature = b""
    if key:
        signature = subprocess.run(["openssl", "dgst", "-sha256", "-sign", str(key)], input=text.encode(),
                                   capture_output=True, check=True).stdout
    if secret:
        signature = hmac.new(secret, text.encode(), hashlib.sha256).digest()
    return text + "." + encode(signature)
