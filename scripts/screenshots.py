#!/usr/bin/env python3
"""Takes the screenshots of the console for the documents. It runs the tour of the quickstart, and adds users and keys.

    scripts/screenshots.py                       into docs/images; `make screenshots` runs this
    scripts/screenshots.py --all DIRECTORY       every view, at 400 and 1400 pixels, light and dark

It needs the programs in bin/, and the Python of .build-venv.
"""

import argparse
import json
import math
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.dont_write_bytecode = True
sys.path[:0] = [str(ROOT / "Tests/EndToEnd/support"), str(ROOT / "Tests/Long/torture")]

from accounts import BOTH, add_user, password, sign_in, switch_on
from browser import Browser
from gateway import b64
from harness import Client
from shop import kubernetes_object
from tour import Tour

KEY = "/prod/checkout/config"
BINDINGS = """
[[plugin]]
name = "key-validation"
mode = "warn"
config.rules = [{ prefix = "/prod/checkout/", max_value_bytes = "64B" }]
"""
#: Kind, objects, bytes of each, and how often each is written.
OBJECTS = (("Event", 600, 700, 1), ("Pod", 120, 4000, 3), ("Lease", 3, 500, 300), ("ConfigMap", 40, 9000, 1))


def service(replicas, timeout):
    return json.dumps({"image": "checkout:2.4.1", "replicas": replicas, "timeout": timeout}, separators=(",", ":"))


def fill(tour):
    tour.type(tour.blocks[0])
    tour.ctl("plugin", "push", tour.directory / "guard.lua", ROOT / "plugins/audit-log")
    tour.ctl("plugin", "activate")
    with Client(tour.address) as root:
        switch_on(root)
        add_user(root, "alice", (BOTH, b"/prod/", b"/prod0"))
        for kind, count, size, writes in OBJECTS:
            for number in list(range(count)) * writes:
                namespace, name = ("shop", "search", "kube-system")[number % 3], "%s-%d" % (kind.lower(), number)
                padding = b"\x1a" + bytes([size & 127 | 128, size >> 7]) + b" " * size
                root.put(("/registry/%ss/%s/%s" % (kind.lower(), namespace, name)).encode(),
                         kubernetes_object(kind, namespace, name) + padding)
        for name in ("checkout/flags", "checkout/limits", "checkout/routes/eu", "checkout/routes/us", "search/config"):
            root.put(b"/prod/" + name.encode(), b"enabled: true")
        root.put(KEY.encode(), service(3, "5s").encode())
    with sign_in(tour.address, "alice") as alice:
        alice.put(KEY.encode(), service(3, "30s").encode())
    (tour.directory / "bindings.toml").write_text(BINDINGS)
    login = "--user=root:" + password("root")
    tour.ctl(login, "plugin", "push", ROOT / "plugins/key-validation", "--bindings", tour.directory / "bindings.toml",
             "-m", "warn about long values")
    tour.ctl(login, "plugin", "activate")


def serve(tour, seconds):
    """Reads and writes at a rate that rises and falls, so that the overview has a history to draw."""
    with sign_in(tour.address, "alice") as alice:
        for step in range(seconds * 10):
            for number in range(round(6 + 4 * math.sin(step / 150))):
                alice.get(KEY.encode())
                alice.put(b"/prod/search/shards/%d" % number, b"%d" % step)
            time.sleep(0.1)


def editor(page):
    page.run("location.hash = '#keys/key/%s'" % b64(KEY))
    page.wait_text("by alice", "#key-body")
    if not page.run("document.querySelector('textarea')?.isConnected"):
        page.click("#edit")
    page.type("textarea", json.dumps({**json.loads(service(8, "30s")), "canary": True}, indent=2))
    page.wait_text("guard adds", ".preview:not(.stale)")


def view(name, content):
    def show(page):
        page.run("location.hash = '#%s'" % name)
        page.wait_text(content, "#" + name)
    return show


VIEWS = {"overview": view("overview", "n3"), "editor": editor,
         "usage": view("usage", "Lease shop/"), "plugins": view("plugins", "by root"),
         "audit": view("audit", "newest first"), "users": view("users", "/prod/"), "activity": view("activity", "guard")}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--all", type=Path, metavar="DIRECTORY")
    directory = parser.parse_args().all
    with tempfile.TemporaryDirectory() as work, Tour(work) as tour, Browser(Path(work) / "profile") as page:
        fill(tour)
        page.open(tour.console)
        page.wait("!document.getElementById('login').hidden")
        page.type("#login [name=user]", "root")
        page.type("#login [name=password]", password("root"))
        page.press("Enter")
        page.wait_text("Live", "#connection")

        def take(name, path, width, height, is_dark):
            page.resize(width, height)
            page.use_dark_colours(is_dark)
            VIEWS[name](page)
            page.run("scrollTo({ top: 0, behavior: 'instant' })")
            page.picture(path, whole=False)

        if not directory:
            for name in ("editor", "usage"):
                take(name, ROOT / "docs/images" / (name + ".png"), 1280, 860, False)
            serve(tour, 240)
            take("overview", ROOT / "docs/images/overview.png", 1280, 900, False)
            return
        for name in VIEWS:
            for width, height in ((400, 1800), (1400, 1000)):
                for scheme in ("light", "dark"):
                    take(name, directory / ("%s-%d-%s.png" % (name, width, scheme)), width, height, scheme == "dark")


main()
