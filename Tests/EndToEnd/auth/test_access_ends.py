"""Real clients log in again and resume a watch whose token has expired. AccessReviewTests has the single rules."""

import contextlib

import pytest

from harness import ETCDCTL_35, Command, Server, eventually, moonctl_binary
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

SHORT_LOGINS = """return { authn = function(cred)
  if cred.kind ~= "password" then return end
  log.info("another login")
  return { user = cred.user, expires = time.now() + 2 }
end }"""


@pytest.mark.parametrize("program", [ETCDCTL_35, moonctl_binary()], ids=["etcdctl", "moonctl"])
def test_a_watch_resumes_with_a_new_token(tmp_path, program):
    plugins = Plugins(tmp_path)
    plugins.write("short", ["authn"], SHORT_LOGINS)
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
