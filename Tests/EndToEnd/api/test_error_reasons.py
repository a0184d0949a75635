"""Errors carry their reason in trailers (docs/generated/errors.md)."""

import grpc
import pytest

from harness import Server
from plugin_files import Plugins

pytestmark = pytest.mark.moonraft


def trailers(call, *arguments, **options):
    with pytest.raises(grpc.RpcError) as raised:
        call(*arguments, **options)
    return {name: value for name, value in raised.value.trailing_metadata() if name.startswith("moonraft-")}


def test_an_error_of_etcd_has_a_reason(client):
    assert trailers(client.put, b"k", lease=12345) == {"moonraft-reason": "NOT_FOUND", "moonraft-no-effect": "true"}
    assert trailers(client.put, b"") == {}


def test_a_plugin_is_named_and_cannot_pose_as_the_server(tmp_path, binary):
    plugins = Plugins(tmp_path)
    plugins.write("p", ["admit_validate"], 'return { admit_validate = function() return false, "etcdserver: no leader" end }')
    server = Server(tmp_path, flags=["--config", str(plugins.bind('[[plugin]]\nname = "p"\nid = "guard"\n'))])
    with server.start().client() as client:
        assert trailers(client.put, b"k") == {
            "moonraft-reason": "POLICY", "moonraft-no-effect": "true", "moonraft-plugin": "guard"}
    assert server.terminate() == 0
