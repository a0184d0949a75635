"""The JSON gateway responds as etcd 3.7.1 did, request by request."""

import json

import pytest

from gateway import exchanges, replay
from harness import Server

pytestmark = pytest.mark.moonraft

#: What Moonraft returns otherwise, and why.
DIFFERENT = {
    "defragment": "the answer has a header, like all others",
    "status": "its own version, and no limit of bbolt",
    "snapshot (first 60 bytes)": "the pieces have other sizes",
}

#: Requests that cannot be parsed. Only the wording of the error differs.
REWORDED = {"not json", "bad base64", "string where bool is due", "number as key", "fraction as limit"}


def parsed(text):
    try:
        return json.loads(text)
    except ValueError:
        return text.strip()


def expected(status, text):
    """Clients of etcd 3.5 read the text of an error from `error`, which 3.7 no longer sends."""
    answer = parsed(text)
    if status >= 400 and isinstance(answer, dict):
        answer["error"] = answer["message"]
    return status, answer


@pytest.fixture
def server(tmp_path, binary):
    """An empty store, with the name of the one that was recorded."""
    member = Server(tmp_path, name="default").start()
    yield member
    member.stop()


def test_every_recorded_exchange(server):
    differences, tokens, count = [], {}, 0
    for exchange in exchanges():
        name, _, _, path, _, answers, is_open, revisions = exchange
        count += 1
        got, still_open, got_revisions = replay(server, exchange, tokens)
        if name in DIFFERENT:
            continue
        got = [(status, parsed(text)) for status, text in got]
        wanted = [expected(*answer) for answer in answers]
        if name in REWORDED:
            for _, answer in got + wanted:
                assert answer.pop("error") == answer.pop("message") != ""
        if path.endswith("/leases"):
            for _, answer in got + wanted:
                answer["leases"].sort(key=str)
        if (got, still_open, got_revisions) != (wanted, is_open, revisions):
            differences.append("%s\n  got    %s %s %s\n  wanted %s %s %s" % (
                name, got, "open" if still_open else "", got_revisions, wanted, "open" if is_open else "", revisions))
    assert count == 149
    assert not differences, "\n".join(differences)
