"""Archives of backups: an S3 server, keys of age, and the commands that read an archive."""

import subprocess
import sys
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3

from harness import SERVER_BINARY, M, Server, eventually, free_port, run


class Bucket:
    """A bucket of moto. Members reach it through a proxy, which can fail or hang."""

    def __init__(self, directory):
        port = free_port()
        self.direct = "http://127.0.0.1:%d" % port
        with open(Path(directory) / "moto.log", "w") as log:
            self.process = subprocess.Popen([sys.executable, "-m", "moto.server", "-p", str(port)], stdout=log, stderr=log)
        #: Gets the method and the path, and returns the status of an error, or None. It may block.
        self.fault = lambda method, path: None
        #: The method, the path and the headers of each request.
        self.requests = []
        self.proxy = ThreadingHTTPServer(("127.0.0.1", 0), self._handler())
        self.proxy.handle_error = lambda *_: None
        threading.Thread(target=self.proxy.serve_forever, daemon=True).start()
        self.url = "http://127.0.0.1:%d" % self.proxy.server_port
        self.variables = {"AWS_ENDPOINT_URL": self.url, "AWS_ACCESS_KEY_ID": "first", "AWS_SECRET_ACCESS_KEY": "secret",
                          "AWS_EC2_METADATA_DISABLED": "true", "no_proxy": "127.0.0.1"}
        self.client = boto3.client("s3", endpoint_url=self.direct, aws_access_key_id="test", aws_secret_access_key="test",
                                   region_name="us-east-1")
        eventually(self._is_up, 60, 0.2)
        self.client.create_bucket(Bucket="backups")

    def _is_up(self):
        try:
            return urllib.request.urlopen(self.direct, timeout=20).status == 200
        except OSError:
            return False

    def _handler(bucket):
        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def forward(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                bucket.requests.append((self.command, self.path, self.headers))
                status, headers, content = bucket.fault(self.command, self.path), {}, b"<Error><Code>Injected</Code></Error>"
                if status is None:
                    passed = {name: value for name, value in self.headers.items() if name != "Expect"}
                    try:
                        response = urllib.request.urlopen(
                            urllib.request.Request(bucket.direct + self.path, body or None, passed, method=self.command))
                    except urllib.error.HTTPError as error:
                        response = error
                    status, headers, content = response.status, response.headers, response.read()
                self.send_response(status)
                for name in ("ETag", "Content-Range"):
                    if name in headers:
                        self.send_header(name, headers[name])
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

            do_GET = do_PUT = do_POST = do_DELETE = forward

            def log_message(self, *_):
                pass

        return Handler

    def names(self, prefix):
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket="backups", Prefix=prefix)
        return [item["Key"] for page in pages for item in page.get("Contents", [])]

    def close(self):
        self.proxy.shutdown()
        self.process.kill()
        self.process.wait()


def age_key(path):
    """Writes a secret key to the path, and returns its public key."""
    run(["age-keygen", "-o", path])
    return run(["age-keygen", "-y", path]).stdout.strip()


def backup(*arguments, variables=None, check=True):
    return run([SERVER_BINARY, "backup", *arguments], env=variables, check=check, timeout=120)


def windows(*arguments, **options):
    """The first and the last revision of each window."""
    rows = [line.split() for line in backup("list", *arguments, check=False, **options).stdout.splitlines()[1:]]
    return [(int(row[2][1:]), int(row[4][1:])) for row in rows]


def await_revision(revision, *arguments, **options):
    eventually(lambda: any(last >= revision for _, last in windows(*arguments, **options)), 60, 0.2)


def changes(directory, writer):
    """The objects of changes that a stopped server has left, in the order of their first entries."""
    assert not writer.alive(), "a running member may delete an object before the test reads it"
    files = [file for file in Path(directory).glob("changes-*") if file.suffix != ".part"]
    return sorted(files, key=lambda file: int(file.name.split("-")[6][1:]))


def restored(directory, *arguments, **options):
    """A running server with a data directory that is restored from an archive."""
    directory.mkdir()
    server = Server(directory)
    backup("restore", *arguments, *server.command()[1:], **options)
    return server.start()


def archived_keys(point, *arguments, **options):
    """The keys and values that the archive has for a point, as `moonctl undo` gets them."""
    output = run([SERVER_BINARY, "backup", "keys", "--to", str(point), *arguments],
                 env=options.get("variables"), text=False, timeout=120).stdout
    return {pair.key: pair.value for pair in M.RangeResponse.FromString(output).kvs}
