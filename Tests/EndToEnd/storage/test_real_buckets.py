"""The archive works with real S3 servers, which check signatures and checksums, and over a slow line (docs/operating/backups.md).

The servers come from conda-forge, so all these tests are long. S3StoreTests and AWSRoleTests have the single rules.
"""

import contextlib
import json
import os
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import boto3
import pytest

from archives import age_key, archived_keys, await_revision, backup
from harness import Server, eventually, free_port
from s3_servers import KEY, SECRET, S3Server, minio, rclone, seaweedfs, slow_line

pytestmark = [pytest.mark.moonraft, pytest.mark.long, pytest.mark.timeout(900)]

PREFIX = "with space+plus/"
LOCATION = "s3://backups/" + PREFIX


@pytest.fixture
def cleanup():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def start_bucket(tmp_path_factory, cleanup):
    def start(command, is_locked=False):
        server = S3Server(command, tmp_path_factory.mktemp("s3"))
        cleanup.callback(server.close)
        server.create_bucket(is_locked)
        return server
    return start


@pytest.fixture
def start_member(tmp_path, cleanup):
    # At another peer URL, the data directory would count as a copy.
    peer_port = free_port()

    def start(variables, *flags):
        member = Server(tmp_path, flags=["--backup.folder", LOCATION, *flags], env=variables)
        member.peer_port = peer_port
        cleanup.callback(member.stop)
        return member.start()
    return start


def fill(directory, mebibytes):
    """Leaves a data directory with values that do not compress, and returns them."""
    values = {b"%d" % number: os.urandom(1 << 20) for number in range(mebibytes)}
    member = Server(directory).start()
    try:
        for key, value in values.items():
            member.client().put(key, value, timeout=60)
    finally:
        member.stop()
    return values


def await_base(member):
    eventually(lambda: "backup saved" in member.log_text() or "backup failed" in member.log_text(), 240, 0.2)
    assert "backup failed" not in member.log_text()


@pytest.mark.parametrize("command, is_locked", [(minio, False), (minio, True), (seaweedfs, False), (rclone, False)],
                         ids=["minio", "minio-object-lock", "seaweedfs", "rclone"])
def test_an_encrypted_archive_is_written_in_parts_restored_and_expired(start_bucket, start_member, tmp_path, command, is_locked):
    bucket, values, key = start_bucket(command, is_locked), fill(tmp_path, 18), tmp_path / "key"
    encrypted = ["--backup.recipients", age_key(key)]
    member = start_member(bucket.variables, *encrypted)
    await_base(member)
    for name in (b"a", b"b"):
        revision = member.client().put(name, b"1").header.revision
        await_revision(revision, LOCATION, variables=bucket.variables)
    member.stop()
    assert archived_keys(revision - 1, LOCATION, "--identity", key, variables=bucket.variables) == {**values, b"a": b"1"}

    first = next(name for name in bucket.names(PREFIX + "moonraft-") if name.endswith(".age"))
    member = start_member(bucket.variables, *encrypted, "--backup.interval", "5s", "--backup.keep", "1")
    eventually(lambda: first not in bucket.names(PREFIX), 120, 0.5)
    member.stop()
    assert "backup failed" not in member.log_text()
    backup("verify", LOCATION, "--identity", key, variables=bucket.variables)
    if is_locked:
        version, = bucket.client.list_object_versions(Bucket="backups", Prefix=first)["Versions"]
        assert bucket.client.head_object(Bucket="backups", Key=first, VersionId=version["VersionId"])["ObjectLockMode"] == "COMPLIANCE"


@pytest.mark.parametrize("command", [minio, seaweedfs, rclone])
def test_a_base_backup_is_found_on_the_second_page_of_a_list(start_bucket, start_member, command):
    bucket = start_bucket(command)
    for number in range(1000):
        bucket.client.put_object(Bucket="backups", Key="%smoonraft-.%d" % (PREFIX, number))
    await_base(start_member(bucket.variables))
    backup("verify", LOCATION, variables=bucket.variables)


def test_an_upload_that_moves_slowly_is_not_timed_out(start_bucket, start_member, tmp_path, cleanup):
    bucket, values = start_bucket(minio), fill(tmp_path, 9)
    url = cleanup.enter_context(slow_line(bucket.port, 150_000))
    await_base(start_member({**bucket.variables, "AWS_ENDPOINT_URL": url}, "--backup.change-interval", "0"))
    assert archived_keys("newest", LOCATION, variables=bucket.variables) == values


@pytest.mark.parametrize("role", ["instance", "pod"])
def test_a_role_gets_temporary_credentials_past_the_proxy(start_bucket, start_member, tmp_path, cleanup, role):
    bucket = start_bucket(minio)
    sts = boto3.client("sts", endpoint_url=bucket.variables["AWS_ENDPOINT_URL"], aws_access_key_id=KEY, aws_secret_access_key=SECRET,
                       region_name="us-east-1")
    session = sts.assume_role(RoleArn="arn:aws:iam::123456789012:role/backups", RoleSessionName="test")["Credentials"]
    session.update(Token=session.pop("SessionToken"), Expiration=session["Expiration"].strftime("%Y-%m-%dT%H:%M:%SZ"))
    roles = "/latest/meta-data/iam/security-credentials/"
    responses = {("PUT", "/latest/api/token", None): "of-the-instance",
                 ("GET", roles, "of-the-instance"): "backups",
                 ("GET", roles + "backups", "of-the-instance"): json.dumps(session),
                 ("GET", "/v1/credentials", "of-the-pod"): json.dumps(session)}

    class Agent(BaseHTTPRequestHandler):
        def respond(self):
            body = responses.get((self.command, self.path, self.headers["X-aws-ec2-metadata-token"] or self.headers["Authorization"]), "")
            self.send_response(200 if body else 401)
            self.end_headers()
            self.wfile.write(body.encode())

        do_GET = do_PUT = respond

    agent = cleanup.enter_context(HTTPServer(("127.0.0.1", 0), Agent))
    threading.Thread(target=agent.serve_forever, daemon=True).start()
    cleanup.callback(agent.shutdown)
    # `no_proxy` does not cover this name.
    url = "http://localhost:%d" % agent.server_port
    (tmp_path / "token").write_text("of-the-pod\n")
    variables = {"instance": {"AWS_EC2_METADATA_SERVICE_ENDPOINT": url, "AWS_EC2_METADATA_DISABLED": ""},
                 "pod": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": url + "/v1/credentials", "AWS_EC2_METADATA_DISABLED": "true",
                         "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(tmp_path / "token")}}[role]
    await_base(start_member({**bucket.variables, **variables, "AWS_ACCESS_KEY_ID": "", "HOME": str(tmp_path),
                             "http_proxy": "http://127.0.0.1:1"}))
    backup("verify", LOCATION, variables=bucket.variables)
