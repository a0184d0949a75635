"""Installs a protobuf runtime in C for the end-to-end tests, and prints the directory that PYTHONPATH must name.

The generated code of python-etcd3 needs protobuf 3.20, which is pure Python from Python 3.11 on. With that runtime, the tests
spend half of their own CPU time on messages. So the directory also has a copy of python-etcd3, whose generated modules are
written again from their descriptors, as a newer protoc writes them. The client itself is unchanged.
"""

import importlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

RELEASE = "4.25.9"
DIRECTORY = Path(sys.prefix) / ("protobuf-" + RELEASE)
MODULE = """from google.protobuf import descriptor_pool as _pool
from google.protobuf.internal import builder as _builder
{imports}
DESCRIPTOR = _pool.Default().AddSerializedFile({descriptor!r})
_builder.BuildMessageAndEnumDescriptors(DESCRIPTOR, globals())
_builder.BuildTopDescriptorsAndMessages(DESCRIPTOR, __name__, globals())
"""


def install(target):
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps",
                    "--target", target, "protobuf==" + RELEASE], check=True, stdout=sys.stderr)
    client = shutil.copytree(importlib.import_module("etcd3").__path__[0], target / "etcd3")
    for path in client.glob("etcdrpc/*_pb2.py"):
        descriptor = importlib.import_module("etcd3.etcdrpc." + path.stem).DESCRIPTOR
        imports = "".join("from . import %s_pb2\n" % Path(other.name).stem for other in descriptor.dependencies)
        path.write_text(MODULE.format(imports=imports, descriptor=descriptor.serialized_pb))


if __name__ == "__main__":
    if not DIRECTORY.exists():
        with tempfile.TemporaryDirectory(dir=sys.prefix) as scratch:
            install(Path(scratch) / "new")
            (Path(scratch) / "new").rename(DIRECTORY)
    print(DIRECTORY)
