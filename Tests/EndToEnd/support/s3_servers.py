"""Real S3 servers with the bucket `backups`, and a slow line to them."""

import contextlib
import os
import socket
import socketserver
import subprocess
import threading
import time

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from harness import ROOT, eventually, free_port, run

PACKAGES = ["minio-server==2025.01.20.14.49.07", "seaweedfs==4.18", "rclone==1.73.3"]
KEY, SECRET = "moonraft", "only-for-tests"


def minio(port):
    return ["minio", "server", "data", "--address=127.0.0.1:%d" % port]


def seaweedfs(port):
    others = ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"]
    return ["weed", "server", "-dir=data", "-ip=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=64",
            "-volume.max=100", "-filer.localSocket=filer.sock", "-s3", "-s3.port=%d" % port, "-s3.port.iceberg=0",
            "-s3.localSocket=s3.sock", *("-%s=%d" % (name, free_port()) for name in others)]


def rclone(port):
    return ["rclone", "serve", "s3", "data", "--addr=127.0.0.1:%d" % port, "--auth-key=%s,%s" % (KEY, SECRET)]


class S3Server:
    def __init__(self, command, directory):
        programs = run([ROOT / "scripts/conda-programs.sh", "s3-servers", *PACKAGES], timeout=600).stdout.strip()
        self.port = free_port()
        url = "http://127.0.0.1:%d" % self.port
        self.variables = {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "no_proxy": "127.0.0.1"}
        self.client = boto3.client("s3", endpoint_url=url, aws_access_key_id=KEY, aws_secret_access_key=SECRET, region_name="us-east-1",
                                   config=Config(request_checksum_calculation="when_required", retries={"max_attempts": 0}))
        (directory / "data").mkdir()
        with open(directory / "log", "w") as log:
            self.process = subprocess.Popen(command(self.port), cwd=directory, stdout=log, stderr=log, env={
                **self.variables, "PATH": programs + os.pathsep + os.environ["PATH"], "HOME": str(directory),
                "MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"})

    def create_bucket(self, is_locked=False):
        def create():
            assert self.process.poll() is None, "the server has ended"
            with contextlib.suppress(BotoCoreError, ClientError):
                return self.client.create_bucket(Bucket="backups", ObjectLockEnabledForBucket=is_locked)
        eventually(create, 120, 0.5)
        if is_locked:
            self.client.put_object_lock_configuration(Bucket="backups", ObjectLockConfiguration={
                "ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}})

    def names(self, prefix):
        return [item["Key"] for item in self.client.list_objects_v2(Bucket="backups", Prefix=prefix).get("Contents", [])]

    def close(self):
        self.process.kill()
        self.process.wait()


@contextlib.contextmanager
def slow_line(port, bytes_per_second):
    """Yields the URL of a proxy to the port. It limits what each connection sends to the server."""
    def forward(source, target, rate):
        with contextlib.suppress(OSError):
            while data := source.recv(16 << 10):
                target.sendall(data)
                time.sleep(len(data) / rate)
            target.shutdown(socket.SHUT_WR)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as server:
                threading.Thread(target=forward, args=(server, self.request, float("inf")), daemon=True).start()
                forward(self.request, server, bytes_per_second)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as proxy:
        proxy.daemon_threads = True
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield "http://127.0.0.1:%d" % proxy.server_address[1]
        finally:
            proxy.shutdown()
