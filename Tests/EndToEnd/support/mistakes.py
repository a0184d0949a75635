"""An operator's mistakes, and an operator who follows docs/operating/recovery.md.

`Operator` takes every command out of the page and runs it in a shell. It starts and stops members where the page says so.
"""

import contextlib
import itertools
import os
import re
import shutil
import signal
import subprocess
import textwrap
import time
from pathlib import Path

import grpc

from accounts import FLAGS as CHEAP_HASHES, bearing, password, switch_on, token
from certificates import Authority
from harness import ROOT, SERVER_BINARY, Client, eventually, failure, free_port, moonctl_binary, run
from pods import Pod, Pods

PAGE = ROOT / "docs/operating/recovery.md"
#: Moonraft and etcd both have these flags.
QUICK_ELECTIONS = ["--heartbeat-interval", "50", "--election-timeout", "500"]
#: Seconds to wait for an event. Only a test that fails waits this long.
PATIENCE = 60
SERVING, NOT_SERVING = 1, 2


def until(condition):
    """Polls until the condition gives a true value. A call that fails counts as false."""
    def attempt():
        with contextlib.suppress(grpc.RpcError):
            return condition()
    return eventually(attempt, PATIENCE)


def never(condition, seconds):
    """For the few things that no event can rule out."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert not condition()
        time.sleep(0.1)


# -- Data


def write(member, prefix, count=3, size=8):
    """Writes keys below the prefix, and returns them with their values. Each of them was acknowledged."""
    def make_value():
        # The database may compress large values of hex digits to half their size.
        return os.urandom(size) if size >= 512 else os.urandom(size // 2).hex().encode()
    written = {prefix + b"%03d" % number: make_value() for number in range(count)}
    with until(member.client) as client:
        for key, value in written.items():
            until(lambda: client.put(key, value, timeout=3))
    return written


def read(member, prefix, **fields):
    """The keys below the prefix with their values, as soon as the member responds."""
    def attempt():
        with member.client() as client:
            return client.prefix(prefix, timeout=3, **fields)
    return {pair.key: pair.value for pair in until(attempt).kvs}


def alarms(member):
    with member.client() as client:
        return {(alarm.memberID, alarm.alarm) for alarm in client.call("Maintenance.Alarm").alarms}


def corrupt(*ids):
    return {(member, 2) for member in ids}


def says(member, text, count=1):
    """Waits until the log has this text."""
    return until(lambda: member.log_text().count(text) >= count)


def holds(directory, value):
    """Whether the database or the log in a directory such as `member.removed` has the value."""
    return any(value in path.read_bytes() for path in [*directory.glob("db/data.mdb"), *directory.glob("wal/*.wal")])


def flip_bit(path, value, at=0, mask=1, keeps_checksum_right=False):
    """Flips a bit of the value wherever the file holds it, because a free page may have an older copy.

    With a right checksum, only a comparison of the members finds it. The value must then be a whole one, without a lease.
    """
    # A CRC is linear, so the checksum changes by the CRC32C of the change. It follows the 4 bytes of the record's identity.
    change = mask
    for _ in range(8 * (len(value) - at + 4)):
        change = change >> 1 ^ (0x82F63B78 if change & 1 else 0)
    with open(path, "r+b") as file:
        content = file.read()
        places = [found.start() for found in re.finditer(re.escape(value), content)]
        for start in places:
            os.pwrite(file.fileno(), bytes([value[at] ^ mask]), start + at)
            if keeps_checksum_right:
                place = start + len(value) + 4
                checksum = int.from_bytes(content[place:place + 4], "little") ^ change
                os.pwrite(file.fileno(), checksum.to_bytes(4, "little"), place)
    assert places


def damage(data, value, keeps_checksum_right=False):
    """Flips a bit of the value, once the database in this data directory has it."""
    path = data / "member/db/data.mdb"
    until(lambda: value in path.read_bytes())
    flip_bit(path, value, keeps_checksum_right=keeps_checksum_right)


def copy_volume(source, target):
    shutil.rmtree(target, ignore_errors=True)
    run(["cp", "-a", "--sparse=always", source, target])
    return target


# -- Members


class Machine(Pod):
    """A pod whose clients log in if its cluster has users."""

    def __init__(self, site, index):
        super().__init__(site, index)
        self.site, self.flags = site, QUICK_ELECTIONS + CHEAP_HASHES
        self.url = "http://%s:%d" % (self.host, self.metrics_port)

    def client(self):
        client = Client(self.address)
        if self.site.has_users:
            client.metadata = bearing(token(client, "root"))
        return client

    def leads(self):
        status = self.status()
        return status.leader == status.header.member_id

    def serving_state(self):
        """The state that the gauge `moonraft_serving` shows."""
        return "".join(re.findall(r'^moonraft_serving\{state="(\w+)"\} 1$', self.page("/metrics")[1], re.MULTILINE))

    def serves_nobody(self, state, *texts):
        """Waits until /readyz has the texts, and checks that calls, gRPC health and the metrics agree."""
        until(lambda: self.serving_state() == state and all(text in self.page("/readyz")[1] for text in texts))
        assert self.page("/readyz")[0] == 503 and self.page("/livez")[0] == 200
        for call, fields in [("KV.Range", {}), ("KV.Range", {"serializable": True}), ("KV.Put", {})]:
            with Client(self.address) as client:
                assert failure(client.call, call, key=b"key", **fields)[0] == "UNAVAILABLE"
        with Client(self.address) as client, contextlib.suppress(grpc.RpcError):
            assert client.call("Health.Check").status == NOT_SERVING

    def cut_off(self):
        """From its next start, the member trusts none of its peers. It then neither reaches them nor accepts them."""
        shutil.copy(Authority(self.directory / "stranger").path("ca.crt"), self.directory / "trusted.crt")
        self.flags += ["--peer-trusted-ca-file", str(self.directory / "trusted.crt")]

    def reconnect(self):
        os.replace(shutil.copy(self.site.authority.path("ca.crt"), self.directory / "new.crt"), self.directory / "trusted.crt")


class Site(Pods):
    """Five machines with peer TLS and an audit log. Their membership is managed, or changed by hand."""

    member = Machine

    def __init__(self, directory, is_managed=True):
        self.is_managed, self.has_users = is_managed, False
        super().__init__(directory)

    def configure(self, size, cluster="", file=None):
        super().configure(size, cluster, file)
        if not self.is_managed:
            initial = 'initial = "%s"\n' % ",".join("%s=%s" % (pod.name, pod.peer_url) for pod in self[:size])
            self.file.write_text(re.sub(r"size = \d\npeer-pattern.*\nfirst-index.*\n", initial, self.file.read_text(), count=1))

    def add_users(self):
        with self[0].client() as client:
            switch_on(client)
        self.has_users = True

    def roles(self, size=3):
        """The leader, then the followers."""
        leader, = until(lambda: [pod for pod in self[:size] if pod.leads()][:1])
        return [leader, *(pod for pod in self[:size] if pod is not leader)]

    def back_up(self, name):
        run([moonctl_binary(), "--endpoints", self[0].address, "snapshot", "save", self.directory / name])
        return self.directory / name


# -- The page


def commands(heading):
    """The blocks of commands below a heading."""
    text = re.search(r"^#+ %s\n(.*?)(?=^#|\Z)" % re.escape(heading), PAGE.read_text(), re.MULTILINE | re.DOTALL)[1]
    return [textwrap.dedent(block) for block in re.findall(r"(?<=\n\n)(?: {4,}\S.*\n)+", text)]


class Operator:
    """Carries out the procedures of the page. `via` is always a member that serves."""

    def __init__(self, directory, site=None):
        self.directory, self.site = directory / "operator", site
        self.is_managed = site is not None and site.is_managed
        self._numbers = itertools.count(1)
        (self.directory / "bin").mkdir(parents=True)
        for name, program in [("moonraft", SERVER_BINARY), ("moonctl", moonctl_binary())]:
            (self.directory / "bin" / name).symlink_to(Path(program).resolve())

    @contextlib.contextmanager
    def begin(self, script, member=None, via=None, **variables):
        """Runs commands while the block runs. Yields the process, and the file with its output."""
        if member:
            variables.update(NAME=member.name, PEER_URL=member.peer_url, DATA=member.data, CONFIG=member.config, PROBES=member.url)
        if via:
            variables.update(MOONCTL_ENDPOINTS=via.address)
        if self.site and self.site.has_users:
            variables.update(MOONCTL_USER="root:" + password("root"))
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("MOON", "ETCD"))}
        environment.update({name: str(value) for name, value in variables.items()},
                           PATH="%s:%s" % (self.directory / "bin", os.environ["PATH"]))
        output = self.directory / ("output-%d" % next(self._numbers))
        with open(output, "w") as file:
            process = subprocess.Popen(["bash", "-euo", "pipefail", "-c", script], stdin=subprocess.DEVNULL, stdout=file,
                                       stderr=file, cwd=self.directory, env=environment, start_new_session=True)
        try:
            yield process, output
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

    def paste(self, script, member=None, via=None, check=True, **variables):
        """The output of the commands; None if they have failed and `check` is false."""
        with self.begin(script, member, via, **variables) as (process, output):
            if process.wait(PATIENCE) == 0:
                return output.read_text()
            assert not check, script + output.read_text()

    def look(self, member, via):
        """What the member and the cluster say."""
        return "".join(self.paste(script, member, via) for script in commands("Look first"))

    def move_data(self, script, member):
        """Returns the kept `member` directory."""
        kept = self.directory / ("%s-kept-%d" % (member.name, next(self._numbers)))
        self.paste(script, member, KEPT=kept)
        return kept / "member"

    def replace_data(self, member, via):
        """Returns the kept `member` directory."""
        move, replace = commands("Replace the data of a member")
        member.stop()
        kept = self.move_data(move, member)
        if self.is_managed:
            member.spawn()
            return kept
        with self.begin(replace, member, via) as (process, output):
            until(lambda: "existing" in output.read_text() or process.poll() is not None)
            member.flags = member.flags + ["--initial-cluster-state", "existing"]
            member.spawn()
            assert process.wait(PATIENCE) == 0, output.read_text()
        return kept

    def continue_with(self, chosen, others, when_it_responds=lambda: None):
        """Returns the kept `member` directories of the others."""
        move, add, promote = commands("Continue with one member")
        for member in [chosen, *others]:
            member.stop()
        kept = [self.move_data(move, member) for member in others if member.data.exists()]
        if self.is_managed:
            self.site.configure(1 + len(others), 'force-new-cluster-on = "%s"' % chosen.name)
            for member in [chosen, *others]:
                member.spawn()
            read(chosen, b"any")
            when_it_responds()
            self.site.settle(1 + len(others))
            self.site.configure(1 + len(others))
            return kept
        usual = chosen.flags
        for flags in (usual + ["--force-new-cluster"], usual):
            chosen.stop()
            chosen.flags = flags
            read(chosen.spawn(), b"any")
        when_it_responds()
        for member in others:
            initial = re.search(r'INITIAL_CLUSTER="(.*)"', self.paste(add, member, chosen))[1]
            member.flags = member.flags + ["--initial-cluster-state", "existing", "--initial-cluster", initial]
            member.spawn()
            read(member, b"any", serializable=True)
            until(lambda: self.paste(promote, member, chosen, check=False))
        return kept

    def recover_writes(self, copy, via):
        """Writes back all that only the copy has."""
        serve, compare, write_back = commands("Read lost writes out of a copy")
        url = "http://127.0.0.1:%d" % free_port()
        with self.begin(serve, COPY=copy, COPY_URL=url) as (process, output):
            until(lambda: "ready to serve" in output.read_text() or process.poll() is not None)
            self.paste(compare, via=via, COPY_URL=url)
        self.paste(write_back, via=via)

    def directory_of(self, database):
        """A `member` directory that is made out of a database alone."""
        restore, = commands("Copies that were set aside")
        self.paste(restore, FILE=database)
        return self.directory / "restored/member"

    def restore(self, backup, members):
        move, restore = commands("A second restore")
        for member in members:
            member.kill()
            self.move_data(move, member)
        if not self.is_managed:
            self.site.configure(len(members), 'initial-token = "restored-%d"' % next(self._numbers))
        for member in members[:1] if self.is_managed else members:
            self.paste(restore, member, BACKUP=backup)
        for member in members:
            member.spawn()

    def disarm(self, via):
        """Also checks that the alarm stays away for three election timeouts. A leader would raise it again within one."""
        disarm, = commands("Two lineages")
        assert "alarm:CORRUPT" in self.paste(disarm, via=via)
        never(lambda: alarms(via), 1.5)
