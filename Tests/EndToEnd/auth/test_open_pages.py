"""Neither the pages that need no login nor the log show a stored value, whoever quotes it."""

import pytest

from gateway import ask
from harness import Server, eventually, failure, moonctl_binary, run
from plugin_files import Plugins
from receivers import Webhook
from remote_sinks import started

pytestmark = pytest.mark.moonraft
KEY, VALUE = "/config/hidden", "correct horse"


def open_pages(member):
    paths = ("/readyz?verbose", "/livez?verbose", "/health", "/metrics")
    return "".join(ask(member, path, method="GET")[1] for path in paths)


@pytest.mark.parametrize("status", [422, 500])
def test_only_administrators_see_the_reply_of_a_receiver(tmp_path, binary, status):
    def quote(request):
        request.send_response(status)
        request.send_header("Content-Length", str(len(request.body)))
        request.end_headers()
        request.wfile.write(request.body)

    with Webhook() as hook:
        hook.answer = quote
        member = started(tmp_path, url=hook.url, give_up="1s")
        with member.client() as client:
            client.put(KEY.encode(), VALUE.encode())
        pages = eventually(lambda: "webhook: HTTP %d" % status in (text := open_pages(member)) and text)
        assert KEY not in pages and VALUE not in pages
        eventually(lambda: "sink gave up lines" in member.log_text())
        assert VALUE not in member.log_text() and "HTTP %d" % status in member.log_text()
        assert VALUE in run([moonctl_binary(), *member.ctl_flags, "sink", "dead-letters", "change-feed/webhook", "-w", "json"]).stdout
        assert "HTTP %d: " % status in run([moonctl_binary(), *member.ctl_flags, "sink", "status"], check=False).stdout
        member.stop()


QUOTER = """
local function stored() local pair = kv.get("%s") return pair and pair.value end
return {
  admit_validate = function(req)
    if req.key == "/rejected" then return false, "it is " .. stored() end
    if req.key == "/failed" then error("it holds " .. stored()) end
    if req.key == "/logged" then log.info("it has " .. stored()) end
  end,
  health = function() if stored() then return false, "it was " .. stored() end end,
}
""" % KEY


def test_a_plugin_that_quotes_what_it_has_read_shows_it_only_to_its_client(tmp_path, binary):
    plugins = Plugins(tmp_path)
    plugins.write("quoter", ["admit_validate", "health"], QUOTER, 'capabilities = ["kv.read"]\ncritical = true\n')
    member = Server(tmp_path, config=plugins.bind('[[plugin]]\nname = "quoter"\n')).start()
    with member.client() as client:
        client.put(KEY.encode(), VALUE.encode())
        assert "it is " + VALUE in failure(client.put, b"/rejected")[1]
        assert failure(client.put, b"/failed")
        client.put(b"/logged")
    eventually(lambda: all("it %s <value>" % verb in member.log_text() for verb in ("is", "holds", "has", "was")))
    pages = eventually(lambda: "plugin quoter is not healthy" in (text := open_pages(member)) and text)
    assert VALUE not in pages + member.log_text()
    member.stop()
