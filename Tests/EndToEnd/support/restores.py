"""Restores snapshots."""

from harness import SERVER_BINARY, Server, run


def offline(*arguments, check=True):
    return run([SERVER_BINARY, "snapshot", *arguments], check=check)


def restored(tmp_path, snapshot, *flags, name="r1"):
    """A server, not started, over a data directory restored for it."""
    member = Server(tmp_path / name, name=name)
    member.directory.mkdir()
    peer = "http://127.0.0.1:%d" % member.peer_port
    offline("restore", snapshot, "--data-dir", member.data, "--name", name, "--initial-cluster", "%s=%s" % (name, peer),
            "--initial-cluster-token", "e2e", "--initial-advertise-peer-urls", peer, *flags)
    return member
