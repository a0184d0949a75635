"""The member that writes a fixture or opens it. Nothing that it stores depends on its directory or its peer port."""

import json

from releases import TODAY

from accounts import FLAGS, bearing, token
from harness import Client, Server, run

#: Of all users.
PASSWORD = "secret"
#: A request must fit into a segment of the log.
SMALL_LOG = ["--storage.wal-segment-size", "1MiB", "--max-request-bytes", "262144"]
ARCHIVE = ["--backup.folder", "archive"]


def logged_in(member, name="root"):
    """A new client."""
    client = Client(member.address)
    client.metadata = bearing(token(client, name, PASSWORD))
    return client


def moonctl(release, member, *arguments, check=True):
    """Runs the release's moonctl as root."""
    return run([release.moonctl, "--endpoints", member.address, "--user", "root:" + PASSWORD, "--command-timeout", "60s", *arguments],
               check=check, timeout=120)


def restore(member, *command):
    """Makes the member's data directory with `snapshot restore FILE` or `backup restore ARCHIVE`. Returns the member."""
    run([member.program, *command, "--data-dir", member.data, "--name", member.name, "--initial-cluster", member.initial_cluster,
         "--initial-advertise-peer-urls", member.peer_url, "--initial-cluster-token", member.cluster_token, *SMALL_LOG], timeout=120)
    return member


class SoleMember(Server):
    """Runs a release on `DIRECTORY/data`."""

    #: The ids of the member and its cluster derive from this URL. Nobody connects to it.
    peer_url = "http://127.0.0.1:0"

    def __init__(self, directory, release=TODAY, flags=(), name="m1"):
        directory.mkdir(parents=True, exist_ok=True)
        super().__init__(directory, name, flags=["--data-dir", "data", *FLAGS, *SMALL_LOG, *release.flags, *flags], program=release.moonraft)
        self.release = release

    @property
    def listen_peer_url(self):
        return "http://127.0.0.1:%d" % self.peer_port

    def start(self, timeout=60):
        return super().start(timeout)

    def feed_changes_to(self, webhook):
        """Binds the release's change feed in the member's own file."""
        self.config = self.directory / "member.toml"
        self.config.write_text('[plugins]\nfolder = %s\n\n[[plugin]]\nname = "change-feed"\nconfig.url = "%s"\n'
                               % (json.dumps(str(self.release.plugins)), webhook.url))
        return self
