"""The bundled plugin json-schema checks the writes of real clients.

Method: three members with one rule from a file and one from a key. The plugin's own tests cover the details.
"""

import pytest

from cluster import Cluster
from clusters import FLAGS
from harness import ROOT, failure, put_op, txn_op

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

CONFIG = """
[[plugin]]
name = "json-schema"

[plugin.config]
references = { "https://example.com/port" = "port.json" }
rules = [{ prefix = "/services/", file = "service.json" }, { prefix = "/flags/", key = "/schemas/flags" }]
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, binary):
    directory = tmp_path_factory.mktemp("json-schema")
    (directory / "port.json").write_text('{"maximum": 65535}')
    (directory / "service.json").write_text('{"properties": {"port": {"$ref": "https://example.com/port"}}}')
    (directory / "node.toml").write_text(CONFIG)
    flags = [*FLAGS, "--config", str(directory / "node.toml"), "--plugins.folder", str(ROOT / "plugins")]
    with Cluster(directory / "members", 3, flags, token="schemas") as made:
        yield made.start()


def test_a_schema_from_a_file(cluster):
    for member in cluster.serving():
        member.client.put(b"/services/web", b'{"port": 80}')
        assert failure(member.client.put, b"/services/web", b'{"port": 70000}') == (
            "INVALID_ARGUMENT", 'plugin json-schema: value of "/services/web": /port must be at most 65535 '
                                "(rule https://example.com/port#/maximum)")


def test_a_schema_under_a_key_applies_on_every_member_at_once(cluster):
    members = cluster.serving()
    for most, author in enumerate(members, 100):
        author.client.put(b"/schemas/flags", b'{"maximum": %d}' % most)
        for member in members:
            member.client.put(b"/flags/a", b"%d" % most)
            assert "(rule #/maximum)" in failure(member.client.put, b"/flags/a", b"%d" % (most + 1))[1]
    members[0].client.delete(b"/schemas/flags")
    for member in members:
        assert failure(member.client.put, b"/flags/a", b"17")[0] == "FAILED_PRECONDITION"


def test_a_transaction_writes_a_schema_and_a_value_together(cluster):
    client = cluster.serving()[0].client
    client.put(b"/schemas/flags", b'{"type": "number"}')
    schema = put_op(b"/schemas/flags", b'{"type": "boolean"}')
    for ops in ([put_op(b"/flags/a", b"17"), schema],
                [put_op(b"/flags/a", b"true"), txn_op(failure=[schema])]):
        assert "(rule #/type)" in failure(client.txn, success=ops)[1]
    client.txn(success=[txn_op(success=[put_op(b"/flags/a", b"true")]), schema])
    assert client.get(b"/flags/a").value == b"true"
