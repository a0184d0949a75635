"""With `auth.users-file`, the members make the users of a file before they serve a client, and follow its changes."""

import json
import threading

import grpc
import pytest

import accounts
from accounts import BAD_LOGIN, DENIED, bearing, token
from harness import SERVER_BINARY, eventually, failure, run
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
    root = eventually(lambda: login(pods[1], "root", "hashed"), 30)
    assert not login(pods[1], "root", accounts.HASH)
    with pods[1].client() as client:
        client.call("Auth.UserChangePassword", name="root", password="by hand", metadata=root)
    eventually(lambda: login(pods[1], "root", "hashed"), 30)


def test_the_cluster_follows_the_file_and_undoes_other_changes(pods, tmp_path):
    start(pods)
    replace(tmp_path / "root.password", "new")
    replace(tmp_path / "users.toml", USERS % "shop")
    eventually(lambda: login(pods[1], "root", "new") and login(pods[1], "shop", "app") and not login(pods[1], "web", "app"), 30)

    replace(tmp_path / "users.toml", "[[user]")
    eventually(lambda: all("the file of users is wrong" in pod.log_text() for pod in pods[:3]), 30)
    with pods[1].client() as client:
        client.call("Auth.AuthDisable", metadata=login(pods[1], "root", "new"))
        assert failure(client.put, b"k")
        root = eventually(lambda: login(pods[1], "root", "new"), 30)
        client.call("Auth.UserChangePassword", name="shop", password="by hand", metadata=root)
        eventually(lambda: login(pods[1], "shop", "app"), 30)
        assert failure(token, client, "shop", "by hand") == BAD_LOGIN

    def declared():
        lines = (pods[0].data / "sinks/audit/audit.jsonl").read_text().split("\n")[:-1]
        return [(record["rpc"], record.get("name")) for record in map(json.loads, lines) if record.get("details", {}).get("declared")]
    eventually(lambda: ("user_delete", "web") in declared(), 30)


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
