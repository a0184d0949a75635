"""etcdctl 3.4.23 and 3.5.1 work unchanged: each command has the same exit code and outputs as against etcd 3.5.1.

Method: both releases run the same commands in order against one server of each kind. Names of servers, times and sizes
are taken out before the outputs are compared.
"""

import contextlib
import json
import os
import re
import signal
import subprocess
import tempfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

import differential
from harness import ETCDCTL_34, ETCDCTL_35, eventually, run
from wire import M

pytestmark = pytest.mark.moonraft

RELEASES = {"3.4.23": ETCDCTL_34, "3.5.1": ETCDCTL_35}
#: JSON shows every field of a response, so the further formats are variations.
FORMATS = ["simple", "json", *(pytest.param(form, marks=pytest.mark.long) for form in ("fields", "table", "protobuf"))]


@pytest.fixture(params=sorted(RELEASES))
def etcdctl(request):
    binary = RELEASES[request.param]
    if not os.access(binary, os.X_OK):
        pytest.skip("etcdctl %s is not installed (%s)" % (request.param, binary))
    return binary


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with differential.Pair(tmp_path_factory.mktemp("ctl")) as both:
        yield both


def environment():
    return dict({k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}, ETCDCTL_API="3")


class Shell:
    """Runs etcdctl against one side and takes out of its outputs what names that side."""

    def __init__(self, etcdctl, side, directory):
        self.etcdctl, self.side, self.directory = etcdctl, side, directory
        header = side.client.call("Maintenance.Status").header
        member = header.member_id
        self.numbers = (member, header.cluster_id)
        self.names = [("%d" % header.cluster_id, "<cluster>"), ("%x" % header.cluster_id, "<cluster>"),
                      ("%d" % member, "<member>"), ("%x" % member, "<member>"),
                      (side.server.address, "<client>"), ("127.0.0.1:%d" % side.server.peer_port, "<peer>"),
                      (str(directory), "<directory>")]

    def command(self, arguments):
        return [self.etcdctl, "--endpoints", self.side.server.address] + [
            str(a).replace("{directory}", str(self.directory)) for a in arguments]

    def run(self, arguments, stdin=None, timeout=20):
        done = subprocess.run(self.command(arguments), input=stdin, capture_output=True, env=environment(), timeout=timeout,
                              cwd=str(self.directory))
        output = done.stdout
        if "protobuf" in arguments:
            output = self.message(output)
        return done.returncode, self.neutral(output), self.neutral(done.stderr)

    def output(self, *arguments):
        """The unchanged output of a command that must succeed."""
        return run(self.command(arguments), env=environment()).stdout

    def message(self, output):
        """A protobuf output without its server's names."""
        for number in self.numbers:
            output = output.replace(M.MemberRemoveRequest(ID=number).SerializeToString()[1:], b"<id>")
        output = re.sub(rb"\x12.\x08<id>", b"<member>", output, flags=re.S)
        # The header's length depends on them and its term on the election; its revision counts. Prompts may precede it.
        return re.sub(rb"^\x0a.\x08<id>\x10<id>((?:\x18[\x80-\xff]*[\x00-\x7f])?)(?:\x20[\x80-\xff]*[\x00-\x7f])?",
                      rb"<header>\1", output, flags=re.S | re.M)

    def neutral(self, output):
        text = output.decode("latin-1")
        for name, token in self.names:
            text = text.replace(name, token)
        for pattern, token in NEUTRAL:
            text = re.sub(pattern, token, text)
        return text


NEUTRAL = [
    (r"client-[0-9a-f-]{36}", "client-<id>"), (r'"took":[\d.]+', '"took":0'), (r'"size":"[^"]+"', '"size":""'),
    (r'"raft_term":\d+', '"raft_term":0'), (r'"RaftTerm" : \d+', '"RaftTerm" : 0'),
    # Ids are random: some begin with zeros, which are not printed.
    (r"\b[0-9a-f]{11,16}\b", "<id>"), (r"\b\d{16,20}\b", "<id>"), (r"took = [\d.]+[mµ]?s", "took = <time>"),
    (r"took [\d.]+[\w\xc2\xb5]*s", "took <time>"), (r'"took":"[^"]+"', '"took":"<time>"'),
    (r"[\d.]+[mµn\xc2\xb5]*s\b", "<time>"),
    (r"remaining\(\d+s\)", "remaining(<time>)"), (r'"ttl":\d+', '"ttl":0'), (r'"TTL" : \d+', '"TTL" : 0'),
    (r'\{"level":"(\w+)","ts":"?[^,]+,', r'{"level":"\1",'), (r'"caller":"[^"]+"', '"caller":""'),
    (r"0x[0-9a-f]{8,}", "<pointer>"), (r"[-+]{4,}", "----"), (r" {2,}", " "),
]


@pytest.fixture
def shells(etcdctl, pair, tmp_path_factory):
    yield [Shell(etcdctl, side, tmp_path_factory.mktemp(side.name)) for side in pair.sides]
    # A lease that stays would expire during a later test, and not at the same moment on both sides.
    for side in pair.sides:
        for lease in side.client.leases():
            side.client.revoke(lease)


@pytest.fixture
def alike(shells):
    """Runs a command on both sides at once; its exit code and outputs must be the same. Returns Moonraft's."""
    with ThreadPoolExecutor(2) as pool:
        def compare(*arguments, stdin=None, timeout=20):
            stdin = stdin.encode() if stdin is not None else None
            etcd, moonraft = pool.map(lambda shell: shell.run(arguments, stdin, timeout), shells)
            assert moonraft == etcd, arguments
            return moonraft
        yield compare


# -- Keys


@pytest.mark.parametrize("form", FORMATS)
def test_reads_and_writes(alike, pair, form):
    first = pair.moonraft.client.revision() + 1
    for command in (
            ("put", "k", "v"), ("put", "k", "v2", "--prev-kv"), ("put", "k/a\n", "bin\x01\xff"), ("put", "k/b", "b"),
            ("put", "k", "--ignore-value"), ("put", "k", "x", "--ignore-lease"), ("get", "k"), ("get", "k", "--prefix"),
            ("get", "", "--prefix", "--keys-only"), ("get", "none"), ("get", "k", "--rev", first),
            ("get", "k", "--prefix", "--limit", "1"), ("get", "k", "--hex"),
            ("del", "none"), ("del", "k", "--prev-kv"), ("del", "k", "k/az", "--prev-kv"), ("del", "", "--from-key")):
        alike(*command, "-w", form)


def test_ranges_and_their_order(alike):
    for name, value in ("a3", "b1", "c2", "a4"):
        assert alike("put", "r/" + name, value) == (0, "OK\n", "")
    for flags in ("r/b", "--from-key", "--from-key --limit 2", "--consistency s", "--print-value-only", "-w fields",
                  "-w protobuf"):
        assert alike("get", "r/a", *flags.split())[0] == 0
    for flags in ("--order DESCEND", "--sort-by VALUE --order ASCEND", "--sort-by MODIFY --order DESCEND",
                  "--sort-by VERSION --order DESCEND --limit 1", "--sort-by CREATE", "--count-only -w fields"):
        alike("get", "r/", "--prefix", *flags.split())
    assert alike("del", "r/", "--prefix")[1] == "3\n"


def test_a_large_value_from_standard_input(alike):
    value = "x" * 1_000_000
    alike("put", "large", stdin=value)
    assert alike("get", "large", "--print-value-only")[1] == value + "\n"
    alike("del", "large")


def test_compaction_and_what_it_makes_unreadable(alike, pair):
    for value in "123":
        alike("put", "c", value)
    now = pair.moonraft.client.revision()
    assert alike("compaction", now - 1)[1] == "compacted revision %d\n" % (now - 1)
    assert alike("compaction", now, "--physical")[0] == 0
    for command in (("compaction", now), ("get", "c", "--rev", now - 1), ("watch", "c", "--rev", now - 1)):
        assert "required revision has been compacted" in alike(*command)[2]


@pytest.mark.parametrize("form", FORMATS)
def test_transactions(alike, form):
    for text in (
            'mod("t") > "0"\n\nput t yes\nget t\n\nput t no\nget t\ndel none\n\n',
            'value("t") = "no"\nver("t") = "1"\ncreate("t") < "9999"\n\nget t\n\n\n',
            'mod("t") > "0"\n\nput t yes\nget t\ndel t\n\nput t no\n\n', 'lease("t") = "0"\n\nget t\n\n\n', "\n\n\n",
            'value("t") = "x"\n\n\nget t --prefix\nput u "quoted value" --prev-kv\n\n', '\ndel t --prefix --prev-kv\n\n\n'):
        alike("txn", "-w", form, stdin=text)
    alike("txn", "-i", "-w", form, stdin='value("t") = "x"\n\n\nget t\n\n')


def test_rejections(alike):
    for command in (
            ("put", "none", "--ignore-value"), ("put", "k", "x", "--lease", "1234"), ("put", "", "x"),
            ("get", "k", "--rev", "999999"), ("compaction", "999999"), ("watch", "b", "a"),
            ("lease", "grant", "99999999999"), ("lease", "revoke", "1"), ("lease", "keep-alive", "--once", "77"),
            ("member", "add", "m2", "--peer-urls", "x"), ("member", "remove", "1"), ("member", "promote", "1"),
            ("member", "update", "1", "--peer-urls", "http://127.0.0.1:9"), ("move-leader", "1"),
            ("endpoint", "hashkv", "--rev", "999999")):
        assert alike(*command)[0] != 0, command
    for text in ("\nput t 1\nput t 2\n\n\n", "\nget t --rev=99999\n\n\n"):
        assert alike("txn", stdin=text)[0] != 0, text


# -- Leases


@pytest.mark.parametrize("form", FORMATS[:-1])
def test_leases(alike, pair, shells, form):
    """Not as protobuf, where the id of a new lease and the time left cannot be taken out."""
    known = "32695410dcc0ca06"
    for side in pair.sides:
        side.client.grant(500, ID=int(known, 16))
    assert re.search(r"TTL\(500s\), remaining\((500|4\d\d)s\)", shells[1].output("lease", "timetolive", known))
    assert known in shells[1].output("lease", "list")
    for command in (
            ("put", "l", "1"), ("put", "l", "--ignore-value", "--lease", known), ("put", "l", "2", "--ignore-lease"),
            ("get", "l"), ("lease", "grant", "100"), ("lease", "timetolive", known, "--keys"),
            ("lease", "keep-alive", "--once", known), ("lease", "list"), ("lease", "revoke", known), ("get", "l"),
            ("lease", "timetolive", known, "--keys"), ("lease", "keep-alive", known)):
        alike(*command, "-w", form)


@pytest.mark.long
def test_lease_keep_alive_keeps_running(shells):
    moonraft = shells[1]
    lease = moonraft.output("lease", "grant", "6").split()[1]
    with contextlib.closing(Running([moonraft], "lease", "keep-alive", lease)) as renewing:
        renewing.printed("lease <id> keepalived with TTL(6)\n" * 2)


# -- Members and maintenance


@pytest.mark.parametrize("form", FORMATS)
def test_members_and_endpoints(alike, form):
    """The hashes are equal only before the tests of locks, whose keys have random names."""
    for command in (("member", "list"), ("endpoint", "health"), ("endpoint", "health", "--cluster"), ("alarm", "list"),
                    ("alarm", "disarm"), ("endpoint", "hashkv")):
        alike(*command, "-w", form)


def test_defragmentation(alike):
    assert alike("defrag")[0] == alike("defrag", "--cluster")[0] == 0


def test_an_alarm_stops_writes_until_it_is_disarmed(alike, shells):
    for shell in shells:
        shell.side.client.call("Maintenance.Alarm", action=1, memberID=shell.numbers[0], alarm=1)
    try:
        assert alike("alarm", "list")[1] == "memberID:<member> alarm:NOSPACE \n"
        assert "etcdserver: mvcc: database space exceeded" in alike("put", "alarm", "v")[2]
        assert "NOSPACE" in shells[1].output("endpoint", "status", "-w", "table")
    finally:
        alike("alarm", "disarm")
    assert alike("alarm", "list")[1] == "" and alike("put", "alarm", "v")[1] == "OK\n"


def test_a_password_is_no_obstacle_while_authentication_is_off(alike):
    alike("auth", "status")
    assert alike("--user", "root:secret", "get", "k")[0] == 0


def test_the_status_of_an_endpoint_with_a_scheme(etcdctl, pair):
    """clientv3 puts the endpoint as written into :authority, which was rejected as malformed."""
    done = run([etcdctl, "endpoint", "status", "-w", "json"],
               env={"ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": pair.moonraft.server.url})
    shown, status = json.loads(done.stdout)[0]["Status"], pair.moonraft.client.call("Maintenance.Status")
    assert (shown["version"], shown["leader"], shown["raftTerm"]) == (status.version, status.leader, status.raftTerm)
    assert shown["header"]["raft_term"] == status.header.raft_term and shown["dbSize"] > 0


def test_status_columns(shells):
    """Versions and sizes differ; everything else of a status is the same."""
    for form in ("simple", "json", "fields", "table"):
        outputs = []
        for shell in shells:
            code, out, errors = shell.run(("endpoint", "status", "-w", form))
            outputs.append((code, re.sub(r"[\d.]+( [kM]?B)?", "0", out), errors))
        assert outputs[0] == outputs[1]


def test_snapshot_save(alike):
    code, _, _ = alike("snapshot", "save", "{directory}/saved.db")
    assert code == 0


# -- Commands that keep running


class Running:
    """The same command left running on both sides."""

    def __init__(self, shells, *arguments):
        self.shells = shells
        self.outputs = [(tempfile.TemporaryFile(), tempfile.TemporaryFile()) for _ in shells]
        self.processes = [subprocess.Popen(shell.command(arguments), stdin=subprocess.PIPE, stdout=out, stderr=errors,
                                           env=environment(), cwd=str(shell.directory))
                          for shell, (out, errors) in zip(shells, self.outputs)]

    def results(self):
        """For each side: the exit code or None, and both outputs so far."""
        return [(process.poll(), *(shell.neutral(os.pread(file.fileno(), 1 << 20, 0)) for file in files))
                for process, shell, files in zip(self.processes, self.shells, self.outputs)]

    def printed(self, text="", times=1):
        eventually(lambda: all(out and out.count(text) >= times for _, out, _ in self.results()), 10)
        return self

    def type(self, text):
        for process in self.processes:
            process.stdin.write(text.encode())
            process.stdin.flush()

    def finish(self, interrupt=None):
        # One side may be slower. The last comparison shows a difference that stays.
        with contextlib.suppress(AssertionError):
            eventually(lambda: len(set(self.results())) == 1)
        for process in self.processes:
            if interrupt is not None:
                process.send_signal(interrupt)
        for process in self.processes:
            process.communicate(timeout=10)
        results = self.results()
        assert results[1] == results[0]
        return results[1]

    def close(self):
        for process, files in zip(self.processes, self.outputs):
            process.kill()
            process.wait()
            for file in (process.stdin, *files):
                file.close()


@pytest.fixture
def start(shells):
    running = []

    def begin(*arguments):
        running.append(Running(shells, *arguments))
        return running[-1]
    yield begin
    for commands in running:
        commands.close()


def watchers(pair):
    """How many watchers each side has."""
    counts = []
    for side in pair.sides:
        text = urllib.request.urlopen(side.server.url + "/metrics", timeout=5).read().decode()
        counts.append(float(re.search(r"^etcd_debugging_mvcc_watcher_total (\S+)", text, re.M).group(1)))
    return counts


@pytest.mark.parametrize("form", FORMATS[:3])
def test_watch(start, pair, alike, form):
    eventually(lambda: watchers(pair) == [0, 0], 10)
    events, future = start("watch", "w", "--prefix", "--prev-kv", "-w", form), start("watch", "w", "--rev", "999999")
    eventually(lambda: watchers(pair) == [2, 2], 10)
    for command in (("put", "w", "0"), ("put", "w", "1"), ("put", "w/1", "2"), ("del", "w", "--prefix")):
        alike(*command)
    events.printed('"type":1' if form == "json" else "DELETE", times=2).finish(signal.SIGINT)
    assert future.finish(signal.SIGINT)[1] == ""


def test_a_watch_as_a_table_ends_at_its_first_event(pair, alike):
    """etcdctl has no table for events."""
    alike("put", "table", "value")
    code, _, errors = alike("watch", "table", "--rev", pair.moonraft.client.revision(), "-w", "table")
    assert code != 0 and "table not supported as output format" in errors


def test_a_watch_from_the_past_runs_a_command_for_each_event(start, pair, alike):
    alike("put", "e", "value")
    watching = start("watch", "e", "--rev", pair.moonraft.client.revision(), "--", "sh", "-c", "env | grep ETCD_WATCH_ | sort")
    watching.printed('ETCD_WATCH_VALUE="value"')
    alike("del", "e")
    watching.printed('ETCD_WATCH_VALUE=""').finish(signal.SIGINT)


def test_interactive_watch(start, pair, alike):
    eventually(lambda: watchers(pair) == [0, 0], 10)
    interactive = start("watch", "-i")
    interactive.type("watch i\nwatch j --prefix --prev-kv\n")
    eventually(lambda: watchers(pair) == [2, 2], 10)
    # The two watches print independently, so each event must be complete before the next.
    for command, last in ((("put", "i", "one"), "one\n"), (("put", "j/1", "two"), "two\n"), (("del", "j/1"), "j/1\n\n")):
        alike(*command)
        interactive.printed(last)
    interactive.type("progress\n")
    interactive.printed("progress notify", times=2).finish()


def wait_for_two_keys(pair, prefix):
    eventually(lambda: all(side.client.prefix(prefix).count == 2 for side in pair.sides), 10)


def test_a_command_runs_when_it_gets_the_lock(alike, start, pair):
    holder = start("lock", "held", "--ttl", "60").printed("held/")
    waiter = start("lock", "held", "echo", "inside")
    wait_for_two_keys(pair, b"held/")
    assert waiter.results() == [(None, "", "")] * 2
    holder.finish(signal.SIGINT)
    assert waiter.finish() == (0, "inside\n", "")
    assert alike("get", "held", "--prefix")[1] == ""
    assert alike("lock", "held", "--", "sh", "-c", "exit 3")[0] != 0


def test_the_next_candidate_is_elected_when_the_leader_resigns(alike, start, pair):
    first = start("elect", "office", "one").printed("one\n")
    listener = start("elect", "-l", "office").printed("one\n")
    second = start("elect", "office", "two")
    wait_for_two_keys(pair, b"office/")
    first.finish(signal.SIGINT)
    listener.printed("two\n").finish(signal.SIGINT)
    second.printed("two\n").finish(signal.SIGINT)
    assert alike("get", "office", "--prefix")[1] == ""


def test_make_mirror(shells, pair, alike):
    """Each side copies a prefix into itself under another name."""
    alike("put", "m/1", "a")
    alike("put", "m/2", "b")
    mirrors = []
    try:
        for shell in shells:
            mirrors.append(subprocess.Popen(
                shell.command(("make-mirror", "--prefix", "m/", "--dest-prefix", "copy/", shell.side.server.address)),
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment()))
        wait_for_two_keys(pair, b"copy/")
        alike("put", "m/3", "c")
        alike("del", "m/1")
        eventually(lambda: all([kv.key for kv in side.client.prefix(b"copy/").kvs] == [b"copy/2", b"copy/3"]
                               for side in pair.sides), 10)
    finally:
        for mirror in mirrors:
            mirror.kill()
            mirror.wait()
    alike("get", "copy/", "--prefix")
    alike("del", "", "--from-key")
