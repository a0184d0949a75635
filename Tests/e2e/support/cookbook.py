"""The recipes of docs/plugins/cookbook.md as printed, and three members that run them."""

import re
import shutil
from contextlib import contextmanager

from cluster import Cluster
from clusters import FLAGS
from harness import ROOT, SERVER_BINARY, run


def recipes():
    """The text of each recipe, by its title."""
    page = (ROOT / "docs/plugins/cookbook.md").read_text()
    return dict(re.findall(r"^## (?:\d+\. )?([^\n]+)\n(.*?)(?=^## |\Z)", page, re.M | re.S))


def install(directory, titles):
    """Writes the plugins of these recipes and a configuration that binds them; returns the configuration's path."""
    config = ""
    for title in titles:
        for path, body in re.findall(r"^```\w+\n(?:#|--) (\S+)\n(.*?)^```", recipes()[title], re.M | re.S):
            if path == "node.toml":
                config += body
            else:
                (directory / path).parent.mkdir(parents=True, exist_ok=True)
                (directory / path).write_text(body)
    (directory / "node.toml").write_text(config)
    return directory / "node.toml"


@contextmanager
def members_with(directory, titles, flags=(), metadata=(), adapt=lambda config: config):
    """Three members whose configuration file has these recipes and nothing else. Their clients send `metadata`.
    `adapt` can change the text of that file."""
    config, folder = install(directory, titles), directory / "plugins"
    config.write_text(adapt(config.read_text()))
    for package in folder.glob("*"):
        run([SERVER_BINARY, "plugin", "check", package])
    for name in re.findall(r'^\[\[plugin\]\]\nname = "(.+)"', config.read_text(), re.M):
        if not (folder / name).exists():
            shutil.copytree(ROOT / "plugins" / name, folder / name)
    flags = [*FLAGS, *flags, "--config", str(config), "--plugins.folder", str(folder)]
    with Cluster(directory / "members", 3, flags, token="recipes") as cluster:
        for member in cluster.list():
            member.client.metadata = metadata
        yield cluster.start()
