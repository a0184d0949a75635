#!/usr/bin/env python3
"""Shows how fast the console opens with one million keys, and how much it delays another client.

    $(scripts/venv.sh) Benchmarks/console.py

Three members of the production profile run the programs in bin/. The other client puts and gets 200 times a second on the
member that serves the console. A browser on the same machine takes CPU time from the members, so the delay is also
measured with only the calls of the pages.
"""

import multiprocessing
import statistics
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.dont_write_bytecode = True
sys.path[:1] = [str(ROOT / "Tests/EndToEnd/support"), str(ROOT / "Tests/Long/torture")]

from accounts import bearing, password
from browser import Browser
from certificates import SecureClient
from gateway import b64, call
from harness import SERVER_BINARY, put_op
from member_process import refuse_debug_build
from production import Production

#: The quota of the profile is one million keys.
KEYS, BATCH, SECONDS, ROUNDS = 999_900, 100, 15, 3


def fill(member):
    """Half of the keys are in 50 folders, and half in folders of their own. A tenth has an older version."""
    def key(number):
        return b"/registry/pods/team-%d/web-%d" % (number % 100, number) if number % 2 else b"/users/%d/name" % number
    with member.client() as client:
        for first in [*range(0, KEYS, BATCH), *range(0, KEYS // 10, BATCH)]:
            client.txn(success=[put_op(key(number), b"x" * 200) for number in range(first, first + BATCH)], timeout=30)


def probe(address, authority, identity, token, results):
    with SecureClient(address, authority, identity) as client:
        client.metadata = bearing(token)
        client.put(b"/probe")
        results.put("ready")
        start, durations = time.monotonic(), []
        for number in range(SECONDS * 200):
            time.sleep(max(0, start + number / 200 - time.monotonic()))
            begun = time.monotonic()
            client.put(b"/probe") if number % 2 else client.range(b"/probe")
            durations.append(time.monotonic() - begun)
        results.put(sorted(durations)[len(durations) * 99 // 100] * 1000)


def p99_during(member, work):
    """Does the work once a second. Returns the p99 of the other client in milliseconds, and the seconds of each work."""
    context, production = multiprocessing.get_context("spawn"), member.production
    results, seconds = context.Queue(), []
    context.Process(target=probe, args=(member.address, production.authority, production.identity,
                                        member.headers["Authorization"], results)).start()
    results.get()
    while results.empty():
        begun = time.monotonic()
        work()
        seconds.append(time.monotonic() - begun)
        time.sleep(max(0, 1 - seconds[-1]))
    return results.get(), seconds


def main():
    refuse_debug_build(SERVER_BINARY)
    with tempfile.TemporaryDirectory() as work, Production(work, ["--clients.console"]) as production:
        member = production.start().follower()
        fill(member)
        with Browser(Path(work) / "profile", certificates=(production.authority, production.identity)) as page:
            page.open(member.url + "/console/")
            page.wait("!document.getElementById('login').hidden")
            page.type("#login [name=user]", "root")
            page.type("#login [name=password]", password("root"))
            page.press("Enter")
            page.wait_text("Live", "#connection")

            def opening(address, selector):
                def load():
                    page.open("about:blank")
                    page.open(member.url + "/console/#" + address)
                    page.wait("document.querySelector('%s') !== null" % selector)
                return load

            page.open("about:blank")
            kinds = {
                "nothing": lambda: None,
                "only the call for the usage": lambda: call(member, "/v3/inspection/usage", {"depth": 2, "limit": 20}),
                "keys, at the top": opening("keys", "#key-list a"),
                "keys, among 500,000 folders": opening("keys/in/" + b64("/users/"), "#key-list a"),
                "a key with its authors": opening("keys/key/" + b64("/users/0/name"), "#history .author"),
                "usage": opening("usage", "#usage-tree a"),
            }
            results = {name: [] for name in kinds}
            for _ in range(ROUNDS):
                for name, load in kinds.items():
                    results[name].append(p99_during(member, load))
                    page.open("about:blank")
    print("| Once a second | Median, s | Longest, s | p99 of the other client, ms |\n|---|---|---|---|")
    for name, rounds in results.items():
        seconds = [each for _, durations in rounds for each in durations]
        print("| %s | %.2f | %.2f | %.1f |" % (name, statistics.median(seconds), max(seconds),
                                              statistics.median(p99 for p99, _ in rounds)))


if __name__ == "__main__":
    main()
