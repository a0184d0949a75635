"""Three members of etcd, three of Moonraft, one address for their clients, and the moves between the two clusters."""

import signal
import ssl
import subprocess
import urllib.request
from contextlib import contextmanager

import grpc

import accounts
from certificates import Authority, SecureClient
from forwarder import Forwarder
from harness import SERVER_BINARY, Client, Server, eventually, failure, moonctl_binary
from waiting import DEADLINE_SECONDS, until

#: A link may be down for this long before a lease expires in the etcd that follows.
LEASE_SECONDS = 20
OPERATOR_SECONDS = 3
#: kubeadm sets this interval. Without it, a compaction overtakes the watches of idle resources.
FLAGS = ["--experimental-watch-progress-notify-interval=5s", *accounts.FLAGS]


class Security:
    """Either mutual TLS without users, as under kubeadm, or the users `root` and `app` without TLS."""

    def __init__(self, directory, has_tls):
        self.has_tls, self.has_users = has_tls, not has_tls
        self.scheme, self.context, self.server_flags = "http", None, []
        if has_tls:
            self.authority = Authority(directory)
            self.ca, self.identity = self.authority.path("ca.crt"), self.authority.issue("app")
            self.scheme, self.context = "https", ssl.create_default_context(cafile=self.ca)
            self.context.load_cert_chain(*self.identity)
            certificate, key = self.authority.server()
            self.server_flags = ["--cert-file", certificate, "--key-file", key, "--trusted-ca-file", self.ca, "--client-cert-auth"]

    def connect(self, address):
        return SecureClient(address, self.authority, self.identity) if self.has_tls else Client(address)

    def log_in(self, client, user="app"):
        if self.has_users:
            client.metadata = ()
            client.metadata = accounts.bearing(accounts.token(client, user))
        return client

    def link_flags(self, direction):
        if self.has_tls:
            return ["--cacert", self.ca, "--cert", self.identity[0], "--key", self.identity[1]]
        return [direction + "-user", "root:" + accounts.password("root"), "--user", "root:" + accounts.password("root")]


class Side:
    """Three members of one program."""

    def __init__(self, directory, name, program, security):
        self.security, self.members = security, []
        for number in (1, 2, 3):
            home = directory / ("%s-%d" % (name, number))
            home.mkdir()
            member = Server(home, home.name, FLAGS + security.server_flags, program=program)
            member.url, member.initial_members = "%s://%s" % (security.scheme, member.address), self.members
            self.members.append(member)

    @property
    def addresses(self):
        return [member.address for member in self.members]

    def reports(self, member, metric):
        """Unlike the calls of the API, the metrics are not affected by a fence."""
        with urllib.request.urlopen(member.url + "/metrics", context=self.security.context, timeout=10) as page:
            return "\n%s 1\n" % metric in page.read().decode()

    def start(self):
        for member in self.members:
            if not member.alive():
                member.spawn()
        until(lambda: all(self.reports(member, "etcd_server_has_leader") for member in self.members))

    def leader(self):
        return until(lambda: [each for each in self.members if each.alive() and self.reports(each, "etcd_server_is_leader")])[0]

    def kill_leader(self):
        """The member starts again when the others have a new leader."""
        self.leader().kill()
        self.leader()
        self.start()

    @contextmanager
    def client(self, user="app"):
        with self.security.connect(self.leader().address) as client:
            yield self.security.log_in(client, user)

    def assert_rejects_writes(self):
        for address in self.addresses:
            with self.security.connect(address) as client:
                code, text = failure(lambda: self.security.log_in(client).put(b"/stray", b"write"))
                assert code != "DEADLINE_EXCEEDED", text


class Link:
    """A run of `moonctl migrate`."""

    def __init__(self, command, log):
        self.log = log
        with open(log, "wb") as output:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def assert_runs(self):
        assert self.process.poll() is None, self.log.read_text()

    def wait_until_caught_up(self):
        eventually(lambda: self.assert_runs() or "caught up" in self.log.read_text(), DEADLINE_SECONDS)
        return self

    def wait(self):
        return self.process.wait(DEADLINE_SECONDS)

    def kill(self):
        self.process.kill()
        self.process.wait()


class RoundTrip:
    """Clients use `address`, which leads to the cluster that accepts writes."""

    def __init__(self, directory, etcd, has_tls):
        self.directory, self.links = directory, []
        self.security = Security(directory / "authority", has_tls)
        self.etcd = Side(directory, "etcd", etcd, self.security)
        self.moonraft = Side(directory, "moonraft", SERVER_BINARY, self.security)
        self.forwarder = Forwarder(self.etcd.addresses)
        self.address = self.forwarder.address

    def start(self):
        self.etcd.start()
        self.moonraft.start()
        if self.security.has_users:
            with self.security.connect(self.etcd.leader().address) as client:
                accounts.add_user(client, "app", (accounts.BOTH, b"/", b"0"))
                accounts.switch_on(client)

    def close(self):
        self.forwarder.close()
        for process in self.links + self.etcd.members + self.moonraft.members:
            process.kill()
        for link in self.links:
            print("\n%s:\n%s" % (link.log.name, link.log.read_text()))

    def run(self):
        """To Moonraft and back. Each link is killed once, and the leader of each side once in each direction."""
        for source, target in ((self.etcd, self.moonraft), (self.moonraft, self.etcd)):
            follower = self.follow(source, target)
            self.switch(source, target)
            follower.wait()
        self.assert_same_keys()

    def link(self, target, *flags, through=None):
        """With `through`, the link reaches its target at that address."""
        def endpoints(side):
            addresses = [through] if through and side is target else side.addresses
            return ",".join("%s://%s" % (self.security.scheme, address) for address in addresses)

        direction = "--to" if target is self.etcd else "--from"
        command = [moonctl_binary(), "--endpoints", endpoints(self.moonraft), "migrate", direction, endpoints(self.etcd),
                   *self.security.link_flags(direction), *flags]
        self.links.append(Link(command, self.directory / ("link-%d%s.log" % (len(self.links) + 1, "".join([direction, *flags])))))
        return self.links[-1]

    def follow(self, source, target):
        """Returns the link, which still runs."""
        link = self.link(target).wait_until_caught_up()
        with source.client() as client:
            begin = client.put(b"/phase", lease=client.grant(LEASE_SECONDS).ID).header.revision
        target.assert_rejects_writes()
        link.kill()
        link = self.link(target).wait_until_caught_up()
        source.kill_leader()
        target.kill_leader()

        # After a whole TTL, every lease that the link does not renew has expired in the target.
        with source.client() as client:
            until(lambda: client.get(b"/phase") is None)
        with source.client("root") as root:
            try:
                root.compact(begin)
            except grpc.RpcError as error:
                assert "has been compacted" in error.details()
        target.assert_rejects_writes()
        link.assert_runs()
        return link

    def switch(self, source, target):
        self.kill_a_switch(source, target)
        target.assert_rejects_writes()
        link = self.link(target, "--cut-over")
        assert link.wait() == 0, link.log.read_text()
        self.forwarder.lead_to(target.addresses)
        source.assert_rejects_writes()
        # An operator needs a moment for the next command. Meanwhile some leases reach the end of their time.
        with target.client() as client:
            lease = client.grant(OPERATOR_SECONDS).ID
            until(lambda: lease not in client.leases())

    def kill_a_switch(self, source, target):
        """Kills the command at the worst moment: it has fenced the source, and is about to tell the target."""
        def kill_if_fenced():
            try:
                client.put(b"/open")
            except grpc.RpcError as error:
                if error.code().name == "DATA_LOSS" or "read-only" in error.details():
                    link.kill()
                    raise ConnectionResetError from error

        with source.client() as client:
            gate = Forwarder(target.addresses, before_sending=kill_if_fenced)
            try:
                link = self.link(target, "--cut-over", through=gate.address)
                assert link.wait() == -signal.SIGKILL, link.log.read_text()
            finally:
                gate.close()

    def assert_same_keys(self):
        """Moonraft still has the data of the moment of the switch back."""
        with self.moonraft.client() as moonraft, self.etcd.client() as etcd:
            frozen = moonraft.prefix(b"/", serializable=True)
            assert list(etcd.prefix(b"/", revision=frozen.header.revision).kvs) == list(frozen.kvs)
