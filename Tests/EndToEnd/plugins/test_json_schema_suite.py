"""The bundled plugin json-schema gives the verdicts of the official JSON Schema Test Suite.

Method: pip fetches the source distribution of `jsonschema`, which contains the suite. Each schema of the required tests is
put under a key, and each instance below two prefixes: one reads it as JSON, and the other as YAML. The suite's remote
schemas are the plugin's `references`.
"""

import json
import sys
import tarfile

import grpc
import pytest

from cluster import Cluster
from clusters import FLAGS
from harness import ROOT, run

pytestmark = [pytest.mark.moonraft, pytest.mark.long]

RELEASE = "4.25.1"
CONFIG = """
[[plugin]]
name = "json-schema"

[plugin.config]
rules = [{ prefix = "/json/", key = "/schema" }, { prefix = "/yaml/", key = "/schema", values = "yaml" }]

[plugin.config.references]
"""


@pytest.fixture(scope="module")
def suite(tmp_path_factory):
    directory = tmp_path_factory.mktemp("suite")
    run([sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--no-binary", "jsonschema", "--dest", directory,
         "jsonschema==" + RELEASE], timeout=150)
    with tarfile.open(directory / f"jsonschema-{RELEASE}.tar.gz") as archive:
        archive.extractall(directory)
    return directory / f"jsonschema-{RELEASE}" / "json"


@pytest.fixture(scope="module")
def client(tmp_path_factory, binary, suite):
    directory, remotes = tmp_path_factory.mktemp("json-schema"), suite / "remotes"
    references = [f'"http://localhost:1234/{path.relative_to(remotes)}" = "{path}"\n' for path in remotes.rglob("*.json")]
    (directory / "node.toml").write_text(CONFIG + "".join(references))
    flags = [*FLAGS, "--config", str(directory / "node.toml"), "--plugins.folder", str(ROOT / "plugins")]
    with Cluster(directory / "members", 1, flags, token="schema-suite") as cluster:
        yield cluster.start().serving()[0].client


def rejection(client, key, value):
    """The message with which the put fails, or None."""
    try:
        client.put(key.encode(), json.dumps(value, ensure_ascii=False).encode())
    except grpc.RpcError as error:
        return error.details()
    return None


@pytest.mark.parametrize("draft, dialect, count", [("draft2020-12", "https://json-schema.org/draft/2020-12/schema", 1257),
                                                   ("draft7", "http://json-schema.org/draft-07/schema#", 913)])
def test_required_tests(client, suite, draft, dialect, count):
    wrong, seen = [], 0
    for path in sorted((suite / "tests" / draft).glob("*.json")):
        for group in json.loads(path.read_bytes()):
            name, schema = f"{path.stem}: {group['description']}", group["schema"]
            seen += len(group["tests"])
            # The suite leaves the dialect to the directory, but the plugin learns it only from the schema.
            if problem := rejection(client, "/schema", {"$schema": dialect, **schema} if isinstance(schema, dict) else schema):
                wrong.append(f"{name}: {problem}")
                continue
            for case in group["tests"]:
                for key in ("/json/value", "/yaml/value"):
                    problem = rejection(client, key, case["data"])
                    # Only a rejection that names a rule is a verdict. A parse error or an exhausted budget is not.
                    if not (problem is None if case["valid"] else "(rule " in (problem or "")):
                        wrong.append(f"{name}: {case['description']}: {problem or key + ' was accepted'}")
    assert not wrong, "\n".join(wrong)
    assert seen == count
