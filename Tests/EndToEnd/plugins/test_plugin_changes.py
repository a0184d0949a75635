"""Plugins are changed member by member without any loss of service, and everybody can see that it is in progress.

Method: three members, each with a configuration and a plugin directory of its own, restarted or reloaded one after the
other while clients write through all of them.
"""

import signal
import urllib.request

import pytest

from cluster import Cluster
from clusters import FLAGS, accepts, http_status
from harness import eventually, failure
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

LIMIT = 'return { admit_validate = function(req) if #req.key > %d then return false, "too long" end end }'
BINDING = '[[plugin]]\nname = "limit"\norder = %d\n'


@pytest.fixture
def members(tmp_path, binary):
    """A cluster whose members have `plugins`: what is written there counts from the next start or reload."""
    with Cluster(tmp_path, 3, FLAGS, token="changes") as made:
        for member in made.list():
            member.plugins = Plugins(member.directory)
            member.plugins.write("limit", ["admit_validate"], LIMIT % 10)
            member.plugins.bind(BINDING % 5)
            member.flags = ["--config", str(member.plugins.config)]
        made.start()
        # They can agree on a leader before the two followers have met.
        eventually(lambda: all(differences(member) == [0, 0] for member in made.list()), 15)
        yield made


def differences(member):
    """How many plugins differ on each other member, by the metric."""
    with urllib.request.urlopen(member.url + "/metrics", timeout=10) as reply:
        lines = [line for line in reply.read().decode().splitlines() if line.startswith("moonraft_plugin_differences{")]
    return sorted(float(line.split()[-1]) for line in lines)


def agreement(member):
    status, text = http_status(member.url + "/readyz?verbose")
    assert status == 200, text
    return next(line for line in text.decode().splitlines() if "plugin_agreement" in line)


def test_a_rolling_restart_with_other_plugins_costs_no_quorum(members):
    first, second, third = members.list()
    for member in members.list():
        assert eventually(lambda: differences(member) == [0, 0])
        assert agreement(member) == "[+]plugin_agreement ok" and "plugins differ" not in member.log_text()
    for turn, member in enumerate(members.list()):
        member.plugins.write("limit", ["admit_validate"], LIMIT % 5)
        assert member.terminate() == 0
        # The other two go on by themselves, though they differ by now.
        others = [m for m in members.list() if m is not member]
        eventually(lambda: all(accepts(m) for m in others), 10)
        member.spawn()
        eventually(lambda: all(accepts(m) for m in members.list()), 15)
        if turn == 0:
            eventually(lambda: differences(second) == [0, 1])
            assert failure(first.client.put, b"123456")[1] == "plugin limit: too long"
            assert second.client.put(b"123456")
            assert agreement(second) == "[!]plugin_agreement: member m1 (%x): limit: files" % first.id
        if turn == 1:
            # Only a member that has seen a difference logs its end.
            eventually(lambda: differences(second) == [0, 1], 15)
    for member in members.list():
        eventually(lambda: differences(member) == [0, 0])
        assert agreement(member) == "[+]plugin_agreement ok"
    assert "plugins differ from those of another member" in third.log_text()
    assert "plugins are the same again as on another member" in second.log_text()


def test_a_reload_of_one_member_is_reported_to_the_others(members):
    first, second, third = members.list()
    connections = third.log_text().count("peers:")
    first.plugins.bind(BINDING % 6)
    first.signal(signal.SIGHUP)
    for member in (second, third):
        eventually(lambda: differences(member) == [0, 1])
        assert agreement(member).endswith("limit: order (5 here, 6 there)")
    assert differences(first) == [1, 1] and accepts(first)
    assert third.log_text().count("peers:") == connections, "the reload cost a connection"
    first.plugins.bind(BINDING % 5)
    first.signal(signal.SIGHUP)
    eventually(lambda: differences(second) == [0, 0])


def test_a_member_with_other_secret_prefixes_is_reported(members):
    first, second, _ = members.list()
    assert first.terminate() == 0
    first.plugins.bind('secret-prefixes = ["/secrets/"]\n\n' + BINDING % 5)
    first.spawn()
    eventually(lambda: differences(second) == [0, 1], 15)
    assert agreement(second).endswith("plugins.secret-prefixes: only there")
