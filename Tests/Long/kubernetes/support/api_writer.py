"""A client that creates ConfigMaps through the API server all the time, and notes each acknowledged one.

`ApiWriter` runs this file as a program inside a machine.
"""

import http.client
import itertools
import json
import secrets
import select
import ssl
import subprocess
import sys
import time

from waiting import wait_until

PKI = "/etc/kubernetes/pki"
INTERVAL_SECONDS = 0.05


class ApiWriter:
    """Writes during a `with` block, from before its first step until after its last."""

    def __init__(self, machine):
        self._machine = machine
        self._prefix = f"write-{secrets.token_hex(4)}"
        self._log = machine.path(f"/var/log/{self._prefix}.log")

    def __enter__(self):
        with open(self._log, "w") as log:
            self._process = self._machine.start(
                sys.executable, __file__, self._machine.address, self._prefix, stdin=subprocess.PIPE, stdout=log)
        self._wait_for_more_writes()
        return self

    def __exit__(self, failure, *_):
        try:
            if not failure:
                self._wait_for_more_writes()
        finally:
            self._process.communicate()

    @property
    def acknowledged(self):
        return {name for _, name in self._entries()}

    @property
    def longest_pause_seconds(self):
        times = [float(moment) for moment, _ in self._entries()]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def _entries(self):
        return [line.split() for line in self._log.read_text().splitlines()]

    def _wait_for_more_writes(self):
        wanted = len(self._entries()) + 20
        wait_until("the API server acknowledges writes", lambda: len(self._entries()) >= wanted)


def write_until_input_ends(address, prefix):
    context = ssl.create_default_context(cafile=f"{PKI}/ca.crt")
    context.load_cert_chain(f"{PKI}/apiserver-kubelet-client.crt", f"{PKI}/apiserver-kubelet-client.key")
    connection = http.client.HTTPSConnection(address, 6443, context=context, timeout=1)
    for number in itertools.count():
        name = f"{prefix}-{number}"
        body = json.dumps({"metadata": {"name": name}})
        try:
            connection.request("POST", "/api/v1/namespaces/default/configmaps", body,
                               {"Content-Type": "application/json"})
            response = connection.getresponse()
            response.read()
            if response.status == http.HTTPStatus.CREATED:
                print(time.monotonic(), name, flush=True)
        except (OSError, http.client.HTTPException):
            connection.close()
        input_has_ended, _, _ = select.select([sys.stdin], [], [], INTERVAL_SECONDS)
        if input_has_ended:
            return


if __name__ == "__main__":
    write_until_input_ends(*sys.argv[1:])
