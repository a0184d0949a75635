"""The recipes in Examples/recipes, and three members that run them."""

import re
import shutil
from contextlib import contextmanager

from cluster import Cluster
from clusters import FLAGS
from harness import ROOT, SERVER_BINARY, run

FOLDER = ROOT / "Examples/recipes"


def recipes():
    """The files of each recipe but its tests, by the title in their first line."""
    found = {}
    for file in sorted(FOLDER.iterdir()):
        if not file.name.endswith("_test.lua"):
            found.setdefault(file.read_text().partition("\n")[0].lstrip("#- "), []).append(file)
    return found


def copy_recipe(directory, title):
    """Copies a recipe's scripts to `plugins` and its other files beside that; returns its bindings."""
    (directory / "plugins").mkdir(parents=True, exist_ok=True)
    bindings = ""
    for file in recipes()[title]:
        if file.suffix == ".toml":
            bindings += file.read_text()
            continue
        shutil.copy(file, directory / "plugins" if file.suffix == ".lua" else directory)
        if not file.with_suffix(".toml").exists():
            bindings += '[[plugin]]\nname = "%s"\n' % file.stem
    return bindings


def install(directory, titles):
    """Writes the plugins of these recipes and a configuration that binds them; returns the configuration's path."""
    (directory / "node.toml").write_text("".join([copy_recipe(directory, title) for title in titles]))
    return directory / "node.toml"


def copy_bundled_plugins(config):
    """Copies the bundled plugins that a configuration binds to `plugins` beside it."""
    for name in set(re.findall(r'^\[\[plugin\]\]\nname = "(.+)"', config.read_text(), re.M)):
        if (ROOT / "plugins" / name).exists():
            shutil.copytree(ROOT / "plugins" / name, config.parent / "plugins" / name)


@contextmanager
def members_with(directory, titles, flags=(), metadata=(), adapt=lambda config: config):
    """Three members whose configuration file has these recipes and nothing else. Their clients send `metadata`.
    `adapt` can change the text of that file."""
    config, folder = install(directory, titles), directory / "plugins"
    config.write_text(adapt(config.read_text()))
    for package in folder.glob("*"):
        run([SERVER_BINARY, "plugin", "check", package])
    copy_bundled_plugins(config)
    flags = [*FLAGS, *flags, "--config", str(config), "--plugins.folder", str(folder)]
    with Cluster(directory / "members", 3, flags, token="recipes") as cluster:
        for member in cluster.list():
            member.client.metadata = metadata
        yield cluster.start()
