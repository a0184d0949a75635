"""Runs the production profile under a mix of everything that repeats in a long life, and fails if a member keeps growing.

Logins, new TLS connections, watches, leases, reloads, activations of plugins, backups and traces come far more often than in
production. Everything with a setting for its bound has a small one, so that the members reach their steady state in the first
third. Only doctor's time series fill for an hour, by some hundred KiB in ten minutes.
"""

import argparse
import contextlib
import itertools
import os
import signal
import statistics
import sys
import tempfile
import threading
import time
import traceback
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "EndToEnd/support"))

import grpc

from accounts import add_user
from archives import age_key, await_revision, backup
from collectors import GRPCCollector
from faultfs import compiled
from harness import ROOT, prefix_end
from production import BINDINGS, Production

TOKEN_SECONDS = 10
FLAGS = ["--auth-token-ttl", str(TOKEN_SECONDS), "--snapshot-count", "2000", "--snapshot-catchup-entries", "500",
         "--storage.wal-segment-size", "2MiB", "--backup.interval", "30s", "--backup.keep", "4",
         "--backup.change-interval", "100ms", "--enable-distributed-tracing", "--distributed-tracing-sampling-rate", "50000"]
#: A member reloads only if it has plugins of its own, beside the shared ones.
OWN_BINDINGS = """
[[plugin]]
name = "policy"
match = { prefixes = ["/services/"] }
"""
LEASE_SECONDS = 2
#: Plugins are loaded in bursts. Without the pauses, loading takes all the time of a slow machine, and hardly a key is written.
BURST_SECONDS, PAUSE_SECONDS = 5, 25
#: A snapshot may have arrived just before a round, and be installed during it.
RECENT_LOG_BYTES = 4096
#: A failed round fails the run. But a run of hours still measures the growth, unless so many fail.
MAX_FAILED_ROUNDS = 100
ARCHIVE_WARNINGS = ("has a gap", "objects have disappeared", "backups of other data")
MiB = 1 << 20
#: How much more a member may use in the last third of the run than in the middle one. A leak shows in the heap. Resident
#: memory also has the free space of glibc's arenas, which drifts by up to 2 MiB between two thirds.
TOLERATED = {"heap in use": 1 * MiB, "resident memory": 3 * MiB, "files": 4, "threads": 1, "data directory": 3 * MiB}


def measure_heaps(production):
    """Makes each member report the size of its heap, from its start on."""
    library = compiled("heapuse.c", "heapuse.so", "-shared", "-fPIC")
    assert library, "the soak needs a C compiler"
    for member in production.members:
        member.env.update(LD_PRELOAD=str(library), HEAPUSE_FILE=str(production.directory / (member.name + ".heap")))


def heap_bytes(member):
    return int.from_bytes(Path(member.env["HEAPUSE_FILE"]).read_bytes(), sys.byteorder)


def usage(member):
    process = Path("/proc/%d" % member.process.pid)
    size = 0
    # Files and directories disappear meanwhile. Unlike `Path.rglob`, `os.walk` skips such a directory.
    for directory, directories, files in os.walk(member.data):
        for name in directories + files:
            with contextlib.suppress(FileNotFoundError):
                size += os.stat(os.path.join(directory, name)).st_blocks * 512
    return {"heap in use": heap_bytes(member), "resident memory": member.anonymous_bytes(),
            "files": len(os.listdir(process / "fd")), "threads": len(os.listdir(process / "task")), "data directory": size}


def growth(samples):
    """From the middle third to the last. Medians ignore what is only in use for a moment."""
    third = len(samples) // 3
    return statistics.median(samples[2 * third:]) - statistics.median(samples[third:2 * third])


def await_burst():
    period = BURST_SECONDS + PAUSE_SECONDS
    position = time.monotonic() % period
    if position >= BURST_SECONDS:
        time.sleep(period - position)


class TokenUse(grpc.UnaryUnaryClientInterceptor):
    """Notes when the last successful call began, because each use restarts the lifetime of a token."""

    def __init__(self):
        self.last = time.monotonic()

    def intercept_unary_unary(self, continuation, details, request):
        begun = time.monotonic()
        outcome = continuation(details, request)
        if outcome.exception() is None:
            self.last = begun
        return outcome


class CountingCollector(GRPCCollector):
    """Keeps no request, because a run of hours has too many."""

    span_count = 0

    def take(self, request, headers):
        response = super().take(request, headers)
        self.span_count += sum(len(scope.spans) for group in request.resource_spans for scope in group.scope_spans)
        self.requests.clear()
        self.headers.clear()
        return response


class Mix:
    """Each method is one round of a kind of work, with its number."""

    def __init__(self, production):
        self.production = production
        with production.members[0].client() as client:
            add_user(client, "app", ("READWRITE", b"/", b"0"))

    def member(self, number):
        return self.production.members[number % 3]

    @contextlib.contextmanager
    def login(self, number, user="root"):
        """A client of one member. Its round ends early if the token becomes invalid for one of the documented reasons."""
        member = self.member(number)
        use, log_bytes = TokenUse(), member.log_path.stat().st_size
        try:
            with member.client(user) as client:
                client.channel = grpc.intercept_channel(client.channel, use)
                yield client
        except grpc.RpcError as error:
            if error.code().name != "UNAUTHENTICATED":
                raise
            with open(member.log_path, "rb") as log:
                log.seek(max(0, log_bytes - RECENT_LOG_BYTES))
                has_received_snapshot = b"snapshot received" in log.read()
            seconds = time.monotonic() - use.last
            if not has_received_snapshot and seconds < TOKEN_SECONDS:
                raise
            print(time.strftime("%T"), "a token was idle for %.1f s; snapshot: %s" % (seconds, has_received_snapshot), flush=True)

    def session(self, number):
        """What a short-lived process does: it connects, logs in, and abandons its token, its watch and its lease."""
        with self.login(number, "app") as client, client.watch() as stream:
            key = b"/policy/sessions/%d" % number
            stream.open(key)
            start = time.monotonic()
            try:
                client.put(key, b"x", lease=client.grant(LEASE_SECONDS).ID)
            except grpc.RpcError as error:
                # On a busy machine, the lease can expire between the two calls.
                if error.code().name == "NOT_FOUND" and time.monotonic() - start >= LEASE_SECONDS:
                    return print(time.strftime("%T"), "a lease expired before its put", flush=True)
                raise
            stream.events(1)

    def traffic(self, number):
        with self.login(number) as client:
            for each in range(50):
                client.put(b"/objects/%d" % ((number * 50 + each) % 500), os.urandom(2048))
                client.get(b"/objects/%d" % each)
            client.put(b"/services/soak/web", b'{"owner": "soak", "replicas": 1, "image": "registry.example.org/web"}')
            client.range(b"/objects/", prefix_end(b"/objects/"))
            try:
                client.put(b"/policy/json/%d" % number, b"not JSON")
            except grpc.RpcError as error:
                assert error.code().name == "INVALID_ARGUMENT", error
            else:
                raise AssertionError("the policy does not run")
            client.compact(client.revision() - 20)

    def reload(self, number):
        await_burst()
        self.member(number).signal(signal.SIGHUP)
        with urllib.request.urlopen(self.member(number).url + "/metrics", context=self.production.tls) as page:
            page.read()
        time.sleep(0.1)

    def activation(self, number):
        await_burst()
        bindings = BINDINGS.replace('name = "audit-log"', 'name = "audit-log"\nconfig = {{ max_bytes = "1MiB", max_files = 2 }}')
        path = self.production.directory / "soak.toml"
        path.write_text(bindings.replace("max_depth = 1000", "max_depth = %d" % (1000 + number % 2))
                        .format(changes=self.production.changes.url))
        packages = sorted(manifest.parent for manifest in (ROOT / "plugins").glob("*/plugin.toml"))
        self.production.ctl("plugin", "push", *packages, "--bindings", path, "--replace")
        self.production.ctl("plugin", "activate")


def repeat(work, stop, failures):
    for number in itertools.count():
        if stop.is_set():
            return number
        try:
            work(number)
        except Exception:
            print(time.strftime("%T"), traceback.format_exc(), flush=True)
            failures.append("%s %d" % (work.__name__, number))
            if len(failures) >= MAX_FAILED_ROUNDS:
                stop.set()


def soak(production, seconds):
    """Returns the samples of each member, one for each second, and the rounds that failed."""
    failures = []
    mix, stop, samples = Mix(production), threading.Event(), {member.name: [] for member in production.members}
    with ThreadPoolExecutor(4) as pool:
        kinds = (mix.session, mix.traffic, mix.reload, mix.activation)
        jobs = {work.__name__: pool.submit(repeat, work, stop, failures) for work in kinds}
        try:
            end = time.monotonic() + seconds
            while not stop.wait(1) and time.monotonic() < end:
                for member in production.members:
                    samples[member.name].append(usage(member))
        finally:
            stop.set()
    print("rounds:", ", ".join("%s %d" % (name, job.result()) for name, job in jobs.items()))
    for member in production.members:
        assert "plugins reloaded" in member.log_text(), member.tail()
    if failures:
        # The directory is deleted at the end.
        for member in production.members:
            print("%s:\n%s" % (member.name, member.tail()))
    if len(failures) >= MAX_FAILED_ROUNDS:
        sys.exit("%d rounds have failed" % len(failures))
    return samples, failures


def check_archive(production, archive, key):
    """Stops the members, and returns the problems of their archive."""
    with production.leader().client() as client:
        await_revision(client.revision(), archive)
    for member in production.members:
        member.kill()
    problems = ["%s: %s" % (member.name, line) for member in production.members for line in member.log_text().splitlines()
                if any(warning in line for warning in ARCHIVE_WARNINGS)]
    verified = backup("verify", archive, "--all", "--identity", key, check=False)
    print(verified.stdout, end="")
    return problems + [verified.stderr] if verified.returncode else problems


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=600)
    options = parser.parse_args()

    with tempfile.TemporaryDirectory(prefix="moonraft-soak-") as directory, CountingCollector() as collector:
        own, archive, key = (Path(directory, name) for name in ("own.toml", "archive", "key"))
        own.write_text(OWN_BINDINGS)
        flags = [*FLAGS, "--config", str(own), "--plugins.folder", str(ROOT / "Benchmarks/plugins"),
                 "--backup.folder", str(archive), "--backup.recipients", age_key(key),
                 "--distributed-tracing-address", collector.address]
        with Production(directory, flags) as production:
            measure_heaps(production)
            samples, failures = soak(production.start(), options.seconds)
            problems = check_archive(production, archive, key)
    print("spans:", collector.span_count)
    if not collector.span_count:
        problems.append("no trace has arrived")
    growing = []
    for member, measure in itertools.product(samples, TOLERATED):
        values = [sample[measure] for sample in samples[member]]
        sixths = [statistics.median(values[part * len(values) // 6:(part + 1) * len(values) // 6]) for part in range(6)]
        shown = ["%.1f" % (value / MiB) if TOLERATED[measure] >= MiB else "%d" % value for value in sixths]
        print("%s %-15s %s%s" % (member, measure, " ".join(shown), " MiB" * (TOLERATED[measure] >= MiB)))
        if growth(values) > TOLERATED[measure]:
            growing.append("%s of %s" % (measure, member))
    problems += ["still growing: " + each for each in growing] + ["failed round: " + each for each in failures]
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
