"""Kills, freezes and cuts off members while the Swift library watches, locks and writes (Tests/Unit/Client/Moonraft/FaultRun.swift).

The members have TLS, users and plugins, and the password of the library changes. In the end the cluster is restored from a backup
of its beginning. The arguments after -- are the command that runs that test. scripts/test-library.sh passes them.
"""

import argparse
import contextlib
import os
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import grpc

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parents[1] / "EndToEnd/support")]

import accounts  # noqa: E402
from certificates import Authority  # noqa: E402
from cluster import SETTLE, Cluster  # noqa: E402
from harness import IS_ETCD, ROOT, Client, eventually, free_port, run  # noqa: E402
from plugin_files import replace  # noqa: E402

#: Seconds that a fault lasts: from less than an election to more than the TTL of the locks.
SHORTEST, LONGEST = 0.3, 6.0
BINDINGS = """
[[plugin]]
name = "audit-log"
[[plugin]]
name = "quota"
config.rules = [{ prefix = "k/", keys = 10_000_000 }]
"""


class EtcdCluster(Cluster):
    """Newer releases of etcd tell their status only to a user, and forget its token at a restart."""

    def statuses(self, timeout=0.7):
        answers = super().statuses(timeout)
        for member in set(self.serving()) - set(answers):
            with contextlib.suppress(grpc.RpcError):
                login = member.client.call("Auth.Authenticate", name="root", password=accounts.password("root"), timeout=2)
                member.client.metadata = accounts.bearing(login.token)
        return answers


def secure(cluster, directory, authority):
    """Gives each member plugins and a second address with TLS, and returns these addresses. This script uses the first ones."""
    (directory / "plugins.toml").write_text(BINDINGS)
    plugins = ["--config", str(directory / "plugins.toml"), "--plugins.folder", str(ROOT / "plugins"), "--anonymous-status-and-keepalive"]
    certificate, key = authority.server()
    urls = ["https://127.0.0.1:%d" % free_port() for _ in cluster.list()]
    for member, url in zip(cluster.list(), urls):
        member.flags = ["--listen-client-urls", member.url + "," + url, "--cert-file", certificate, "--key-file", key,
                        *accounts.FLAGS, *([] if IS_ETCD else plugins)]
    return urls


def change_password(cluster, chance, file):
    """The new password reaches its file late. Meanwhile the file has the old one, or is missing."""
    password = "password %d" % chance.randrange(10**9)
    if chance.randrange(2):
        file.unlink()
    with accounts.sign_in_again(Client(cluster.wait_leader(SETTLE).address)) as root:
        root.call("Auth.UserChangePassword", name="app", password=password, timeout=30)
    time.sleep(chance.uniform(SHORTEST, LONGEST))
    replace(file, password)
    return "password"


def back_up(cluster, file):
    run([os.environ["ETCDCTL_BIN"], "--endpoints", cluster.wait_leader(SETTLE).url, "--user", "root:" + accounts.password("root"),
         "snapshot", "save", file])


def restore(cluster, file):
    """Replaces the data of all members. That also brings the first password back."""
    for member in cluster.list():
        member.kill()
        member.wipe()
    for member in cluster.list():
        run([os.environ["ETCDCTL_BIN"] if IS_ETCD else cluster.binary, "snapshot", "restore", file, "--data-dir", member.data,
             "--name", member.name, "--initial-cluster", cluster.initial_cluster(), "--initial-advertise-peer-urls", member.peer_url])
    cluster.start()


def disturb(cluster, chance):
    """One fault of one member or of a majority, and its repair. Returns its name."""
    leader = cluster.wait_leader(SETTLE)
    victims = chance.choice([[leader], [leader], chance.sample(cluster.list(), 1), chance.sample(cluster.list(), 2)])
    fault = chance.choice(["kill", "freeze", "hold", "cut"])
    for victim in victims:
        if fault in ("kill", "freeze"):
            getattr(victim, fault)()
        else:
            cluster.separate([victim], [other for other in cluster.list() if other is not victim], **{fault: True})
    time.sleep(chance.uniform(SHORTEST, LONGEST))
    cluster.heal()
    for victim in victims:
        if victim.frozen:
            victim.wake()
        if not victim.alive():
            victim.spawn()
    cluster.wait_leader(SETTLE)
    return fault


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    chance, faults = random.Random(options.seed), []
    with tempfile.TemporaryDirectory(prefix="library-") as directory, (EtcdCluster if IS_ETCD else Cluster)(directory) as cluster:
        end, password, authority = Path(directory) / "end", Path(directory) / "password", Authority(Path(directory) / "authority")
        endpoints = secure(cluster, Path(directory), authority)
        with Client(cluster.start().wait_leader().address) as root:
            accounts.add_user(root, "app", (accounts.BOTH, b"a", b"z"))
            accounts.switch_on(root)
        password.write_text(accounts.password("app"))
        backup = Path(directory) / "backup"
        back_up(cluster, backup)
        test = subprocess.Popen(options.command, env=dict(
            os.environ, FAULT_RUN_ENDPOINTS=",".join(endpoints), FAULT_RUN_END=str(end), FAULT_RUN_PASSWORD=str(password),
            FAULT_RUN_AUTHORITY=authority.path("ca.crt")))
        try:
            # The test expects faults only after its first write.
            with accounts.sign_in_again(Client(cluster.wait_leader().address)) as root:
                eventually(lambda: root.get(b"start") or test.poll() is not None, 120)
            deadline = time.monotonic() + options.seconds
            while time.monotonic() < deadline and test.poll() is None:
                time.sleep(chance.uniform(1, 3))
                faults.append(disturb(cluster, chance) if chance.randrange(4) else change_password(cluster, chance, password))
            end.touch()
            print("seed %d: %s" % (options.seed, ", ".join("%d %s" % (faults.count(f), f) for f in sorted(set(faults)))), flush=True)
            # The test removes the file when it has checked the history.
            eventually(lambda: not end.exists() or test.poll() is not None, 120)
            replace(password, accounts.password("app"))
            restore(cluster, backup)
            return test.wait(timeout=120)
        finally:
            test.kill()


if __name__ == "__main__":
    sys.exit(main())
