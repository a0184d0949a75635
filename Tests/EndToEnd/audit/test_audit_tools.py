"""Audit records survive logrotate and a faulty reader of standard output, and can be verified afterwards.

Method: a member with required records; Debian's logrotate under load, and pipes that are full or closed.
"""

import gzip
import hashlib
import itertools
import json
import os
import random
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import grpc
import pytest

from harness import ROOT, SERVER_BINARY, Server, eventually, failure, run
from receivers import Webhook

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]

LOGROTATE = shutil.which("logrotate", path="%s:/usr/sbin" % (ROOT / ".build-logrotate/usr/sbin"))
SIGHUP = "postrotate\nkill -HUP {pid} || true\nendscript"


def audited(directory, config=""):
    path = directory / "moonraft.toml"
    path.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\nfailure.audit = "closed"\n'
                    'match.rpcs = ["put"]\n[plugin.config]\n%s\n' % (ROOT / "plugins", config))
    return Server(directory, config=path)


def verify(*paths):
    return run([SERVER_BINARY, "audit", "verify", *paths], check=False, timeout=90)


@contextmanager
def load(member, acknowledged):
    """Four writers, none of which may be rejected."""
    done, numbers = threading.Event(), itertools.count(len(acknowledged))

    def write():
        with member.client() as client:
            while not done.is_set():
                key = "/%d" % next(numbers)
                client.put(key.encode())
                acknowledged.append(key)

    with ThreadPoolExecutor(4) as pool:
        writers = [pool.submit(write) for _ in range(4)]
        try:
            yield
        finally:
            done.set()
            for writer in writers:
                writer.result()


@pytest.mark.skipif(not LOGROTATE, reason="no logrotate; scripts/install-deps.sh --test unpacks it")
@pytest.mark.parametrize("directives", [pytest.param("create\ncompress", id="compress")] + [
    pytest.param(directives, id=name, marks=pytest.mark.long) for name, directives in {
        "create": "create", "nocreate": "nocreate\ncompress", "delaycompress": "create\ncompress\ndelaycompress",
        "sighup": "create\ncompress\n" + SIGHUP, "sighup-nocreate": "nocreate\n" + SIGHUP,
        "copytruncate": "copytruncate", "copytruncate-sighup": "copytruncate\ncompress\n" + SIGHUP,
        "olddir": "create\ncompress\nolddir old\ncreateolddir",
    }.items()])
def test_logrotate_loses_no_record_and_keeps_the_chain(tmp_path, binary, directives):
    member, acknowledged = audited(tmp_path), []
    path, config = member.data / "sinks/audit/audit.jsonl", tmp_path / "logrotate.conf"

    def rotate():
        config.write_text("%s {\nrotate 99\n%s\n}\n" % (path, directives.format(pid=member.process.pid if member.alive() else "")))
        config.chmod(0o600)
        run([LOGROTATE, "--force", "--state", tmp_path / "logrotate.state", config])

    def await_writes():
        count = len(acknowledged)
        eventually(lambda: len(acknowledged) > count + 20, 30)

    for end in member.kill, member.terminate:
        member.start()
        with load(member, acknowledged):
            for _ in range(4):
                await_writes()
                rotate()
            await_writes()
        end()
        rotate()
    files = list(path.parent.rglob("audit.jsonl*"))
    texts = [gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_bytes() for file in files]
    records = [json.loads(line) for text in texts for line in text.split(b"\n")[:-1]]
    assert {record["ops"][0]["key"] for record in records if record["stage"] == "decided"} == set(acknowledged)
    for paths in [files] if "olddir" in directives else [[path], [path.parent]]:
        done = verify(*paths)
        assert "records hold, 1 to %d\n" % max(record["seq"] for record in records) in done.stdout, done


def test_a_record_cannot_be_disguised_or_removed_at_a_change_of_the_member_id(tmp_path, binary):
    lines, last = [], "0" * 64
    for number, member in enumerate("aab", 1):
        covered = '{"id":"r","stage":"decided","member":"%s","seq":%d,"prev":"%s"' % (member, number, last)
        last = hashlib.sha256(covered.encode()).hexdigest()
        lines.append('%s,"hash":"%s"}' % (covered, last))
    first, second, third = lines
    path = tmp_path / "sinks/audit.jsonl"
    path.parent.mkdir()

    def holds(middle, *flags):
        path.write_text("\n".join([first, *middle, third, ""]))
        return verify(*flags, path).returncode == 0

    assert holds([second]) and holds([second, second]) and not holds([])
    for disguised in "#" + second, '{"log":%s}' % second, '{"User":"bob",' + second[1:]:
        assert not holds([disguised]) and holds([disguised], "--no-strict")
    assert not holds(['{"id":"r","stage":"decided","user":"bob","true":%s}' % second], "--no-strict")


def start_with_output(member, output, shell=""):
    """Starts the member with another standard output. `shell` has further redirections."""
    member.launch = lambda log: subprocess.Popen(
        ["sh", "-c", 'exec "$@" ' + shell, "sh", *member.command()], stdout=output, stderr=log, env=member.environment())
    return member.start()


def is_put(client, key):
    with suppress(grpc.RpcError):
        return client.put(key)


@pytest.mark.long
@pytest.mark.parametrize("shell", ["", "2>&1"], ids=["alone", "with-the-log"])
def test_a_blocked_standard_output_rejects_records_until_it_is_read(tmp_path, binary, shell):
    member = start_with_output(audited(tmp_path, 'path = ""\nstdout = true'), subprocess.PIPE, shell)
    pipe, received = member.process.stdout.fileno(), bytearray()
    os.set_blocking(pipe, False)

    def fill():
        return next(number for number in itertools.count() if not is_put(client, b"/%d" % number))

    def drain():
        with suppress(BlockingIOError):
            received.extend(os.read(pipe, 1 << 20))

    with member.client() as client:
        count = fill()
        assert failure(client.put, b"/never")[0] == "FAILED_PRECONDITION" and client.prefix(b"/").count == count
        eventually(lambda: drain() or is_put(client, b"/again"))
        drain()
        assert all(b'"/%d"' % number in received for number in range(count))
        (tmp_path / "output").write_bytes(received)
        assert "missing" in verify(tmp_path / "output").stderr
        fill()
    assert member.terminate() == 0
    member.process.stdout.close()


@pytest.mark.parametrize("shell", ["", ">&-"], ids=["by-the-reader", "from-the-start"])
def test_a_closed_standard_output_rejects_records(tmp_path, binary, shell):
    member = start_with_output(audited(tmp_path, "stdout = true"), subprocess.PIPE, shell)
    member.process.stdout.close()
    with member.client() as client:
        assert failure(client.put, b"/never")[0] == "FAILED_PRECONDITION" and client.get(b"/never") is None
    assert member.terminate() == 0 and "standard output: " in member.log_text()


def test_records_of_all_sinks_are_verified_after_a_log_store(tmp_path, binary):
    output, export = tmp_path / "output", tmp_path / "export"
    with Webhook() as hook, open(output, "ab") as file:
        member = audited(tmp_path, 'stdout = true\nurl = "%s"' % hook.url)
        for count in 2, 4:
            with start_with_output(member, file).client() as client:
                client.put("/ü".encode())
            eventually(lambda: len({event["id"] for event in hook.events}) == count)
            assert member.terminate() == 0
    text = output.read_text() + (member.data / "sinks/audit/audit.jsonl").read_text()
    lines = 2 * [json.dumps(value, sort_keys=True) for value in [*hook.events, *map(json.loads, text.splitlines())]]
    random.Random(1).shuffle(lines)
    export.write_text("\n".join(lines))
    assert verify(export).stdout.count("4 records hold, 1 to 4") == 3
    export.write_text("\n".join(line for line in lines if '"seq": 3' not in line))
    assert verify(export).stderr.count("record 3 is missing") == 3


@pytest.mark.long
@pytest.mark.parametrize("name", ["json", "jsonl", "elasticsearch", "loki", "splunk", "otlp", "fluentd"])
def test_records_are_verified_in_the_body_of_each_format(tmp_path, binary, name):
    export = tmp_path / "export"
    with Webhook() as hook:
        hook.answer = lambda request: 503
        member = audited(tmp_path, 'url = "%s"\nformat = "%s"' % (hook.url, name)).start()
        with member.client() as client:
            client.put(b"/original")
        body = eventually(lambda: hook.requests)[0].body
        member.kill()
    export.write_bytes(body)
    assert "records hold, 1 to" in verify(export).stdout
    export.write_bytes(body.replace(b"original", b"forged"))
    assert "record 1 was changed" in verify(export).stderr
