"""Start lines of etcd as they stand in public compose files, unit files and scripts start a server that takes a put.

Method: only ports and the data directory of a line are replaced. A warning in the log is fine.
"""

import os
import re
import shlex
import signal
import socket

import pytest

from harness import Client, Server, _etcd_distro, free_port, run, run_to_end

pytestmark = pytest.mark.moonraft

# Variables that several images share.
IMAGE = {"ALLOW_NONE_AUTHENTICATION": "yes", "ETCD_DATA_DIR": "DATA", "ETCD_ADVERTISE_CLIENT_URLS": "http://127.0.0.1:2379",
         "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379", "ETCD_LISTEN_PEER_URLS": "http://127.0.0.1:2380"}

# A member as most scripts write it.
MEMBER = """--name m --data-dir DATA --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
    --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380
    --initial-cluster m=http://127.0.0.1:2380 """

SAMPLE_FILE = """# The sample of etcd's repository, without its explanations.
name: 'default'
data-dir: DATA
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
client-transport-security:
  # Path to the client server TLS cert file.
  cert-file:
  client-cert-auth: false
peer-transport-security:
  cert-file:
  auto-tls: false
  allowed-cn:
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
"""

# Where it is from: flags, variables.
LINES = {
    "etcd, release notes": ("""--name s1 --data-dir DATA --listen-client-urls http://0.0.0.0:2379
        --advertise-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380
        --initial-advertise-peer-urls http://0.0.0.0:2380 --initial-cluster s1=http://0.0.0.0:2380
        --initial-cluster-token tkn --initial-cluster-state new --log-level info --logger zap --log-outputs stderr""", {}),
    "etcd, Procfile": (MEMBER + "--initial-cluster-token etcd-cluster-1 --initial-cluster-state new --enable-pprof", {}),
    "etcd 3.2, container guide": ("""--data-dir=DATA --listen-peer-urls http://0.0.0.0:2380
        --advertise-client-urls http://0.0.0.0:2379 --listen-client-urls http://0.0.0.0:2379""", {}),
    "etcd, sample of the configuration file": ("--config-file FILE", {}),
    "two client ports, Percona": ("""-name etcd0 -data-dir DATA -advertise-client-urls http://127.0.0.1:2379,http://127.0.0.1:4001
        -listen-client-urls http://0.0.0.0:2379,http://0.0.0.0:4001 -initial-advertise-peer-urls http://127.0.0.1:2380
        -listen-peer-urls http://0.0.0.0:2380 -initial-cluster-token etcd-cluster-1
        -initial-cluster etcd0=http://127.0.0.1:2380 -initial-cluster-state new""", {}),
    "Milvus": ("""-advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir DATA
        -listen-peer-urls http://127.0.0.1:2380""", {
            "ETCD_AUTO_COMPACTION_MODE": "revision", "ETCD_AUTO_COMPACTION_RETENTION": "1000",
            "ETCD_QUOTA_BACKEND_BYTES": "4294967296", "ETCD_SNAPSHOT_COUNT": "50000"}),
    "APISIX": ("", {**IMAGE, "ETCD_ENABLE_V2": "true"}),
    "Bitnami": ("", {**IMAGE, "ETCD_AUTO_TLS": "false", "ETCD_CLIENT_CERT_AUTH": "false"}),
    "Patroni": ("""--data-dir DATA -advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls=http://0.0.0.0:2379
        -listen-peer-urls=http://0.0.0.0:2380""", {}),
    "Vitess": ("""--enable-v2=true --data-dir DATA --listen-client-urls http://0.0.0.0:2379
        --advertise-client-urls http://0.0.0.0:2379 --listen-peer-urls http://127.0.0.1:2380""", {}),
    "RisingWave": (MEMBER + """--listen-metrics-urls http://127.0.0.1:2381 --max-txn-ops 999999
        --auto-compaction-mode periodic --auto-compaction-retention 1m --snapshot-count 10000""", {}),
    "OpenStack, install guide": ("", {
        "ETCD_NAME": "controller", "ETCD_DATA_DIR": "DATA", "ETCD_INITIAL_CLUSTER_STATE": "new",
        "ETCD_INITIAL_CLUSTER_TOKEN": "etcd-cluster-01", "ETCD_INITIAL_CLUSTER": "controller=http://127.0.0.1:2380",
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://127.0.0.1:2380", "ETCD_ADVERTISE_CLIENT_URLS": "http://127.0.0.1:2379",
        "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380", "ETCD_LISTEN_CLIENT_URLS": "http://127.0.0.1:2379"}),
    "kubeadm, TLS left out": (MEMBER + """--experimental-initial-corrupt-check=true
        --experimental-watch-progress-notify-interval=5s --listen-metrics-urls=http://127.0.0.1:2381
        --snapshot-count=10000""", {}),
    "kubeadm for etcd 3.6, TLS left out": (MEMBER + """--feature-gates=InitialCorruptCheck=true
        --watch-progress-notify-interval=5s --listen-metrics-urls=http://127.0.0.1:2381 --snapshot-count=10000""", {}),
    "kubespray, TLS left out": ("", {
        **IMAGE, "ETCD_METRICS": "basic", "ETCD_ELECTION_TIMEOUT": "5000", "ETCD_HEARTBEAT_INTERVAL": "250", "ETCD_PROXY": "off",
        "ETCD_AUTO_COMPACTION_RETENTION": "8", "ETCD_TRUSTED_CA_FILE": "", "ETCD_UNSUPPORTED_ARCH": "arm64"}),
    "Kubernetes, tests of controllers": ("""--listen-peer-urls=http://localhost:0 --data-dir=DATA
        --advertise-client-urls=http://127.0.0.1:2379 --listen-client-urls=http://127.0.0.1:2379""", {}),
    "every old flag at its default": (MEMBER + """--wal-dir '' --heartbeat-interval 100 --election-timeout 1000
        --quota-backend-bytes 0 --max-snapshots 5 --max-wals 5 --strict-reconfig-check=false --enable-v2=true --proxy 'off'
        --proxy-failure-wait 5000 --proxy-refresh-interval 30000 --proxy-dial-timeout 1000 --proxy-write-timeout 5000
        --proxy-read-timeout 0 --client-cert-auth=false --auto-tls=false --peer-auto-tls=false --debug=false
        --force-new-cluster=false""", {}),
}


class Line(Server):
    """A server that is started by a line as it stands somewhere."""

    def __init__(self, directory, flags, variables):
        super().__init__(directory)
        own = {"2379": self.client_port, "2380": self.peer_port, "2381": free_port(), "4001": free_port(),
               "DATA": self.data, "FILE": self.directory / "etcd.yml"}

        def adapt(text):
            return re.sub("|".join(own), lambda match: str(own[match[0]]), text)
        (self.directory / "etcd.yml").write_text(adapt(SAMPLE_FILE))
        self.line = shlex.split(adapt(flags))
        self.env.update({name: adapt(text) for name, text in variables.items()})

    def command(self):
        return [self.program, *self.line]


@pytest.mark.parametrize("name", LINES)
def test_an_existing_line_starts_a_server(tmp_path, binary, name):
    member = Line(tmp_path, *LINES[name])
    # A volume exists before the first start, with mode 0755.
    member.data.mkdir()
    member.data.chmod(0o755)
    member.start()
    with member.client() as client:
        assert client.put(b"k", b"v")
    assert member.terminate() == 0
    # The node serves before it warns.
    assert "0755" in member.log_text()


def test_all_interfaces_include_ipv6(tmp_path, binary):
    member = Server(tmp_path, flags=["--listen-client-urls=http://0.0.0.0:PORT,http://127.0.0.1:PORT"])
    member.flags = [flag.replace("PORT", str(member.client_port)) for flag in member.flags]
    member.start()
    with Client("[::1]:%d" % member.client_port) as client:
        assert client.put(b"k", b"v")
    # An IPv4 client is one of this machine all the same.
    with socket.create_connection(("127.0.0.1", member.client_port)) as plain:
        plain.sendall(b"GET /plugins HTTP/1.0\r\n\r\n")
        assert plain.recv(100).split()[1] != b"403"
    member.stop()


@pytest.mark.parametrize("kind", ["path", "abstract"])
def test_systemd_is_notified(tmp_path, binary, kind):
    address = str(tmp_path / "notify") if kind == "path" else "\0moonraft-%d" % os.getpid()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(address)
        manager.settimeout(20)
        member = Server(tmp_path, env={"NOTIFY_SOCKET": address.replace("\0", "@")}).spawn()
        assert manager.recv(100) == b"READY=1"
        with member.client() as client:
            assert client.put(b"k", b"v")
        member.signal(signal.SIGTERM)
        assert manager.recv(100) == b"STOPPING=1"
        assert member.process.wait(10) == 0


@pytest.mark.parametrize("flag", ["--listen-client-urls", "--listen-peer-urls", "--listen-metrics-urls"])
def test_a_port_in_use_is_named_with_its_flag(tmp_path, binary, flag):
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        url = "http://127.0.0.1:%d" % other.getsockname()[1]
        status, output = run_to_end(Server(tmp_path, flags=[flag, url]))
    assert status == 1 and "%s: cannot listen on %s: another process is using this port" % (flag, url) in output, output


def test_a_data_directory_of_etcd_is_named_as_such(tmp_path, binary):
    member = Server(tmp_path, program=_etcd_distro("etcd")).start()
    member.kill()
    member.program = binary
    before = sorted(member.data.rglob("*"))
    status, output = run_to_end(member)
    assert status == 1 and "is a data directory of etcd" in output and "--import-etcd-data" in output, output
    assert sorted(member.data.rglob("*")) == before


def test_arguments_survive_a_preloaded_library(tmp_path, binary):
    """One that changes the environment before the program begins, as some allocators and tracers do."""
    source, library = tmp_path / "early.c", tmp_path / "early.so"
    source.write_text("#include <stdlib.h>\n"
                      "__attribute__((constructor)) static void early(void) { setenv(\"EARLY\", \"1\", 1); }\n")
    run(["cc", "-shared", "-fPIC", "-o", library, source])
    said = run([binary, "--version"], env={"LD_PRELOAD": str(library)}).stdout
    # Scripts of Kubernetes read the version from this line.
    assert [line.split()[2] for line in said.splitlines() if "Version" in line][0].startswith("3."), said
