"""An etcd that follows Moonraft, and the link between them."""

import shutil
import subprocess

import grpc

import accounts
from etcd_snapshots import ETCDUTL, etcd, fill, flags_for, moonraft, save
from harness import Client, eventually, moonctl_binary, run
from migration import migrate

LINK_USER = "moonraft-link"
ROOT_USER = ["--user", "root:" + accounts.password("root")]


class Pair:
    """An etcd and a member of Moonraft, and the links that a test has started."""

    def __init__(self, directory):
        self.directory, self.links = directory, []
        self.old, self.new = etcd(directory / "old"), moonraft(directory / "new", flags=accounts.FLAGS)
        self.old.flags += accounts.FLAGS
        #: For every command.
        self.flags, self.password = [], LINK_USER
        #: Addresses of proxies through which the link reaches the two sides.
        self.to_old = self.to_new = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for link in self.links:
            link.kill()
            print(link.path.read_text())
        self.old.stop()
        self.new.stop()

    def cut_over(self, prepare=fill):
        self.old.start(), self.new.start()
        with self.old.client() as client:
            prepare(client)
        migrate(self.new.address, self.old.address, "--cut-over", *(["--from-user", self.flags[1]] if self.flags else []))
        return self

    def restore_etcd(self):
        """Starts etcd from a snapshot of Moonraft."""
        self.old.stop()
        shutil.rmtree(self.old.data, ignore_errors=True)
        run([ETCDUTL, "snapshot", "restore", save(self.new, self.directory / "moonraft.db", *self.flags), *flags_for(self.old)])
        self.old.start()

    def use_root(self):
        self.flags, self.password = ROOT_USER, accounts.password("root")

    def command(self, *flags):
        return [moonctl_binary(), "--endpoints", self.to_new or self.new.address, *self.flags, "migrate", "--to",
                self.to_old or self.old.address, *flags]

    def run(self, *flags, check=True):
        return run(self.command(*flags), check=check, timeout=120)

    def start(self, *flags):
        link = Link(self.command(*flags), self.directory / ("link-%d.log" % len(self.links)))
        self.links.append(link)
        return link

    def follow(self):
        return self.start().wait_for("caught up")

    def as_link(self):
        return LinkUser(self.old.address, self.password)

    def wait_equal(self, client):
        """Waits until etcd has the revision and the hash of Moonraft, which `client` is connected to."""
        def position(side):
            reply = side.call("Maintenance.HashKV")
            return reply.header.revision, reply.hash, reply.compact_revision

        def is_equal():
            with self.as_link() as follower:
                return position(follower) == position(client)
        eventually(is_equal, 60, 0.2)

    def freeze(self):
        """The first step of a switch: FREEZE with etcd's id and some run."""
        with self.as_link() as follower, self.new.client() as client:
            cluster = follower.call("Maintenance.Status").header.cluster_id
            groups = [cluster >> shift & 127 for shift in range(0, 70, 7)]
            client.raw("/moonraftpb.Migration/Import", b"\x08\x07\x10" + bytes(group | 128 for group in groups[:-1])
                       + bytes(groups[-1:]) + b"\x58\x01")


class LinkUser(Client):
    """A client of the follower, with the credentials of the link.

    Each attempt of the link sets this user's password, which revokes its tokens, and any change of the users makes etcd reject
    a read that is under way. Like etcd's own client, this one then logs in again. Such a call has changed nothing.
    """

    #: The Maintenance service has its own text for a revoked token.
    OUTDATED_LOGIN = (accounts.BAD_TOKEN[1], "auth: invalid auth token", accounts.OLD_REVISION[1])

    def __init__(self, address, password):
        super().__init__(address)
        self.password = password
        self.log_in()

    def log_in(self):
        with Client(self.address) as anonymous:
            self.metadata = accounts.bearing(accounts.token(anonymous, LINK_USER, self.password))

    def send(self, *arguments, **options):
        def attempt():
            try:
                return [super(LinkUser, self).send(*arguments, **options)]
            except grpc.RpcError as error:
                if error.details() not in self.OUTDATED_LOGIN:
                    raise
                self.log_in()
        return eventually(attempt)[0]


class Link:
    def __init__(self, command, path):
        self.path = path
        with open(path, "wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)

    def wait_for(self, text):
        eventually(lambda: self.process.poll() is not None or text in self.path.read_text(), 60)
        assert text in self.path.read_text(), self.path.read_text()
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def last_words(self):
        assert self.process.wait(60) == 1
        return self.path.read_text().splitlines()[-1]


def accepts_writes(server):
    with server.client() as client:
        try:
            return bool(client.put(b"probe", timeout=5))
        except grpc.RpcError:
            return False
