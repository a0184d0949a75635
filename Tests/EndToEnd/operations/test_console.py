"""The console does in a real browser what docs/operating/monitoring.md says: headless Chromium opens it, clicks and types.

Every test also fails if a script fails, if the Content-Security-Policy rejects something, or if a request gets an error.
"""

import json
import os
import socket
import time
from pathlib import Path

import pytest

import clusters
from accounts import FLAGS as CHEAP, READ, add_user, password
from browser import CHROMIUM, Browser
from certificates import Authority, SecureServer
from cluster import Cluster
from console_pages import blank_page, show, sign_in
from gateway import ask, b64, call, dial
from harness import ROOT, Client, Server, eventually

pytestmark = [pytest.mark.moonraft, pytest.mark.profiles, pytest.mark.long_in_production]
FLAGS = ["--clients.console", "--quota-backend-bytes", str(64 << 20)]
#: Seconds between two messages of the console.
INTERVAL = 2


@pytest.fixture(scope="module")
def chromium(tmp_path_factory):
    if CHROMIUM is None:
        pytest.skip("needs Chromium; scripts/install-deps.sh --test installs it")
    with Browser(tmp_path_factory.mktemp("profile")) as browser:
        yield browser


@pytest.fixture
def page(chromium):
    with blank_page(chromium) as page:
        yield page


@pytest.fixture(scope="module")
def operators_browser(server, chromium, tmp_path_factory):
    """A browser that the module's server lets in. On the production profile it has a certificate and has signed in."""
    if not server.tls:
        yield chromium
        return
    certificates = (server.production.authority, server.production.identity)
    with Browser(tmp_path_factory.mktemp("profile"), certificates=certificates) as browser:
        browser.open(server.url + "/console/")
        sign_in(browser, "root")
        browser.wait_text("Live", "#connection")
        show(browser, "activity")
        browser.wait_text("audit-log", "#loaded")
        yield browser


@pytest.fixture
def console(server, operators_browser):
    """The console of the module's server. The members come last, and change what the views show."""
    with blank_page(operators_browser) as page:
        page.open(server.url + "/console")
        page.wait_text("Live", "#connection")
        page.wait_text(server.name, "#where")
        yield page


def carry_out(page, form, result):
    """Begins an operation, confirms it, and waits for its result. The server rejects some until members have been
    connected for a while."""
    deadline = time.monotonic() + 20
    while True:
        page.run("document.querySelector('%s form > p[role=status]').textContent = ''" % form)
        page.click(form + " form .row button")
        page.click("#confirm-yes")
        told = page.wait("(t => t && t !== 'Working…' && t)(document.querySelector('%s form > p[role=status]').innerText)" % form,
                         timeout=20)
        if result in told:
            return
        assert "unhealthy cluster" in told and time.monotonic() < deadline, told
        time.sleep(0.5)


# -- What the server sends


def test_it_is_off_unless_configured(tmp_path, binary):
    server = Server(tmp_path).start()
    try:
        response = ask(server, "/console/", method="GET")
        assert response[0] == 404 and "clients.console" in str(response)
        status, text, _ = ask(server, "/v3/console/figures", {})
        assert status == 501 and "clients.console" in text
    finally:
        server.stop()


def test_pages_load_nothing_from_elsewhere(server):
    status, _, headers = ask(server, "/console", method="GET")
    assert (status, headers["Location"]) == (308, "console/")
    directory = ROOT / "Sources/Modules/Console/Files/pages"
    for file in directory.iterdir():
        name = "" if file.name == "index.html" else file.name
        status, text, headers = ask(server, "/console/" + name, method="GET")
        assert (status, text) == (200, file.read_text()), "%s is missing in console.c, or the server is older" % file.name
        assert "default-src 'none'" in headers["Content-Security-Policy"]
        assert "'unsafe" not in headers["Content-Security-Policy"]
        assert headers["Access-Control-Allow-Origin"] is None
    assert ask(server, "/console/../metrics", method="GET")[0] == 404


def test_pages_of_other_sites_get_no_statistics(server):
    for path in ("/v3/console/figures", "/v3/console/activity"):
        status, text, _ = ask(server, path, {}, headers={"Origin": "http://elsewhere.example"})
        assert status == 403 and "only the console" in text


# -- Overview


def test_the_overview_shows_members_and_load(server, client, console):
    # Until it shows, because rates need two messages with puts between them.
    eventually(lambda: client.put(b"console/busy", b"x")
               and "Put" in console.run("document.getElementById('calls').innerText"), 20)
    console.wait_text("%s (this one)" % server.name, "#members")
    console.wait_text("Leader", "#members")
    console.wait_text("quota 67 MB", "#figures")


def test_an_administrator_sees_who_holds_a_lock_and_passes_it_on(client, console):
    holder, waiter = client.grant(600).ID, client.grant(600).ID
    for lease in (holder, waiter):
        client.put(b"console/lock/%x" % lease, lease=lease)
    show(console, "clients")
    for text in ("console/lock", "%x" % holder, "127.0.0.1:", "1 waiter"):
        console.wait_text(text, "#holdings")
    console.click("#holdings button")
    console.wait_text("moonctl end lease %x" % holder, "#confirm")
    console.click("#confirm-yes")
    console.wait_text("%x" % waiter, "#holdings")
    assert client.time_to_live(holder).TTL == -1
    client.revoke(waiter)


def test_a_client_that_does_not_read_is_shown(server, client, console):
    lazy = dial(server, "/v3/watch", sockopt=[(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)])
    try:
        lazy.send(json.dumps({"create_request": {"key": b64("lag/"), "range_end": b64("lag0")}}))
        lazy.recv()
        for _ in range(80):
            client.put(b"lag/a", b"x" * 100_000)
        show(console, "load")
        console.wait_text("lag/…", "#watchers")
        assert console.run("document.querySelector('#watchers tbody th').innerText").endswith("127.0.0.1:%d" % lazy.sock.getsockname()[1])
    finally:
        lazy.close()
    console.wait_text("All watchers are up to date.", "#watchers")


def test_with_tls(tmp_path, binary, chromium):
    """The pages come by HTTP/2, and the streams on connections of their own."""
    server = SecureServer(tmp_path, Authority(tmp_path / "authority"), ["--clients.console"]).start()
    try:
        with Browser(tmp_path / "profile", flags=["--ignore-certificate-errors"]) as page:
            page.open(server.url + "/console")
            page.wait_text("m1 (this one)", "#members")
            page.wait_text("Live", "#connection")
            assert page.run("performance.getEntriesByType('navigation')[0].nextHopProtocol") == "h2"
            assert page.complaints == []
    finally:
        server.stop()


def test_a_hidden_page_asks_for_nothing(server, console):
    def streams():
        text = ask(server, "/metrics", method="GET")[1]
        lines = [line for line in text.splitlines() if 'Console",grpc_type="server_stream"' in line]
        return sum(sign * int(line.split()[1]) for name, sign in (("started", 1), ("handled", -1))
                   for line in lines if line.startswith("grpc_server_%s_total" % name))

    eventually(lambda: streams() == 2)
    console.run("Object.defineProperty(document, 'hidden', {value: true, configurable: true});"
                "document.dispatchEvent(new Event('visibilitychange'))")
    eventually(lambda: streams() == 0)
    console.run("Object.defineProperty(document, 'hidden', {value: false, configurable: true});"
                "document.dispatchEvent(new Event('visibilitychange'))")
    eventually(lambda: streams() == 2)


@pytest.mark.single_member("takes 20 s, and heartbeats blur the measurement")
@pytest.mark.long
def test_ten_consoles_cost_less_than_a_hundredth_of_a_core(server):
    """A debug build needs about a fifth of that."""
    def seconds():
        fields = Path("/proc/%d/stat" % server.process.pid).read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def share(duration=5 * INTERVAL):
        before = seconds()
        time.sleep(duration)
        return (seconds() - before) / duration

    idle = share()
    streams = [dial(server, "/v3/console/" + name) for name in ("figures", "activity") for _ in range(10)]
    try:
        for stream in streams:
            stream.send("{}")
        assert all(json.loads(stream.recv())["result"] for stream in streams)
        assert share() - idle < 0.01
    finally:
        for stream in streams:
            stream.close()


# -- Keys


def test_folders_keys_and_history(client, console):
    for number in range(120):
        client.put(b"tree/many/%03d" % number, b"")
    client.put(b"tree/colour", b"red")
    client.put(b"tree/colour", b"green")
    client.put(b"tree/\xff\x00<b>raw", b"\x00\x01")
    show(console, "keys")
    console.type("#prefix-form [name=prefix]", "tree/")
    console.press("Enter")
    console.wait_text("122 keys", "#key-count")
    assert console.run("[...document.querySelectorAll('#key-list li')].map(e => e.innerText.replace(/\\s+/g, ' ')).join('|')") \
        == "colour|many/ 120 keys|\\xff\\x00<b>raw"

    console.click("#key-list li:nth-child(1) a")
    console.wait_text("green", "#key-body .value")
    console.wait_text("- red", "#history")
    client.put(b"tree/colour", b"blue")
    console.wait_text("blue", "#key-body .value")
    client.delete(b"tree/colour")
    console.wait_text("does not exist now", "#key-body")
    console.wait("document.querySelectorAll('#history li').length === 4")

    console.wait_text("121 keys", "#key-count")
    console.click("#key-list li:nth-child(2) a")
    console.wait_text("not text", "#key-body")
    assert console.run("document.querySelectorAll('main b').length") == 0


def test_every_key_can_be_typed_as_it_is_shown(console):
    """The form of a key stands for these bytes only, whatever they are."""
    wrong = console.run("""(async () => {
      const { parse, show } = await import("/console/bytes.js");
      const pieces = [[0x5c], [0x78], [0x30], [0x61], [0xc3, 0xa4], [0xc3], [0xff], [0], [10], [0xe2, 0x80, 0xae]];
      for (let number = 0; number < 20000; number += 1) {
        const key = Array.from({ length: number % 8 }, () => pieces[Math.floor(Math.random() * pieces.length)]).flat();
        if (String(parse(show(Uint8Array.from(key)))) !== String(key)) return key;
      }
    })()""")
    assert wrong is None


def test_large_folders_come_page_by_page(client, console):
    for number in range(130):
        client.put(b"pages/%03d" % number, b"")
    console.run("location.hash = '#keys/in/%s'" % b64("pages/"))
    console.wait_text("130 keys", "#key-count")
    assert console.run("document.querySelectorAll('#key-list li').length") == 50
    console.click("#next-page")
    console.wait_text("050", "#key-list li:nth-child(1)")
    console.click("#next-page")
    console.wait_text("100", "#key-list li:nth-child(1)")
    console.wait("document.getElementById('next-page').hidden")
    console.click("#first-page")
    console.wait_text("000", "#key-list li:nth-child(1)")


def test_live_changes_below_a_prefix(client, console):
    console.run("location.hash = '#keys/in/%s'" % b64("live/"))
    console.wait_text("No keys here.", "#key-count")
    console.click("#watch")
    console.wait_text("Watching keys that begin with live/.", "#watch-state")
    client.put(b"live/a", b"first")
    client.put(b"other/a", b"second")
    client.delete(b"live/a")
    console.wait_text("deleted live/a", "#changes")
    assert "first" in console.run("document.getElementById('changes').innerText")
    assert "second" not in console.run("document.getElementById('changes').innerText")


# -- Operations


@pytest.mark.parametrize("is_yes_at_once", [False, True])
def test_a_cancelled_question_does_not_mix_with_the_next_one(server, client, console, is_yes_at_once):
    """One script does it all, so the browser has not yet reported that the first dialog was closed."""
    revision = client.put(b"cancelled", b"1").header.revision
    show(console, "operations")
    console.type("[name=revision]", str(revision))
    compact, defragment = ("section[aria-labelledby=operation-%s] form" % name for name in ("compact", "defragment"))
    clicks = [compact + " .row button", "#confirm button[value='']", defragment + " .row button"]
    console.wait("!document.querySelector(%s).disabled" % json.dumps(clicks[0]))
    console.run("%s.forEach(s => document.querySelector(s).click())" % json.dumps(clicks + ["#confirm-yes"] * is_yes_at_once))
    if not is_yes_at_once:
        console.run("new Promise(done => requestAnimationFrame(() => setTimeout(done)))")
        console.click("#confirm-yes")
    console.wait_text("The file has shrunk", defragment)
    assert console.run("document.querySelector('%s > p[role=status]').textContent" % compact) == ""
    client.range(b"cancelled", revision=revision - 1)


def test_a_compaction_asks_first(server, client, console):
    revision = client.put(b"compact", b"1").header.revision
    show(console, "operations")
    console.type("[name=revision]", str(revision))
    form = "section[aria-labelledby=operation-compact]"
    console.wait_text("moonctl compaction %d --physical --endpoints=" % revision, form)
    console.wait_text(server.url, form)

    console.click(form + " form .row button")
    console.wait_text("moonctl compaction %d --physical" % revision, "dialog[open]")
    console.press("Escape")
    console.wait("!document.getElementById('confirm').open")
    assert call(server, "/v3/kv/range", {"key": b64("compact"), "revision": str(revision - 1)})

    carry_out(console, form, "is gone")
    assert ask(server, "/v3/kv/range", {"key": b64("compact"), "revision": str(revision - 1)})[0] == 400


def test_defragmentation_and_alarms(server, console):
    show(console, "operations")
    carry_out(console, "section[aria-labelledby=operation-defragment]", "The file has shrunk")

    console.wait_text("No alarm is active.", "section[aria-labelledby=operation-disarm-alarms]")
    own = call(server, "/v3/maintenance/status")["header"]["member_id"]
    call(server, "/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": own, "alarm": "NOSPACE"})
    console.wait_text("The database of %s is full." % server.name, "#alerts")
    carry_out(console, "section[aria-labelledby=operation-disarm-alarms]", "Disarmed: NOSPACE of %s." % server.name)
    console.wait("document.getElementById('alerts').innerText === ''")
    assert "alarms" not in call(server, "/v3/maintenance/alarm", {})


# -- Several members


def test_a_member_is_lost_and_the_leader_moves(tmp_path, binary, page):
    """The console of the leader shows who is gone, hands leadership over, and composes the command for a replacement."""
    with Cluster(tmp_path, 3, clusters.FLAGS + ["--clients.console"], token="console") as cluster:
        cluster.start()
        leader, (target, lost) = clusters.leader_and_followers(cluster)
        page.open("http://%s/console/" % leader.address)
        page.wait("document.querySelectorAll('#members .badge.good').length === 3")
        lost_id = lost.id
        lost.kill()
        page.wait_text("Not reachable", "#members")
        page.wait_text("%s cannot reach %s." % (leader.name, lost.name), "#alerts")

        show(page, "operations")
        form = "section[aria-labelledby=operation-replace-a-member]"
        page.wait("document.querySelector('[name=old]').selectedOptions[0]?.text.startsWith('%s')" % lost.name)
        page.type(form + " [name=name]", "new")
        page.type("[name=url]", "http://127.0.0.1:1")
        page.wait_text("moonctl member replace %x new --peer-urls=http://127.0.0.1:1 --yes" % lost_id, form)

        form = "section[aria-labelledby=operation-move-the-leader]"
        # The lost member is not offered.
        assert page.run("[...document.querySelector('[name=target]').options].map(each => each.text)") == [target.name]
        carry_out(page, form, "%s leads now." % target.name)
        page.wait_text("Only the leader can do this. Open the console of %s." % target.name, form)


# -- Users, plugins and audit


POLICY = """
[clients]
console = true
[plugins]
folder = "{plugins}"
[[plugin]]
name = "key-validation"
[plugin.config]
rules = [{{ prefix = "a/", max_value_bytes = "10B" }}]
[[plugin]]
name = "quota"
[plugin.config]
rules = [{{ prefix = "full/", keys = 0 }}]
[[plugin]]
name = "audit-log"
[plugin.config]
level = "keys"
"""


def test_users_see_what_they_may(tmp_path, binary, page):
    """Decisions and audit records are for root, and a session ends when the password changes."""
    config = tmp_path / "moonraft.toml"
    config.write_text(POLICY.format(plugins=ROOT / "plugins"))
    server = Server(tmp_path, flags=CHEAP, config=config).start()
    try:
        with server.client() as client:
            add_user(client, "root", roles=["root"])
            add_user(client, "ann", (READ, b"a/", b"a0"))
            client.call("Auth.AuthEnable")
        page.open(server.url + "/console/")
        page.wait_text("Sign in", "h1")
        sign_in(page, "ann", "wrong")
        page.wait_text("authentication failed", "#login")
        page.complaints.clear()
        sign_in(page, "ann")
        page.wait_text("m1 (this one)", "#members")
        show(page, "clients")
        page.wait_text("Only administrators see this.", "#holdings")
        page.click("#sign")

        sign_in(page, "root")
        show(page, "activity")
        page.wait_text("key-validation", "#loaded")
        token = call(server, "/v3/auth/authenticate", {"name": "root", "password": password("root")})["token"]
        for value in ("short", "much longer than allowed"):
            ask(server, "/v3/kv/put", {"key": b64("a/key"), "value": b64(value)}, headers={"Authorization": token})
        page.wait_text("rejected", "#decisions")
        page.wait_text("a/key", "#decisions")
        # This one is rejected when the write is applied, and not by a hook.
        ask(server, "/v3/kv/put", {"key": b64("full/key"), "value": ""}, headers={"Authorization": token})
        page.wait("[...document.querySelectorAll('#decisions tr')].some(row => /rejected\\s+quota/.test(row.innerText))")
        page.wait_text("rejected", "#latest")
        ask(server, "/v3/kv/range", {"key": b64("hid\0den")}, headers={"Authorization": token})
        page.wait_text("hid\\x00den", "#latest")
        page.click("#only-refused")
        assert "allowed" not in page.run("document.querySelector('#decisions tbody').innerText")

        call(server, "/v3/auth/user/changepw", {"name": "root", "password": "other"}, headers={"Authorization": token})
        page.wait_text("The session has ended.", "#login")
        page.complaints.clear()
    finally:
        server.stop()


# -- Small screens


def test_a_click_on_the_open_tab_keeps_the_tabs_in_sight(console):
    console.resize(400, 300)
    console.run("document.documentElement.style.scrollBehavior = 'auto'")
    show(console, "overview")
    console.wait("location.hash === '#overview'")
    assert console.run("scrollY") == 0
