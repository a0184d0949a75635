"""Stand-ins for the systems that the cookbook's recipes ask. Tests/Long/programs/providers has the real ones."""

import json
import time

from identity_provider import publish_key
from providers import Provider
from web_tokens import signed


class OPA(Provider):
    """Lets everybody read, and write single keys in the directory `own`. Like OPA, it sends no result for anything else."""

    def __init__(self, own):
        def decide(call):
            ops = json.loads(call.body)["input"]["ops"]
            is_allowed = all(not op["write"] or op["key"].startswith(own) and "range_end" not in op for op in ops)
            return 200, {"result": True} if is_allowed else {}

        super().__init__(decide)

    def adapt(self, config):
        return config.replace("http://127.0.0.1:8181", self.url)


class OpenIDProvider(Provider):
    """Has a discovery document, keys, and a userinfo endpoint."""

    def __init__(self, directory):
        directory.mkdir()
        self.key, self.userinfo = publish_key(directory, "userinfo"), {}
        super().__init__(self.document)

    def document(self, call):
        if call.path == "/userinfo":
            return self.userinfo[call.headers["Authorization"].removeprefix("Bearer ")]
        if call.path == "/keys":
            return 200, self.key.with_name("jwks.json").read_bytes()
        return 200, {"issuer": self.url, "jwks_uri": self.url + "/keys"}

    def token(self, info, status=200, **claims):
        """A new token of the subject `ann`, for which the userinfo endpoint responds with `info`. None removes a claim."""
        claims = {"iss": self.url, "aud": "moonraft", "exp": int(time.time()) + 3600, "sub": "ann", "jti": len(self.userinfo), **claims}
        token = signed({"alg": "RS256", "kid": self.key.stem}, {name: value for name, value in claims.items() if value is not None}, self.key)
        self.userinfo[token] = status, info
        return token

    def adapt(self, config):
        """Leaves the issuer of other recipes as it is."""
        return (config.replace('{ issuer = "https://id.example.com"', '{ issuer = "%s"' % self.url)
                .replace("https://id.example.com/userinfo", self.url + "/userinfo"))
