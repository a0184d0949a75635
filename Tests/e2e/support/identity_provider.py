"""The identity provider that the cookbook's recipe trusts."""

import json
import time

from accounts import bearing
from harness import run
from web_tokens import encode, signed


def publish_key(directory, name):
    """Makes a key of the identity provider, and a jwks.json that has only this one. Returns the private key's path."""
    private = directory / (name + ".pem")
    run(["openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", private])
    modulus = run(["openssl", "rsa", "-in", private, "-noout", "-modulus"]).stdout.strip().split("=")[1]
    key = {"kty": "RSA", "kid": name, "alg": "RS256", "use": "sig", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}
    (directory / "jwks.json").write_text(json.dumps({"keys": [key]}))
    return private


def token(key, *groups, **claims):
    """The metadata of a call with a token of the identity provider."""
    claims = {"iss": "https://id.example.com", "aud": "moonraft", "exp": int(time.time()) + 600,
              "email": "ann@example.com", "groups": groups, **claims}
    return bearing(signed({"alg": "RS256", "typ": "JWT", "kid": key.stem}, claims, key=key))
