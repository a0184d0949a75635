"""Plugins and their bindings load from ConfigMaps, and an update takes effect without a signal.

Method: directories are filled as the kubelet fills a volume.
"""

import itertools
import os
import shutil

import grpc
import pytest

from harness import Server, eventually

pytestmark = pytest.mark.moonraft
MANIFEST = 'name = "gate"\nversion = "1.0.0"\napi = "1"\nhooks = ["admit_validate"]\n'
BOUND = '[plugins]\nfolder = "%s"\n[[plugin]]\nname = "gate"\n'
_versions = itertools.count()


def project(directory, files):
    version, link = "..%d" % next(_versions), directory / "..data"
    for name, text in files.items():
        (directory / version / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / version / name).write_text(text)
    old = link.resolve() if link.is_symlink() else None
    os.symlink(version, directory / "..data_tmp")
    os.rename(directory / "..data_tmp", link)
    if old:
        return shutil.rmtree(old)
    for name in {name.split("/")[0] for name in files}:
        os.symlink("..data/" + name, directory / name)


def gate(message, prefix=""):
    return {prefix + "plugin.toml": MANIFEST,
            prefix + "init.lua": 'return { admit_validate = function() return false, "%s" end }' % message}


def refusal(client):
    try:
        client.put(b"key", b"v")
        return ""
    except grpc.RpcError as error:
        return error.details()


@pytest.mark.parametrize("volume, prefix", [("plugins/gate", ""), ("plugins", "gate/")])
def test_an_update_of_a_package_takes_effect_and_a_broken_one_does_not(tmp_path, volume, prefix):
    project(tmp_path / volume, gate("first", prefix))
    (tmp_path / "m.toml").write_text(BOUND % (tmp_path / "plugins"))
    member = Server(tmp_path, config=tmp_path / "m.toml").start()
    with member.client() as client:
        project(tmp_path / volume, gate('"', prefix))
        eventually(lambda: "the old set stays" in member.log_text())
        assert "first" in refusal(client)
        project(tmp_path / volume, gate("second", prefix))
        eventually(lambda: "second" in refusal(client))
    assert member.log_text().count("the old set stays") == 1


def test_an_update_of_the_bindings_takes_effect(tmp_path):
    project(tmp_path / "plugins/gate", gate("closed"))
    project(tmp_path / "config", {"m.toml": BOUND % (tmp_path / "plugins")})
    with Server(tmp_path, config=tmp_path / "config/m.toml").start().client() as client:
        assert "closed" in refusal(client)
        project(tmp_path / "config", {"m.toml": "plugin = []"})
        eventually(lambda: refusal(client) == "")


def test_a_new_binding_takes_effect_once_its_package_is_corrected(tmp_path):
    project(tmp_path / "plugins/gate", gate('"'))
    project(tmp_path / "config", {"m.toml": (BOUND % (tmp_path / "plugins")).split("[[")[0]})
    member = Server(tmp_path, config=tmp_path / "config/m.toml").start()
    project(tmp_path / "config", {"m.toml": BOUND % (tmp_path / "plugins")})
    eventually(lambda: "the old set stays" in member.log_text())
    project(tmp_path / "plugins/gate", gate("corrected"))
    with member.client() as client:
        eventually(lambda: "corrected" in refusal(client))
