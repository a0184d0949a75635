"""A file as people save it gives the same result as a clean one, or a message that names the cause (docs/operating/configuration.md)."""

import base64
import json
import ssl
import textwrap
from pathlib import Path

import pytest

from certificates import Authority, SecureServer
from harness import (
    ROOT,
    SERVER_BINARY,
    Client,
    Command,
    Server,
    eventually,
    failure,
    moonctl_binary,
    run,
)
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft

MARK = b"\xef\xbb\xbf"
SECRET = "a-secret-of-some-length"
SAVED = (MARK + b"%s\r\n\r\n") % SECRET.encode()
USERS = 'enabled = true\n[[user]]\nname = "root"\nroles = ["root"]\npassword-file = "secret"\n'
WITH_USERS = '[auth]\nusers-file = "users.toml"\n'
BUNDLED = '[plugins]\nfolder = "%s"\n[[plugin]]\n' % (ROOT / "plugins")
WITH_TOKEN = BUNDLED + """name = "auth"
config.default = "allow"
config.tokens = [{
  user = "app",  # TOML 1.1
  secret = { file = "secret" },
}]
"""
WITH_SCHEMA = BUNDLED + 'name = "json-schema"\nconfig.rules = [{ prefix = "/svc/", file = "schema.json" }]\n'
RULE = 'return { admit_validate = function(req) return req.key ~= "/Zürich", "closed" end }\n'


def configure(directory, text):
    (directory / "users.toml").write_text(USERS)
    (directory / "moonraft.toml").write_text(text)
    return directory / "moonraft.toml"


def check(*arguments, env=None):
    done = run([SERVER_BINARY, "check", *arguments], check=False, env=env)
    return done.returncode, done.stdout + done.stderr


def moonctl(member, *arguments, stdin=b""):
    done = run([moonctl_binary(), "--endpoints", member.address, *arguments], stdin=stdin, check=False, text=False)
    return done.returncode, (done.stdout + done.stderr).decode()


@pytest.fixture
def start(tmp_path, binary):
    members = []

    def start(config, kind=Server, **options):
        members.append(kind(tmp_path, config=config, **options))
        return members[-1].start()

    yield start
    for member in members:
        member.stop()


# ---------------------------------------------------------------------------------------------------------------
# Secrets


def test_a_password_has_no_mark_and_no_final_line_breaks(start, tmp_path):
    (tmp_path / "secret").write_bytes(SAVED)
    config = configure(tmp_path, WITH_USERS)
    assert "password" not in check("--config", config)[1]
    member = start(config)
    eventually(lambda: moonctl(member, "--user", "root:" + SECRET, "user", "list") == (0, "root\n"))
    assert moonctl(member, "--user", "root:" + SECRET, "user", "add", "app", "--interactive=false", stdin=SAVED)[0] == 0
    assert moonctl(member, "--user", "app:" + SECRET, "user", "get", "app")[0] == 0


def test_a_token_has_no_mark_and_no_final_line_breaks(start, tmp_path):
    (tmp_path / "secret").write_bytes(SAVED)
    config = configure(tmp_path, WITH_TOKEN)
    assert "secret" not in check("--config", config)[1]
    with Client(start(config).address, metadata=[("token", SECRET)]) as client:
        assert client.put(b"/a").header.revision > 1


@pytest.mark.parametrize("config, content, status, message", [
    (WITH_USERS, SECRET.encode() + b" \n", 0, 'the password of "root" begins or ends with white space'),
    (WITH_USERS, SECRET.encode() + b"\n# for root\n", 0, 'the password of "root" has several lines'),
    (WITH_USERS, SECRET.encode("utf-16-le"), 1, "secret: line 1 is not UTF-8 text"),
    (WITH_TOKEN, SECRET.encode() + b" \n", 0, "secret begins or ends with white space"),
    (WITH_TOKEN, SECRET.encode("utf-16"), 1, "secret: it is UTF-16, not UTF-8 text"),
    (WITH_TOKEN, SECRET.encode() + b"\xfc\x00", 0, "secret is not UTF-8 text, so its bytes are used as they are"),
], ids=["password-space", "password-lines", "password-utf16", "token-space", "token-utf16", "token-binary"])
def test_a_doubtful_secret_is_named_but_not_shown(tmp_path, binary, config, content, status, message):
    (tmp_path / "secret").write_bytes(content)
    code, output = check("--config", configure(tmp_path, config))
    assert code == status and message in output and SECRET not in output, output


# ---------------------------------------------------------------------------------------------------------------
# Settings


def test_lists_in_flags_and_variables_are_trimmed(binary):
    output = run([SERVER_BINARY, "config", "--effective", "--host-whitelist", "one.test , two.test,"],
                 env={"MOONRAFT_PLUGINS_SECRET_PREFIXES": "/keys/, /passwords/"}).stdout
    assert '["/keys/", "/passwords/"]' in output and '["one.test", "two.test"]' in output


def test_the_members_of_a_list_are_trimmed(binary):
    assert check("--name", "b", "--initial-advertise-peer-urls", "http://127.0.0.1:2",
                 "--initial-cluster", "a=http://127.0.0.1:1, b=http://127.0.0.1:2")[0] == 0


def test_the_options_of_tokens_are_trimmed_and_their_key_may_be_indented(tmp_path, binary):
    key = Path(Authority(tmp_path).issue("tokens")[1])
    key.write_bytes(MARK + textwrap.indent(key.read_text(), "  ").encode())
    code, output = check("--config", configure(tmp_path, '[auth]\ntoken = "jwt, sign-method=ES256, priv-key=tokens.key"\n'))
    assert code == 0, output


@pytest.mark.parametrize("path", ["~/data", "$HOME/data", "/srv/${USER}/data"])
def test_a_path_for_a_shell_is_rejected(tmp_path, binary, path):
    message = f'member.data-dir: ~ and variables are not expanded in "{path}"'
    code, output = check("--config", configure(tmp_path, f'[member]\ndata-dir = "{path}"\n'))
    assert code == 1 and "moonraft.toml:2:" in output and message in output
    assert message in check("--data-dir=" + path)[1]


def test_a_directory_may_really_have_such_a_name(tmp_path, binary):
    (tmp_path / "~").mkdir()
    for path in ("~/data", "data~", "a$b"):
        assert check("--config", configure(tmp_path, f'[member]\ndata-dir = "{path}"\n'))[0] == 0


# ---------------------------------------------------------------------------------------------------------------
# Plugins


def bind_rule(directory, code):
    plugins = Plugins(directory)
    package = plugins.write("gate", ["admit_validate"], "")
    (package / "init.lua").write_bytes(code)
    return package, plugins.bind('[[plugin]]\nname = "gate"\n')


def test_lua_may_begin_with_a_mark_and_a_line_for_the_shell(start, tmp_path):
    package, config = bind_rule(tmp_path, MARK + b"#!/usr/bin/env lua\r\n" + RULE.encode())
    run([SERVER_BINARY, "plugin", "check", package])
    with start(config).client() as client:
        client.put(b"/Bern")
        assert "closed" in failure(client.put, "/Zürich".encode())[1]
    (package / "init.lua").write_bytes(b"#!/usr/bin/env lua\nreturn }")
    assert "init.lua:2:" in check("--config", config)[1]


@pytest.mark.parametrize("encoding, status", [("latin-1", 0), ("utf-16", 1)])
def test_lua_in_another_encoding_is_named_and_loads_if_it_compiles(tmp_path, binary, encoding, status):
    package, config = bind_rule(tmp_path, RULE.encode(encoding))
    code, output = check("--config", config)
    assert code == status and "is not UTF-8 text" in output, output
    done = run([SERVER_BINARY, "plugin", "check", package], check=False)
    assert done.returncode == 1 and "is not UTF-8 text" in done.stdout + done.stderr


@pytest.mark.parametrize("encoding, status", [("utf-8-sig", 0), ("utf-16", 1)])
def test_a_key_set_may_have_a_mark(tmp_path, binary, encoding, status):
    key = {"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}  # RFC 8037
    (tmp_path / "keys.json").write_bytes(json.dumps({"keys": [key]}).encode(encoding))
    plugins = Plugins(tmp_path)
    plugins.write("door", ["init"], "return { init = function(conf) assert(jwt.keys(conf.keys)) end }",
                  'capabilities = ["jwt"]\n[config.keys]\ntype = "file"\n')
    code, output = check("--config", plugins.bind('[[plugin]]\nname = "door"\nconfig.keys = "keys.json"\n'))
    assert code == status and ("not UTF-8 text" in output) == (status == 1), output


def test_a_schema_may_have_a_mark_and_a_value_is_told_about_its_own(start, tmp_path):
    (tmp_path / "schema.json").write_bytes(MARK + b'{"required": ["name"]}\r\n')
    with start(configure(tmp_path, WITH_SCHEMA)).client() as client:
        client.put(b"/svc/a", b'{"name": 1}')
        assert "/name is missing" in failure(client.put, b"/svc/a", b"{}")[1]
        assert "byte order mark at byte 1" in failure(client.put, b"/svc/a", MARK + b'{"name": 1}')[1]


def test_the_reader_of_indexes_names_a_mark_too(tmp_path, binary):
    plugins = Plugins(tmp_path)
    plugins.write("finder", ["init"], 'return { init = function() return false, select(2, json.find("\\u{FEFF}{}", "a")) end }')
    assert "byte order mark at byte 1" in check("--config", plugins.bind('[[plugin]]\nname = "finder"\n'))[1]


@pytest.mark.parametrize("content, status, message", [
    ("{}".encode("utf-16"), 1, "not UTF-8 text"),
    ("{}".encode("utf-16-le"), 1, "not UTF-8 text"),
    (b'{"requried": ["name"]}', 0, "#/requried is not a keyword and checks nothing; did you mean required?"),
], ids=["utf16", "utf16-without-mark", "misspelled"])
def test_a_schema_that_would_not_work_is_named(tmp_path, binary, content, status, message):
    (tmp_path / "schema.json").write_bytes(content)
    code, output = check("--config", configure(tmp_path, WITH_SCHEMA))
    assert code == status and message in output, output


# ---------------------------------------------------------------------------------------------------------------
# Certificates


def test_each_certificate_of_a_pasted_file_counts(start, tmp_path):
    authorities = [Authority(tmp_path / name, name) for name in ("first", "joined", "indented")]
    first, joined, indented = (Path(authority.path("ca.crt")).read_text() for authority in authorities)
    bundle = tmp_path / "bundle.crt"
    bundle.write_bytes(b"# Z\xfcrich\n" + first.strip().encode() + MARK + (joined + textwrap.indent(indented, "  ")).encode())
    identities = [authority.issue("app") for authority in authorities]
    member = start(None, SecureServer, authority=authorities[0], identity=identities[0],
                   flags=["--client-cert-auth", "--trusted-ca-file", str(bundle)])
    (tmp_path / "indented.crt").write_text(textwrap.indent(first, "\t"))
    for certificate, key in identities:
        assert moonctl(member, "--cacert", tmp_path / "indented.crt", "--cert", certificate, "--key", key,
                       "put", "/a", "1") == (0, "OK\n")


@pytest.mark.parametrize("form, message", [
    (ssl.PEM_cert_to_DER_cert, "convert DER"),
    (lambda pem: pem.encode("utf-16"), "not UTF-8 text"),
    (lambda pem: base64.b64encode(pem.encode()), "PEM encoded in Base64"),
    (lambda pem: base64.encodebytes(ssl.PEM_cert_to_DER_cert(pem)), "Base64 without the BEGIN and END lines"),
], ids=["der", "utf16", "base64", "bare"])
def test_a_certificate_in_another_form_is_named(server, tmp_path, form, message):
    certificate, key = Authority(tmp_path).server()
    Path(certificate).write_bytes(form(Path(certificate).read_text()))
    assert message in moonctl(server, "--cacert", certificate, "get", "/a")[1]
    code, output = check("--listen-client-urls", "https://127.0.0.1:1", "--advertise-client-urls", "https://127.0.0.1:1",
                         "--cert-file", certificate, "--key-file", key)
    assert code == 1 and message in output, output


# ---------------------------------------------------------------------------------------------------------------
# The input of moonctl


@pytest.mark.parametrize("text, message", [
    (b'ver("/txn") = "0" && ver("/owner") > "0"\n\nput /txn 1\n\n\n', 'text after the value: && ver("/owner")'),
    (b"\nput /txn 1\n\n\nput /second 2\n\n\n", "text after the failure requests: put /second 2"),
    (b"\nput /txn two words\n\n\n", '"words" is one argument too many'),
    (b"\nput /txn Z\xfcrich\n\n\n", "a line of the success requests is not UTF-8 text"),
    (b"\nput /txn 1\n", "The empty line after the success requests is missing"),
], ids=["two-compares", "fourth-list", "unquoted", "latin1", "incomplete"])
def test_a_transaction_runs_whole_or_not_at_all(server, client, text, message):
    code, output = moonctl(server, "txn", stdin=text)
    assert code == 3 and message in output, output
    assert not client.range(b"/txn").kvs


def test_a_transaction_may_have_a_mark_and_further_empty_lines(server, client):
    text = MARK + b'ver("/saved") = "0" \r\n\r\nput /saved "Z\\xfcrich"\r\n\r\n\r\n\r\n \r\n'
    assert moonctl(server, "txn", stdin=text) == (0, "SUCCESS\n\nOK\n")
    assert client.range(b"/saved").kvs[0].value == b"Z\xfcrich"


def test_a_transaction_does_not_wait_for_the_end_of_an_open_pipe(server):
    command = Command([moonctl_binary(), "--endpoints", server.address, "txn"])
    try:
        command.type("\nput /open 1\n\n")
        assert command.lines(1, timeout=15) == ["SUCCESS"]
    finally:
        command.close()


def test_an_import_skips_blank_lines_and_names_another_encoding(server, client, tmp_path):
    lines = [json.dumps({"key": "/import/" + name, "value": name}) for name in "ab"]
    text = "{}\r\n\r\n  \r\n{}\r\n".format(*tuple(lines))
    assert moonctl(server, "import", stdin=MARK + text.encode()) == (0, "Imported 2 keys\n")
    assert client.range(b"/import/b").kvs[0].value == b"b"
    (tmp_path / "export").write_bytes(text.encode("utf-16"))
    assert moonctl(server, "import", tmp_path / "export") == (3, "Error: line 1 is not UTF-8 text\nNothing was imported.\n")
