"""Real log stores. Each has the `url` and the `format` for a sink, and returns what it has stored from `records()`."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import requests

from harness import ROOT, eventually, free_port, run


class LogStore:
    """A subclass sets its `command` in `configure`."""

    health, env, user = "/", {}, None

    def __init__(self):
        # Not below pytest's directory, which another user cannot enter.
        self.directory, self.port, self.process = Path(tempfile.mkdtemp(prefix="moonraft-store-")), free_port(), None
        self.origin = "http://127.0.0.1:%d" % self.port
        self.url = self.origin + self.path

    @classmethod
    @contextlib.contextmanager
    def running(cls):
        store = cls()
        try:
            store.configure()
            store.start()
            store.create()
            yield store
        finally:
            store.kill()
            shutil.rmtree(store.directory)

    def create(self):
        """Creates the table or the index."""

    def start(self):
        log = self.directory / "output"
        with open(log, "w") as output:
            self.process = subprocess.Popen(self.command, cwd=self.directory, stdout=output, stderr=output, user=self.user,
                                            env={"PATH": os.environ["PATH"], **self.env})

        def is_ready():
            assert self.process.poll() is None, log.read_text()[-3000:]
            with contextlib.suppress(requests.RequestException):
                return requests.get(self.origin + self.health, timeout=60).ok
        eventually(is_ready, 300, 0.3)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def request(self, method, path, **options):
        response = requests.request(method, self.origin + path, timeout=60, **options)
        assert response.ok, response.text
        return response


class ClickHouse(LogStore):
    format, path = "jsonl", "/?query=INSERT+INTO+records+FORMAT+JSONEachRow&input_format_skip_unknown_fields=1"

    def configure(self):
        run([ROOT / "scripts/install-deps.sh", "--clickhouse"], timeout=600)
        root = ROOT / ".build-clickhouse"
        (self.directory / "config.xml").write_text("""<yandex>
            <listen_host>127.0.0.1</listen_host> <http_port>%d</http_port> <path>./</path> <timezone>UTC</timezone>
            <mark_cache_size>1000000</mark_cache_size> <logger><console>1</console><level>warning</level></logger>
            <profiles><default/></profiles> <quotas><default/></quotas>
            <users><default>
                <password/> <networks><ip>127.0.0.1</ip></networks> <profile>default</profile> <quota>default</quota>
            </default></users>
        </yandex>""" % self.port)
        self.env = {"LD_LIBRARY_PATH": os.pathsep.join({str(library.parent) for library in root.rglob("*.so*")})}
        self.command = [root / "usr/sbin/clickhouse-server", "--config-file=config.xml"]

    def create(self):
        self.request("POST", "/", data="CREATE TABLE records (record_id String, rpc String, key String, value String, revision UInt64)"
                                       " ENGINE = ReplacingMergeTree ORDER BY record_id")

    def records(self):
        rows = self.request("POST", "/", data="SELECT * FROM records FINAL FORMAT JSONEachRow").content
        return [json.loads(row) for row in rows.splitlines()]


class OpenSearch(LogStore):
    format, path, health = "elasticsearch", "/records/_bulk", "/_cluster/health?wait_for_status=yellow"
    # It does not run as root.
    user = "nobody" if os.geteuid() == 0 else None

    def configure(self):
        prefix = Path(run([ROOT / "scripts/conda-programs.sh", "opensearch", "opensearch==3.5.0"], timeout=900).stdout.strip()).parent
        home = self.directory / "home"
        # The other modules only make the start slower.
        for part in ("agent", "bin", "config", "lib", "modules/transport-netty4"):
            shutil.copytree(prefix / "libexec/opensearch" / part, home / part)
        for part in ("logs", "plugins", "tmp"):
            (home / part).mkdir()
        (home / "config/opensearch.yml").write_text(json.dumps({
            "discovery.type": "single-node", "network.host": "127.0.0.1", "http.port": self.port, "transport.port": free_port(),
            "cluster.routing.allocation.disk.threshold_enabled": False}))
        if self.user:
            run(["chown", "-R", self.user, self.directory])
        self.env = {"OPENSEARCH_JAVA_HOME": prefix / "lib/jvm", "OPENSEARCH_TMPDIR": home / "tmp",
                    "OPENSEARCH_JAVA_OPTS": "-Xms400m -Xmx400m -XX:TieredStopAtLevel=1"}
        self.command = [home / "bin/opensearch"]

    def create(self, **properties):
        self.request("DELETE", "/records?ignore_unavailable=true")
        self.request("PUT", "/records", json={"mappings": {"date_detection": False, "properties": properties}})

    def records(self):
        self.request("POST", "/records/_refresh")
        return [hit["_source"] for hit in self.request("GET", "/records/_search?size=10000").json()["hits"]["hits"]]


class Nginx(LogStore):
    """Takes one request a second, and logs the bodies that it has accepted."""

    format, path, health = "jsonl", "/in", "/ok"

    def configure(self):
        (self.directory / "nginx.conf").write_text("""
            daemon off; master_process off; pid nginx.pid; events {}
            http {
                client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
                client_body_buffer_size 2m; access_log off;
                limit_req_zone $server_port zone=all:1m rate=1r/s;
                log_format bodies escape=none $request_body;
                server {
                    listen 127.0.0.1:%d;
                    location /ok { return 204; }
                    location /in { limit_req zone=all; access_log bodies bodies if=$upstream_status; proxy_pass %s/ok; }
                }
            }""" % (self.port, self.origin))
        self.command = [ROOT / ".build-nginx/usr/sbin/nginx", "-p", self.directory, "-c", "nginx.conf", "-e", "stderr"]

    def records(self):
        lines = (self.directory / "bodies").read_bytes().split(b"\n")[:-1]
        return list({record["record_id"]: record for record in map(json.loads, filter(None, lines))}.values())
