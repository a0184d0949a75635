"""A release of the Helm chart, in a namespace of its own that enforces the "restricted" pod security standard."""

import base64
import contextlib
import json
import secrets
import subprocess
import sys
import time

from lab import ROOT, SUPPORT
from waiting import wait_until

CHART = ROOT / "deploy/helm/moonraft"
NAME = "moonraft"


class Release:
    def __init__(self, cluster, namespace=None):
        self.cluster = cluster
        self.namespace = namespace or f"store-{secrets.token_hex(3)}"
        self.service = f"{NAME}.{self.namespace}.svc"
        self.values = {}
        self.helm_major = 4
        cluster.kubectl("create", "namespace", self.namespace)
        cluster.kubectl("label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")

    # ---- Helm and kubectl ----

    def deploy(self, *flags, **values):
        """Installs or upgrades. Values that are not given stay as they were."""
        self.values.update(values)
        return self.helm("upgrade", "--install", NAME, CHART, "--values=-", *flags, input=json.dumps(self.values))

    def helm(self, *arguments, **options):
        return self.cluster.helm(f"--namespace={self.namespace}", *arguments, major=self.helm_major, **options)

    def kubectl(self, *arguments, **options):
        return self.cluster.kubectl(f"--namespace={self.namespace}", *arguments, **options)

    def get(self, *arguments):
        return self.cluster.get(f"--namespace={self.namespace}", *arguments)

    def apply(self, manifest):
        self.kubectl("apply", "--filename=-", input=json.dumps(manifest))

    def secret(self, suffix, key):
        return base64.b64decode(self.get("secret", f"{NAME}-{suffix}")["data"][key]).decode()

    def remove(self):
        # Without their Service, the members know that nobody will return, and stop at once.
        self.kubectl("delete", "services,statefulsets,jobs", "--all")
        self.kubectl("delete", "pods", "--all", "--grace-period=1")
        self.cluster.kubectl("delete", "namespace", self.namespace, "--wait=false")

    # ---- pods and members ----

    def pods(self):
        pods = self.get("pods", "--selector=app.kubernetes.io/component=member")["items"]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def ready_pods(self):
        return {name for name, pod in self.pods().items() if _is_ready(pod)}

    def containers(self):
        """For each pod, the id of its container. It changes with every kind of restart."""
        return {name: pod["status"]["containerStatuses"][0]["containerID"] for name, pod in self.pods().items()}

    def logs(self, pod):
        return self.kubectl("logs", pod, "--tail=200", check=False)

    def moonctl(self, *arguments, pod=f"{NAME}-0", **options):
        """Runs moonctl in a pod, where it is root."""
        return self.kubectl("exec", pod, "--", "moonctl", *arguments, **options)

    def apply_users(self):
        return self.moonctl("auth", "apply", "/etc/moonraft-users/users.toml", check=False)

    def moonctl_as(self, user, *arguments, pod=None, **options):
        """Runs moonctl outside of the pods, with the generated CA and password, against the Service or one pod."""
        host = f"{pod}.{NAME}-peers.{self.namespace}.svc" if pod else self.service
        authority = f"/var/{self.namespace}-ca.crt"
        self.cluster.node.path(authority).write_text(self.secret("trust", "ca.crt"))
        login = [f"--user={user}:{self.secret(f'user-{user}', 'password')}"] if user else []
        return self.cluster.node.run("moonctl", f"--endpoints=https://{host}:2379", f"--cacert={authority}",
                                     *login, *arguments, **options)

    def members(self):
        return json.loads(self.moonctl("member", "list", "--write-out=json"))["members"]

    def member_id(self, name):
        return next((member["ID"] for member in self.members() if member.get("name") == name), None)

    def wait_for_size(self, size, seconds=180):
        """Waits for exactly so many pods, all of them ready, and for as many members, all of them voters."""
        names = {f"{NAME}-{index}" for index in range(size)}

        def is_complete():
            pods = self.pods()
            assert set(pods) == names and all(map(_is_ready, pods.values())), self.kubectl("get", "pods")
            members = self.members()
            assert {member.get("name") for member in members} == names and len(members) == size, members
            return not any(member.get("isLearner") for member in members)
        wait_until(f"{size} voters are ready", is_complete, seconds, interval=1)

    # ---- volumes ----

    def lose_volumes(self, *pods):
        """Deletes the pods with their claims. The StatefulSet creates both again, on empty volumes."""
        self.kubectl("delete", "persistentvolumeclaims", *[f"data-{pod}" for pod in pods], "--wait=false")
        self.kubectl("delete", "pods", *pods, "--grace-period=1")

    def files_of(self, claim):
        volume = self.get("persistentvolumeclaim", claim)["spec"]["volumeName"]
        return self.cluster.node.path(self.cluster.volume_directory(volume))

    # ---- a client ----

    @contextlib.contextmanager
    def writing(self, user, prefix):
        """Runs a client that writes all the time. Yields a dictionary that has the client's report at the end."""
        command = [sys.executable, SUPPORT / "chart_writer.py", self.service, f"{prefix}{secrets.token_hex(3)}/", user]
        login = {"password": self.secret(f"user-{user}", "password"), "authority": self.secret("trust", "ca.crt")}
        report = {}
        with self.cluster.node.start(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
            try:
                print(json.dumps(login), file=writer.stdin, flush=True)
                assert writer.stdout.readline() == "writing\n"
                yield report
            finally:
                writer.stdin.close()
                output = writer.stdout.read()
                print(f"client: {output}", end="")
        report.update(json.loads(output))


@contextlib.contextmanager
def timed(description, limit=None):
    """Prints how many seconds its block took, and fails if they exceed the limit."""
    start = time.monotonic()
    yield
    seconds = time.monotonic() - start
    print(f"{description}: {seconds:.1f} s")
    assert limit is None or seconds <= limit, f"{description} took {seconds:.1f} s"


def _is_ready(pod):
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
