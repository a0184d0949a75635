"""moonctl describes each of its commands. The debug build of the Swift tests would need a minute for all of them."""

import json
import re
import runpy

import pytest

from harness import ROOT, moonctl_binary, run

pytestmark = [pytest.mark.moonraft, pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")]


def printed(line):
    done = run([moonctl_binary(), *line.split()])
    assert done.stderr == "", line
    return done.stdout


def paths_below(command):
    for each in command.get("subcommands", []):
        yield each["commandName"]
        yield from (each["commandName"] + " " + path for path in paths_below(each))


def test_every_command_has_help():
    paths = set(paths_below(json.loads(printed("--experimental-dump-help"))["command"])) - {"help"}
    assert len(paths) > 60
    for path in paths:
        # People choose this command with a flag.
        path = path.replace("scan-live", "scan --live")
        assert re.search(r"USAGE: moonctl %s\s" % path, printed(path + " --help")), path


def test_the_table_of_signatures_has_what_the_commands_declare():
    script = runpy.run_path(str(ROOT / "scripts/command_signatures.py"))
    assert script["TABLE"].read_text() == script["table"](moonctl_binary()), "run `make docs`"


@pytest.mark.parametrize("shell", [" bash", "=zsh", " fish"])
def test_completions_name_commands_and_flags(shell):
    script = printed("--generate-completion-script" + shell)
    assert "grant-permission" in script and "write-out" in script
