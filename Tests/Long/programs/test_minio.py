"""Two servers share their users: one server adds a user, who then stores an object on the other. After the leader's death
another user is added, and the first one is removed."""

import shutil
from pathlib import Path

import pytest

from harness import free_port
from waiting import run, until


@pytest.mark.program("MinIO", "minio-server")
def test_minio(store, start, monkeypatch):
    user, ports = store.user_with_certificate("minio", "/minio/"), {"first": free_port(), "second": free_port()}
    Path("certs/CAs").mkdir(parents=True)
    shutil.copy(user.ca, "certs/CAs")
    for name, port in ports.items():
        start(name, ["minio", "server", name, "--certs-dir=certs", f"--address=127.0.0.1:{port}"], {
            "MINIO_ETCD_ENDPOINTS": ",".join(store.urls), "MINIO_ETCD_PATH_PREFIX": "/minio/",
            "MINIO_ETCD_CLIENT_CERT": user.certificate, "MINIO_ETCD_CLIENT_CERT_KEY": user.key,
            "MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "password", "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"})
        monkeypatch.setenv("MC_HOST_" + name, f"http://admin:password@127.0.0.1:{port}")
        until(lambda: run(["mc", "admin", "user", "list", name]))

    def add_user_who_stores(name):
        until(lambda: run(["mc", "admin", "user", "add", "first", name, "password"]))
        run(["mc", "admin", "policy", "attach", "first", "readwrite", "--user", name])
        assert store.read(f"/minio/config/iam/users/{name}/")
        monkeypatch.setenv("MC_HOST_" + name, f"http://{name}:password@127.0.0.1:{ports['second']}")
        until(lambda: run(["mc", "mb", "--ignore-existing", f"{name}/{name}"]))
        run(["mc", "pipe", f"{name}/{name}/greeting"], "hello")
        assert run(["mc", "cat", f"{name}/{name}/greeting"]).stdout == "hello"

    add_user_who_stores("alice")

    store.kill_leader()
    add_user_who_stores("bob")
    run(["mc", "admin", "user", "remove", "first", "alice"])
    # The second server has cached alice, and learns of the removal through its watch.
    until(lambda: "Access Key Id you provided does not exist" in run(["mc", "ls", "alice"], check=False).stderr)
