"""`put --ttl`, `edit`, `export` and `import`, which etcdctl does not have.

Method: moonctl runs against a real server. Shell commands stand in for the editor.
"""

import json
import re
from pathlib import Path

import pytest

from harness import eventually, moonctl_binary, run

pytestmark = pytest.mark.skipif(moonctl_binary() is None, reason="moonctl is not built; set MOONCTL_BIN")


@pytest.fixture
def ctl(server, tmp_path):
    def command(*arguments, editor="false", **options):
        variables = {"VISUAL": editor, "TMPDIR": str(tmp_path), "CTL": " ".join([moonctl_binary(), *server.ctl_flags])}
        return run([moonctl_binary(), *server.ctl_flags, *arguments], env=variables, **options)
    return command


def contents(client, prefix):
    return {pair.key[len(prefix):]: pair.value for pair in client.prefix(prefix).kvs}


def test_a_key_with_a_ttl_goes_away(ctl, client):
    assert ctl("put", "ttl/k", "v", "--ttl", "1s").stdout == "OK\n"
    eventually(lambda: not contents(client, b"ttl/"))
    for flags in (["--ttl", "0"], ["--ttl", "5", "--lease", "1"]):
        assert ctl("put", "ttl/k", "v", *flags, check=False).returncode == 128


def test_an_edit_keeps_the_lease_and_adds_no_line_break(ctl, client, tmp_path):
    ctl("put", "edit/a.json", "old", "--ttl", "600")
    assert ctl("edit", "edit/a.json", editor="true").stdout == "No changes\n"
    assert ctl("edit", "edit/a.json", editor="sed -i -e s/old/new/ -e '$a\\'").stdout == "OK\n"
    ctl("edit", "edit/created", editor="echo text >")
    assert contents(client, b"edit/") == {b"a.json": b"new", b"created": b"text"}
    assert client.prefix(b"edit/a").kvs[0].lease and not list(tmp_path.glob("moonctl-edit-*"))


@pytest.mark.parametrize("editor, reason", [("$CTL put race/k theirs; echo mine >", "somebody else has changed"),
                                            ('echo mine >"$1"; false', "has failed")])
def test_an_edit_that_is_not_saved_keeps_its_text(ctl, client, editor, reason):
    client.put(b"race/k", b"theirs")
    done = ctl("edit", "race/k", editor=editor, check=False)
    kept = Path(re.search(r"Your text is in (\S+)", done.stderr)[1])
    assert done.returncode == 1 and reason in done.stderr
    assert kept.read_text() == "mine\n" and kept.stat().st_mode & 0o777 == 0o600
    assert contents(client, b"race/") == {b"k": b"theirs"}


def test_an_export_brings_back_every_byte(ctl, client):
    wanted = {b"%03d" % number: b"line\n" for number in range(300)}
    wanted.update({b"\xff\x00": b"\xfe", b"empty": b"", b"large1": b"x" * 10**6, b"large2": b"y" * 10**6})
    for key, value in wanted.items():
        client.put(b"from/" + key, value)
    ctl("put", "from/leased", "", "--ttl", "600")
    exported = ctl("export", "from/", "--strip-prefix")
    assert json.loads(exported.stdout.splitlines()[0]) == {"key": "000", "value": "line\n"}
    assert "keys with a lease were left out (1)" in exported.stderr
    assert ctl("import", "--prefix", "to/", stdin=exported.stdout).stdout == "Imported 304 keys\n"
    assert contents(client, b"to/") == wanted

    client.put(b"to/000", b"changed")
    ctl("del", "to/001")
    assert ctl("import", "--prefix", "to/", "--skip-existing", stdin=exported.stdout).stdout == "Imported 1 key, skipped 303\n"
    assert contents(client, b"to/") == {**wanted, b"000": b"changed"}


@pytest.mark.parametrize("line", ['{"key":"b","val', '{"key":"b"}', '{"key":"a","value":""}', '{"key_base64":"!","value":""}'])
def test_a_damaged_export_writes_nothing(ctl, client, line):
    done = ctl("import", "--prefix", "damaged/", stdin='{"key":"a","value":"1"}\n' + line, check=False)
    assert done.returncode == 3 and "line 2 " in done.stderr and not contents(client, b"damaged/")
