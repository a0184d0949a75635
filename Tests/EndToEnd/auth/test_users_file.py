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

    def apply(text, *flags, password=accounts.password("app"), check=True, file="users.toml"):
        (tmp_path / file).write_text(text)
        done = run([moonctl_binary(), *member.ctl_flags, "auth", "apply", tmp_path / file, *flags],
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


def test_a_user_leaves_with_its_file_and_only_prune_deletes_the_rest(apply):
    apply(ROOT_USER + APP % "read")
    with accounts.sign_in(apply.address, "root") as root, accounts.sign_in(apply.address, "app") as app, app.watch() as stream:
        stream.open(b"/app/key")
        root.call("Auth.UserAdd", name="by-hand", password="secret")
        assert apply(ROOT_USER, "--dry-run") == ["would delete user app"]
        assert apply(ROOT_USER) == ["delete user app"]
        assert stream.next().canceled
    assert apply(ROOT_USER) == ["nothing to change"]
    assert apply(ROOT_USER, "--prune", "--dry-run") == ["would delete user by-hand", "would delete role app"]
    assert apply(ROOT_USER, "--prune") == ["delete user by-hand", "delete role app"]


def users(*names):
    return "".join('[[user]]\nname = "%s"\n' % name for name in names)


def test_a_file_deletes_no_user_that_was_made_by_hand(apply):
    with Client(apply.address) as client:
        client.call("Auth.UserAdd", name="earlier", password="secret")
        apply(users("kept", "earlier", "again"))
        client.call("Auth.UserDelete", name="again")
        client.call("Auth.UserAdd", name="again", password="secret")
    assert apply(users("kept")) == ["nothing to change"]


def test_a_file_deletes_only_its_own_users(apply, tmp_path):
    (tmp_path / "other").mkdir()
    apply(users("kept", "moved", "gone"))
    assert apply(users("theirs", "moved"), file="team.toml") == ["add user theirs"]
    said = apply(users("namesake"), file="other/users.toml")
    assert "add user namesake" in said and any("user gone stays" in line for line in said)
    assert apply(users("kept"), file="other/../users.toml")[0] == "delete user gone"
    assert apply(users("theirs"), file="team.toml") == ["delete user moved"]
    assert "declares no user and no role" in apply("", check=False)[-1]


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


@pytest.mark.parametrize("root", [ROOT_USER, ROOT_USER.replace("enabled = true", "")], ids=["enabled", "disabled"])
def test_a_user_without_a_password_cannot_get_one_unnoticed(apply, root):
    def app(access, line):
        return root + (APP % access).replace('password-variable = "APP_PASSWORD"', line)

    apply(app("read", ""))
    for line in ('password-variable = "APP_PASSWORD"', 'password-hash = "%s"' % accounts.HASH):
        for flags in ([], ["--dry-run"]):
            [error] = apply(app("write", line), *flags, check=False)
            assert "user app was created without a password" in error
    assert not any("app" in line for line in apply(app("read", "")))


def test_an_error_in_the_file_names_its_line_and_changes_nothing(apply):
    assert "users.toml:10:" in apply(ROOT_USER + APP % "everything", check=False)[-1]
    with Client(apply.address) as client:
        assert not client.call("Auth.UserList").users
