"""The filer keeps its directories in the store. Files are written and listed; after the leader's death their directory is
renamed, read and deleted."""

import json
from pathlib import Path

import pytest

from harness import free_port
from waiting import http, until


@pytest.mark.program("SeaweedFS", "seaweedfs")
def test_seaweedfs(store, start):
    user, port = store.user_with_password("seaweedfs", "/seaweedfs/"), free_port()
    Path("filer.toml").write_text(f"""
        [etcd]
        enabled = true
        servers = "{",".join(store.addresses)}"
        key_prefix = "/seaweedfs/"
        timeout = "30s"
        username = "{user.name}"
        password = "{user.password}"
        tls_ca_file = "{user.ca}"
        tls_client_crt_file = "{user.certificate}"
        tls_client_key_file = "{user.key}"
        """)
    other_ports = ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port.grpc"]
    start("weed", ["weed", "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=16",
                   "-filer", f"-filer.port={port}", "-filer.localSocket=filer.sock",
                   *(f"-{name}={free_port()}" for name in other_ports)])
    filer = f"http://127.0.0.1:{port}"

    def listing(directory):
        entries = json.loads(http("GET", filer + directory, headers={"Accept": "application/json"}))["Entries"]
        return [Path(entry["FullPath"]).name for entry in entries]

    files = {"file-%02d" % number: b"content %d" % number for number in range(20)}
    for name, content in files.items():
        until(lambda: http("PUT", f"{filer}/draft/{name}", content, {"Content-Type": "text/plain"}))
    assert listing("/draft/") == list(files)
    assert len(store.read("/seaweedfs//draft")) == len(files)

    store.kill_leader()
    until(lambda: listing("/draft/"))
    http("POST", filer + "/final?mv.from=/draft")
    assert {name: http("GET", f"{filer}/final/{name}") for name in listing("/final/")} == files
    http("DELETE", filer + "/final?recursive=true")
    assert not store.read("/seaweedfs//draft") and not store.read("/seaweedfs//final")
