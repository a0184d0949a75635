"""The files in deploy/proxies carry every kind of call to three members, also after the loss of one.

Each proxy runs its file as shipped, with other addresses and paths. deploy/proxies/README.md describes the files.
"""

import json
import os
import re
import shutil
import ssl
import subprocess
import sys

import grpc
import pytest

import clusters
import gateway
from certificates import HOSTS, Authority, SecureClient
from cluster import Cluster
from etcd_snapshots import etcd, moonraft
from gateway import b64
from harness import ETCDCTL_35, ROOT, eventually, free_port, run
from migration import migrate

pytestmark = [pytest.mark.moonraft, pytest.mark.long]

FILES = {"nginx": "nginx.conf", "haproxy": "haproxy.cfg", "envoy": "envoy.yaml"}
#: Above the default limit of nginx, and below that of a member.
LARGE = b"v" * int(1.4 * 2**20)
#: nginx creates these directories at its start, by default below /var/lib.
NGINX_DIRECTORIES = "".join("%s_temp_path temporary;" % kind for kind in ["client_body", "proxy", "fastcgi", "scgi", "uwsgi"])


def installed(name):
    """The program from where scripts/install-deps.sh unpacks it, from the virtual environment, or from the path."""
    directories = [str(ROOT / (".build-" + name) / "usr/sbin"), os.path.dirname(sys.executable), os.environ["PATH"], "/usr/sbin"]
    return shutil.which(name, path=os.pathsep.join(directories))


class Proxy:
    """A proxy process. The helpers of gateway.py take it for a server."""

    headers = {}

    def __init__(self, name, directory, cluster, authority):
        self.name, self.directory, self.cluster, self.authority = name, directory, cluster, authority
        self.client_port = free_port()
        self.address = "127.0.0.1:%d" % self.client_port
        self.url = "https://" + self.address
        self.tls = ssl.create_default_context(cafile=authority.path("ca.crt"))

    def configuration(self):
        text = (ROOT / "deploy/proxies" / FILES[self.name]).read_text()
        ports = {"0.0.0.0": self.client_port}
        for number, member in enumerate(self.cluster.list(), 1):
            ports["10.0.0.%d" % number] = member.tls_port
            text = text.replace("port 2381", "port %d" % member.metrics_port, 1)
        text = re.sub(r"([\d.]+)(:|, port_value: )2379", lambda m: "127.0.0.1%s%d" % (m[2], ports[m[1]]), text)
        text = text.replace("/etc/moonraft-proxy", str(self.authority.folder))
        text = re.sub(r"/run|/var/log/nginx", str(self.directory), text)
        return text.replace("\nhttp {", "\nhttp {" + NGINX_DIRECTORIES)

    def __enter__(self):
        file = self.directory / FILES[self.name]
        file.write_text(self.configuration())
        arguments = {"nginx": ["-p", self.directory, "-g", "daemon off;", "-c"], "haproxy": ["-f"],
                     "envoy": ["--disable-hot-restart", "-c"]}[self.name]
        libraries = os.pathsep.join(map(str, ROOT.glob(".build-%s/usr/lib/*-linux-gnu" % self.name)))
        with open(self.directory / "proxy.log", "w") as log:
            self.process = subprocess.Popen([installed(self.name), *arguments, file], stdout=log, stderr=log,
                                            env={**os.environ, "LD_LIBRARY_PATH": libraries})
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(10)

    def client(self):
        return SecureClient(self.address, self.authority)

    def accepts(self):
        """Whether a write on a new connection succeeds."""
        assert self.process.poll() is None, (self.directory / "proxy.log").read_text()
        with self.client() as client:
            try:
                return client.put(b"ready", timeout=1)
            except grpc.RpcError:
                return None

    def etcdctl(self, *arguments):
        return run([ETCDCTL_35, "--endpoints", self.url, "--cacert", self.authority.path("ca.crt"), *arguments]).stdout


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    made = Authority(tmp_path_factory.mktemp("authority"))
    made.server("proxy")
    return made


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary, authority):
    """Three members. Each has a TLS port and a metrics port for the proxy, besides the plain port for the harness."""
    certificate, key = authority.issue("member", "serverAuth", HOSTS + ",DNS:moonraft.example")
    with Cluster(tmp_path_factory.mktemp("cluster"), 3, ["--cert-file", certificate, "--key-file", key]) as made:
        for member in made.list():
            member.tls_port, member.metrics_port = free_port(), free_port()
            member.url += ",https://127.0.0.1:%d" % member.tls_port
            member.flags = ["--listen-metrics-urls", "http://127.0.0.1:%d" % member.metrics_port]
        yield made.start()


@pytest.fixture(scope="module", params=FILES)
def proxy(request, tmp_path_factory, cluster, authority):
    if not installed(request.param):
        pytest.skip("no %s; `make test-long` installs it" % request.param)
    with Proxy(request.param, tmp_path_factory.mktemp(request.param), cluster, authority) as running:
        eventually(running.accepts, 20)
        yield running


@pytest.fixture
def client(proxy):
    with proxy.client() as connected:
        yield connected


def test_etcdctl_writes_and_reads(proxy):
    proxy.etcdctl("put", "through", proxy.name)
    assert proxy.etcdctl("get", "through").split() == ["through", proxy.name]


def test_a_watch_delivers_an_event(client, watch, prefix):
    watch.open(prefix)
    client.put(prefix, b"new")
    assert watch.events(1)[0].kv.value == b"new"


def test_a_json_watch_delivers_an_event_at_once(proxy, client, prefix):
    with gateway.Stream(proxy, "/v3/watch", {"create_request": {"key": b64(prefix)}}) as stream:
        assert stream.next()["created"]
        client.put(prefix, b"new")
        assert stream.next()["events"][0]["kv"]["value"] == b64("new")


def test_a_websocket_delivers_an_event(proxy, client, prefix):
    socket = gateway.dial(proxy, "/v3/watch")
    try:
        socket.send(json.dumps({"create_request": {"key": b64(prefix)}}))
        assert json.loads(socket.recv())["result"]["created"]
        client.put(prefix, b"new")
        assert json.loads(socket.recv())["result"]["events"][0]["kv"]["value"] == b64("new")
    finally:
        socket.shutdown()


def test_one_stream_renews_a_lease_several_times(client):
    lease = client.grant(60).ID
    assert [response.TTL for response in client.keep_alive(lease, lease, lease)] == [60] * 3


def test_large_values_pass_in_both_directions(proxy, client, prefix):
    client.put(prefix + b"grpc", LARGE)
    gateway.call(proxy, "/v3/kv/put", {"key": b64(prefix + b"json"), "value": b64(LARGE)})
    assert client.get(prefix + b"json").value == LARGE
    assert gateway.call(proxy, "/v3/kv/range", {"key": b64(prefix + b"grpc")})["kvs"][0]["value"] == b64(LARGE)


def test_etcdctl_saves_a_snapshot(proxy, client, prefix, tmp_path):
    client.put(prefix, LARGE)
    # A linearizable read on every member ensures that the snapshot has the value.
    assert all(member.client.get(prefix) for member in proxy.cluster.list())
    proxy.etcdctl("snapshot", "save", tmp_path / "snapshot")
    assert (tmp_path / "snapshot").stat().st_size > len(LARGE)


def test_new_connections_avoid_a_killed_member(proxy, cluster, whole):
    _, followers = clusters.leader_and_followers(cluster)
    followers[0].kill()
    # A call can still fail if the proxy has not yet noticed that its connections to that member are closed.
    eventually(proxy.accepts)
    for _ in range(6):
        assert proxy.accepts()
        gateway.call(proxy, "/v3/kv/put", {"key": b64("ready")})


class EtcdServicesOnly(Proxy):
    """nginx without TLS in front of one server. It answers all other services with HTTP 403."""

    def configuration(self):
        servers = "server { listen %s http2; location /etcdserverpb. { grpc_pass %s; } location / { return 403; } }" % (
            self.address, self.cluster.address)
        return "pid nginx.pid; error_log stderr; events {} http { access_log off; %s %s }" % (NGINX_DIRECTORIES, servers)


@pytest.mark.skipif(not installed("nginx"), reason="no nginx; `make test-long` installs it")
def test_a_migration_reads_etcd_through_a_proxy_that_denies_other_services(tmp_path, authority):
    old, new = etcd(tmp_path / "old").start(), moonraft(tmp_path / "new").start()
    try:
        old.client().put(b"key", b"moved")
        with EtcdServicesOnly("nginx", tmp_path, old, authority) as proxy:
            migrate(new.address, proxy.address, "--cut-over")
        assert new.client().get(b"key").value == b"moved"
    finally:
        old.stop()
        new.stop()
