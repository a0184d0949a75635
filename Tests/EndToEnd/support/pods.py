"""Members with managed membership that share one configuration file, as the pods of a StatefulSet do.

Member mN has the address 127.0.1.N. All members use the same ports.
"""

import os
import shutil
import threading
import time
import urllib.error
import urllib.request

import grpc

from certificates import Authority
from harness import ROOT, SERVER_BINARY, Client, Server, eventually, free_port

CONFIGURATION = """
[member]
data-dir = "{directory}/{{name}}/data"
[cluster]
size = {size}
peer-pattern = "https://127.0.1.{{index}}:{peer_port}"
first-index = 1
{cluster}
[peers]
listen = ["https://127.0.1.{{index}}:{peer_port}"]
[peer-tls]
cert-file = "{authority}/{{name}}.crt"
key-file = "{authority}/{{name}}.key"
trusted-ca-file = "{authority}/ca.crt"
[clients]
listen = ["http://127.0.1.{{index}}:{client_port}"]
[metrics]
listen = ["http://127.0.1.{{index}}:{metrics_port}"]
[plugins]
folder = "{root}/plugins"
[[plugin]]
name = "audit-log"
"""


class Pod(Server):
    name_flag = "--name"

    def __init__(self, group, index):
        (group.directory / ("m%d" % index)).mkdir()
        super().__init__(group.directory / ("m%d" % index), "m%d" % index, config=group.file)
        self.host, self.metrics_port = "127.0.1.%d" % index, group.ports["metrics_port"]
        self.address = "%s:%d" % (self.host, group.ports["client_port"])
        self.peer_port = group.ports["peer_port"]
        group.authority.issue(self.name, "serverAuth,clientAuth", "IP:" + self.host)

    @property
    def peer_url(self):
        return "https://%s:%d" % (self.host, self.peer_port)

    def command(self):
        return [SERVER_BINARY, "--config", str(self.config), self.name_flag, self.name, *self.flags]

    def page(self, path):
        """The status and the text of a page; status 0 if the port is closed."""
        try:
            with urllib.request.urlopen("http://%s:%d%s" % (self.host, self.metrics_port, path), timeout=10) as page:
                return page.status, page.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return 0, ""

    def is_ready(self):
        return self.page("/readyz")[0] == 200

    def waits_because(self, text):
        eventually(lambda: text in self.page("/readyz")[1], 30)
        return self.page("/livez")[0] == 200 and not self.is_ready()

    def lose_volume(self):
        self.kill()
        shutil.rmtree(self.data)


class Pods(list):
    """Five pods, none of which runs yet."""

    member = Pod

    def __init__(self, directory):
        self.directory, self.file = directory, directory / "cluster.toml"
        self.authority = Authority(directory / "authority")
        self.ports = {name: free_port() for name in ("peer_port", "client_port", "metrics_port")}
        super().__init__(self.member(self, index) for index in range(1, 6))

    def configure(self, size, cluster="", file=None):
        """Replaces the file in one step."""
        new = self.directory / "new.toml"
        new.write_text(CONFIGURATION.format(
            directory=self.directory, size=size, cluster=cluster, authority=self.authority.folder, root=ROOT, **self.ports))
        os.replace(new, file or self.file)

    def form(self, size, cluster=""):
        self.configure(size, cluster)
        for pod in self[:size]:
            pod.spawn()
        return self.settle(size)

    def settle(self, size):
        """Waits until exactly the first pods are voters and ready. Returns their ids by name."""
        def voters():
            if not all(pod.is_ready() for pod in self[:size]):
                return None
            try:
                with self[0].client() as client:
                    members = client.call("Cluster.MemberList", linearizable=True, timeout=2).members
            except grpc.RpcError:
                return None
            ids = {member.name: member.ID for member in members if not member.isLearner}
            return len(members) == size and sorted(ids) == [pod.name for pod in self[:size]] and ids
        return eventually(voters, 60)


class Writer(threading.Thread):
    """Writes all the time to any pod that responds. At its end, every acknowledged write must be in the first pod."""

    def __init__(self, pods):
        super().__init__(daemon=True)
        self.pods, self.acknowledged, self.longest_pause, self.stopping = pods, set(), 0, threading.Event()

    def run(self):
        clients = [Client(pod.address) for pod in self.pods]
        last, number, turn = time.monotonic(), 0, 0
        while not self.stopping.wait(0.01):
            number += 1
            try:
                clients[turn % len(clients)].put(b"written/%d" % number, b"v", timeout=1)
            except grpc.RpcError:
                turn += 1
                continue
            self.acknowledged.add(b"written/%d" % number)
            self.longest_pause, last = max(self.longest_pause, time.monotonic() - last), time.monotonic()
        for client in clients:
            client.close()

    def __enter__(self):
        self.start()
        eventually(lambda: self.acknowledged, 20)
        return self

    def __exit__(self, failure, *_):
        self.stopping.set()
        self.join()
        if failure is None:
            with self.pods[0].client() as client:
                assert self.acknowledged <= {record.key for record in client.prefix(b"written/", keys_only=True).kvs}
