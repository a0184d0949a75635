"""The policies in Examples/rules hold for puts, transactions, prefix deletes and leases."""

import json
import shutil
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest

import accounts
from harness import ROOT, Server, delete_op, eventually, exists, failure, moonctl_binary, prefix_end, put_op, run, txn_op
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

EXAMPLES = ROOT / "Examples" / "rules"
PAST, FUTURE = "2001-01-01T00:00:00Z", "2100-01-01T00:00:00Z"


@pytest.fixture
def stack():
    with ExitStack() as made:
        yield made


@pytest.fixture
def start(tmp_path, stack):
    """start("no-cycles"): a client of a member with this example."""
    def start(name):
        plugins = Plugins(tmp_path)
        shutil.copy(EXAMPLES / (name + ".lua"), plugins.folder)
        member = Server(tmp_path, config=plugins.bind('[[plugin]]\nname = "%s"\n' % name), flags=accounts.FLAGS).start()
        stack.callback(member.stop)
        return member.client()

    return start


@pytest.fixture
def user(stack):
    """user(root, "ann", b"/a/"): a client of a new user who may read and write these prefixes."""
    def user(root, name, *prefixes):
        accounts.add_user(root, name, *((accounts.BOTH, prefix, prefix_end(prefix)) for prefix in prefixes))
        return stack.enter_context(accounts.sign_in(root.address, name))

    return user


def reason(function, *arguments, **fields):
    return failure(function, *arguments, **fields)[1].split(": ", 1)[1]


def delete_prefix(client, prefix):
    return client.delete(prefix, prefix_end(prefix))


def stored(client, prefix):
    return {pair.key[len(prefix):]: pair.value for pair in client.prefix(prefix).kvs}


def document(**fields):
    return json.dumps(fields).encode()


def test_every_example_passes_the_check():
    files = sorted(EXAMPLES.glob("*.lua"))
    assert files
    for file in files:
        assert ": ok" in run([moonctl_binary(), "plugin", "check", file]).stdout


def test_a_flag_rises_in_small_steps(start):
    client = start("rollout-limit")
    too_fast = "percent may rise by at most 25"
    for value in b"on", b"5", b"null", b"{}", document(percent="5"), document(percent=-1), document(percent=101):
        assert reason(client.put, b"/flags/a", value) == "a flag is JSON with a percent from 0 to 100"
    assert reason(client.put, b"/flags/a", document(percent=26)) == too_fast
    for percent in 25, 50, 75, 10:
        client.put(b"/flags/a", document(percent=percent))
    jump = put_op(b"/flags/a", document(percent=36))
    assert reason(client.txn, success=[txn_op([exists(b"/flags/a")], [jump])]) == too_fast
    assert not client.txn([exists(b"/missing")], [jump]).succeeded
    assert delete_prefix(client, b"/flags/").deleted == 1
    assert reason(client.put, b"/flags/a", document(percent=35)) == too_fast, "a deleted flag starts from 0"


def test_an_alarm_resets_its_flag_until_it_ends(start):
    client = start("rollout-limit")
    lease, alarm = client.grant(600).ID, client.grant(600).ID
    client.put(b"/flags/a", document(percent=25, owner="ann"), lease=lease)
    client.put(b"/flags/b", document(percent=25))
    revision = client.put(b"/alarms/a", lease=alarm).header.revision
    flag = client.get(b"/flags/a")
    assert (json.loads(flag.value), flag.mod_revision, flag.lease) == ({"percent": 0, "owner": "ann"}, revision, lease)
    assert reason(client.put, b"/flags/a", document(percent=1)) == "percent may not rise during an alarm"
    client.put(b"/flags/b", document(percent=50))
    client.revoke(alarm)
    client.put(b"/flags/a", document(percent=1))

    client.txn(success=[put_op(b"/alarms/" + name) for name in (b"a", b"b", b"c")])
    assert {name: json.loads(value) for name, value in stored(client, b"/flags/").items()} == {b"a": {"percent": 0}, b"b": {"percent": 0}}
    client.txn(success=[delete_op(b"/alarms/", b"/alarms0"), put_op(b"/flags/a", document(percent=25))])


def test_an_alarm_does_not_hide_a_jump_in_the_same_transaction(start):
    """Validation would see only the reset, but watchers would get both puts."""
    client = start("rollout-limit")
    client.put(b"/flags/a", document(percent=25))
    alarm, jump = put_op(b"/alarms/a"), put_op(b"/flags/a", document(percent=100))
    for operations in [alarm, jump], [jump, alarm]:
        assert reason(client.txn, success=operations) == "percent may rise by at most 25"


def test_a_staged_write_moves_at_its_time(start):
    client = start("staged-write")
    for value in b"text", document(at="soon", value="1"), document(at=PAST), document(at=PAST, value=1):
        assert reason(client.put, b"/staged/a", value).startswith("a staged write is JSON")
    at = datetime.now(UTC) + timedelta(seconds=2)
    with client.watch() as watch:
        watch.open(b"/", b"0")
        client.txn(success=[put_op(b"/staged/a", document(at=at.isoformat(), value="1")),
                            put_op(b"/staged/later", document(at=FUTURE, value="2"))])
        written, removed = watch.events(4)[2:]
    assert datetime.now(UTC) >= at
    assert written.kv.mod_revision == removed.kv.mod_revision
    assert stored(client, b"/config/") == {b"a": b"1"}
    assert list(stored(client, b"/staged/")) == [b"later"]


def test_any_delete_cancels_a_staged_write(start):
    client = start("staged-write")
    at, lease = (datetime.now(UTC) + timedelta(seconds=3)).isoformat(), client.grant(600).ID
    staged = document(at=at, value="1")
    client.txn(success=[put_op(b"/staged/key", staged), put_op(b"/staged/prefix/a", staged), put_op(b"/staged/lease", staged, lease=lease),
                        put_op(b"/staged/kept", staged)])
    # On a slow machine a cancellation may come too late, and then finds nothing to delete.
    in_time = {b"key": client.delete(b"/staged/key").deleted, b"prefix/a": delete_prefix(client, b"/staged/prefix/").deleted}
    revoked = client.revoke(lease).header.revision
    published = eventually(lambda: client.get(b"/config/kept"), 30).mod_revision
    in_time[b"lease"] = revoked < published
    assert set(stored(client, b"/config/")) == {b"kept", *(name for name in in_time if not in_time[name])}
    assert stored(client, b"/staged/") == {}


def test_nobody_stages_what_they_may_not_write(start, user):
    root = accounts.switch_on(start("staged-write"))
    ann = user(root, "ann", b"/staged/", b"/config/ann/")
    staged = document(at=PAST, value="1")
    root.put(b"/staged/bob/a", document(at=FUTURE, value="1"))
    refusal = "you may not write /config/bob/a"
    assert reason(ann.put, b"/staged/bob/a", staged) == refusal
    assert reason(ann.txn, success=[put_op(b"/staged/ann/a", staged), txn_op(success=[put_op(b"/staged/bob/a", staged)])]) == refusal
    ann.put(b"/staged/ann/b", staged)
    assert eventually(lambda: stored(root, b"/config/"), 30) == {b"ann/b": b"1"}


def test_each_pool_has_two_places(start):
    client = start("disruption-budget")
    full = "at most two keys below /drain/web/"
    a, b, c = (put_op(b"/drain/web/" + name) for name in (b"a", b"b", b"c"))
    assert reason(client.put, b"/drain/web") == "the key must be /drain/POOL/MACHINE"
    assert reason(client.txn, success=[a, b, c]) == full
    client.txn(success=[a, b, put_op(b"/drain/web2/a")])
    client.put(b"/drain/web/a", b"updated")
    assert reason(client.put, b"/drain/web/c") == full
    client.txn(success=[c, delete_op(b"/drain/web/a")])
    assert delete_prefix(client, b"/drain/web/").deleted == 2
    client.txn(success=[a, b])


def test_an_expiry_frees_a_place(start):
    client = start("disruption-budget")
    client.put(b"/drain/web/a")
    client.put(b"/drain/web/b", lease=client.grant(600).ID)
    assert reason(client.put, b"/drain/web/c") == "at most two keys below /drain/web/"
    client.put(b"/drain/web/b", lease=client.grant(3).ID)
    eventually(lambda: client.get(b"/drain/web/b") is None, 30)
    client.put(b"/drain/web/c")


def test_dependencies_never_form_a_cycle(start):
    client = start("no-cycles")
    lease = client.grant(600).ID
    assert reason(client.put, b"/deps/a", b"a") == "a cycle through /deps/a"
    assert reason(client.txn, success=[put_op(b"/deps/x", b"a"), put_op(b"/deps/a", b"b"), put_op(b"/deps/b", b"a")]).startswith("a cycle")
    client.put(b"/deps/a", b"b")
    client.put(b"/deps/b", b"c", lease=lease)
    assert reason(client.put, b"/deps/c", b"a") == "a cycle through /deps/c"
    client.revoke(lease)
    client.put(b"/deps/c", b"a")

    reverse = put_op(b"/deps/b", b"a")
    assert reason(client.txn, success=[reverse, txn_op([exists(b"/missing")], [delete_op(b"/deps/a")])]) == "a cycle through /deps/b"
    client.txn(success=[reverse, delete_op(b"/deps/a")])
    client.txn(success=[delete_op(b"/deps/b", b"/deps0"), put_op(b"/deps/a", b"c")])
    assert stored(client, b"/deps/") == {b"a": b"c"}


def test_a_change_needs_the_open_ticket_of_its_author(start, user):
    root = start("open-ticket")
    no_ticket = "you need an open ticket"
    assert reason(root.put, b"/prod/a") == no_ticket, "without a login"
    accounts.switch_on(root)
    ann = user(root, "ann", b"/prod/", b"/dev/")
    root.put(b"/tickets/root", b"open")
    assert reason(ann.put, b"/prod/a") == no_ticket
    ann.put(b"/dev/a")
    root.put(b"/tickets/ann", b"open")
    ann.txn(success=[put_op(b"/prod/a"), put_op(b"/prod/b")])
    assert reason(ann.put, b"/prod/a", lease=ann.grant(600).ID) == "no leases, because an expiry has no ticket"

    root.put(b"/tickets/ann", b"closed")
    assert reason(ann.delete, b"/prod/a") == reason(delete_prefix, ann, b"/prod/") == no_ticket
    assert reason(ann.txn, [exists(b"/dev/missing")], failure=[txn_op(success=[put_op(b"/prod/c")])]) == no_ticket
    lease = root.grant(600).ID
    root.put(b"/tickets/ann", b"open", lease=lease)
    assert ann.delete(b"/prod/a").deleted == 1
    root.revoke(lease)
    assert reason(ann.delete, b"/prod/b") == no_ticket
    assert delete_prefix(root, b"/prod/").deleted == 1
