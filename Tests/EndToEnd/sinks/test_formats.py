"""Formats in Lua, from a member to a webhook. LuaFormatTests has the single rules."""

import json
import re
import signal

import pytest
from google.protobuf import json_format
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest

from harness import ROOT, SERVER_BINARY, Server, eventually, moonctl_binary, run
from plugin_files import write_printed_files
from receivers import Webhook
from remote_sinks import started

pytestmark = pytest.mark.moonraft

EXAMPLE_TEST = """
test("a record that the receiver names is rejected", function(t)
  local p = t.plugin{ config = { url = "http://127.0.0.1/" } }
  p:audit{ rpc = "put", ops = { { kind = "put", key = "/a" } } }
  local body = p:encode("webhook")
  local id = json.decode(body).logs[1].id
  local verdicts, reasons = p:judge("webhook", { status = 200, body = json.encode{ failed = { [id] = "too old" } } })
  t.equal({ verdicts[1], reasons[1] }, { "rejected", "too old" })
end)
"""


def install_example(directory, url):
    """Writes the files of docs/plugins/other-systems.md as printed."""
    write_printed_files("docs/plugins/other-systems.md", directory, {"https://logs.example.com/ingest": url})


def test_the_example_passes_its_test(tmp_path):
    install_example(tmp_path, "")
    (tmp_path / "plugins/acme/tests").mkdir()
    (tmp_path / "plugins/acme/tests/format_test.lua").write_text(EXAMPLE_TEST)
    for command in ("check", "test"):
        run([SERVER_BINARY, "plugin", command, tmp_path / "plugins/acme"])


@pytest.mark.parametrize("function, mistake", [
    ("encode", "error('broken')"),
    pytest.param("encode", "while true do end", marks=pytest.mark.long),
    pytest.param("judge", "error('broken')", marks=pytest.mark.long),
    pytest.param("judge", "while true do end", marks=pytest.mark.long)])
def test_records_wait_until_a_broken_format_is_corrected(tmp_path, function, mistake):
    with Webhook() as hook:
        install_example(tmp_path, hook.url)
        script = tmp_path / "plugins/acme/init.lua"
        correct = script.read_text()
        script.write_text(re.sub(r"function %s\(.*\)" % function, r"\g<0> " + mistake, correct).replace('"logs"', '"unconfirmed"'))
        member = Server(tmp_path, config=tmp_path / "node.toml", flags=["--plugins.folder", str(tmp_path / "plugins")]).start()
        try:
            for number in range(5):
                member.client().put(b"/%d" % number)
            status = [moonctl_binary(), *member.ctl_flags, "sink", "status"]
            eventually(lambda: "format.%s failed" % function in run(status, check=False).stdout)
            script.write_text(correct)
            member.signal(signal.SIGHUP)
            eventually(lambda: len({log["id"] for body in list(hook.events) for log in body.get("logs", [])
                                    if log["entry"]["rpc"] == "put"}) == 10)
            assert hook.requests[-1].headers["Acme-Version"] == "2"
            assert not list(member.data.glob("sinks/dead-letters/*/*"))
        finally:
            member.stop()


def test_otlp_follows_the_schema_of_opentelemetry_and_a_retry_has_the_same_body(tmp_path):
    with Webhook() as hook:
        hook.answer = lambda _: 503 if len(hook.requests) == 1 else 200
        member = started(tmp_path, url=hook.url, format="otlp")
        try:
            member.client().put(b"/config/a", b"1")
            eventually(lambda: hook.events)
        finally:
            member.stop()
    assert hook.requests[0].body == hook.requests[1].body
    logs, = json_format.Parse(hook.requests[1].body, ExportLogsServiceRequest()).resource_logs
    assert {item.key: item.value.string_value for item in logs.resource.attributes} == {
        "service.name": "moonraft", "service.instance.id": "m1"}
    assert json.loads(logs.scope_logs[0].log_records[0].body.string_value)["key"] == "/config/a"


@pytest.mark.long
@pytest.mark.parametrize("name", ["json", "jsonl", "elasticsearch", "loki", "splunk", "otlp", "fluentd"])
def test_a_backlog_takes_the_format_of_a_reload_and_keeps_its_hash_chain(tmp_path, name):
    bodies, config = [], tmp_path / "node.toml"

    def answer(request):
        if "cloudevents" in request.headers["Content-Type"]:
            return 400
        bodies.append(request.body)
        request.wfile.write(b'HTTP/1.1 200 OK\r\nContent-Length: 25\r\n\r\n{"errors":false,"code":0}')

    with Webhook() as hook:
        hook.answer = answer
        config.write_text('[[plugin]]\nname = "audit-log"\nconfig.url = "%s"\n' % hook.url)
        member = Server(tmp_path, config=config, flags=["--plugins.folder", str(ROOT / "plugins")]).start()
        try:
            for number in range(5):
                member.client().put(b'/"%d"' % number)
            eventually(lambda: hook.requests)
            config.write_text(config.read_text() + 'config.format = "%s"\n' % name)
            member.signal(signal.SIGHUP)
            eventually(lambda: b"".join(bodies).count(b"value_size") == 10)
        finally:
            member.stop()
    (tmp_path / "export").write_bytes(b"\n".join(bodies) + b"\n")
    run([SERVER_BINARY, "audit", "verify", tmp_path / "export"])
