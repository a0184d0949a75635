"""An OpenID provider that logs everybody in as Ann. Unlike oidc-provider-mock, it checks PKCE, has the device flow, renews ID
tokens, and accepts each refresh token once."""

import hashlib
import json
import secrets
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

from harness import free_port
from identity_provider import publish_key
from web_tokens import encode, signed


class LoginProvider(ThreadingHTTPServer):
    def __init__(self, directory):
        super().__init__(("127.0.0.1", free_port()), Handler)
        self.url = "http://127.0.0.1:%d" % self.server_port
        self.key = publish_key(directory, "login")
        self.keys = json.loads((directory / "jwks.json").read_text())
        self.reset()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def reset(self):
        self.lifetime = 600
        #: Replace those of later tokens.
        self.claims = {}
        #: The statuses of the next requests for tokens.
        self.failures = []
        #: The responses to the next polls of a device.
        self.device_errors = []
        #: A test holds it to make requests for tokens hang.
        self.lock = threading.Lock()
        self.codes = {}
        self.refresh_tokens = set()
        self.renewals = 0

    def tokens(self, **claims):
        self.expires = int(time.time()) + self.lifetime
        refresh_token = secrets.token_hex()
        self.refresh_tokens.add(refresh_token)
        claims = {"iss": self.url, "aud": "moonraft", "sub": "ann", "groups": ["staff"], "exp": self.expires,
                  "jti": secrets.token_hex(), **claims, **self.claims}
        return 200, {"id_token": signed({"alg": "RS256", "kid": "login"}, claims, key=self.key), "refresh_token": refresh_token}

    def grant(self, form):
        if self.failures:
            return self.failures.pop(0), {"error": "failure"}
        kind = form["grant_type"]
        if kind == "authorization_code" and (asked := self.codes.pop(form["code"], None)):
            proof = {"code_challenge": encode(hashlib.sha256(form["code_verifier"].encode()).digest()),
                     "code_challenge_method": "S256", "redirect_uri": form["redirect_uri"], "client_id": form["client_id"]}
            if proof.items() <= asked.items():
                return self.tokens(nonce=asked["nonce"])
        if kind == "refresh_token" and form["refresh_token"] in self.refresh_tokens:
            self.refresh_tokens.remove(form["refresh_token"])
            self.renewals += 1
            return self.tokens()
        if kind == "urn:ietf:params:oauth:grant-type:device_code" and form["device_code"] == "device":
            return (400, {"error": self.device_errors.pop(0)}) if self.device_errors else self.tokens()
        return 400, {"error": "invalid_grant"}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url, target = self.server.url, urlsplit(self.path)
        if target.path == "/authorize":
            asked, code = dict(parse_qsl(target.query)), secrets.token_hex() + "+/ &"
            self.server.codes[code] = asked
            self.respond(302, {}, Location=asked["redirect_uri"] + "?" + urlencode({"code": code, "state": asked["state"]}))
        elif target.path == "/keys":
            self.respond(200, self.server.keys)
        else:
            self.respond(200, {"issuer": url, "jwks_uri": url + "/keys", "authorization_endpoint": url + "/authorize?tenant=1",
                               "token_endpoint": url + "/token", "device_authorization_endpoint": url + "/device"})

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        if self.path == "/token":
            with self.server.lock:
                self.respond(*self.server.grant(form))
        else:
            self.respond(200, {"device_code": "device", "user_code": "ABCD-EFGH", "expires_in": 60, "interval": 1,
                               "verification_uri": self.server.url + "/confirm"})

    def respond(self, status, content, **headers):
        body = json.dumps(content).encode()
        self.send_response(status)
        for name, value in {"Content-Type": "application/json", "Content-Length": len(body), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
