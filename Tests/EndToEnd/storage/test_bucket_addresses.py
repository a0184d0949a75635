"""A bucket is found with the virtual-host style and behind a redirect, and a wrong region is named.

Method: the server is also the proxy of the command, so it sees every host name, and none is resolved. BucketAddressTests has the single rules.
"""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from archives import backup
from harness import free_port

pytestmark = pytest.mark.moonraft

IN_PATH, IN_HOST = "http://s3.example.test/backups/", "http://backups.s3.example.test/"
EMPTY = (200, {}, b"<ListBucketResult/>")


def listed(responses, *flags):
    """What `backup list` prints, and the URLs that it has asked for."""
    urls = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            urls.append(self.path.partition("?")[0])
            status, headers, body = responses[urls[-1]]
            self.send_response(status)
            for name, value in {**headers, "Content-Length": len(body)}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", free_port()), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        result = backup("list", "s3://backups", *flags, check=False, variables={
            "AWS_ENDPOINT_URL": "http://s3.example.test", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b",
            "http_proxy": "http://127.0.0.1:%d" % server.server_port, "no_proxy": "", "NO_PROXY": ""})
        server.shutdown()
    return result.stdout + result.stderr, urls


@pytest.mark.parametrize("response", [
    (403, {}, b"<Error><Code>SecondLevelDomainForbidden</Code></Error>"), (307, {"Location": IN_HOST + "?list-type=2"}, b"")])
def test_a_request_goes_where_the_server_wants_it(response):
    output, urls = listed({IN_PATH: response, IN_HOST: EMPTY})
    assert urls[:2] == [IN_PATH, IN_HOST] and "HTTP status" not in output


def test_the_setting_puts_the_bucket_into_the_host():
    assert set(listed({IN_HOST: EMPTY}, "--backup.s3-virtual-host")[1]) == {IN_HOST}


def test_a_permanent_redirect_names_the_right_region():
    output, _ = listed({IN_PATH: (301, {"x-amz-bucket-region": "eu-west-1"}, b"<Error><Code>PermanentRedirect</Code></Error>")})
    assert "in the region eu-west-1" in output
