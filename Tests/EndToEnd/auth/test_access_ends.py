"""Real clients log in again and resume a watch whose token has expired. AccessReviewTests has the single rules."""

import contextlib

import pytest

from accounts import bearing
from harness import ETCDCTL_35, Command, Server, eventually, moonctl_binary
from plugin_files import Plugins, reload

pytestmark = pytest.mark.moonraft

SHORT_LOGINS = """return { authn = function(cred)
  if cred.kind ~= "password" then return end
  log.info("another login")
  return { user = cred.user, expires = time.now() + 2 }
end, authz = function() end }"""


def test_an_invalid_token_does_not_end_a_watch_that_needs_none(tmp_path):
    plugins = Plugins(tmp_path)
    plugins.write("tokens", ["authn"], "return { authn = function() end }")
    plugins.write("gate", ["authz"], "return { authz = function() end }")
    text = '[[plugin]]\nname = "tokens"\n[[plugin]]\nname = "gate"\nmatch.prefixes = ["%s"]\n'
    member = Server(tmp_path, config=plugins.bind(text % "/closed/")).start()
    try:
        with member.client(metadata=bearing("invalid")).watch() as stream:
            stream.open(b"/open/a")
            eventually(lambda: "credential rejected" in member.log_text())
            member.client().put(b"/open/a")
            assert len(stream.events(1)) == 1
            plugins.bind(text % "/open/")
            reload(member)
            assert stream.ended()[0] == "UNAVAILABLE"
    finally:
        member.stop()


@pytest.mark.parametrize("program", [ETCDCTL_35, moonctl_binary()], ids=["etcdctl", "moonctl"])
def test_a_watch_resumes_with_a_new_token(tmp_path, program):
    plugins = Plugins(tmp_path)
    plugins.write("short", ["authn", "authz"], SHORT_LOGINS)
    member = Server(tmp_path, config=plugins.bind('[[plugin]]\nname = "short"\n')).start()
    command = [program, "--endpoints", member.address, "--user=ann:secret", "watch", "key", "--rev=1"]
    try:
        with contextlib.closing(Command(command)) as watch:
            member.client().put(b"key", b"before")
            assert watch.lines(3, timeout=20) == ["PUT", "key", "before"]
            logins = member.log_text().count("another login")
            eventually(lambda: member.log_text().count("another login") > logins)
            member.client().put(b"key", b"after")
            assert watch.lines(3, timeout=20) == ["PUT", "key", "after"]
    finally:
        member.stop()
