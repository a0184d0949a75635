"""A stalled or full audit disk stops only the requests that must be audited. The member says why, and recovers with the disk.
A reload or an activation does not delay lease renewals.

Method: one member with the bundled plugin `audit-log`; a preloaded library makes calls on its files hang or fail.
"""

import json
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS
from gateway import Stream, ask
from harness import ROOT, Server, eventually, failure, moonctl_binary, run
from live_files import lines_in
from plugin_files import Plugins, reload, without_tests
from plugin_sets import Shared
from receivers import Webhook
from stalled_disk import COMPILER, fault, library

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120), pytest.mark.skipif(COMPILER is None, reason="no C compiler")]

WRITES_ONLY = 'rules = [{ level = "none", rpcs = ["range", "watch", "lease_keep_alive", "status"] }]\n'
AUDIT = '[[plugin]]\nname = "audit-log"\nfailure.audit = "%s"\n[plugin.config]\n%s'
TOO_LATE = ("FAILED_PRECONDITION", "plugin audit: the audit record cannot be written in time")


@pytest.fixture
def start(tmp_path, binary, library):
    """Starts the member with these bindings; it has a `client` and `plugins`."""
    plugins, started = Plugins(tmp_path), []
    shutil.copytree(ROOT / "plugins/audit-log", plugins.folder / "audit-log")

    def start(bindings=AUDIT % ("closed", WRITES_ONLY), timeout="1s"):
        member = Server(tmp_path, flags=["--plugins.audit-timeout", timeout, "--clients.console=true"],
                        config=plugins.bind(bindings), env={"LD_PRELOAD": str(library)})
        started.append(member)
        member.start()
        member.plugins, member.client = plugins, member.client()
        return member
    yield start
    for member in started:
        member.kill()


def page(member, path):
    return ask(member, path, method="GET")[:2]


def metric(member, name):
    return next(float(line.split()[1]) for line in page(member, "/metrics")[1].splitlines()
                if line.startswith("moonraft_plugin_%s " % name))


def records(member):
    return [json.loads(line) for line in lines_in(member.data / "sinks/audit")]


def recovers(member):
    eventually(lambda: page(member, "/readyz")[0] == 200)
    assert member.client.put(b"/after", b"v")
    assert metric(member, "audit_failing") == 0


# Each record is larger than half a file, so each write begins a new one.
@pytest.mark.parametrize("call, config", [
    ("sync", ""), ("write", ""), ("open", 'max_bytes = "4KiB"\nlabels = { filler = "%s" }\n' % ("x" * 2500)),
    ("sync", 'path = ""\nurl = "URL"\n')], ids=["sync", "write", "rotation", "spool of a webhook"])
def test_a_stall_stops_only_what_must_be_audited(start, call, config):
    with Webhook() as webhook:
        member = start(AUDIT % ("closed", WRITES_ONLY + config.replace("URL", webhook.url)))
        client = member.client
        lease = client.grant(60).ID
        client.put(b"/before", b"v")
        with fault(member, "stall-" + call):
            assert failure(client.put, b"/never", b"v") == TOO_LATE
            assert client.get(b"/before") and client.keep_alive(lease)[0].TTL > 0
            for path in ("/health", "/livez"):
                assert page(member, path)[0] == 200
            for topic in ("figures", "activity"):
                console = Stream(member, "/v3/console/" + topic, {})
                assert console.next()
                console.connection.close()
            eventually(lambda: page(member, "/readyz")[0] == 503)
            assert "audit records cannot be written: the plugin thread has been" in page(member, "/readyz")[1]
            assert metric(member, "audit_failing") == 1 and metric(member, "thread_stall_seconds") >= 1
            assert failure(client.put, b"/never", b"again") == TOO_LATE
            assert metric(member, "audit_refusals_total") == 2
            eventually(lambda: "the plugin thread is stalled" in member.log_text())
        recovers(member)
        assert client.get(b"/never") is None
        assert metric(member, "audit_dropped_total") == 0 and metric(member, "thread_stall_seconds") == 0


def accepts_a_write(member):
    try:
        return member.client.put(b"/fixed", b"v")
    except grpc.RpcError:
        return None


def test_a_reload_while_the_audit_file_cannot_be_opened_does_not_stop_the_member(start):
    member = start()
    member.client.put(b"/before", b"v")
    file, = (member.data / "sinks/audit").iterdir()
    file.rename(file.with_name("rotated"))
    file.mkdir()
    assert "the old set stays" in reload(member)
    assert member.client.get(b"/before")
    assert failure(member.client.put, b"/never", b"v")[0] == "FAILED_PRECONDITION"
    eventually(lambda: page(member, "/readyz")[0] == 503)

    file.rmdir()
    eventually(lambda: accepts_a_write(member), 20)
    recovers(member)
    assert member.client.get(b"/never") is None and "/after" in file.read_text()


def test_the_audit_says_that_a_write_which_timed_out_has_failed(start):
    member = start()
    with fault(member, "stall-sync"):
        assert failure(member.client.put, b"/never", b"v") == TOO_LATE
    ended = eventually(lambda: [r for r in records(member) if r["stage"] == "completed"])
    assert [(r["rpc"], r["code"]) for r in ended] == [("put", 9)]


def test_a_write_whose_client_has_given_up_is_not_carried_out(start):
    member = start(timeout="60s")
    with fault(member, "stall-sync"):
        assert failure(member.client.call, "KV.Put", timeout=0.5, key=b"/never")[0] == "DEADLINE_EXCEEDED"
        # The server handles the frames of a connection in order, so it has seen the end of the call after this.
        assert member.client.get(b"/never") is None
    recovers(member)
    assert member.client.get(b"/never") is None


def test_a_stall_of_a_best_effort_audit_rejects_nothing_and_loses_nothing(start):
    member = start(AUDIT % ("open", WRITES_ONLY))
    with fault(member, "stall-sync"):
        member.client.put(b"/first", b"v")
        eventually(lambda: "the plugin thread is stalled" in member.log_text())
        member.client.put(b"/second", b"v")
        status, text = page(member, "/readyz?verbose")
        assert status == 200 and "the plugin thread has been writing audit records" in text
    eventually(lambda: len(records(member)) == 4 and "the plugin thread continues" in member.log_text())


def test_a_full_disk_makes_the_member_unready_until_a_record_is_written(start):
    member = start()
    with fault(member, "full"):
        assert failure(member.client.put, b"/never", b"v")[1] == "plugin audit-log: the audit record cannot be written"
        status, text = page(member, "/readyz")
        assert status == 503 and "No space left on device" in text
        assert metric(member, "audit_failing") == 1 and member.client.get(b"/never") is None
    member.client.put(b"/again", b"v")
    recovers(member)


def test_a_reload_that_stalls_is_given_up_and_the_old_set_stays(start):
    member = start()
    member.plugins.bind(AUDIT % ("closed", WRITES_ONLY + 'path = "other/audit.jsonl"\n'))
    with fault(member, "stall-open"):
        assert "the old set stays" in reload(member) and "closing and opening sinks" in member.log_text()
        assert member.client.get(b"/a") is None
    recovers(member)
    assert "/after" in json.dumps(records(member))


def test_a_stalled_member_stops(start):
    member = start()
    with fault(member, "stall-sync"):
        assert failure(member.client.put, b"/never", b"v") == TOO_LATE
        assert member.terminate() == 0
    assert "stopping without the plugin thread" in member.log_text()


def plugin_command(member, *arguments):
    return run([moonctl_binary(), "--endpoints", member.address, "plugin", *arguments], timeout=60)


def test_a_stalled_member_that_missed_an_activation_still_serves_reads(tmp_path, binary, library, monkeypatch):
    monkeypatch.setenv("LD_PRELOAD", str(library))
    with Cluster(tmp_path, 3, [*FLAGS, "--plugins.audit-timeout", "1s"], token="stall") as cluster:
        shared = Shared(cluster.start(), tmp_path / "pushed")
        shared.ctl("push", without_tests("audit-log", tmp_path), shared.bindings(AUDIT % ("closed", WRITES_ONLY)))
        shared.ctl("activate")
        leader, stalled = cluster.wait_leader(), cluster.followers()[0]
        shared.push("second", "admit_validate", "return { admit_validate = function() end }")
        with fault(stalled, "stall-sync"):
            assert failure(stalled.client.put, b"/never", b"v") == TOO_LATE
            stalled.freeze()
            shared.ctl("activate", via=leader)
            leader.client.put(b"/later", b"v")
            stalled.wake()
            assert eventually(lambda: run([moonctl_binary(), "--endpoints", stalled.address, "get", "/later"], check=False).stdout, 30)


#: `init` takes half a second in every VM.
SLOW = """
local function slowly()
  local begun = time.monotonic()
  while time.monotonic() - begun < 0.5 do for _ = 1, 20 do local _ = ("x"):rep(20000) end end
end
return { init = slowly, authz = function() end, health = function() end }
"""


@pytest.mark.parametrize("change", ["reload", "activation"])
def test_slow_init_hooks_do_not_delay_renewals(start, change):
    """The renewals need the event loop, the request hooks and the plugin thread."""
    member = start(AUDIT % ("closed", 'sync = "never"\n'), timeout="10s")
    directory = member.plugins.write("slow", ["init", "authz", "health"], SLOW, "[budget]\ninstructions = 10000000\n")
    lease, waits, done = member.client.grant(60).ID, [], threading.Event()

    def renew():
        while not done.wait(0.01):
            begun = time.monotonic()
            member.client.keep_alive(lease)
            waits.append(time.monotonic() - begun)
    renewer = threading.Thread(target=renew)
    renewer.start()
    try:
        if change == "reload":
            member.plugins.bind('[[plugin]]\nname = "slow"\n' + AUDIT % ("closed", 'sync = "never"\n'))
            assert json.loads(ask(member, "/plugins/reload", {}, headers={"Content-Type": "application/json"})[1])["ok"]
        else:
            plugin_command(member, "push", directory)
            plugin_command(member, "activate")
        count = len(waits)
        eventually(lambda: len(waits) > count + 5)
    finally:
        done.set()
        renewer.join()
    assert max(waits) < 0.45


def test_searches_that_hang_do_not_block_a_change_of_settings(start):
    member = start(AUDIT % ("open", WRITES_ONLY))
    member.client.put(b"/a", b"v")
    eventually(lambda: records(member))
    (member.directory / "applied.toml").write_text('[storage]\nquota = "1GiB"\n')
    moonctl = [moonctl_binary(), *member.ctl_flags]
    with fault(member, "stall-open"), ThreadPoolExecutor(9) as pool:
        searches = list(pool.map(lambda _: ask(member, "/v3/inspection/audit", {})[1], range(9)))
        assert sum("too many" in search for search in searches) == 1
        run([*moonctl, "config", "apply", member.directory / "applied.toml"])
