"""PostgreSQL servers run by Patroni, which keeps its state in the store under test."""

import glob
import json
import os
import shutil
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import psycopg2

from harness import free_port

BINARIES = sorted(glob.glob("/usr/lib/postgresql/*/bin"))
#: PostgreSQL does not run as root. The capability lets its user reach this Python and the directories of the test.
AS_POSTGRES = [] if os.getuid() else [
    "setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", "--inh-caps=+dac_override",
    "--ambient-caps=+dac_override"]


class Node:
    """One Patroni with its PostgreSQL."""

    def __init__(self, directory, name, store, options=None):
        self.name, self.directory = name, Path(directory) / name
        self.port, self.api_port = free_port(), free_port()
        self.directory.mkdir()
        if AS_POSTGRES:
            shutil.chown(self.directory, "postgres", "postgres")
        self.config = self.directory / "patroni.yml"
        # YAML reads JSON.
        self.config.write_text(json.dumps({
            "scope": "demo", "name": name,
            "restapi": {"listen": "127.0.0.1:%d" % self.api_port},
            "etcd3": dict({"hosts": store}, **(options or {})),
            "bootstrap": {
                # The shortest lease that Patroni accepts. Its retries must outlast an election with a split vote.
                "dcs": {"ttl": 20, "loop_wait": 1, "retry_timeout": 9, "maximum_lag_on_failover": 1 << 20,
                        "postgresql": {"use_pg_rewind": True, "parameters": {"fsync": "off", "shared_buffers": "16MB"}}},
                "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, "data-checksums"]},
            "postgresql": {
                "listen": "127.0.0.1:%d" % self.port, "data_dir": str(self.directory / "data"), "bin_dir": BINARIES[-1],
                "pgpass": str(self.directory / "pgpass"), "pg_hba": ["local all all trust", "host all all all trust",
                                                                     "host replication all all trust"],
                "parameters": {"unix_socket_directories": str(self.directory)},
                "authentication": {"superuser": {"username": "postgres", "password": "p"},
                                   "replication": {"username": "replicator", "password": "r"}}},
        }))
        self.process = None

    def start(self):
        self.log = open(self.directory / "patroni.log", "ab")
        self.process = subprocess.Popen(AS_POSTGRES + [sys.executable, "-m", "patroni", str(self.config)], stdout=self.log,
                                        stderr=self.log, start_new_session=True, cwd=str(self.directory))
        return self

    def kill(self):
        """Ends Patroni and PostgreSQL at once, as a power failure does."""
        if self.process is None:
            return
        postmaster = self.directory / "data/postmaster.pid"
        pids = [self.process.pid]
        if postmaster.exists():
            pids.append(int(postmaster.read_text().split()[0]))
        for pid in pids:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        self.process.wait()
        self.process = None
        self.log.close()

    def api(self, path, body=None):
        """The parsed response of Patroni's own API, or None while it does not respond."""
        request = urllib.request.Request("http://127.0.0.1:%d%s" % (self.api_port, path),
                                         json.dumps(body).encode() if body else None)
        try:
            with urllib.request.urlopen(request, timeout=60) as reply:
                text = reply.read().decode()
        except urllib.error.HTTPError as error:
            text = error.read().decode()
        except OSError:
            return None
        try:
            return json.loads(text)
        except ValueError:
            return text

    @property
    def role(self):
        state = self.api("/patroni")
        return state["role"] if state and state.get("state") == "running" else None

    def sql(self, text):
        with psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres", dbname="postgres",
                              connect_timeout=30) as connection:
            with connection.cursor() as cursor:
                cursor.execute(text)
                return cursor.fetchall() if cursor.description else None

    def tail(self):
        return "\n".join((self.directory / "patroni.log").read_text(errors="replace").splitlines()[-30:])
