"""A test record or a replay never makes Loki reject the backlog. The receiver imitates Loki's rule about late entries."""

import json
from collections import defaultdict

import pytest

from harness import ROOT, Server, eventually, moonctl_binary, run
from receivers import Webhook

pytestmark = pytest.mark.moonraft


class Loki:
    """Stricter than Loki: it accepts no entry that is behind the newest of its stream."""

    def __init__(self):
        self.newest, self.keys, self.is_up = defaultdict(int), set(), True

    def answer(self, request):
        streams = json.loads(request.body)["streams"]
        is_test = "sent by moonctl" in request.body.decode()
        if not (self.is_up or is_test):
            return 503
        is_behind = False
        for stream in streams:
            labels = json.dumps(stream["stream"])
            for time, line in stream["values"]:
                if int(time) < self.newest[labels]:
                    is_behind = True
                    continue
                self.newest[labels] = int(time)
                self.keys.update(op["key"] for op in json.loads(line).get("ops", []))
        if not is_behind:
            return 204
        request.wfile.write(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 20\r\n\r\nentry too far behind")


@pytest.fixture
def loki():
    return Loki()


@pytest.fixture
def member(tmp_path, loki):
    with Webhook() as hook:
        hook.answer = loki.answer
        config = tmp_path / "node.toml"
        config.write_text('[[plugin]]\nname = "audit-log"\nconfig = { url = "%s", format = "loki" }\nmatch.rpcs = ["put"]\n' % hook.url)
        member = Server(tmp_path, config=config, flags=["--plugins.folder", str(ROOT / "plugins")]).start()
        yield member
        member.stop()


def sink(member, *arguments):
    return run([moonctl_binary(), *member.ctl_flags, "sink", *arguments]).stdout


def test_a_test_record_does_not_make_loki_reject_the_backlog(member, loki):
    loki.is_up = False
    member.client().put(b"/waiting")
    sink(member, "test", "audit-log/webhook")
    loki.is_up = True
    eventually(lambda: "/waiting" in loki.keys)
    assert not any("late" in json.loads(labels) for labels in loki.newest)


def test_loki_gets_a_replay_that_is_older_than_its_stream(member, loki):
    member.client().put(b"/new")
    eventually(lambda: "/new" in loki.keys)
    letters = member.data / "sinks/dead-letters/audit-log/webhook.jsonl"
    letters.parent.mkdir(parents=True)
    letters.write_text('{"time":"2026-01-05T10:00:00Z","ops":[{"key":"/old"}]}\n')
    sink(member, "replay", "audit-log/webhook")
    eventually(lambda: "/old" in loki.keys)
    assert [json.loads(labels).get("late") for labels in loki.newest] == [None, "2026-01-05T10"]
