"""`moonctl auth apply` makes users and roles match a file, and changes nothing when it is repeated."""

import grpc
import pytest

import accounts
from harness import Client, Server, moonctl_binary, run

pytestmark = pytest.mark.moonraft
ROOT_USER = """
enabled = true
[[user]]
name = "root"
password-file = "root.password"
roles = ["root"]
"""
APP = """
[[role]]
name = "app"
permissions = [{ access = "%s", prefix = "/app/" }, { access = "read", key = "a", range-end = "c" }]
[[user]]
name = "app"
password-variable = "APP_PASSWORD"
roles = ["app"]
"""


@pytest.fixture
def apply(tmp_path):
    member = Server(tmp_path, flags=["--bcrypt-cost", "4"]).start()
    (tmp_path / "root.password").write_text(accounts.password("root") + "\n")

    def apply(text, *flags, password=accounts.password("app"), check=True):
        (tmp_path / "users.toml").write_text(text)
        done = run([moonctl_binary(), *member.ctl_flags, "auth", "apply", tmp_path / "users.toml", *flags],
                   env={"APP_PASSWORD": password}, check=check)
        return (done.stdout + done.stderr).splitlines()
    apply.address = member.address
    return apply


def test_a_second_run_changes_nothing_and_keeps_sessions(apply):
    assert apply(ROOT_USER + APP % "readwrite")[-1] == "enable authentication"
    with accounts.sign_in(apply.address, "app") as app:
        assert apply(ROOT_USER + APP % "readwrite") == ["nothing to change"]
        app.put(b"/app/key", b"v")
        assert apply(ROOT_USER + APP % "read") == ['grant read on ["/app/", "/app0") to role app']
        with pytest.raises(grpc.RpcError, match="permission denied"):
            app.put(b"/app/key", b"v")


def test_only_prune_deletes_what_the_file_lacks_and_a_dry_run_deletes_nothing(apply):
    apply(ROOT_USER + APP % "read")
    assert apply(ROOT_USER) == ["nothing to change"]
    assert apply(ROOT_USER, "--prune", "--dry-run") == ["would delete user app", "would delete role app"]
    assert apply(ROOT_USER, "--prune") == ["delete user app", "delete role app"]


def test_new_passwords_are_set_also_that_of_the_caller(apply, tmp_path):
    apply(ROOT_USER + APP % "read")
    (tmp_path / "root.password").write_text("another")
    assert "give the present one with --user" in apply(ROOT_USER, check=False)[-1]
    assert apply(ROOT_USER + APP % "read", "--user", "root:" + accounts.password("root"), password="new") == [
        "set the password of user app", "set the password of user root"]
    with Client(apply.address) as client:
        assert accounts.token(client, "app", "new") and accounts.token(client, "root", "another")


def test_a_hash_stands_for_the_password(apply):
    def app(lines):
        return ROOT_USER + (APP % "read").replace('password-variable = "APP_PASSWORD"', lines)

    hashed = 'password-hash = "%s"' % accounts.HASH
    assert "expected a bcrypt hash" in apply(app('password-hash = "hashed"'), check=False)[-1]
    assert "either" in apply(app(hashed + '\npassword-file = "root.password"'), check=False)[-1]
    with Client(apply.address) as client:
        for _ in ("added", "changed"):
            apply(app(hashed))
            assert accounts.token(client, "app", "hashed")
            apply(ROOT_USER + APP % "read")


def test_a_repeated_hash_changes_nothing_and_keeps_sessions(apply):
    hashed = ROOT_USER + (APP % "read").replace('password-variable = "APP_PASSWORD"', 'password-hash = "%s"' % accounts.HASH)
    apply(ROOT_USER + APP % "read")
    assert apply(hashed) == ["set the password of user app"]
    with Client(apply.address) as client:
        token = accounts.token(client, "app", "hashed")
    assert apply(hashed) == ["nothing to change"]
    run([moonctl_binary(), "--endpoints", apply.address, "--auth-jwt-token", token, "get", "/app/key"])


def test_the_caller_can_give_itself_another_hash(apply):
    apply(ROOT_USER)
    hashed = ROOT_USER.replace('password-file = "root.password"', 'password-hash = "%s"' % accounts.HASH)
    assert apply(hashed, "--user", "root:" + accounts.password("root")) == ["set the password of user root"]
    assert apply(hashed, "--user", "root:hashed") == ["nothing to change"]


def test_a_user_without_a_password_cannot_get_one_unnoticed(apply):
    apply(ROOT_USER + (APP % "read").replace('password-variable = "APP_PASSWORD"', ""))
    assert "was created without a password" in apply(ROOT_USER + APP % "read", check=False)[-1]


def test_an_error_in_the_file_names_its_line_and_changes_nothing(apply):
    assert "users.toml:10:" in apply(ROOT_USER + APP % "everything", check=False)[-1]
    with Client(apply.address) as client:
        assert not client.call("Auth.UserList").users
