#!/usr/bin/env python3
"""Fails if a request with a known token of a provider needs a tenth more instructions than one with a token of the cluster.

    token_cost.py bin/moonraft [PORT]

h2load sends the token once and then refers to it (HPACK), as etcd's Go client does.
"""

import base64
import hmac
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from calls import framed, get, put
from compare import row
from costs import CALLS, FLAGS, MONITOR, TOLERANCE, VALUE, totals
from servers import Cluster

SECRET = "s" * 32
CONFIG = """[plugins]
folder = "%s"
[[plugin]]
name = "auth"
budget = { time = "1s" }
[plugin.config]
default = "allow"
anonymous = "allow"
jwt = [{ secret = "%s", algorithms = ["HS256"], issuer = "*", audience = "*", group_roles = { staff = ["app"] } }]
""" % (Path(__file__).resolve().parent.parent / "plugins", SECRET)


def provider_token():
    """About as long as the token of a pod."""
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    claims = {"sub": "ann@example.com", "groups": ["staff"], "exp": time.time() + 3600, "padding": "x" * 600}
    signed = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return (signed + b"." + encode(hmac.digest(SECRET.encode(), signed, "sha256"))).decode()


def instructions(cluster, folder, method, token):
    def run(*command):
        subprocess.run(command, check=True, capture_output=True)

    def load(calls):
        run("h2load", "-n", str(calls), "-d", folder / "message", "-Hcontent-type: application/grpc", "-Hte: trailers",
            "-Htoken: " + token, "%s/etcdserverpb.KV/%s" % (cluster.url(), method))

    pid = str(cluster.processes[cluster.ports[0]].pid)
    served = "etcd_mvcc_%s_total" % method.lower()
    load(100)
    before = cluster.metric(served)
    run("callgrind_control", "--zero", pid)
    load(CALLS)
    run("callgrind_control", "--dump", pid)
    assert cluster.metric(served) >= before + CALLS, "the token was rejected"
    total = 0
    for profile in folder.glob("profile.*"):
        if MONITOR not in (text := profile.read_text()):
            total += totals(text)["instructions"]
        profile.unlink()
    return total // CALLS


def main(folder, server, port=24790):
    (folder / "node.toml").write_text(CONFIG)
    subprocess.run(["strip", "--strip-debug", "-o", folder / "moonraft", server], check=True)
    command = "valgrind --quiet --tool=callgrind --separate-threads=yes --compress-strings=no --callgrind-out-file={0}/profile {0}/moonraft"
    flags = [*FLAGS, "--bcrypt-cost", "4", "--config", folder / "node.toml"]
    changes = []
    with Cluster(command.format(folder), int(port), flags=flags) as cluster:
        cluster.log_in()
        row("Instructions", "Token of the cluster", "Token of a provider", "Change")
        row(*["---"] * 4)
        for method, message in (("Put", put(b"/k", VALUE)), ("Range", get(b"/k"))):
            (folder / "message").write_bytes(framed(message))
            own, external = (instructions(cluster, folder, method, token) for token in (cluster.token, provider_token()))
            changes.append(external / own - 1)
            row(method, str(own), str(external), "%+.1f %%" % (100 * changes[-1]))
    if max(changes) > TOLERANCE:
        sys.exit("The token of a provider costs more than a tenth more.")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        main(Path(directory), *sys.argv[1:])
