"""A member stays within its memory budget when many connections are busy at once (docs/operating/sizing.md).

Method: the budget of the smallest member, and the peak of the memory that the kernel could not reclaim.
"""

import os
import signal
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack

import pytest

from certificates import Authority, SecureServer
from harness import Server
from monitoring import scrape

pytestmark = [pytest.mark.moonraft]

MIB = 1 << 20
PATIENCE = 120


def peak_while(member, work):
    with ThreadPoolExecutor(1) as pool:
        running, peak = pool.submit(work), 0
        while wait([running], 0.005).not_done:
            peak = max(peak, member.anonymous_bytes())
        running.result()
    return peak


def test_hundreds_of_connections_send_large_requests_at_once(tmp_path):
    member = SecureServer(tmp_path, Authority(tmp_path / "authority"), ["--limits.memory", "128MiB"]).start()
    with ExitStack() as stack:
        clients = [stack.enter_context(member.client()) for _ in range(500)]
        for call in [client.future("KV.Range", PATIENCE, key=b"key") for client in clients]:
            call.result()
        # Unlike values, these keys need no disk.
        key = os.urandom(400_000)

        def send():
            member.signal(signal.SIGSTOP)
            calls = [client.future("KV.Range", PATIENCE, key=key) for client in clients]
            member.signal(signal.SIGCONT)
            for call in calls:
                call.result()

        peak = peak_while(member, send)
    member.stop()
    assert peak < 96 * MIB


@pytest.mark.parametrize("flags, limit", [
    (["--limits.memory", "64MiB"], 512), (["--limits.memory", "256MiB"], 1024),
    (["--limits.memory", "64MiB", "--limits.connections", "3000"], 3000)])
def test_the_budget_limits_the_connections_unless_the_operator_does(tmp_path, flags, limit):
    member = Server(tmp_path, flags=flags).start()
    assert scrape(member)[1]["moonraft_client_connections_limit"] == limit
    member.stop()
