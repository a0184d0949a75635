"""The console does an operator's daily work in a real browser, on the production profile: keys, history, usage, plugin
sets, users and the audit.

Every test also fails if a script fails, if the Content-Security-Policy rejects something, or if a request gets an error.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from accounts import READ, add_user, password
from browser import CHROMIUM, Browser
from console_pages import blank_page, show, sign_in
from gateway import b64
from harness import eventually, moonctl_binary
from shop import ctl, kubernetes_object, shop, write_plugin

pytestmark = [pytest.mark.moonraft, pytest.mark.skipif(CHROMIUM is None, reason="needs Chromium")]
SAVE = ".editor button.primary"


@pytest.fixture(scope="module")
def production(tmp_path_factory, binary):
    with shop(tmp_path_factory.mktemp("shop")) as made:
        yield made


@pytest.fixture(scope="module")
def member(production):
    return production.follower()


@pytest.fixture(scope="module")
def root(member):
    with member.client() as client:
        yield client


@pytest.fixture(scope="module")
def browser(production, tmp_path_factory):
    with Browser(tmp_path_factory.mktemp("profile"), certificates=(production.authority, production.identity)) as made:
        yield made


@pytest.fixture
def page(browser, member):
    """The form for signing in."""
    with blank_page(browser):
        browser.open(member.url + "/console/")
        browser.wait("!document.getElementById('login').hidden")
        # The plugin `auth` denies the page's first question, which is whether it needs a user.
        assert all("/v3/auth/status" in each for each in browser.complaints)
        browser.complaints.clear()
        yield browser
        browser.run("sessionStorage.clear(), localStorage.clear()")


@pytest.fixture
def console(page):
    return enter(page, "root")


def enter(page, user):
    sign_in(page, user)
    page.wait_text("Live", "#connection")
    return page


def visit(page, kind, key):
    page.run("location.hash = '#keys/%s/' + encodeURIComponent('%s')" % (kind, b64(key)))


def edit(page, key, text=None):
    visit(page, "key", key)
    page.wait_text(key.decode(), "#key-title")
    page.click("#edit")
    if text is not None:
        page.type("textarea", text)


def text(page, selector):
    return page.wait("document.querySelector(%s)?.textContent" % json.dumps(selector))


def typed(page):
    return page.run("document.querySelector('textarea').value")


def value(client, key):
    return [pair.value for pair in client.range(key).kvs]


def paste(production, command, has_flags=False):
    """Runs a command of the console in a shell that has only the password, and the certificates unless the command has."""
    certificate, key = production.identity
    environment = {**os.environ, "PATH": "%s:%s" % (Path(moonctl_binary()).parent, os.environ["PATH"]),
                   "MOONCTL_PASSWORD": password("root")}
    if not has_flags:
        environment.update(MOONCTL_CACERT=production.authority.path("ca.crt"), MOONCTL_CERT=certificate, MOONCTL_KEY=key)
    done = subprocess.run(["bash"], input=command, env=environment, capture_output=True, text=True, timeout=30)
    assert done.returncode == 0, command[:300] + done.stderr
    return done.stdout


# -- Editing


def test_a_key_is_created_after_a_preview_of_what_a_script_adds_and_is_deleted_again(console, root):
    visit(console, "in", b"/shop/items/")
    console.click("#new-key")
    console.wait_text("New key", "#key-title")
    console.type(".editor [name=key]", "/shop/items/chair")
    console.type("textarea", "name: chair  # wooden\nprice: 12")
    console.wait_text("index adds put /index/shop/items/chair = listed", ".preview")
    assert [text(console, ".code .token-" + kind) for kind in ("name", "comment", "literal")] == ["name", "# wooden", "12"]
    assert value(root, b"/index/shop/items/chair") == []
    console.click(SAVE)
    console.wait_text("chair", "#key-list")
    assert value(root, b"/shop/items/chair") == [b"name: chair  # wooden\nprice: 12"]

    console.click("#delete")
    console.wait_text("moonctl del /shop/items/chair --if-revision=", "#confirm")
    console.click("#confirm-yes")
    console.wait_text("does not exist now", "#key-body")


def test_a_save_that_is_faster_than_the_preview_stops_before_a_script_adds_a_write(console, root):
    edit(console, b"/shop/items/fast")
    console.run("(e => { e.value = 'x'; e.dispatchEvent(new Event('input', {bubbles: true})); e.form.requestSubmit() })"
                "(document.querySelector('textarea'))")
    console.wait_text("Not saved yet", ".editor")
    assert value(root, b"/shop/items/fast") == []


def test_a_rejected_value_is_kept_and_repaired_and_its_json_keeps_numbers_order_and_lease(console, root):
    lease = root.grant(600).ID
    root.put(b"/policy/json/app", b'{"z":9007199254740993,"1":[],"a":"x, y"}', lease=lease)
    edit(console, b"/policy/json/app")
    formatted = '{\n  "z": 9007199254740993,\n  "1": [],\n  "a": "x, y"\n}'
    assert typed(console) == formatted
    console.type("textarea", formatted[:-1])
    console.wait_text("Would be rejected plugin key-validation", ".preview")
    console.click(SAVE)
    console.wait_text("Your text is kept.", ".editor")
    console.complaints.clear()
    assert typed(console) == formatted[:-1]

    console.type("textarea", formatted.replace("x, y", "z"))
    console.wait_text("Would be accepted", ".preview")
    console.press("Enter", modifiers=2)
    console.wait_text("Saved.", "#key-body")
    pair, = root.range(b"/policy/json/app").kvs
    assert (pair.value, pair.lease) == (b'{"z":9007199254740993,"1":[],"a":"z"}', lease)


def test_a_save_never_overwrites_somebody_elses_change(console, root):
    root.put(b"/shop/shared", b"first")
    edit(console, b"/shop/shared", "mine")
    root.put(b"/shop/shared", b"theirs")
    console.wait_text("+ theirs", ".conflict")
    console.click(SAVE)
    console.wait_text("somebody else has changed the key", ".editor .result")
    assert (typed(console), value(root, b"/shop/shared")) == ("mine", [b"theirs"])
    console.click("[name=accept]")
    console.click(SAVE)
    eventually(lambda: value(root, b"/shop/shared") == [b"mine"], 20)


def test_a_conflict_shows_a_change_at_the_end_of_a_long_value(console, root):
    long = b"a line of text\n" * 22_000
    root.put(b"/shop/tail", long + b"limit=1")
    edit(console, b"/shop/tail")
    root.put(b"/shop/tail", long + b"limit=999")
    console.wait_text("+ limit=999", ".conflict")


def test_the_colours_follow_each_change_of_the_text(console):
    edit(console, b"/shop/painted")
    for source in ("a: 1\nb: 2\n\nc: 3", "a: 1\n\nc: 3", "a: 1\n\n\n\nc: 3\n", "", '{"a":\n1}'):
        console.run("(e => { e.value = %s; e.dispatchEvent(new Event('input', {bubbles: true})) })"
                    "(document.querySelector('textarea'))" % json.dumps(source))
        assert console.run("[...document.querySelectorAll('.code pre > div')].map(e => e.textContent)") == source.split("\n")


def test_the_tls_flags_that_the_user_has_entered_complete_each_command(production, console, member):
    edit(console, b"/shop/flagged", "1")
    console.type("#tls-flags", " ".join(map(str, member.ctl_flags[2:8])))
    console.press("Enter")
    for box in ("#keys .command", ".editor .command"):
        console.wait_text("--cacert", box)
        paste(production, text(console, box + " code"), has_flags=True)


def test_the_header_is_live_again_after_a_second_sign_in(console, member):
    console.click("#sign")
    enter(console, "ann").wait_text(member.name, "#where")


def test_the_text_survives_another_view_and_the_end_of_the_session_but_not_a_sign_out(page, root):
    enter(page, "ann")
    edit(page, b"/shop/draft", "long work")
    show(page, "overview")
    visit(page, "key", b"/shop/draft")
    page.wait_text("Would be accepted", ".preview")
    root.call("Auth.UserChangePassword", name="ann", password=password("ann"))
    page.wait("!document.getElementById('login').hidden")
    enter(page, "ann")
    page.wait("document.querySelector('textarea')?.value === 'long work'")
    page.complaints.clear()
    page.click("#sign")
    assert "long work" not in page.run("document.body.textContent")


@pytest.mark.parametrize("key, stored", [
    (b"-it's $HOME", b"-a 'b'\n\"c\" `d`\n"), (b"/shop/binary\xff", b"\xef\xbb\xbf\x00\\x0a\r\n\xfe"),
    (b"/shop/long", b"ab " * 50_000)], ids=["quotes", "binary", "long"])
def test_the_editor_and_its_commands_keep_every_byte(production, console, root, key, stored):
    root.put(key, stored)
    visit(console, "key", key)
    console.click("#edit")
    console.send("Input.insertText", text="!")
    paste(production, text(console, ".editor .command code"))
    assert value(root, key) == [stored + b"!"]
    console.click("[name=discard]")
    paste(production, text(console, "#history li:nth-child(2) .command code"))
    assert value(root, key) == [stored]


def test_a_delete_of_a_prefix_shows_the_number_of_keys_first(console, root):
    for number in range(3):
        root.put(b"/shop/old/%d" % number)
    root.put(b"/shop/older")
    visit(console, "in", b"/shop/old/")
    console.click("#delete-prefix")
    console.wait_text("Delete 3 keys?", "#confirm")
    assert root.prefix(b"/shop/old").count == 4
    console.click("#confirm-yes")
    console.wait_text("Deleted 3 keys.", "#keys-result")
    assert root.prefix(b"/shop/old").count == 1


def test_a_secret_is_not_on_the_page_before_a_click(console, root):
    root.put(b"/shop/secret/a", b"swordfish")
    visit(console, "key", b"/shop/secret/a")
    console.click("#watch")
    console.wait_text("Watching", "#watch-state")
    root.put(b"/shop/secret/a", b"swordtail")
    console.wait_text("(secret)", "#changes")
    console.click("#history li:nth-child(2) summary")
    console.wait_text("Show it first", "#history")
    assert "sword" not in console.run("document.getElementById('keys').innerHTML")
    console.click("#reveal")
    console.wait_text("swordtail", "#key-body")
    console.wait_text("- swordfish", "#history")


def test_a_secret_that_could_not_be_read_is_not_taken_for_an_empty_value_and_is_read_again(console, root):
    root.put(b"/shop/secret/b", b"swordfish")
    visit(console, "key", b"/shop/secret/b")
    text(console, "#history li")
    console.run("window.real = fetch, window.fetch = () => Promise.reject(), 1")
    console.click("#reveal")
    console.wait_text("does not respond", "#key-body")
    assert "The value is secret." in text(console, "#key-body")
    console.run("window.fetch = real, 1")
    console.wait_text("swordfish", "#key-body")


# -- Users with a part of the keys


def test_a_user_with_one_prefix_starts_there_and_is_never_denied(page, member, root):
    root.put(b"/shop/visible", b"x" * 300_000)
    root.put(b"/invisible")
    before = ctl(member, "audit", "--by=ann", "--refused").stdout
    enter(page, "ann")
    page.wait_text("visible", "#key-list")
    assert page.run("document.querySelector('#prefix-form [name=prefix]').value") == "/shop/"
    page.click("#path a")
    page.wait_text("that you may read", "#key-count")
    assert page.run("[...document.querySelectorAll('#key-list a')].map(e => e.textContent)") == ["/shop/"]
    for view, expected in (("usage", "visible"), ("users", "readwrite /shop/…"), ("audit", "Only administrators"),
                           ("plugins", "Only administrators"), ("activity", "Only administrators")):
        show(page, view)
        page.wait_text(expected, "#" + view)
        assert "denied" not in page.text()
    assert ctl(member, "audit", "--by=ann", "--refused").stdout == before


def test_a_user_with_scattered_permissions_sees_them_all(page, root):
    for key in (b"a/1", b"a/2", b"b/1", b"b/2", b"b/3", b"c", b"cc"):
        root.put(key)
    add_user(root, "bob", (READ, b"a/", b"a0"), (READ, b"b/1"), (READ, b"b/3"), (READ, b"c"))
    enter(page, "bob").wait_text("5 keys that you may read", "#key-count")
    assert page.run("[...document.querySelectorAll('#key-list li')].map(e => e.textContent)") == ["a/2 keys", "b/2 keys", "c"]


def test_a_user_who_may_only_read_is_offered_no_change(page, root):
    add_user(root, "reader", (READ, b"/shop/", b"/shop0"))
    for each in (b"1", b"2"):
        root.put(b"/shop/fixed", each)
    visit(enter(page, "reader"), "key", b"/shop/fixed")
    text(page, "#history li:nth-child(2)")
    page.wait_text(" key", "#key-count")
    offered = page.run("[...document.querySelectorAll('#keys button')].filter(e => e.checkVisibility()).map(e => e.textContent)")
    assert set(offered) == {"Show", "Copy", "Watch these keys"}


# -- History, usage and audit


def test_the_name_of_a_deleted_key_opens_its_history_and_a_restore_asks_before_a_surprise(console, root):
    lease = root.grant(600).ID
    root.put(b"/shop/items/leased", b"held", lease=lease)
    root.revoke(lease)
    root.put(b"/shop/items/leased-too")
    show(console, "keys")
    console.type("#prefix-form [name=prefix]", "/shop/items/leased")
    console.press("Enter")
    console.click(".restore")
    console.wait_text("index adds", "#confirm")
    console.wait_text("will not expire", "#confirm")
    assert value(root, b"/shop/items/leased") == []
    console.click("#confirm-yes")
    eventually(lambda: value(root, b"/shop/items/leased") == [b"held"], 20)


def test_history_shows_who_changed_a_key_on_another_member_and_one_click_undoes_it(production, console, root):
    good = root.put(b"/shop/price", b'{"item":"lamp","price":20}').header.revision
    ctl(production.leader(), "put", "/shop/price", '{"item":"lamp","price":2}', user="ann")
    eventually(lambda: "ann" in production.ctl("history", "/shop/price").stdout, 20)
    visit(console, "key", b"/shop/price")
    console.wait_text("by ann", "#history li")
    assert [text(console, "#history li:first-child " + mark) for mark in ("del", "ins")] == ['-   "price": 20', '+   "price": 2']
    console.click("[data-revision='%d'] .restore" % good)
    console.wait_text("is restored", "#history")
    assert value(root, b"/shop/price") == [b'{"item":"lamp","price":20}']

    console.wait_text("by ann", "#history li:nth-child(2)")
    console.click("#history li:nth-child(2) .author a")
    console.wait_text('"user": "ann"', "#records")


def test_a_deleted_key_is_restored_from_before_the_last_compaction(console, root):
    root.put(b"/shop/lost", b"too old")
    kept = root.put(b"/shop/lost", b"precious").header.revision
    root.compact(root.put(b"/shop/other").header.revision)
    root.delete(b"/shop/lost")
    visit(console, "key", b"/shop/lost")
    console.wait_text("has been compacted", "#history")
    assert console.run("document.querySelectorAll('#history li').length") == 2
    console.click("[data-revision='%d'] .restore" % kept)
    eventually(lambda: value(root, b"/shop/lost") == [b"precious"], 20)


def test_usage_leads_from_the_largest_prefix_to_a_kubernetes_object(production, console, root):
    for _ in range(9):
        root.put(b"/registry/pods/default/web", b"x" * 300_000)
    root.put(b"/registry/pods/default/web", kubernetes_object("Pod", "default", "web"))
    show(console, "usage")
    console.wait_text("2.7 MB history", "#usage-tree li")
    assert text(console, "#usage-tree a") == "/registry/"
    console.wait_text("Pod default/web", "#hottest tbody tr")
    assert "/registry/pods/" in paste(production, text(console, "#usage .command code"))
    for name in ("/registry/pods/", "/registry/pods/default/"):
        console.click("[aria-label='Parts of %s']" % name)
    console.click("#usage-tree ul ul ul a")
    console.wait_text("Pod default/web", "#key-body")


def test_the_audit_view_and_its_command_find_the_same(production, console):
    for each in production.members:
        ctl(each, "put", "/shop/audited/" + each.name, "1", user="ann")
    eventually(lambda: production.ctl("audit", "--prefix=/shop/audited/", "--writes").stdout.count(" done ") == 3, 20)
    show(console, "audit")
    console.type("#audit-form [name=user]", "ann")
    console.type("#audit-form [name=prefix]", "/shop/audited/")
    console.press("Enter")
    console.wait("document.getElementById('audit-state').innerText.startsWith('3 requests')")
    ids = console.run("[...document.querySelectorAll('#records summary')].map(e => e.textContent).reverse()")
    printed = paste(production, text(console, "#audit .command code"))
    assert [line.split("[id ")[1][:-1] for line in printed.splitlines()] == ids
    console.run("document.querySelector('#audit-form [name=until]').value = '2020-01-01T00:00'")
    console.press("Enter")
    console.wait_text("No record matches.", "#records")


# -- Plugins and users


def test_a_set_is_compared_activated_and_rolled_back_and_its_shadow_shows_differences(production, console):
    package = write_plugin(production.directory, "1.1.0", forbidden="banned")
    production.ctl("plugin", "push", package, "--shadow", "-m", "another word")
    show(console, "plugins")
    console.wait_text("by root", "[data-set='3']")
    console.click("[aria-label='Activate set 3']")
    console.wait_text('op.value == "banned"', "#confirm")
    assert "function" not in console.run("[...document.querySelectorAll('#confirm ins')].map(e => e.textContent).join()")
    console.click("#confirm-yes")
    console.wait_text("Set 3 is active after revision", "#plugins")

    leader = production.leader()
    ctl(leader, "put", "/shop/word", "banned")
    show(console, "overview")
    show(console, "plugins")
    console.wait_text("put /shop/word by root on " + leader.name, "#shadows")
    console.wait_text("rejects (not that word)", "#shadows")
    console.click("#roll-back")
    console.wait_text("Roll back to set 2?", "#confirm")
    console.click("#confirm-yes")
    console.wait_text("Set 2 is active on all members.", "#active-set")


def test_stored_values_that_a_policy_would_reject_are_listed(production, console):
    ctl(production.leader(), "put", "/shop/old-word", "outdated")
    production.ctl("plugin", "push", write_plugin(production.directory, "1.2.0", forbidden="outdated"))
    production.ctl("plugin", "activate")
    try:
        show(console, "plugins")
        console.type("#scan-form [name=prefix]", "/shop/")
        console.click("#scan-form .primary")
        console.wait_text("1 finding in", "#scan-state")
        console.wait_text("not that word", "#scan-findings")
        assert "/shop/old-word" in paste(production, text(console, "#scan-command code"))
        console.click("#scan-findings a")
        console.wait_text("/shop/old-word", "#key-title")
    finally:
        production.ctl("plugin", "rollback")


def test_the_delete_of_a_prefix_is_undone_from_its_audit_record(production, console):
    for name in ("a", "b"):
        production.ctl("put", "/undone/" + name, name)
    production.ctl("del", "--prefix", "/undone/")
    eventually(lambda: production.ctl("audit", "--prefix=/undone/", "--writes").stdout.count(" done ") == 3, 20)
    console.run("location.hash = '#audit/prefix=/undone/&writes=on'")
    console.wait_text("Undo…", "#records")
    console.click("#records a[href^='#operations']")
    form = "[aria-labelledby=operation-undo-a-prefix] "
    console.wait_text("moonctl undo /undone/ --to=r", form)
    point = console.run("document.querySelector('[name=point]').value")
    production.ctl("undo", "/undone/", "--to", point, "--yes")
    assert production.ctl("get", "--prefix", "/undone/", "--print-value-only").stdout.split() == ["a", "b"]


def test_a_user_gets_a_role_with_a_permission_and_loses_it(console, member):
    def submit(form, **fields):
        section = "[aria-labelledby=operation-%s] " % form
        for name, content in fields.items():
            console.type(section + "[name=%s]" % name, content)
        console.click(section + "form > .row > button")
        console.click("#confirm-yes")
        console.wait_text("Done.", section)

    show(console, "users")
    console.wait_text("ann", "#user-list")
    submit("add-a-user", name="eve", password=password("eve"))
    submit("add-a-role", name="readers")
    submit("grant-a-role", name="eve", role="readers")
    submit("grant-a-permission", role="readers", key="/shop/")
    ctl(member, "get", "--prefix", "/shop/secret", user="eve")
    console.click("[aria-label='Take /shop/… from readers']")
    console.wait_text("moonctl role revoke-permission readers /shop/ --prefix", "#confirm")
    console.click("#confirm-yes")
    eventually(lambda: "permission denied" in ctl(member, "get", "/shop/a", user="eve", check=False).stderr, 20)


# -- For everybody


def views(console, root):
    """Opens each view with its longest content."""
    key = b"/shop/items/" + b"long" * 60
    for number in (1, 2):
        root.put(key, json.dumps({"text": "value " * 50, "number": number}).encode())
    for view, content in (("overview", "Leader"), ("usage", "A compaction"), ("activity", "audit-log"), ("plugins", "by root"),
                          ("audit", "newest first"), ("users", "/shop/"), ("clients", "no locks"), ("operations", "moonctl defrag")):
        show(console, view)
        console.wait_text(content, "#" + view)
        console.wait("!/Loading…|Measuring…/.test(document.getElementById('%s').innerText)" % view)
        yield view
    edit(console, key, '{"number": 3}')
    console.wait_text("index adds", ".preview")
    text(console, "#history ins")
    yield "keys"


@pytest.mark.parametrize("width, is_dark", [(400, True), (1400, False)])
def test_every_view_fits_and_can_be_read(console, root, width, is_dark):
    """No sideways scrolling, a name for everything one can use, and text with a contrast of at least 4.5."""
    console.resize(width)
    console.use_dark_colours(is_dark)
    check = (Path(__file__).parent / "readable.js").read_text()
    for view in views(console, root):
        assert json.loads(console.run(check)) == [], view
        nodes = console.send("Accessibility.getFullAXTree")["nodes"]
        assert [node["role"]["value"] for node in nodes if not node.get("ignored") and not node.get("name", {}).get("value")
                and node["role"]["value"] in ("button", "link", "textbox", "checkbox", "combobox", "spinbutton")] == [], view


def test_the_longest_name_of_a_call_fits_on_a_phone(console, root):
    console.resize(400)
    root.call("Auth.RoleAdd", name="long")

    def fits():
        root.call("Auth.RoleGrantPermission", name="long", perm={"key": b"/a"})
        return console.run("document.getElementById('calls').textContent.includes('RoleGrantPermission')"
                           " && [document.documentElement.scrollWidth]")
    assert eventually(fits, 20) == [400]


@pytest.mark.long
def test_the_keyboard_reaches_everything(console, root):
    """Tab visits each control, shows where it is, and leaves the page at the end."""
    missed = """[...document.querySelectorAll("main :is(a, button, input, select, textarea, summary)")]
      .filter((each) => each.checkVisibility() && !each.disabled && !each.isVisited).map((each) => each.outerHTML)"""
    console.run("""addEventListener("focusin", ({ target }) => {
      target.isVisited = getComputedStyle(target.closest(".code") ?? target).outlineStyle !== "none";
    })""")
    for view in views(console, root):
        if view == "activity":
            console.click("#paused")
        console.run("document.querySelector('.skip').focus()")
        for _ in range(500):
            console.press("Tab")
            if console.run("document.activeElement === document.body"):
                break
        else:
            pytest.fail("Tab does not leave the view " + view)
        assert console.run(missed) == [], view


def test_the_audit_view_names_a_gap(production, console):
    """The last test, because the gap stays."""
    member = production.members[0]
    path = member.data / "sinks/audit/audit.jsonl"
    ctl(member, "put", "/shop/gone", "1")
    eventually(lambda: "/shop/gone" in path.read_text())
    path.unlink()
    ctl(member, "put", "/shop/later", "1")
    console.run("location.hash = '#audit/user=nobody'")
    console.wait_text("Records of %s are missing from" % member.name, "#audit-problems")
    console.wait_text("Nothing was found, but the search has gaps.", "#records")
