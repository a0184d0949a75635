"""The policy of docs/plugins/other-systems.md asks Gitea whether an issue is open."""

import json

from harness import free_port
from plugin_files import write_printed_files
from waiting import http, run, until

NO_TICKET = "Error: rpc error: code = InvalidArgument desc = plugin ticket: put the number of an open ticket into /change-ticket first"
NO_RESPONSE = "policy could not be evaluated: no response from the provider tickets"
SETTINGS = """
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = %d
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
"""


class Gitea:
    """Its user `ops` owns the repository `changes`."""

    def __init__(self, start, directory):
        port = free_port()
        self.url = "http://127.0.0.1:%d" % port
        (directory / "app.ini").write_text(SETTINGS % port)
        self.command = ["gitea", "--work-path", directory / "gitea", "--config", directory / "app.ini"]
        run([*self.command, "migrate"])
        run([*self.command, "admin", "user", "create", "--username=ops", "--email=ops@example.com", "--random-password",
             "--must-change-password=false"])
        self.headers = {"Authorization": "token " + self.token("all"), "Content-Type": "application/json"}
        self.process = start("gitea", [*self.command, "web"])
        until(lambda: http("GET", self.url + "/api/healthz"))
        http("POST", self.url + "/api/v1/user/repos", {"name": "changes", "auto_init": True, "default_branch": "main"}, self.headers)

    def token(self, scope):
        return run([*self.command, "admin", "user", "generate-access-token", "--username=ops", "--raw", "--token-name", scope,
                    "--scopes", scope]).stdout.split()[-1]

    def change(self, method, path, **body):
        return json.loads(http(method, self.url + "/api/v1/repos/ops/changes" + path, body, self.headers))


def put_with(member, ticket):
    assert member.error_of("put", "/change-ticket", str(ticket)) is None
    return member.error_of("put", "/production/replicas", "3")


def test_a_write_to_production_needs_an_open_issue(start, member_with, tmp_path):
    gitea = Gitea(start, tmp_path)
    write_printed_files("docs/plugins/other-systems.md", tmp_path, {"http://127.0.0.1:8000": gitea.url})
    opened, closed = (gitea.change("POST", "/issues", title="More replicas", closed=is_closed)["number"] for is_closed in (False, True))
    gitea.change("POST", "/contents/replicas", content="Mwo=", new_branch="more")
    pull_request = gitea.change("POST", "/pulls", title="More replicas", head="more", base="main")["number"]

    member = member_with(tmp_path / "plugins.toml", {})
    assert member.error_of("put", "/production/replicas", "3") == NO_TICKET
    # Gitea has other documents below the same path.
    rejected = [closed, 99, "", "..", "comments", "pinned", "%d/comments" % opened, "%d?a" % opened]
    assert {ticket: put_with(member, ticket) for ticket in rejected} == dict.fromkeys(rejected, NO_TICKET)
    assert put_with(member, pull_request) is None
    assert put_with(member, opened) is None
    assert member.error_of("del", "/production/replicas") is None
    gitea.change("PATCH", "/issues/%d" % opened, state="closed")
    until(lambda: put_with(member, opened) == NO_TICKET)
    gitea.change("PATCH", "/issues/%d" % opened, state="open")

    gitea.change("PATCH", "", private=True)
    assert put_with(member, gitea.change("POST", "/issues", title="Private")["number"]) == NO_TICKET
    token = tmp_path / "token"
    token.write_text("0" * 40)
    member = member_with(tmp_path / "plugins.toml", {'cache = "10s"': 'cache = "0s"\ntoken_file = "token"'})
    assert put_with(member, opened).endswith(NO_RESPONSE)
    token.write_text(gitea.token("read:user"))
    assert put_with(member, opened) == NO_TICKET
    token.write_text(gitea.token("read:issue"))
    assert [put_with(member, ticket) for ticket in (closed, opened)] == [NO_TICKET, None]

    gitea.process.kill()
    gitea.process.wait()
    assert put_with(member, opened).endswith(NO_RESPONSE)
    assert member.error_of("put", "/staging/replicas", "3") is None
