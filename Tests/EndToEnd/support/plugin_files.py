"""Writes plugins and their bindings for a member."""

import json
import re
import shutil
import signal

from harness import ROOT, eventually


def without_tests(name, directory):
    """Copies a bundled plugin without its tests, which would run at a push, and on every member at an activation."""
    return shutil.copytree(ROOT / "plugins" / name, directory / "bundled" / name, ignore=shutil.ignore_patterns("*_test.lua"),
                           dirs_exist_ok=True)


def write_printed_files(page, directory, replacements=None):
    """Writes each block of a page that names its file in its first line."""
    text = (ROOT / page).read_text()
    for old, new in (replacements or {}).items():
        text = text.replace(old, new)
    for path, body in re.findall(r"^```\w+\n(?:#|--) (\S+)\n(.*?)^```", text, re.M | re.S):
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_text(body)


def replace(path, text):
    """Writes a file whole: a reload never sees half of it."""
    fresh = path.with_name(path.name + ".new")
    fresh.write_text(text)
    fresh.rename(path)


def reload(server):
    """SIGHUP, and the log line that says what came of it."""
    mark = len(server.log_text())
    server.signal(signal.SIGHUP)
    return eventually(lambda: [line for line in server.log_text()[mark:].splitlines() if "reloaded" in line])[-1]


class Plugins:
    """A plugin directory and a configuration that binds what is in it."""

    def __init__(self, directory):
        self.folder = directory / "plugins"
        self.folder.mkdir(parents=True)
        self.config = directory / "moonraft.toml"

    def write(self, name, hooks, lua, manifest=""):
        """One package; `lua` is the table that init.lua returns, after optional locals separated by `---`."""
        package = self.folder / name
        package.mkdir(exist_ok=True)
        replace(package / "plugin.toml",
                'name = "%s"\nversion = "1.0.0"\napi = "1"\nhooks = %s\n%s' % (name, json.dumps(hooks), manifest))
        replace(package / "init.lua", lua)
        replace(package / "README.md", "# %s\n" % name)
        return package

    def bind(self, text):
        replace(self.config, '[plugins]\nfolder = "%s"\n\n%s' % (self.folder, text))
        return self.config


AUDITOR = """
local out
return {
  init = function(conf) out = sink.open{ path = "audit.log", chain = true, sync = "batch" } end,
  audit = function(rec)
    if rec.key == "/unaudited" then return nil, "not this one" end
    return out:write(rec:json{ level = "keys" })
  end,
}
"""
