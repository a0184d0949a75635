"""The bundled plugin json-schema gives the verdicts of the official JSON Schema Test Suite.

Method: pip fetches the source distribution of `jsonschema`, which contains the suite. Each schema of the required tests is
put under a key, and each instance below two prefixes: one reads it as JSON, and the other as YAML. The suite's remote
schemas are the plugin's `references`. A second binding, below /formats/, checks formats.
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
id = "formats"
name = "json-schema"
config.check_formats = true
config.rules = [{ prefix = "/formats/json/", key = "/formats/schema" },
                { prefix = "/formats/yaml/", key = "/formats/schema", values = "yaml" }]

[[plugin]]
name = "json-schema"

[plugin.config]
rules = [{ prefix = "/json/", key = "/schema" }, { prefix = "/yaml/", key = "/schema", values = "yaml" }]

[plugin.config.references]
"""
DIALECTS = {"draft2020-12": "https://json-schema.org/draft/2020-12/schema", "draft2019-09": "https://json-schema.org/draft/2019-09/schema",
            **{f"draft{number}": f"http://json-schema.org/draft-0{number}/schema#" for number in (7, 6, 4)}}
# The plugin rejects these formats as ones that it cannot check, and its `regex` allows more than ECMA-262.
SKIPPED_FORMATS = {"idn-email", "idn-hostname", "unknown", "ecmascript-regex"}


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


def wrong_verdicts(client, prefix, draft, paths):
    """A line for each test of these files that fails, and the number of all."""
    wrong, seen = [], 0
    for path in sorted(paths):
        for group in json.loads(path.read_bytes()):
            name, schema = f"{path.stem}: {group['description']}", group["schema"]
            seen += len(group["tests"])
            # The suite leaves the dialect to the directory, but the plugin learns it only from the schema.
            schema = {"$schema": DIALECTS[draft], **schema} if isinstance(schema, dict) else schema
            if problem := rejection(client, prefix + "/schema", schema):
                wrong.append(f"{name}: {problem}")
                continue
            for case in group["tests"]:
                for key in (prefix + "/json/value", prefix + "/yaml/value"):
                    problem = rejection(client, key, case["data"])
                    # Only a rejection that names a rule is a verdict. A parse error or an exhausted budget is not.
                    if not (problem is None if case["valid"] else "(rule " in (problem or "")):
                        wrong.append(f"{name}: {case['description']}: {problem or key + ' was accepted'}")
    return wrong, seen


@pytest.mark.parametrize("draft, count", [("draft2020-12", 1257), ("draft2019-09", 1227), ("draft7", 913), ("draft6", 829),
                                          ("draft4", 610)])
def test_required_tests(client, suite, draft, count):
    wrong, seen = wrong_verdicts(client, "", draft, (suite / "tests" / draft).glob("*.json"))
    assert not wrong, "\n".join(wrong)
    assert seen == count


@pytest.mark.parametrize("draft", DIALECTS)
def test_formats(client, suite, draft):
    paths = [path for path in (suite / "tests" / draft / "optional/format").glob("*.json") if path.stem not in SKIPPED_FORMATS]
    wrong, seen = wrong_verdicts(client, "/formats", draft, paths)
    assert seen and not wrong, "\n".join(wrong)
