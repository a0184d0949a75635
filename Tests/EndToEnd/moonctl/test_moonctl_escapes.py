"""A terminal shows the control characters of keys, values and messages instead of obeying them, and a pipe gets them unchanged."""

import json

import pytest

from harness import SERVER_BINARY, Server, moonctl_binary, run
from plugin_files import Plugins
from terminals import Terminal

pytestmark = pytest.mark.moonraft

# The colour is one that moonctl uses itself.
TEXT = "\x1b[31m\x07\r\u009b\u202eZürich"
SHOWN = "\\x1b[31m\\x07\\x0d\\u009b\\u202eZürich"
QUOTING = """return { admit_validate = function(req)
  if req.key:find("/rejected", 1, true) then return false, req.key end
  return true
end }"""


@pytest.fixture(scope="module")
def member(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("escapes")
    plugins = Plugins(directory)
    plugins.write("quoting", ["admit_validate"], QUOTING)
    member = Server(directory, config=plugins.bind('[[plugin]]\nname = "quoting"\n')).start()
    with member.client() as client:
        client.put(b"/text", TEXT.encode())
        client.put(b"/lines", b"one\ttwo\r\nthree\xff")
    yield member
    member.stop()


def command(member, *arguments):
    return [moonctl_binary(), "--endpoints", member.address, *arguments]


def on_a_terminal(words):
    with Terminal(words) as terminal:
        terminal.finish()
        return terminal.text


def test_a_value_is_escaped_only_for_a_terminal(member):
    assert on_a_terminal(command(member, "get", "/text")) == f"/text\r\n{SHOWN}\r\n"
    assert run(command(member, "get", "/text"), text=False).stdout == b"/text\n%s\n" % TEXT.encode()


def test_lines_and_tabs_stay(member):
    assert on_a_terminal(command(member, "get", "/lines", "--print-value-only")) == "one\ttwo\r\r\nthree\\xff\r\n"


def test_json_stays_valid(member):
    output = on_a_terminal(command(member, "get", "/text", "-o", "json", "--color", "never"))
    assert json.loads(output)["kvs"][0]["value"] == TEXT and "\u009b" not in output and "\u202e" not in output


def test_a_watch_is_escaped(member):
    with Terminal(command(member, "watch", "/text", "--rev", "1")) as terminal:
        terminal.wait_for("rich")
        assert SHOWN in terminal.text


def test_a_rejection_is_escaped_beside_the_colours_of_moonctl(member):
    output = on_a_terminal(command(member, "put", "/rejected\x1b[31mred", "1", "--color", "always"))
    assert output.startswith("\x1b[31mError:\x1b[0m ") and "\\x1b[31mred" in output and output.count("\x1b") == 2


def test_names_are_escaped(member):
    run(command(member, "role", "add", TEXT))
    assert on_a_terminal(command(member, "role", "list")) == SHOWN + "\r\n"


def test_the_commands_of_the_server_escape_too(tmp_path, binary):
    package = Plugins(tmp_path).write("quoting", ["admit_validate"], QUOTING)
    (package / "tests").mkdir()
    (package / "tests/a_test.lua").write_text('test("\\27[31mred", function() error("\\27[2J") end)')
    for arguments in (["plugin", "test", package], ["check", "--config", "\x1b[31mred"]):
        output = on_a_terminal([SERVER_BINARY, *arguments])
        assert "\\x1b[31mred" in output and "\x1b" not in output
