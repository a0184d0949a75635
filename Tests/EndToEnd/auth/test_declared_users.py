"""With `auth.users-file`, a new cluster gets the users of a file before it serves a client. Afterwards only calls change them."""

import json
import tempfile
import threading

import grpc
import pytest

import accounts
from accounts import DENIED, bearing, token
from harness import SERVER_BINARY, Server, eventually, failure, moonctl_binary, run
from plugin_files import replace
from pods import Pods

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]

USERS = """
enabled = true
prune = true
user = [{ name = "root", roles = ["root"], password-file = "root.password" },
        { name = "%s", roles = ["app"], password-file = "app.password" }]
role = [{ name = "app", permissions = [{ access = "readwrite", prefix = "/app/" }] }]
"""


@pytest.fixture
def pods(tmp_path):
    replace(tmp_path / "users.toml", USERS % "web")
    for name in ("root", "app"):
        replace(tmp_path / (name + ".password"), name + "\n")
    made = Pods(tmp_path)
    made.configure(3)
    for pod in made:
        pod.flags = [*accounts.FLAGS, "--auth.users-file", str(tmp_path / "users.toml")]
    return made


def login(pod, user, password):
    """The metadata for the user's calls; None if the login fails."""
    with pod.client() as client:
        try:
            return bearing(token(client, user, password))
        except grpc.RpcError:
            return None


def start(pods):
    for pod in pods[:3]:
        pod.spawn()
    eventually(lambda: all(pod.is_ready() for pod in pods[:3]), 60)


def test_no_stranger_is_served_while_the_cluster_forms(pods):
    def intrude():
        while not done.is_set():
            with pods[0].client() as client:
                for method, fields in [("KV.Put", {"key": b"k"}), ("Auth.RoleAdd", {"name": "stranger"}), ("Cluster.MemberList", {})]:
                    try:
                        served.append((method, client.call(method, **fields)))
                    except grpc.RpcError as error:
                        answers.add(error.details())

    done, served, answers = threading.Event(), [], set()
    stranger = threading.Thread(target=intrude)
    stranger.start()
    try:
        start(pods)
    finally:
        done.set()
        stranger.join()
    assert served == [] and any("has its declared users" in answer for answer in answers)
    with pods[2].client() as client:
        web = login(pods[2], "web", "app")
        client.put(b"/app/a", metadata=web)
        assert failure(client.put, b"/other", metadata=web) == DENIED


def test_the_members_need_only_a_hash_of_a_password(pods, tmp_path):
    replace(tmp_path / "users.toml", (USERS % "web").replace('password-file = "root.password"', 'password-hash = "%s"' % accounts.HASH))
    start(pods)
    eventually(lambda: login(pods[1], "root", "hashed"), 30)
    assert not login(pods[1], "root", accounts.HASH)


def ctl(pod, password, *arguments, check=True):
    return run([moonctl_binary(), "--endpoints", pod.address, "--user", "root:" + password, *arguments], check=check, timeout=60)


def differences(pod, password):
    """What doctor says about the files of users."""
    findings = json.loads(ctl(pod, password, "doctor", "-w", "json", check=False).stdout)["findings"]
    return " ".join(each["text"] for each in findings if each["check"] == "users-differ")


def test_a_changed_file_is_reported_until_it_is_applied(pods, tmp_path):
    start(pods)
    eventually(lambda: not differences(pods[1], "root"), 30)
    replace(tmp_path / "root.password", "new")
    replace(tmp_path / "users.toml", USERS % "shop")
    eventually(lambda: "add user shop" in differences(pods[1], "root"), 30)
    assert login(pods[1], "web", "app") and not login(pods[1], "shop", "app")

    ctl(pods[1], "root", "auth", "apply", tmp_path / "users.toml")
    assert login(pods[1], "shop", "app") and not login(pods[1], "web", "app")
    eventually(lambda: not differences(pods[1], "new"), 30)
    replace(tmp_path / "users.toml", "[[user]")
    eventually(lambda: "is invalid" in differences(pods[1], "new"), 30)

    def declared():
        lines = (pods[0].data / "sinks/audit/audit.jsonl").read_text().split("\n")[:-1]
        return [(record["rpc"], record.get("name")) for record in map(json.loads, lines) if record.get("details", {}).get("declared")]
    eventually(lambda: ("user_add", "web") in declared(), 30)


def test_a_first_user_that_leaves_the_file_is_reported_and_then_deleted(pods, tmp_path):
    file = USERS.replace("prune = true", "")
    replace(tmp_path / "users.toml", file % "web")
    start(pods)
    ctl(pods[1], "root", "user", "add", "by-hand:secret")
    replace(tmp_path / "users.toml", file % "shop")
    eventually(lambda: "delete user web" in differences(pods[1], "root"), 30)
    ctl(pods[2], "root", "auth", "apply", tmp_path / "users.toml")
    assert ctl(pods[0], "root", "user", "list").stdout.split() == ["by-hand", "root", "shop"]


def test_old_files_bring_back_no_user_password_or_permission(pods, tmp_path):
    def assert_unchanged(pod):
        # A member compares its file after it has proposed whatever it would.
        eventually(lambda: pod.is_ready() and "add user web" in differences(pod, "new"), 60)
        assert ctl(pod, "new", "user", "list").stdout.split() == ["root"]
        assert "/app/" not in ctl(pod, "new", "role", "get", "app").stdout and not login(pod, "root", "root")

    start(pods)
    with pods[1].client() as client:
        root = login(pods[1], "root", "root")
        client.call("Auth.UserDelete", name="web", metadata=root)
        client.call("Auth.RoleRevokePermission", role="app", key=b"/app/", range_end=b"/app0", metadata=root)
        client.call("Auth.UserChangePassword", name="root", password="new", metadata=root)
        # The members close the cluster again, and change nothing else.
        client.call("Auth.AuthDisable", metadata=login(pods[1], "root", "new"))
        assert failure(client.put, b"k")
    assert_unchanged(pods[1])

    for pod in pods[:3]:
        pod.kill()
    pods.configure(4)
    start(pods)
    pods[3].spawn()
    assert_unchanged(pods[3])

    ctl(pods[3], "new", "snapshot", "save", tmp_path / "saved.db")
    (tmp_path / "copy").mkdir()
    copy = Server(tmp_path / "copy")
    run([SERVER_BINARY, "snapshot", "restore", tmp_path / "saved.db", *copy.command()[1:]])
    copy.flags = pods[0].flags
    try:
        copy.spawn()
        eventually(lambda: "add user web" in (login(copy, "root", "new") and differences(copy, "new") or ""), 60)
        assert not login(copy, "web", "app")
    finally:
        copy.kill()


def test_a_cluster_with_users_but_no_root_stays_closed_until_the_file_is_applied(pods, tmp_path):
    (tmp_path / "used").mkdir()
    member = Server(tmp_path / "used").start()
    with tempfile.TemporaryDirectory() as short:
        try:
            with member.client() as client:
                client.call("Auth.RoleAdd", name="earlier")
            member.terminate()
            member.flags = [*pods[0].flags, "--clients.admin-socket", short + "/admin.sock"]
            member.spawn()
            eventually(lambda: "lacks root" in member.log_text(), 30)
            with member.client() as client:
                assert "has its declared users" in failure(client.call, "Auth.RoleAdd", name="stranger")[1]
            apply = [moonctl_binary(), "--endpoints", "unix:%s/admin.sock" % short, "auth", "apply", tmp_path / "users.toml"]
            run(apply)
            eventually(lambda: login(member, "web", "app"), 30)
            # As in a pod of the Helm chart, where nobody knows root's previous password.
            replace(tmp_path / "root.password", "new")
            assert run(apply).stdout == "set the password of user root\n" and login(member, "root", "new")
        finally:
            member.kill()


def test_one_member_with_the_file_closes_an_open_cluster(pods):
    flags = pods[2].flags
    for pod in pods:
        pod.flags = []
    pods.form(3)
    pods[2].kill()
    pods[2].flags = flags
    pods[2].spawn()
    eventually(lambda: pods[2].is_ready() and login(pods[0], "web", "app"), 60)


@pytest.mark.parametrize("command", [[], ["check"]], ids=["start", "check"])
def test_a_wrong_file_is_rejected_with_its_place(tmp_path, command):
    replace(tmp_path / "users.toml", USERS % "web")
    ended = run([SERVER_BINARY, *command, "--data-dir", tmp_path / "data", "--auth.users-file", tmp_path / "users.toml"], check=False)
    assert ended.returncode == 1 and "users.toml:4" in ended.stderr and "password-file" in ended.stderr
