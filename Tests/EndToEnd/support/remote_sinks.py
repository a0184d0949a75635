"""Starts members with webhooks and syslog sinks."""

import json

from harness import ROOT, Server


def configure(directory, **config):
    """Binds change-feed to /config/ with this configuration; returns the path of the file."""
    lines = ["%s = %s" % (name, json.dumps(value)) for name, value in config.items()]
    text = '[plugins]\nfolder = "%s"\n[[plugin]]\nname = "change-feed"\n[plugin.match]\nprefixes = ["/config/"]\n' % (
        ROOT / "plugins")
    path = directory / "moonraft.toml"
    path.write_text(text + "[plugin.config]\n" + "\n".join(lines) + "\n")
    return path


def started(directory, **config):
    return Server(directory, config=configure(directory, **config)).start()
