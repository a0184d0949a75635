"""The identity provider that the cookbook's recipe trusts, and members that trust a provider."""

import contextlib
import json
import time

import grpc

from accounts import BOTH, FLAGS, add_role, bearing, switch_on
from harness import ROOT, Server, run, without_id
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


@contextlib.contextmanager
def member_with_shop(directory, config, server=Server, flags=(), **options):
    """A member with authentication, the role shop, and these lines for the plugin auth. `member.root` is a client."""
    path = directory / "node.toml"
    path.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "auth"\n[plugin.config]\n'
                    'default = "allow"\nanonymous = "allow"\n%s' % (ROOT / "plugins", config))
    member = server(directory, config=path, flags=[*FLAGS, *flags], **options).start()
    try:
        member.root = switch_on(member.client())
        add_role(member.root, "shop", (BOTH, b"/shop/", b"/shop0"))
        yield member
    finally:
        member.stop()


def rejection(client, jwt=None, key=b"/shop/a"):
    """The error of a put, or None."""
    try:
        client.call("KV.Put", key=key, metadata=bearing(jwt) if jwt else ())
    except grpc.RpcError as error:
        return error.code().name, without_id(error.details())
