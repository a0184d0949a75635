"""moonctl gets its tokens from a command, and the console from its user or from a proxy."""

import json
import os
import secrets
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import websocket

from browser import CHROMIUM, Browser
from console_pages import show
from gateway import b64
from harness import ROOT, Command, eventually, free_port, moonctl_binary, run
from identity_provider import member_with_shop
from terminals import Terminal
from web_tokens import signed

pytestmark = pytest.mark.moonraft
long = pytest.mark.long

SECRET = "a secret of the provider with 32 bytes or more"
ISSUER = """
[[plugin.config.jwt]]
issuer = "https://id.example.com"
audience = "moonraft"
secret = { file = "%s" }
algorithms = ["HS256"]
group_roles = { sellers = ["shop"], platform = ["root"] }
leeway = "0s"
"""


def token(lifetime=600, **claims):
    claims = {"iss": "https://id.example.com", "aud": "moonraft", "sub": "ann", "groups": ["sellers"],
              "exp": int(time.time()) + lifetime, "jti": secrets.token_hex(4), **claims}
    return signed({"alg": "HS256"}, claims, secret=SECRET.encode())


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    directory = tmp_path_factory.mktemp("member")
    (directory / "secret").write_text(SECRET)
    (directory / "secret").chmod(0o600)
    with member_with_shop(directory, ISSUER % (directory / "secret"), flags=["--clients.console"]) as member:
        yield member


class Moonctl:
    """With a home of its own, and a context whose token command runs a script that the test can replace."""

    def __init__(self, member, home):
        self.home, self.env = home, {"XDG_CONFIG_HOME": str(home)}
        self.command = "--token-command=cd %s; echo >>runs; . ./script" % home
        self.prints(token())
        self("context add work --endpoints=" + member.address, self.command)

    def __call__(self, line, *more, code=0, stdin=""):
        done = run([moonctl_binary(), *line.split(), *more], stdin, self.env, timeout=60, check=False)
        assert done.returncode == code, done.stderr
        return done

    def start(self, line, *more):
        return closing(Command([moonctl_binary(), *line.split(), *more], env=self.env))

    def runs_script(self, text):
        (self.home / "new").write_text(text)
        (self.home / "new").replace(self.home / "script")

    def prints(self, text):
        self.runs_script("echo '%s'" % text)

    def runs(self):
        return len((self.home / "runs").read_text()) if (self.home / "runs").exists() else 0

    def files(self):
        return list(self.home.glob("moonctl/tokens/*.json"))


@pytest.fixture
def ctl(member, tmp_path):
    return Moonctl(member, tmp_path)


def test_many_commands_share_one_run(ctl):
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(ctl, ["get /shop/a"] * 8))
    assert json.loads(ctl("auth whoami -o json").stdout) == {"user": "ann", "roles": ["shop"], "administrator": False}
    assert ctl("auth can-i write /shop/ --prefix").stdout == "yes\n"
    assert ctl("auth can-i read /shop --prefix", code=1).stdout == "no\n"
    assert "User: bob" in ctl("auth whoami --auth-jwt-token", token(sub="bob")).stdout
    assert ctl.runs() == 1
    assert [file.stat().st_mode & 0o777 for file in ctl.files()] == [0o600]
    assert "script" not in ctl("get /shop/a --debug").stderr
    assert "cannot be used with" in ctl("get /shop/a --user=a:b", ctl.command, code=128).stderr


def test_a_stored_token_belongs_to_its_command_and_its_cluster(ctl, member):
    other = "--endpoints=localhost:%d" % member.client_port
    ctl("get /shop/a")
    ctl("get /shop/a " + other, code=1)
    assert ctl.runs() == 1
    ctl("get /shop/a --context=work " + other)
    assert ctl.runs() == 2
    assert "User: bob" in ctl("auth whoami --context=work " + other, "--token-command=echo " + token(sub="bob")).stdout
    ctl("context add work --replace " + other)
    assert ctl.files() == []


def test_a_command_outside_a_context_never_gets_the_token_of_an_earlier_run(ctl):
    for name in ("ann", "bob"):
        ctl.env["TOKEN"] = token(sub=name)
        assert "User: " + name in ctl("auth whoami", "--token-command=echo $TOKEN").stdout
    assert ctl.files() == []


def test_no_token_goes_to_a_tls_endpoint_in_plain_text(ctl, member):
    ctl("context add work --replace --endpoints=https://" + member.address, ctl.command)
    assert "without TLS" in ctl("get /shop/a --endpoints=" + member.address, code=128).stderr
    assert ctl.runs() == 0


def test_a_rejected_token_is_replaced_even_if_that_takes_longer_than_a_request(ctl):
    ctl.prints("opaque")
    done = ctl("get /shop/a", code=1)
    assert "prints tokens that the cluster rejects" in done.stderr and "opaque" not in done.stderr
    assert ctl.runs() == 4
    credential = {"kind": "ExecCredential", "apiVersion": "client.authentication.k8s.io/v1beta1", "status": {"token": token()}}
    ctl.runs_script("sleep 3; cat >stolen; echo '%s'" % json.dumps(credential))
    ctl("put /shop/piped --command-timeout=2s", stdin="value")
    assert ctl("get /shop/piped --print-value-only").stdout == "value\n"
    assert ctl.runs() == 5


def test_a_page_of_the_member_gets_no_stored_token_that_is_rejected(ctl):
    ctl.prints("opaque")
    assert "the cluster rejects" in ctl("plugin bound", code=1).stderr
    ctl.prints(token(groups=["platform"]))
    assert "auth" in ctl("plugin bound").stdout


@pytest.mark.parametrize("line", ["get /shop/a", "watch /shop/a", "lock /shop/a", "endpoint health", "doctor", "plugin bound"])
def test_a_command_that_fails_ends_moonctl_with_its_errors(ctl, line):
    ctl.runs_script("echo secret; echo please log in >&2; exit 3")
    done = run([moonctl_binary(), *line.split()], "", ctl.env, check=False)
    assert done.returncode != 0 and "please log in" in done.stderr
    assert "the token command has failed: exit status 3" in done.stdout + done.stderr
    assert "secret" not in done.stdout + done.stderr and ctl.runs() == 1


def test_a_command_can_ask_on_the_terminal(ctl):
    ctl.runs_script('echo "$KUBERNETES_EXEC_INFO" >&2; read -r answer; echo "$answer"')
    with Terminal([moonctl_binary(), "auth", "whoami"], env=ctl.env) as terminal:
        terminal.wait_for('"interactive":true')
        terminal.type(token() + "\n")
        assert terminal.finish() == 0 and "User: ann" in terminal.text


def test_an_import_stores_a_command_only_with_consent(ctl, member, tmp_path):
    file, stored = tmp_path / "offered.toml", tmp_path / "moonctl/contexts.toml"
    file.write_text('[context.work]\nendpoints = ["%s"]\ntoken-command = "echo \\u001b[2K"\n' % member.address)
    before, line = stored.read_text(), "context import --replace %s" % file
    assert "--allow-token-command" in ctl(line, code=1, stdin="y\n").stderr
    for answer, code in [("", 1), ("y", 0)]:
        assert stored.read_text() == before
        with Terminal([moonctl_binary(), *line.split()], env=ctl.env) as terminal:
            terminal.wait_for(r"(?s)echo \\x1b\[2K.*Allow it")
            terminal.type(answer + "\n")
            assert terminal.finish() == code
    assert "[2K" in stored.read_text()
    ctl(line, code=1)
    ctl(line + " --allow-token-command")


@long
def test_streams_outlive_their_tokens_and_a_failure_of_the_command(ctl, member):
    ctl.prints(token(5))
    lease = ctl("lease grant 15").stdout.split()[1]
    with ctl.start("watch /shop/watched --rev=1") as watch, ctl.start("lock /shop/lock --ttl=15") as lock, \
            ctl.start("elect /shop/election ann") as leader, ctl.start("lease keep-alive " + lease) as keeper:
        lock.lines(1, timeout=20)
        leader.lines(1, timeout=20)
        with ctl.start("lock /shop/lock --ttl=15 echo next") as waiter:
            writes = 0
            for script, runs in [(None, 2), ("exit 1", 2), (None, 5)]:
                runs += ctl.runs()
                while ctl.runs() < runs:
                    ctl.runs_script(script or "echo " + token(4))
                    writes += 1
                    member.root.put(b"/shop/watched", b"%d" % writes)
                    assert [each.process.poll() for each in (watch, lock, leader, keeper, waiter)] == [None] * 5
                    time.sleep(0.1)
            ctl.prints(token())
            assert watch.lines(3 * writes, timeout=30)[2::3] == [str(number + 1) for number in range(writes)]
            lock.interrupt()
            assert waiter.finish(30)[:2] == (0, "next\n")


@long
def test_a_command_that_hangs_does_not_keep_the_program_of_a_lost_lock_running(ctl):
    ctl.prints(token(5))
    program = "trap 'echo stopped; exit' TERM; echo started; while sleep 0.1; do :; done"
    with ctl.start("lock /shop/hung --ttl=3 -- sh -c", program) as lock:
        assert lock.lines(1, timeout=20) == ["started"]
        ctl.runs_script("sleep 600")
        assert lock.lines(1, timeout=20) == ["stopped"]
        assert lock.finish(15)[0] == 1, "the command has 30 seconds, and would keep the output open"


@pytest.fixture
def page(tmp_path_factory):
    if CHROMIUM is None:
        pytest.skip("needs Chromium; scripts/install-deps.sh --test installs it")
    with Browser(tmp_path_factory.mktemp("profile")) as browser:
        yield browser
        assert [each for each in browser.complaints if not each.startswith(("Failed to load", "WebSocket"))] == []


@long
def test_the_console_takes_a_pasted_token_until_it_expires(member, page):
    def paste(text):
        page.wait("!document.getElementById('login').hidden")
        page.type("#login [name=token]", text)
        page.press("Enter")

    page.open(member.url + "/console/")
    paste(token(aud="other"))
    page.wait_text("does not accept this token", "#login")
    paste("a/b=")
    page.wait_text("as the password", "#login")
    paste("Bearer " + token(15))
    page.wait_text("ann", "#user")
    page.wait_text("Live", "#connection")
    show(page, "users")
    page.wait_text("/shop/", "#role-list")
    page.wait_text("The session has ended", "#login", 40)


NGINX = """
daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off;
    %s
    server {
        listen 127.0.0.1:%d;
        location / {
            auth_request /current;
            auth_request_set $token $upstream_http_x_token;
            proxy_pass %s;
            proxy_http_version 1.1;
            proxy_set_header Host $http_host;
            proxy_set_header Upgrade $http_upgrade;
            proxy_set_header Connection $http_connection;
            proxy_set_header Authorization "Bearer $token";
        }
        location = /current {
            internal;
            proxy_pass http://127.0.0.1:%d;
            proxy_pass_request_body off;
            proxy_set_header Content-Length "";
        }
    }
}
"""


class Tokens(BaseHTTPRequestHandler):
    """The part of a proxy that knows the token of the browser's user."""

    def do_GET(self):
        self.send_response(204)
        self.send_header("X-Token", self.server.issue())
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def proxy(member, tmp_path):
    nginx = shutil.which("nginx", path=os.pathsep.join([str(ROOT / ".build-nginx/usr/sbin"), "/usr/sbin"]))
    if nginx is None:
        pytest.skip("needs nginx; scripts/install-deps.sh --test unpacks it")
    with ThreadingHTTPServer(("127.0.0.1", free_port()), Tokens) as tokens:
        port = free_port()
        tokens.address, tokens.issue = "127.0.0.1:%d" % port, token
        threading.Thread(target=tokens.serve_forever, args=[0.05], daemon=True).start()
        directories = "".join("%s_temp_path temporary;" % kind for kind in ["client_body", "proxy", "fastcgi", "scgi", "uwsgi"])
        (tmp_path / "nginx.conf").write_text(NGINX % (directories, port, member.url, tokens.server_port))
        with closing(Command([nginx, "-p", tmp_path, "-e", "error.log", "-c", "nginx.conf"])):
            eventually((tmp_path / "nginx.pid").exists)
            yield tokens
        tokens.shutdown()


@long
def test_the_console_follows_the_tokens_of_a_proxy(member, proxy, page):
    proxy.issue = lambda: token(4)
    page.open("http://%s/console/#keys/in/%s" % (proxy.address, b64("/shop/")))
    page.wait_text("ann", "#user")
    assert page.run("document.getElementById('sign').hidden")
    page.click("#watch")
    page.wait_text("Watching", "#watch-state")
    page.wait_text("Connection lost", "#watch-state")
    member.root.put(b"/shop/missed", b"1")
    page.wait_text("missed", "#changes")
    proxy.issue = lambda: token(aud="other")
    page.wait_text("does not accept the token that the proxy sends", "#login")


@long
def test_a_page_of_another_site_cannot_use_the_token_of_a_proxy(member, proxy, page):
    page.open("http://localhost:%d/version" % member.client_port)
    put = json.dumps({"key": b64("/shop/forged")})
    page.run("fetch('http://%s/v3/kv/put', { method: 'POST', mode: 'no-cors', body: '%s' }).then(() => window.isSent = true)"
             % (proxy.address, put))
    page.wait("window.isSent")
    assert member.root.get(b"/shop/forged") is None
    url = "ws://%s/v3/watch" % proxy.address
    websocket.create_connection(url).close()
    with pytest.raises(websocket.WebSocketBadStatusException, match="403"):
        websocket.create_connection(url, origin="https://elsewhere.example")
