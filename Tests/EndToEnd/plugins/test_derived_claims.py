"""An index never deletes keys of clients, and keeps the prefix that it has built (docs/plugins/scripts.md)."""

import json
import urllib.request

import pytest

from harness import Server, eventually, failure, moonctl_binary, run
from plugin_files import Plugins, reload, without_tests
from procedures import contents

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(180)]

INDEX = '[[plugin]]\nname = "index"\nid = "%s"\nconfig = { source = "/users/", prefix = "%s", by = "city" }\n'
OCCUPIED = "has keys that the plugin has not written"


@pytest.fixture
def member(tmp_path):
    plugins = Plugins(tmp_path)
    without_tests("index", tmp_path).rename(plugins.folder / "index")
    made = Server(tmp_path, config=plugins.bind("")).start()
    made.plugins = plugins
    with made.client() as client:
        client.put(b"/users/ann", b'{"city": "oslo"}')
        client.put(b"/orders/oslo/ann", b"data")
    yield made
    made.kill()


def moonctl(member, *arguments, check=True):
    return run([moonctl_binary(), *member.ctl_flags, *arguments], check=check, timeout=60)


def activate(member, prefix, binding="by-city"):
    file = member.directory / "set.toml"
    file.write_text(INDEX % (binding, prefix))
    moonctl(member, "plugin", "push", member.plugins.folder / "index", "--bindings", file, "--replace")
    return moonctl(member, "plugin", "activate", check=False)


def status(member):
    return json.load(urllib.request.urlopen(member.url + "/plugins", timeout=30))[0]


def await_index(member, prefix):
    eventually(lambda: status(member)["status"]["derived"][0]["state"] == "ready", 30)
    with member.client() as client:
        assert contents(client, prefix.encode()) == {prefix + "oslo/ann": "/users/ann"}


def test_an_activation_takes_only_a_prefix_without_keys_of_clients(member):
    assert OCCUPIED in activate(member, "/orders/").stderr
    for binding in ("by-city", "by-city", "renamed"):
        assert activate(member, "/index/", binding).returncode == 0
        await_index(member, "/index/")
        assert OCCUPIED in activate(member, "/orders/", binding).stderr
        moonctl(member, "plugin", "deactivate")
    moonctl(member, "put", "/index/mine", "data")
    assert OCCUPIED in activate(member, "/index/", "renamed").stderr
    assert activate(member, "/other/", "renamed").returncode == 0
    await_index(member, "/other/")


def test_an_index_over_keys_of_clients_stops_at_a_start_and_deletes_nothing(member):
    def restart(prefix):
        member.stop()
        member.plugins.bind(INDEX % ("by-city", prefix))
        member.start()

    restart("/index/")
    await_index(member, "/index/")
    member.plugins.bind(INDEX % ("by-city", "/orders/"))
    assert OCCUPIED in reload(member)
    restart("/orders/")
    eventually(lambda: OCCUPIED in status(member)["scripts"][0]["run"].get("failure", ""), 30)
    assert OCCUPIED in moonctl(member, "plugin", "run", "by-city/build", check=False).stderr
    assert "not reloaded" not in reload(member)
    eventually(lambda: "/orders/ is stale" in moonctl(member, "doctor", check=False).stdout, 30)
    with member.client() as client:
        client.delete(b"/users/ann")
        client.delete(b"/users/", b"/users0")
        client.put(b"/users/ann", b'{"city": "oslo"}')
        client.put(b"/orders/new", b"more")
        assert contents(client, b"/orders/") == {"/orders/oslo/ann": "data", "/orders/new": "more"}

    restart("/index/")
    await_index(member, "/index/")
    restart("/orders/")
    with member.client() as client:
        client.delete(b"/orders/", b"/orders0")
        await_index(member, "/orders/")
        assert "are derived" in failure(client.put, b"/orders/new", b"more")[1]


def test_a_build_by_hand_needs_an_enforced_plugin_so_the_claim_stays(member):
    def bind(mode):
        member.plugins.bind(INDEX % ("by-city", "/index/") + 'mode = "%s"\n' % mode)
        assert "not reloaded" not in reload(member)

    bind("enforce")
    await_index(member, "/index/")
    bind("warn")
    assert "only while the plugin is enforced" in moonctl(member, "plugin", "run", "by-city/build", check=False).stderr
    bind("enforce")
    await_index(member, "/index/")
    moonctl(member, "plugin", "run", "by-city/build")


def test_a_unique_field_over_keys_of_clients_rejects_new_values_until_they_are_deleted(member):
    member.stop()
    member.plugins.bind((INDEX % ("cities", "/orders/")).replace("{", '{ kind = "unique",'))
    member.start()
    with member.client() as client:
        assert OCCUPIED in failure(client.put, b"/users/bob", b'{"city": "oslo"}')[1]
        client.put(b"/users/ann", b'{"city": "oslo", "age": 30}')
        client.delete(b"/orders/", b"/orders0")
        await_index(member, "/orders/")
        assert "is in use" in failure(client.put, b"/users/bob", b'{"city": "oslo"}')[1]
        client.put(b"/users/bob", b'{"city": "rome"}')
