"""Lines of very different sizes reach other systems whole and in order, also when many of them had to wait.

Method: tiny values and values of 700 KiB are written while the receiver is away. Two large ones do not fit into one
request, but the tiny one after them would.
"""

import json

import pytest

from feeds import verbose
from harness import ROOT, Server, eventually
from receivers import Webhook
from remote_sinks import started

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

LARGE = 700 << 10
SIZES = [1, LARGE, LARGE, 1, 1, LARGE, 1, LARGE, 1] * 2
#: Each value has a letter of its own, so a line that is made of two is found.
VALUES = {"/config/%02d" % number: chr(ord("a") + number) * size for number, size in enumerate(SIZES)}

AUDIT = """[plugins]
folder = "%s"
[[plugin]]
name = "audit-log"
[plugin.match]
rpcs = ["put"]
stages = ["decided"]
[plugin.config]
level = "full"
max_record = "1MiB"
url = "%s"
"""


@pytest.fixture
def hook():
    """A webhook that is away until the test opens it."""
    with Webhook() as made:
        made.close()
        yield made


def write_values(member):
    with member.client() as client:
        for key, value in VALUES.items():
            client.put(key.encode(), value.encode(), timeout=30)


def has_cut_line(request):
    """A request that the member has given up halfway does not count."""
    try:
        json.loads(request.body)
        return False
    except ValueError:
        return len(request.body) == int(request.headers["Content-Length"])


def assert_all_arrive(hook, put_of):
    """Opens the webhook. `put_of` finds key and value in the data of an event. Events can arrive twice."""
    def puts():
        assert not any(map(has_cut_line, list(hook.requests))), "a request has a cut line"
        return [put_of(event["data"]) for event in list(hook.events)]

    hook.open()
    eventually(lambda: max(VALUES) in [put["key"] for put in puts()], 60, interval=0.3)
    assert list(dict.fromkeys(put["key"] for put in puts())) == list(VALUES)
    assert [put["key"] for put in puts() if put["value"] != VALUES[put["key"]]] == []


@pytest.mark.parametrize("batch", [1, 500])
def test_large_and_tiny_changes_arrive_whole_and_in_order(tmp_path, hook, batch):
    member = started(tmp_path, url=hook.url, batch=batch)
    write_values(member)
    eventually(lambda: "Connection refused" in verbose(member), 20)
    assert_all_arrive(hook, lambda data: data)
    member.stop()


def test_large_and_tiny_audit_records_arrive_whole_and_in_order(tmp_path, hook):
    """These wait in files, and there they outlast a restart."""
    config = tmp_path / "moonraft.toml"
    config.write_text(AUDIT % (ROOT / "plugins", hook.url))
    member = Server(tmp_path, config=config).start()
    write_values(member)
    assert member.terminate(30) == 0
    member.start()
    assert_all_arrive(hook, lambda data: data["ops"][0])
    member.stop()
