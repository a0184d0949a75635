"""`moonctl migrate --to` keeps an etcd current with Moonraft, with equal revisions and hashes, keeps clients away from it, and
switches back without losing a write or letting both sides accept one.

Method: real etcd, which Moonraft has replaced or whose data comes from Moonraft's snapshot. The states in which a killed switch can
leave the two sides are also made by hand, because a kill hits them only by chance.
"""

import random
import shutil
import signal
import threading
import time
import urllib.request

import grpc
import pytest

import accounts
import clusters
from certificates import Authority, SecureServer
from etcd_snapshots import (ETCD, ETCDUTL, check_people, everything, fill, flags_for, moonraft, offline, people,
                            restore_with_raised_revision, save)
from harness import ROOT, Client, delete_op, eventually, failure, moonctl_binary, put_op, refused, run, start_all, txn_op
from migration import migrate
from plugin_files import Plugins
from way_back import LINK_USER, Pair, accepts_writes

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]


@pytest.fixture
def pair(tmp_path):
    with Pair(tmp_path) as made:
        yield made


class Writers:
    """Clients that put and delete a few keys until they are stopped. `history` has each acknowledged change by its revision."""

    def __init__(self, address, count=8):
        self.history, self.is_stopped = {}, False
        #: Moonraft accepts more writes than a debug build of the link can send on a busy machine.
        self.pause = count / 100
        self.threads = [threading.Thread(target=self.write, args=(address, random.Random(seed)), daemon=True) for seed in range(count)]
        for thread in self.threads:
            thread.start()

    def write(self, address, choice):
        with Client(address) as client:
            while not self.is_stopped:
                key, value = b"busy/%d" % choice.randrange(5), b"%d" % choice.getrandbits(32)
                try:
                    if choice.random() < 0.6:
                        self.history[client.put(key, value).header.revision] = (key, value)
                    elif (reply := client.delete(key)).deleted:
                        self.history[reply.header.revision] = (key, b"")
                except grpc.RpcError:
                    pass
                time.sleep(self.pause)

    def wait_for_more(self, count=200):
        goal = len(self.history) + count
        eventually(lambda: len(self.history) >= goal, 60)

    def check(self, client):
        self.is_stopped = True
        for thread in self.threads:
            thread.join()
        first = min(self.history)
        with client.watch() as watch:
            watch.create(b"busy/", b"busy0", start_revision=first)
            found = {event.kv.mod_revision: (event.kv.key, event.kv.value) for event in watch.events(max(self.history) - first + 1)}
        assert self.history.items() <= found.items()


def test_a_return_under_load_loses_nothing(pair):
    pair.cut_over()
    writers = Writers(pair.new.address)
    writers.wait_for_more()
    link = pair.follow()
    assert "HashKV" in link.path.read_text()
    with pair.old.client() as client, refused(*accounts.NO_USER):
        client.put(b"by a client")
    writers.wait_for_more()
    link.kill()
    writers.wait_for_more()
    link = pair.follow()

    told = pair.run("--cut-over").stdout
    assert "done: etcd accepts writes" in told and "policies" in told and "indexes" in told and "audit" in told
    assert "taken over" in link.last_words()
    assert not accepts_writes(pair.new)
    with pair.old.client() as client, pair.new.client() as frozen:
        writers.check(client)
        assert client.call("Maintenance.HashKV").hash == frozen.call("Maintenance.HashKV").hash
        state = everything(client)
        assert [ttl for _, ttl, _ in sorted(state["leases"], key=lambda lease: lease[1])] == [900, 3600]
        assert state["users"] == {} and state["roles"] == {} and not client.call("Auth.AuthStatus").enabled
    assert accepts_writes(pair.old)
    assert clusters.http_status(pair.new.url + "/readyz")[0] == 503
    assert "An earlier run has switched" in pair.run("--cut-over").stdout
    assert "cannot follow" in pair.run(check=False).stderr and accepts_writes(pair.old)


def test_the_cluster_can_take_over_again_after_a_return(pair):
    pair.cut_over().run("--cut-over")
    with pair.old.client() as client:
        client.put(b"in between", lease=client.grant(600).ID)
        client.delete(b"leased")
        expected = everything(client)
    migrate(pair.new.address, pair.old.address, "--cut-over")
    with pair.new.client() as client:
        assert everything(client) == expected
    assert accepts_writes(pair.new) and not accepts_writes(pair.old)


def test_a_unique_index_is_rebuilt_after_a_second_cut_over(pair):
    def user(name):
        return b'{"email": "%s"}' % name

    pair.new.config = Plugins(pair.directory).bind('[[plugin]]\nname = "index"\npath = "%s"\n' % (ROOT / "plugins/index")
                                                   + 'config = { kind = "unique", source = "/users/", prefix = "/emails/", by = "email" }\n')
    pair.cut_over(lambda client: client.put(b"/users/1", user(b"ann")))
    with pair.new.client() as client:
        eventually(lambda: len(client.prefix(b"/emails/").kvs) == 1, 30)
    pair.run("--cut-over")
    with pair.old.client() as client:
        client.put(b"/users/2", user(b"bob"))
    migrate(pair.new.address, pair.old.address, "--cut-over")
    with pair.new.client() as client:
        failure(lambda: client.put(b"/users/3", user(b"bob")))
        eventually(lambda: len(client.prefix(b"/emails/").kvs) == 2, 30)
        client.put(b"/users/3", user(b"eve"))


def test_revisions_beyond_the_limits_of_one_transaction(pair):
    pair.new.flags += ["--max-txn-ops", "1000"]
    link = pair.cut_over().follow()
    assert "--max-txn-ops" in link.path.read_text()
    with pair.new.client() as client:
        def put_many(prefix, count, **options):
            for start in range(0, count, 1000):
                client.txn(success=[put_op(b"%s/%05d" % (prefix, n * 2), **options) for n in range(start, min(count, start + 1000))])

        small, large = client.grant(600).ID, client.grant(600).ID
        put_many(b"small", 200, lease=small)
        put_many(b"large", 5000, lease=large)
        # These lie between the keys of the lease, so no range deletes just those.
        client.txn(success=[put_op(b"large/%05d" % n) for n in range(1, 10_000, 10)])
        put_many(b"range", 5000)
        client.revoke(small)
        client.revoke(large)
        client.txn(success=[delete_op(b"range/", b"range0"), put_op(b"beside"), delete_op(b"many/", b"many0")])
        client.put(b"long", b"x" * 1_500_000)
        pair.wait_equal(client)
        client.compact(client.revision() - 1)
        pair.wait_equal(client)
    assert "Warning: etcd rejects" not in link.path.read_text()


def test_a_cluster_that_was_born_as_moonraft_leaves_with_its_users(pair):
    with pair.new.start().client() as client:
        fill(client)
        people(client)
    pair.use_root()
    pair.restore_etcd()
    link = pair.follow()
    with accounts.sign_in(pair.old.address, "ann") as ann, refused(*accounts.DENIED):
        ann.put(b"many/050")
    with pair.old.client() as client, refused(*accounts.BAD_LOGIN):
        accounts.token(client, "root")
    link.kill()
    pair.follow()
    with accounts.sign_in(pair.new.address, "root") as root:
        accounts.add_user(root, "cleo", (accounts.BOTH, b"cleo"))
        root.call("Auth.UserAdd", name="certified", options={"no_password": True})
        root.call("Auth.UserDelete", name="bob")
        root.put(b"later")
        expected = everything(root)

    pair.run("--cut-over")
    with accounts.sign_in(pair.old.address, "root") as root:
        assert everything(root) == expected
    with accounts.sign_in(pair.old.address, "cleo") as cleo:
        cleo.put(b"cleo")
    with pair.old.client() as client:
        for name, password in (("cleo", ""), (LINK_USER, pair.password)):
            with refused(*accounts.BAD_LOGIN):
                accounts.token(client, name, password)
    check_people(pair.old)


def test_leases_outlive_their_ttl_only_while_a_link_renews_them(pair):
    link = pair.cut_over().follow()
    with pair.new.client() as client:
        lease = client.grant(5).ID
        client.put(b"lock", lease=lease)
        pair.wait_equal(client)
        pair.new.kill()
        with pair.as_link() as follower:
            assert follower.time_to_live(lease).grantedTTL == 5
            ttls = []
            eventually(lambda: ttls.append(follower.time_to_live(lease).TTL) or ttls[-1] > min(ttls), 30)
            link.kill()
            eventually(lambda: follower.get(b"lock") is None, 30)
        pair.new.start()
        client.put(b"lock")
    told = pair.run(check=False).stderr
    assert "the lease %x has expired" % lease in told and "new snapshot" in told

    pair.restore_etcd()
    pair.run("--cut-over")
    assert accepts_writes(pair.old)


def test_a_lease_that_has_expired_since_the_cut_over_is_rescued_by_a_restart_of_etcd(pair):
    pair.cut_over(lambda client: client.put(b"lock", lease=client.grant(8, ID=7).ID))
    with pair.new.client() as client, pair.old.client() as fenced:
        eventually(lambda: client.keep_alive(7) and fenced.time_to_live(7).TTL < 0, 30, 0.3)
        link = pair.start().wait_for("Restart etcd")
        pair.old.kill()
        pair.old.start()
        link.wait_for("caught up")
        pair.wait_equal(client)


@pytest.mark.parametrize("key", [b"other", b"same"])
def test_a_write_to_the_follower_stops_the_link(pair, key):
    """With the same key, the write could pass for the one that the link is about to send."""
    link = pair.cut_over().follow()
    with pair.as_link() as intruder, pair.new.client() as client:
        intruder.put(key, b"wrong")
        client.put(b"same", b"right")
        assert 'a client has written the key "%s"' % key.decode() in link.last_words()
    assert pair.run("--cut-over", check=False).returncode == 1
    assert accepts_writes(pair.new) and not accepts_writes(pair.old)


def test_an_unrelated_etcd_is_left_alone(pair):
    with pair.old.start().client() as other, pair.new.start().client() as client:
        other.put(b"k", b"theirs")
        client.put(b"k", b"ours")
        before = everything(other)
        assert "etcd cannot follow" in pair.run(check=False).stderr
        assert everything(other) == before
    told = run([moonctl_binary(), "--endpoints", pair.new.address, "migrate", "--to", pair.new.address], check=False)
    assert "names a Moonraft cluster" in told.stderr and accepts_writes(pair.new)


def test_a_compaction_overtakes_a_link_that_is_down(pair):
    pair.cut_over().follow().kill()
    with pair.new.client() as client:
        client.put(b"a")
        client.compact(client.put(b"b").header.revision)
    assert "new snapshot" in pair.run(check=False).stderr
    pair.restore_etcd()
    assert "done: etcd accepts writes" in pair.run("--cut-over").stdout


def test_without_moonraft_only_force_opens_etcd(pair):
    pair.use_root()
    pair.cut_over(lambda client: (fill(client), people(client)))
    link = pair.follow()
    with accounts.sign_in(pair.new.address, "root") as root:
        revision = root.put(b"last").header.revision
        pair.wait_equal(root)
        expected = everything(root)
    pair.new.kill()

    told = pair.run("--cut-over", check=False)
    assert told.returncode == 1 and "current up to revision %d" % revision in told.stderr and "--force" in told.stderr
    with accounts.sign_in(pair.old.address, "ann") as ann, refused(*accounts.DENIED):
        ann.put(b"many/050")
    assert "from revision %d on" % (revision + 1) in pair.run("--cut-over", "--force").stdout
    with accounts.sign_in(pair.old.address, "root") as root:
        assert everything(root) == {**expected, "roles": {**expected["roles"], "moonraft-switched-back": []}}
    assert "opened" in link.last_words()

    pair.new.start()
    assert "was opened with --force" in pair.run(check=False).stderr
    check_people(pair.old)


def test_a_switch_that_was_killed_before_its_decision_is_reverted(pair):
    pair.cut_over().follow().kill()
    pair.freeze()
    assert not accepts_writes(pair.new)
    pair.follow().wait_for("Moonraft accepts writes again")
    assert accepts_writes(pair.new) and not accepts_writes(pair.old)


def test_a_switch_that_was_killed_after_its_decision_is_completed(pair):
    pair.cut_over().follow().kill()
    pair.freeze()
    with pair.as_link() as follower:
        follower.call("Auth.RoleAdd", name="moonraft-switched-back")
        follower.call("Auth.AuthDisable")
    assert accepts_writes(pair.old)
    assert "Finish the switch with --cut-over" in pair.run(check=False).stderr
    pair.run("--cut-over")
    with pair.old.client() as client:
        assert client.get(b"probe") and everything(client)["users"] == {} and everything(client)["roles"] == {}
    assert not accepts_writes(pair.new)


def test_a_switch_that_is_killed_as_etcd_opens_has_renewed_the_leases(pair):
    """There are so many leases that the kill would interrupt their renewal if it came after the opening."""
    leases = range(1, 1001)
    pair.cut_over(lambda client: [client.grant(600, ID=lease) for lease in leases]).follow().kill()
    with pair.as_link() as follower:
        eventually(lambda: follower.time_to_live(leases[-1]).TTL < 597, 60)
        last_renewal = time.monotonic()
        pair.freeze()
        follower.call("Auth.RoleAdd", name="moonraft-switched-back")
    switch = pair.start("--cut-over")
    eventually(lambda: accepts_writes(pair.old), 60, 0.001)
    switch.kill()
    with pair.old.client() as client:
        # etcd rounds a TTL down.
        assert min(client.time_to_live(lease).TTL + 1 + time.monotonic() for lease in leases) > last_renewal + 600


@pytest.mark.long
@pytest.mark.parametrize("seed", range(8))
def test_a_switch_is_killed_at_any_moment(pair, seed):
    pair.cut_over()
    writers = Writers(pair.new.address)
    link, pause = pair.start("--cut-over"), writers.pause

    def has_caught_up():
        # A switch waits until etcd is close behind. On a busy machine that needs fewer writes, so each report of a lag slows them down.
        output = link.path.read_text()
        writers.pause = pause * (1 + output.count("\nrevision "))
        return "caught up" in output

    eventually(has_caught_up, 60)
    time.sleep(seed * 0.02)
    link.kill()
    with pair.new.client() as client:
        assert not accepts_writes(pair.old) or failure(client.put, b"probe")
    pair.run("--cut-over")
    with pair.old.client() as client:
        writers.check(client)


def test_an_abandoned_link_ends_and_a_copy_opens_only_by_force(pair):
    link = pair.cut_over().follow()
    abandon = [moonctl_binary(), "--endpoints", pair.new.address, "migrate", "--abandon"]
    assert "the link has ended" in run(abandon).stdout
    assert "ended the link" in link.last_words()
    pair.freeze()
    assert "add --force" in run(abandon).stdout and not accepts_writes(pair.new)
    run([*abandon, "--force"])
    assert accepts_writes(pair.new)


def test_a_revision_that_writes_a_key_twice_is_replayed(pair):
    """etcd serves these transactions, but rejects their events as single operations."""
    pair.cut_over().follow()
    with pair.new.client() as client:
        for operations in (
            [delete_op(b"many/050", b"\0"), put_op(b"many/060"), put_op(b"z")],
            [put_op(b"many/020"), put_op(b"x"), delete_op(b"many/020", b"\0")],
            [txn_op(success=[put_op(b"brief")]), txn_op(success=[delete_op(b"brief")])],
            [put_op(b"y"), delete_op(b"many/019"), delete_op(b"many/015", b"\0"), put_op(b"many/016")],
        ):
            client.txn(success=operations)
        for start in range(0, 4200, 100):
            client.txn(success=[put_op(b"wide/%04d" % n) for n in range(start, start + 100)])
        client.txn(success=[delete_op(b"wide/", b"\0"), put_op(b"wide/2000/new")])
        pair.wait_equal(client)


def test_a_plugin_that_puts_a_key_twice_stops_the_link(pair):
    plugins = Plugins(pair.directory)
    plugins.write("again", ["admit_mutate"], 'return { admit_mutate = function() kv.put("/twice", "again") end }', 'writes = ["/"]\n')
    pair.new.config = plugins.bind('[[plugin]]\nname = "again"\nmatch.prefixes = ["/"]\n')
    link = pair.cut_over().follow()
    with pair.new.client() as client:
        client.put(b"/once")
        pair.wait_equal(client)
        client.put(b"/twice")
    assert 'a plugin has put the key "/twice" after another write' in link.last_words()


@pytest.mark.parametrize("first, second", [(30, 600), (600, 30)])
def test_a_reused_lease_id_gets_its_new_ttl(pair, first, second):
    """With the old TTL, a lock would end while its holder counts on it, or outlive the holder."""
    pair.cut_over(lambda client: client.put(b"lock", lease=client.grant(first, ID=7).ID))
    with pair.new.client() as client:
        client.revoke(7)
        client.put(b"lock", lease=client.grant(second, ID=7).ID)
    pair.run("--cut-over")
    with pair.old.client() as client:
        assert client.time_to_live(7).grantedTTL == second and client.get(b"lock").lease == 7


def test_a_password_that_was_removed_or_added_while_no_link_ran(pair):
    def add_users(client, with_password, without):
        accounts.add_user(client, with_password)
        client.call("Auth.UserAdd", name=without, options={"no_password": True})

    pair.use_root()
    pair.cut_over(lambda client: (add_users(client, "ann", "bob"), accounts.switch_on(client))).follow().kill()
    with accounts.sign_in(pair.new.address, "root") as root:
        for name in ("ann", "bob"):
            root.call("Auth.UserDelete", name=name)
        add_users(root, "bob", "ann")
    pair.run("--cut-over")
    with pair.old.client() as client:
        assert accounts.token(client, "bob") and failure(accounts.token, client, "ann")


def test_users_without_a_password_in_etcd_got_one_before_the_first_link(pair):
    def add_users(client):
        accounts.add_user(client, "admin", roles=["root"])
        for name in ("ann", "root"):
            client.call("Auth.UserAdd", name=name, options={"no_password": True})
        client.call("Auth.UserGrantRole", user="root", role="root")
        client.call("Auth.AuthEnable")

    pair.flags, pair.password = ["--user", "admin:" + accounts.password("admin")], accounts.password("admin")
    pair.cut_over(add_users)
    with accounts.sign_in(pair.new.address, "admin") as admin:
        admin.call("Auth.AuthDisable")
    with pair.new.client() as client:
        for name in ("ann", "root"):
            client.call("Auth.UserDelete", name=name)
        accounts.add_user(client, "ann")
        accounts.switch_on(client)
    pair.run("--cut-over")
    with pair.old.client() as client:
        assert all(accounts.token(client, name) for name in ("admin", "ann", "root")) and failure(client.put, b"anonymous")


def test_a_restored_cluster_reports_that_etcd_no_longer_follows(pair):
    pair.cut_over().follow().kill()
    snapshot = save(pair.new, pair.directory / "backup.db", tool=moonctl_binary())
    pair.new.stop()
    pair.new = moonraft(pair.directory / "restored")
    offline("restore", snapshot, *flags_for(pair.new))
    command = [moonctl_binary(), "--endpoints", pair.new.start().address]
    assert "restored from a backup" in run([*command, "migrate", "--report"]).stdout
    with urllib.request.urlopen(pair.new.url + "/metrics") as page:
        assert b'moonraft_link_up{direction="to_etcd"} 0' in page.read()
    run([*command, "migrate", "--abandon"])
    assert "restored from a backup" not in run([*command, "migrate", "--report"]).stdout


@pytest.mark.long
def test_an_etcd_whose_revision_was_once_raised_can_follow(pair):
    with pair.old.start().client() as client:
        fill(client)
    with restore_with_raised_revision(pair.old, save(pair.old, pair.directory / "old.db")).client() as client:
        client.put(b"after the restore")
    migrate(pair.new.start().address, pair.old.address, "--cut-over")
    with pair.new.client() as client:
        client.put(b"after the cut-over")
    assert "HashKV" in pair.run("--cut-over").stdout
    with pair.old.client() as client:
        assert client.get(b"after the cut-over")


def test_a_narrowed_permission_does_not_stay_wide_in_etcd(pair):
    ends = (b"", b"/b", b"/c")
    pair.cut_over(lambda client: accounts.add_user(client, "ann", *[(accounts.BOTH, b"/a", end) for end in ends]))
    with pair.new.client() as client:
        for end in ends[1:]:
            accounts.permit(client, "ann", accounts.READ, b"/a", end)
        expected = everything(client)["roles"]["ann"]
    pair.run("--cut-over")
    with pair.old.client() as client:
        assert sorted(everything(client)["roles"]["ann"]) == sorted(expected)


def test_the_link_restores_a_fence_that_somebody_has_changed(pair):
    pair.cut_over().follow()
    with pair.as_link() as follower:
        follower.call("Auth.AuthDisable")

    def is_closed():
        with pair.old.client() as client:
            try:
                return not client.range(b"k")
            except grpc.RpcError as error:
                return error.details() == accounts.NO_USER[1]
    eventually(is_closed, 60)
    with pair.new.client() as client:
        client.put(b"later")
        pair.wait_equal(client)


def test_a_forced_return_leaves_a_way_back_for_the_next_attempt(pair):
    pair.cut_over().follow().kill()
    pair.new.stop()
    pair.run("--cut-over", "--force")
    pair.new = moonraft(pair.directory / "second").start()
    migrate(pair.new.address, pair.old.address, "--cut-over")
    assert "done: etcd accepts writes" in pair.run("--cut-over").stdout


@pytest.mark.long
def test_leases_are_renewed_before_the_users_of_a_restored_etcd_are_changed(pair):
    with pair.new.start().client() as client:
        for number in range(300):
            accounts.add_user(client, "user%03d" % number, (accounts.READ, b"k"))
        client.grant(600, ID=7)
    pair.restore_etcd()
    with pair.old.client() as client:
        eventually(lambda: client.time_to_live(7).TTL < 590, 60)
    link = pair.start()

    def is_closing():
        try:
            with pair.as_link() as follower:
                return not follower.call("Auth.UserGet", name="user000").roles
        except grpc.RpcError:
            return False
    eventually(is_closing, 60, 0.01)
    link.kill()
    with pair.as_link() as follower:
        assert follower.time_to_live(7).TTL >= 590


def test_another_moonraft_leaves_the_follower_alone(pair):
    pair.cut_over(lambda client: (client.put(b"k", b"ours"), client.grant(600))).follow().kill()
    with pair.as_link() as follower:
        before = everything(follower)
    pair.new.stop()
    pair.new = moonraft(pair.directory / "other")
    with pair.new.start().client() as other:
        other.put(b"k", b"theirs")
        accounts.add_user(other, "stranger")
    told = pair.run(check=False).stderr
    assert "etcd cannot follow" in told and "if Moonraft has lost data, keep etcd" in told
    with pair.as_link() as follower:
        assert everything(follower) == before


def test_an_outdated_etcd_does_not_pass_for_a_finished_switch(pair):
    pair.cut_over().restore_etcd()
    pair.follow().kill()
    with pair.new.client() as client:
        client.put(b"later")
    pair.freeze()
    pair.old.stop()
    shutil.rmtree(pair.old.data)
    run([ETCDUTL, "snapshot", "restore", pair.directory / "moonraft.db", *flags_for(pair.old)])
    pair.old.start()
    told = pair.run("--cut-over", check=False).stderr
    assert "lacks its revision" in told and "--abandon --force" in told


@pytest.mark.long
@pytest.mark.parametrize("attempt", range(3))
def test_a_stopped_switch_does_not_reopen_moonraft_after_another_has_finished(pair, attempt):
    pair.use_root()
    pair.cut_over(people)
    with accounts.sign_in(pair.new.address, "root") as root:
        stale = pair.start("--cut-over")
        with refused("FAILED_PRECONDITION"):
            eventually(lambda: not root.range(b"k"), 60, 0.001)
        stale.process.send_signal(signal.SIGSTOP)
        pair.run("--cut-over")
        stale.process.send_signal(signal.SIGCONT)
        stale.process.wait(60)
        assert failure(root.put, b"probe")
    with accounts.sign_in(pair.old.address, "root") as root:
        root.put(b"probe")


@pytest.mark.long
@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_three_members_of_etcd_with_certificates_and_jwt_lose_their_leader(pair, fault):
    authority = Authority(pair.directory / "authority")
    identity, (public, private) = authority.issue("operator"), authority.issue("tokens")
    flags = [*accounts.FLAGS, "--log-level", "error", "--client-cert-auth", "--trusted-ca-file", authority.path("ca.crt"),
             "--auth-token", "jwt,pub-key=%s,priv-key=%s,sign-method=ES256" % (public, private)]
    members = []
    for name in ("e1", "e2", "e3"):
        (pair.directory / name).mkdir()
        members.append(SecureServer(pair.directory / name, authority, flags, identity, name=name, program=ETCD))
    initial = ",".join("%s=http://127.0.0.1:%d" % (member.name, member.peer_port) for member in members)
    snapshot = save(pair.new.start(), pair.directory / "moonraft.db")
    for member in members:
        run([ETCDUTL, "snapshot", "restore", snapshot, *flags_for(member, initial)])
    try:
        start_all(members)
        leader = next(member for member in members if (status := member.status()).leader == status.header.member_id)
        others = [member for member in members if member is not leader]
        tls = ["--to-cacert", authority.path("ca.crt"), "--to-cert", identity[0], "--to-key", identity[1]]
        pair.command = lambda *more: [moonctl_binary(), "--endpoints", pair.new.address, "migrate", "--to",
                                      ",".join(member.url for member in (leader, *others)), *tls, *more]
        link = pair.follow()
        with pair.new.client() as client:
            client.put(b"lock", lease=client.grant(600).ID)
            accounts.add_user(client, "ann", (accounts.BOTH, b"ann"))
        writers = Writers(pair.new.address, 3)
        writers.wait_for_more(100)
        leader.signal(fault)
        writers.wait_for_more(400)
        pair.run("--cut-over")
        # A link that has waited for the frozen member may see the open etcd first.
        told = link.last_words()
        assert "taken over" in told or "has been opened for clients" in told, told
        with others[0].client() as client:
            writers.check(client)
            assert client.get(b"lock") and list(everything(client)["users"]) == ["ann"]
    finally:
        for member in members:
            member.kill()
