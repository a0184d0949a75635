"""The fixture "outdated-4": release 0.7 has activated a set of which two plugins do not load any more."""

import hashlib
import shutil

from sole_member import SoleMember

from accounts import bearing
from harness import eventually, run
from receivers import Webhook

TOKEN = "of the administrator"
AUTH = """
[[plugin]]
name = "auth"
config.rules = [{ prefix = "", access = "readwrite", users = ["admin"] }]
config.tokens = [{ user = "admin", sha256 = "%s" }]
""" % hashlib.sha256(TOKEN.encode()).hexdigest()
#: The package of 0.7 passes options to `jwt.discover` that no longer exist.
ISSUER = 'config.jwt = [{ issuer = "%s", audience = "moonraft" }]\n'
#: The package of 0.6 passes this format to `sink.open`.
FEED = """
[[plugin]]
name = "change-feed"
config = { url = "%s", format = "json" }
"""
STILL_LOADING = """
[[plugin]]
name = "key-validation"
config.rules = [{ prefix = "/kept/", protected = "delete" }]
"""


def administrator(member):
    client = member.client()
    client.metadata = bearing(TOKEN)
    return client


def record_outdated(release, earlier, directory):
    """The feed has delivered the key /kept/sent, but not /kept/waiting."""
    with Webhook() as webhook:
        member = SoleMember(directory, release).start()
        packages = [shutil.copytree(source, directory / source.name, ignore=shutil.ignore_patterns("tests", "*.md"))
                    for source in (release.plugins / "auth", earlier.plugins / "change-feed", release.plugins / "key-validation")]
        (directory / "bindings.toml").write_text(AUTH + ISSUER % webhook.url + FEED % webhook.url + STILL_LOADING)
        for command in (["push", *packages, "--bindings", directory / "bindings.toml"], ["activate"]):
            run([release.moonctl, *member.ctl_flags, "--command-timeout", "60s", "plugin", *command], timeout=120)
        with administrator(member) as client:
            sent = client.put(b"/kept/sent", b"guarded").header.revision
            positions = member.data / "sinks/.positions"
            eventually(lambda: positions.exists() and "change-feed %d\n" % (sent + 1) in positions.read_text(), 60)
            webhook.answer = lambda _: 503
            client.put(b"/kept/waiting", b"guarded")
        assert member.terminate(60) == 0, member.tail()
    (directory / "answers.json").write_text("{}\n")
