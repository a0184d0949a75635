"""`moonctl doctor` on the links between members, their restarts, and their files."""

import json
import re
import socket
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from accounts import FLAGS, add_user, password, switch_on
from certificates import Authority
from cluster import Cluster
from gateway import ask
from harness import ROOT, Client, Server, eventually, free_port, moonctl_binary, run
from plugin_files import Plugins
from production import Production

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]
#: A busy machine must not cause an election.
PATIENT = ["--election-timeout=3000"]
#: It can cause findings of the other checks.
CHECKS = {"no-quorum", "no-leader", "member-down", "member-silent", "member-crashed", "link-broken", "client-url-fails",
          "leader-changes", "files-differ"}


def doctor(member):
    flags = getattr(member, "ctl_flags", ["--endpoints", member.address])
    result = run([moonctl_binary(), *flags, "doctor", "-w", "json"], check=False, timeout=60)
    assert result.returncode in (0, 1), result.stderr
    return json.loads(result.stdout)


def story(member):
    """The findings through one member. Errors in brackets are left out, because they vary between attempts."""
    return ["%s: %s" % (", ".join(each["members"]), re.sub(r" \(.*?\)(?=, although|\.$)", "", each["text"]))
            for each in doctor(member)["findings"] if each["check"] in CHECKS]


def all_tell(members, *expected):
    with suppress(AssertionError):    # the comparison below says more
        eventually(lambda: story(members[0]) == list(expected), 60, 0.5)
    for member in members:
        assert story(member) == list(expected)


def test_every_member_tells_of_the_broken_link_between_the_followers(tmp_path):
    with Cluster(tmp_path, flags=PATIENT) as cluster:
        one, other = cluster.start().followers()
        cluster.separate([one], [other], cut=True)
        all_tell(cluster.list(), "{0}, {1}: {0} and {1} cannot reach each other, although both run.".format(one.name, other.name))


@pytest.mark.long
def test_a_member_that_is_cut_off_and_does_not_know_the_user_is_not_down(tmp_path):
    with Cluster(tmp_path, flags=[*PATIENT, *FLAGS]) as cluster:
        leader = cluster.start().wait_leader()
        other, lost = cluster.followers()
        root = switch_on(Client(leader.address))
        cluster.separate([lost], [leader, other], cut=True)
        add_user(root, "new", roles=["root"])
        caller = SimpleNamespace(address=leader.address, ctl_flags=["--endpoints", leader.address, "--user", "new:" + password("new")])
        eventually(lambda: "".join(story(caller)).startswith("{0}: The links of {0} fail.".format(lost.name)), 60, 0.5)
        lost.kill()
        assert story(caller)[0].startswith(lost.name + ": The member does not respond")


@pytest.mark.long
def test_a_member_that_nothing_reaches_tells_the_same_story_without_a_quorum(tmp_path):
    with Production(tmp_path, PATIENT) as cluster:
        hidden = cluster.start().members[2]
        hidden.terminate()
        hidden.flags += ["--listen-peer-urls", "https://127.0.0.1:%d" % free_port()]
        hidden.spawn()
        all_tell(cluster.members,
                 "m3: The links of m3 fail. m1 cannot reach m3, although m3 reaches m1. m2 cannot reach m3, although m3 reaches m2.")
        assert "no-leader" in [each["check"] for each in doctor(hidden)["findings"][0]["effects"]]


@pytest.mark.long
def test_a_member_that_advertises_a_wrong_client_url(tmp_path):
    with Cluster(tmp_path, flags=PATIENT) as cluster:
        cluster.list()[2].flags = ["--advertise-client-urls", "http://127.0.0.1:%d" % free_port()]
        all_tell(cluster.start().list(), "m3: The member runs, but clients cannot use it.")


def test_planned_restarts_of_leaders_are_no_finding_but_crashes_are(tmp_path):
    with Cluster(tmp_path, flags=PATIENT) as cluster:
        cluster.start()
        for _ in range(4):
            leader = cluster.wait_leader()
            eventually(lambda: not any(each["error"] for each in doctor(leader)["members"]))
            leader.terminate(10)
            successor = cluster.wait_leader()
            assert story(successor) == []
            assert leader.name + " was shut down on purpose" in doctor(successor)["notes"][0]
            leader.spawn()
        victim = cluster.followers()[0]
        for _ in range(2):
            victim.kill()
            victim.spawn()
            cluster.wait_leader()
        all_tell([victim], victim.name + ": The member has crashed 2 times in the last 15 minutes. The last time, it was killed, "
                 "or ended without a message.")


def test_the_shipped_configuration_allows_a_diagnosis_whose_events_survive_a_restart(tmp_path):
    member = Server(tmp_path, flags=["--config", str(ROOT / "config/moonraft.toml")])
    try:
        member.start().terminate()
        member.start()
        for command in (["audit"], ["plugin", "list"]):
            run([moonctl_binary(), *member.ctl_flags, *command])
        assert "No member makes backups. Set backup.folder." in doctor(member)["notes"]
        text = ask(member, "/v3/inspection/diagnose", {"history_seconds": 900}, headers={"Grpc-Metadata-from": "test"})[1]
        assert text.count("The member started.") == 2 and "The member stopped: it received SIGTERM." in text

        member.terminate()
        (member.data / "member/events").write_bytes(b"\xff damaged")
        assert story(member.start()) == [] and "the events of earlier runs cannot be read" in member.log_text()
    finally:
        member.kill()


@pytest.mark.parametrize("port", ["peer_port", "client_port"])
def test_the_next_process_knows_why_a_start_has_failed(tmp_path, port):
    """The peer port opens before the modules exist, and the client port after they have started."""
    member = Server(tmp_path)
    try:
        member.start().terminate()
        with socket.create_server(("127.0.0.1", getattr(member, port))):
            member.spawn()
            assert member.process.wait(60) != 0
        member.start()
        eventually(lambda: "has crashed once in the last 15 minutes: it failed with" in "".join(story(member)))
    finally:
        member.kill()


def test_one_member_has_other_authorities_plugins_and_another_token_key(tmp_path):
    with Production(tmp_path, PATIENT) as cluster:
        odd = cluster.members[2]
        for member in cluster.members:
            users, key = member.directory / "users.toml", member.directory / "token.key"
            (member.directory / "password").write_text(password("root"))
            users.write_text('enabled = true\n[[user]]\nname = "root"\nroles = ["root"]\npassword-file = "password"\n')
            key.write_text(("b" if member is odd else "a") * 32)
            member.flags += ["--auth.users-file", str(users), "--auth-token", "jwt,sign-method=HS256,priv-key=%s" % key]
        both = tmp_path / "both.crt"
        both.write_text("".join(Path(each.path("ca.crt")).read_text() for each in (cluster.authority, Authority(tmp_path / "other"))))
        plugins = Plugins(tmp_path / "local")
        plugins.write("look", ["admit_validate"], "return { admit_validate = function(req) return true end }")
        odd.flags += ["--trusted-ca-file", str(both), "--config", str(plugins.bind('[[plugin]]\nname = "look"\n'))]

        findings = doctor(cluster.spawn().members[0])["findings"]
        key, authorities, plugin = [each["text"] for each in findings if each["check"] == "files-differ"]
        assert key == "The key for signed tokens (auth.token) differs: variant 1 on m1 and m2; variant 2 on m3."
        assert "client-tls.trusted-ca-file differs" in authorities and authorities.count("SHA-256") == 3
        assert plugin == "The plugin look differs: none on m1 and m2; present on m3."


def test_a_huge_file_of_events_is_not_read_into_memory(tmp_path):
    member = Server(tmp_path)
    try:
        member.start().terminate()
        with open(member.data / "member/events", "wb") as events:
            events.truncate(100 << 20)
        member.start()
        eventually(lambda: "File too large" in member.log_text())
        assert story(member) == []
    finally:
        member.stop()
