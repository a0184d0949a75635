"""moonctl and the console log in through an identity provider, and renew their tokens."""

import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing, contextmanager

import pytest

from browser import CHROMIUM, Browser
from console_pages import show
from gateway import ask, b64, call
from harness import ROOT, Command, Server, eventually, free_port, moonctl_binary, run
from login_provider import LoginProvider

pytestmark = pytest.mark.moonraft
long = pytest.mark.long

CONFIG = """
[plugins]
folder = "%s"

[[plugin]]
name = "auth"

[plugin.config]
open_calls = ["status", "member_list", "auth_status", "lease_grant", "lease_keep_alive", "role_get"]
rules = [{ roles = ["staff"], prefix = "app/", access = "readwrite" }, { users = ["root"], prefix = "", access = "readwrite" }]
tokens = [{ user = "root", sha256 = "4813494d137e1631bba301d5acab6e7bb7aa74ce1185d456565ef51d737677b2" }]

[[plugin.config.jwt]]
issuer = "%s"
client_id = "moonraft"
group_roles = { staff = ["staff"] }
leeway = "0s"
"""
AS_ROOT = "--auth-jwt-token=root"


@contextmanager
def trusting(issuer, directory, more=""):
    config = directory / "moonraft.toml"
    config.write_text(CONFIG % (ROOT / "plugins", issuer) + more)
    member = Server(directory, config=config, flags=["--clients.console", "--transport.event-loops", "1"]).start()
    try:
        eventually(lambda: any("authorization_url" in each for each in call(member, "/v3/signon/providers", {}).get("providers", [])))
        yield member
    finally:
        member.stop()


class Moonctl:
    """With a home of its own, a context for the member, and curl as its browser."""

    def __init__(self, member, home):
        self.env = {"XDG_CONFIG_HOME": str(home), "BROWSER": "curl -sL --noproxy 127.0.0.1", "DISPLAY": "", "WAYLAND_DISPLAY": ""}
        self.files = lambda: list(home.glob("moonctl/logins/*.json"))
        self("context add work --endpoints=" + member.address)

    def __call__(self, line, code=0, **env):
        done = run([moonctl_binary(), *line.split()], env={**self.env, **env}, check=False)
        assert done.returncode == code, done.stderr
        return done

    def start(self, line, **env):
        return closing(Command([moonctl_binary(), *line.split()], env={**self.env, **env}))


@pytest.fixture(scope="module")
def provider(tmp_path_factory):
    with LoginProvider(tmp_path_factory.mktemp("provider")) as provider:
        yield provider
        provider.shutdown()


@pytest.fixture(scope="module")
def member(provider, tmp_path_factory):
    with trusting(provider.url, tmp_path_factory.mktemp("member")) as member:
        yield member


@pytest.fixture
def ctl(provider, member, tmp_path):
    provider.reset()
    return Moonctl(member, tmp_path)


@pytest.fixture
def page(tmp_path_factory):
    if CHROMIUM is None:
        pytest.skip("needs Chromium; scripts/install-deps.sh --test installs it")
    with Browser(tmp_path_factory.mktemp("profile")) as browser:
        yield browser
        assert [each for each in browser.complaints if not each.startswith(("Failed to load", "WebSocket"))] == []


def press(page, selector):
    """A click that leaves the page."""
    page.wait("(button => button && setTimeout(() => button.click()))(document.querySelector(%s))" % json.dumps(selector))


def spoil_token(ctl):
    [file] = ctl.files()
    file.write_text(json.dumps({**json.loads(file.read_text()), "idToken": "spoiled"}))


def test_a_login_serves_later_commands_until_the_logout(ctl):
    assert ctl("login").stdout == "Logged in as ann\n"
    assert [file.stat().st_mode & 0o777 for file in ctl.files()] == [0o600]
    assert json.loads(ctl("auth whoami -o json").stdout) == {"user": "ann", "roles": ["staff"], "administrator": False}
    assert ctl("auth whoami " + AS_ROOT).stdout == "User: root\nRoles: \nAdministrator: yes\n"
    assert ctl("auth can-i write app/ --prefix").stdout == "yes\n"
    assert ctl("auth can-i read app --prefix", code=1).stdout == "no\n"
    ctl("put app/a 1")
    ctl("logout")
    ctl("put app/a 1", code=1)


def test_a_token_goes_only_to_its_own_cluster(ctl, member):
    ctl("login")
    other = "--endpoints=localhost:%d" % member.client_port
    assert "anonymous" in ctl("auth whoami " + other).stdout
    ctl("context add work --replace " + other)
    assert ctl.files() == []


@pytest.mark.parametrize("claim, message", [("aud", "does not accept"), ("iss", "does not accept"), ("nonce", "another login")])
def test_a_wrong_token_is_not_stored(ctl, provider, claim, message):
    provider.claims = {claim: "other"}
    assert message in ctl("login", code=2).stderr
    assert ctl.files() == []


def test_commands_share_one_renewal_until_the_provider_ends_the_login(ctl, provider):
    ctl("login")
    spoil_token(ctl)
    provider.failures = [503]
    assert "status 503" in ctl("get app/a", code=1).stderr
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(ctl, ["get app/a"] * 4))
    assert provider.renewals == 1
    spoil_token(ctl)
    provider.refresh_tokens.clear()
    assert "the login has ended (invalid_grant). Run: moonctl login" in ctl("get app/a", code=1).stderr


@pytest.mark.parametrize("length, status", [(42, 400), (43, 200), (128, 200), (129, 400)])
def test_a_code_needs_a_verifier(provider, member, length, status):
    request = {"issuer": provider.url, "authorization_code": {"code": "stolen", "code_verifier": "v" * length}}
    assert ask(member, "/v3/signon/exchange", request)[0] == status


def test_a_provider_that_hangs_holds_four_requests_of_a_client(provider, member):
    request = {"issuer": provider.url, "refresh_token": "unknown"}
    with ThreadPoolExecutor(5) as pool, provider.lock:
        requests = [pool.submit(ask, member, "/v3/signon/exchange", request) for _ in range(5)]
        next(as_completed(requests))
    assert sorted(each.result()[0] for each in requests) == [200] * 4 + [503]


@long
def test_the_device_flow_waits_for_the_user(ctl, provider):
    provider.failures = [503]
    provider.device_errors = ["authorization_pending", "access_denied"]
    assert "access_denied" in ctl("login --flow=device", code=2).stderr
    done = ctl("login", BROWSER="")
    assert "/confirm and confirm the code ABCD-EFGH" in done.stderr and done.stdout == "Logged in as ann\n"


@long
def test_a_watch_a_lock_and_a_lease_outlive_their_tokens_and_an_outage(ctl, provider):
    provider.lifetime = 3
    ctl("login")
    lease = ctl("lease grant 8").stdout.split()[1]
    with ctl.start("watch app/watched --rev=1") as watch, ctl.start("lock app/lock --ttl=8") as lock, \
            ctl.start("lease keep-alive " + lease) as keeper:
        lock.lines(1, timeout=20)
        with ctl.start("lock app/lock --ttl=8 echo next") as waiter:
            provider.failures = [503] * 3
            writes = 0
            while provider.renewals < 4:
                writes += 1
                ctl("put app/watched %d %s" % (writes, AS_ROOT))
                assert watch.lines(3, timeout=20) == ["PUT", "app/watched", str(writes)]
                assert [each.process.poll() for each in (lock, keeper, waiter)] == [None] * 3
                time.sleep(0.3)
            lock.interrupt()
            assert waiter.finish()[:2] == (0, "next\n")


@long
def test_the_console_renews_its_token_and_resumes_its_watch(ctl, provider, member, page):
    provider.lifetime = 4
    page.open(member.url + "/console/?code=forged&state=forged")
    page.wait_text("has not begun that login", "#login")
    view = "#keys/in/" + b64("app/")
    page.run("location.hash = '%s'" % view)
    press(page, "#providers button")
    page.wait_text("ann", "#user")
    assert page.run("location.search + location.hash") == view
    page.click("#watch")
    page.wait_text("Watching", "#watch-state")
    provider.failures = [503] * 1000
    page.wait_text("Connection lost", "#watch-state")
    ctl("put app/missed 1 " + AS_ROOT)
    provider.failures = []
    page.wait_text("missed", "#changes")
    renewals = provider.renewals
    eventually(lambda: provider.renewals > renewals + 1)
    ctl("put app/later 1 " + AS_ROOT)
    page.wait_text("later", "#changes")
    provider.failures = [400] * 1000
    page.wait_text("The session has ended", "#login")


@long
def test_a_browser_logs_in_at_oidc_provider_mock_and_gets_the_roles_of_the_cluster(page, tmp_path):
    python = run([ROOT / "scripts/venv.sh", "provider"], timeout=300).stdout.strip()
    port = free_port()
    claims = json.dumps({"sub": "bob", "groups": ["staff"]})
    secret = tmp_path / "secret"
    secret.write_text("secret")
    secret.chmod(0o600)

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with closing(Command([python, "-m", "oidc_provider_mock", "--port", port, "--user-claims", claims], env={"PYTHONPATH": ""})):
        eventually(is_listening, timeout=60)
        with trusting("http://127.0.0.1:%d" % port, tmp_path, 'client_secret = { file = "%s" }\n' % secret) as member:
            ctl = Moonctl(member, tmp_path)
            for line in ["role add staff", "role grant-permission staff read app/ --prefix", "user add root:secret", "auth enable"]:
                ctl(line + " " + AS_ROOT)
            # The provider's page would fetch its styles from the internet.
            page.send("Network.enable")
            page.send("Network.setBlockedURLs", urls=["https://*"])
            with ctl.start("login", BROWSER="") as login:
                _, url = login.process.stderr.readline(), login.process.stderr.readline()
                page.open(url.decode().strip())
                press(page, "button[value=bob]")
                page.wait_text("return to moonctl")
                assert login.finish()[:2] == (0, "Logged in as bob\n")
            ctl("auth can-i read app/a")
            assert "none of your roles" in ctl("auth can-i write app/a", code=1).stderr

            page.open(member.url + "/console/")
            press(page, "#providers button")
            press(page, "button[value=deny]")
            page.wait_text("The login has failed", "#login")
            press(page, "#providers button")
            press(page, "button[value=bob]")
            page.wait_text("bob", "#user")
            page.wait_text("Live", "#connection")
            show(page, "users")
            page.wait_text("app/", "#role-list")
