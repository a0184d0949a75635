"""For each recipe of the cookbook: what random clients do with it, and what must be true of the history afterwards."""

import itertools
import json
import re
import threading
import urllib.request
from collections import Counter, defaultdict
from datetime import datetime
from zoneinfo import ZoneInfo

from harness import compare, delete_op, eventually, failure, put_op, txn_op
from live_files import contents
from procedures import call

BRIEF, MEDIUM, LASTING = 2, 50, 3600
MODELS = {}


class Leases:
    """The leases that all writers share, so puts race with their ends. Brief ones only expire; others are revoked."""

    #: Keeps the deletes of one expiry, with those that scripts add, below the limit of "No accidental mass delete".
    USES = 5

    def __init__(self):
        self.ttl, self._left, self._lock = {}, {}, threading.Lock()

    def take(self, client, ttl):
        with self._lock:
            for lease in [lease for lease in self._left if self.ttl[lease] == ttl][:1]:
                self._left[lease] -= 1
                if not self._left[lease]:
                    del self._left[lease]
                return lease
            lease = len(self.ttl) + 1
            self.ttl[lease] = ttl
        client.grant(ttl, lease)
        with self._lock:
            self._left[lease] = self.USES
        return lease

    def latest(self):
        with self._lock:
            return [lease for lease, ttl in self.ttl.items() if ttl != BRIEF][-6:]


class Writer:
    """One user with a random generator of its own. `members` has the login of a member of each group of the userinfo endpoint."""

    def __init__(self, user, chance, leases, seller, members):
        self.user, self.chance, self.leases, self.seller, self.members = user, chance, leases, seller, members
        self.client, self.numbers = None, itertools.count()
        self.notes, self.acknowledged = [], 0

    def unique(self):
        return b"%s-%d" % (self.user.encode(), next(self.numbers))

    def lease(self, ttls):
        ttl = self.chance.choice(ttls)
        return ttl and self.leases.take(self.client, ttl)

    def change(self, keys, values, ttls=(0, 0, BRIEF, MEDIUM)):
        """One random write of these keys."""
        chance, client = self.chance, self.client
        first, second = sorted(chance.sample(keys, 2))

        def value():
            chosen = chance.choice(values)
            return chosen if isinstance(chosen, bytes) else json.dumps(chosen).encode()

        def put(key):
            return put_op(key, value(), lease=self.lease(ttls))

        match chance.randrange(14):
            case 0: client.delete(first)
            case 1: client.delete(first, second)
            case 2: client.txn([], [put(first), put(second)])
            case 3: client.txn([compare(first, "VERSION", "GREATER", 1)], [delete_op(first, second), put(second)], [put(first)])
            case 4: client.txn([], [put(second), txn_op([compare(first, "VERSION", "EQUAL", 0)], [put(first)], [delete_op(first)])])
            case 5: client.txn([], [delete_op(first), delete_op(first, second + b"\0")])
            case 6: client.put(first, ignore_value=True, lease=self.lease(ttls))
            case 7: client.put(first, value(), ignore_lease=True)
            case 8 if self.leases.latest(): client.revoke(chance.choice(self.leases.latest()))
            case _: client.put(first, value(), lease=self.lease(ttls))
        self.acknowledged += 1


def directory(key):
    return key[:key.find(b"/", 1) + 1] or key


class Step:
    """One revision. `before` and `after` have the pairs of each first directory, such as `/users/`."""

    def __init__(self, before, events, leases):
        self.revision, self.before, self.after, self.leases = events[0].kv.mod_revision, before, before.copy(), leases
        self.puts, self.deletes = defaultdict(list), defaultdict(list)
        self.touched = {directory(event.kv.key) for event in events}
        for name in self.touched:
            self.after[name] = dict(before[name])
        for event in events:
            name = directory(event.kv.key)
            if event.type:
                self.deletes[name].append(self.after[name].pop(event.kv.key))
            else:
                self.puts[name].append(event.kv)
                self.after[name][event.kv.key] = event.kv

    def values(self, name):
        return {key: pair.value for key, pair in self.after[name].items()}


def keys(pattern, count=6):
    return [pattern % number for number in range(count)]


class Model:
    """A subclass has the title of its recipe as its docstring."""

    #: `holds` is called for each revision that changes one of these directories.
    directories = ()
    #: How often writers choose it.
    weight = 1

    def __init_subclass__(cls):
        MODELS[cls.__doc__] = cls

    def prepare(self, client):
        """Writes its first keys."""

    def act(self, writer):
        """Sends a random request."""

    def holds(self, step):
        """Asserts its invariant."""

    def ends(self, run):
        """Asserts what must be true outside the store."""


def sink_lines(member, path):
    file = member.data / "sinks" / path
    return [json.loads(line) for line in file.read_text().split("\n")[:-1] if line.endswith("}")] if file.exists() else []


class Audit(Model):
    """Who changed which key"""

    def act(self, writer):
        key = b"/notes/" + writer.unique()
        writer.client.put(key)
        writer.notes.append((writer.user, key.decode()))

    def ends(self, run):
        def recorded():
            return {(record.get("user"), op.get("key")) for member in run.cluster.list()
                    for record in sink_lines(member, "audit/audit.jsonl") for op in record.get("ops", [])}
        acknowledged = {note for writer in run.writers for note in writer.notes}
        assert acknowledged and eventually(lambda: acknowledged <= recorded(), 30, 0.5)


class MassDelete(Model):
    """No accidental mass delete"""
    directories = (b"/bulk/", b"/system/")

    def act(self, writer):
        match writer.chance.randrange(5):
            case 0: writer.change(keys(b"/system/%d"), [b""], [0])
            case 1: writer.client.txn([], [put_op(key) for key in keys(b"/bulk/%02d", 40)])
            case 2: writer.change([b"/allow-bulk-delete", b"/allow-none"], [b""], [BRIEF])
            case _: writer.client.delete(b"/bulk/", b"/bulk/%02d" % writer.chance.randrange(40))

    def holds(self, step):
        assert not step.deletes[b"/system/"]
        assert len(step.deletes[b"/bulk/"]) <= 20 or step.before[b"/allow-bulk-delete"]


class Values:
    """A recipe that only accepts some values."""

    def act(self, writer):
        writer.change(keys(self.directories[0] + b"%d"), [self.good, self.good, *self.bad])

    def holds(self, step):
        assert set(step.values(self.directories[0]).values()) <= {self.good}


class Flags(Values, Model):
    """Only well-formed values"""
    directories, good, bad = (b"/flags/",), b'{"enabled": true}', [b'{"enabled": 1}', b"{"]


class Services(Values, Model):
    """A number within limits"""
    directories, good, bad = (b"/services/",), b'{"host": "a", "port": 1}', [b'{"host": "a", "port": 0}']


class Deployments(Values, Model):
    """A rule on YAML values"""
    directories, good = (b"/deployments/",), b"image: registry.example.com/a:1.2.3\nreplicas: 2"
    bad = [good + b"1", b"image: a"]


class Provider(Model):
    """Log in with the company's identity provider"""
    directories = (b"/shared/",)

    def act(self, writer):
        writer.client.put(b"/shared/a", b"admin")
        admin, writer.client.metadata = writer.client.metadata, writer.seller
        try:
            writer.change([b"/shared/a", b"/shared/b", b"/shop/a"], [b"seller"], [0])
        finally:
            writer.client.metadata = admin

    def holds(self, step):
        assert step.values(b"/shared/") == {b"/shared/a": b"admin"}


class Quota(Model):
    """Quota for each tenant"""
    directories = (b"/teams/",)

    def prepare(self, client):
        client.txn([], [put_op(key) for key in keys(b"/teams/a/first-%d", 98)])

    def act(self, writer):
        writer.change(keys(b"/teams/a/more-%d"), [b""])

    def holds(self, step):
        assert len(step.after[b"/teams/"]) <= 100


class Rate(Model):
    """Rate limit for each user"""

    def ends(self, run):
        # Each member grants a burst until the counts are exchanged, and again after its restart.
        assert all(writer.acknowledged <= 50 * (run.seconds + 8) for writer in run.writers)


class Pages(Model):
    """No unbounded reads"""

    def prepare(self, client):
        for part in range(5):
            client.txn([], [put_op(key) for key in keys(b"/wide/%d-%%d" % part, 101)])

    def act(self, writer):
        assert failure(writer.client.prefix, b"/wide/")


class Locks(Model):
    """Locks need a short lease"""
    directories = (b"/locks/",)

    def act(self, writer):
        writer.change(keys(b"/locks/other-%d"), [b""], (0, BRIEF, MEDIUM, LASTING))

    def holds(self, step):
        assert all(step.leases.ttl.get(pair.lease, LASTING) <= 60 for pair in step.puts[b"/locks/"])


class Fence(Model):
    """Only the lock holder writes"""
    directories = (b"/ledger/",)

    def act(self, writer):
        waiting = sorted(writer.client.prefix(b"/locks/ledger/", limit=100).kvs, key=lambda pair: pair.create_revision)
        if len(waiting) < 2:
            lease = writer.lease([BRIEF, MEDIUM])
            writer.client.put(b"/locks/ledger/%x" % lease, lease=lease)
        for pair in waiting:
            writer.client.put(b"/ledger/a", pair.key, lease=pair.lease)

    def holds(self, step):
        waiting = [pair for key, pair in step.before[b"/locks/"].items() if key.startswith(b"/locks/ledger/")]
        assert step.values(b"/ledger/") == {b"/ledger/a": min(waiting, key=lambda pair: pair.create_revision).key}


class Changes:
    """A recipe that delivers every change of a directory."""

    def __init__(self):
        self.revisions = set()

    def act(self, writer):
        writer.change(keys(self.directories[0] + b"%d"), [b"v"])

    def holds(self, step):
        self.revisions.add(step.revision)


class Feed(Changes, Model):
    """Change feed with reasons"""
    directories = (b"/shop/",)

    def ends(self, run):
        for member in run.cluster.list():
            eventually(lambda: self.revisions <= {int(line["id"].split(".")[0]) for line in sink_lines(member, "feed/shop.jsonl")}, 30)


class Hook(Changes, Model):
    """A webhook for every change"""
    directories = (b"/config/",)

    def ends(self, run):
        eventually(lambda: self.revisions <= {event["data"].get("revision") for event in list(run.webhook.events)}, 30)


class Pipeline(Changes, Model):
    """A pipeline for changes"""
    directories = (b"/customers/",)

    def ends(self, run):
        def sent():
            return {int(event["id"].split(".")[0]) for event in list(run.webhook.events) if "author" in event["data"]}
        eventually(lambda: self.revisions <= sent(), 30)


def is_night():
    return not 6 <= datetime.now(ZoneInfo("Europe/Berlin")).hour < 20


class QuietHours(Model):
    """Quiet hours"""

    def __init__(self):
        self.began_at_night = is_night()

    def act(self, writer):
        writer.client.put(b"/prod/a")

    def ends(self, run):
        assert is_night() != self.began_at_night or bool(run.state[b"/prod/"]) != is_night()


class Stamp(Model):
    """The author inside the value"""
    directories = (b"/docs/",)

    def act(self, writer):
        writer.change(keys(b"/docs/%d"), [{"by": writer.user}, {"by": writer.user, "updated-by": "another"}])

    def holds(self, step):
        for pair in step.puts[b"/docs/"]:
            document, before = json.loads(pair.value), step.before[b"/docs/"].get(pair.key)
            # A put with `ignore_value` changes only the stamp.
            may_have_kept_value = before and json.loads(before.value)["by"] == document["by"]
            assert document["updated-by"] == document["by"] or may_have_kept_value and document["updated-by"].startswith("sso:user")


class JobAge(Model):
    """The age of the oldest job"""

    def prepare(self, client):
        client.put(b"/jobs/first")

    def act(self, writer):
        writer.change(keys(b"/jobs/%d"), [b""])

    def ends(self, run):
        def age(member):
            page = urllib.request.urlopen(member.url + "/metrics", timeout=30).read().decode()
            return float(re.search(r"^moonraft_oldest_job_seconds\{.*\} (\S+)$", page, re.M).group(1))
        assert max(map(age, run.cluster.list())) > run.seconds - 3


class Secrets(Model):
    """No secret value in any file"""
    directories = (b"/secrets/",)

    def act(self, writer):
        writer.change(keys(b"/secrets/%d"), [b"correct horse"])

    def ends(self, run):
        for member in run.cluster.list():
            assert not [path for path, content in contents(member.data / "sinks").items() if b"correct horse" in content]
            assert "correct horse" not in member.log_text()


class Orders(Model):
    """A JSON Schema stored under a key"""
    directories = (b"/orders/",)

    def act(self, writer):
        writer.client.put(b"/schemas/orders", b'{"maximum": %d}' % writer.chance.randrange(2, 9))
        writer.client.txn([], [put_op(b"/orders/a", b"%d" % writer.chance.randrange(9))])

    def holds(self, step):
        assert int(step.puts[b"/orders/"][0].value) <= json.loads(step.before[b"/schemas/"][b"/schemas/orders"].value)["maximum"]


class Index(Model):
    """A secondary index"""
    directories, weight = (b"/users/", b"/by-city/"), 5

    def act(self, writer):
        writer.change(keys(b"/users/%d"), [{"city": "a"}, {"city": "b"}, {"city": "c"}, {}])

    def holds(self, step):
        users = {key: json.loads(value) for key, value in step.values(b"/users/").items()}
        assert step.values(b"/by-city/") == {
            b"/by-city/" + user["city"].encode() + key[6:]: key for key, user in users.items() if user}


class Unique(Model):
    """A unique field"""
    directories, weight = (b"/logins/", b"/emails/"), 5

    def act(self, writer):
        writer.change(keys(b"/logins/%d"), [{"email": email} for email in "aAbcdef"] + [{}])

    def holds(self, step):
        logins = {key: json.loads(value) for key, value in step.values(b"/logins/").items()}
        claims = [(b"/emails/" + login["email"].lower().encode(), key) for key, login in logins.items() if login]
        assert sorted(step.values(b"/emails/").items()) == sorted(claims)


class Count(Model):
    """A counter"""
    directories = (b"/counters/",)

    def act(self, writer):
        call(writer.client, "counter/add", {"name": "n"}, timeout=5)

    def holds(self, step):
        assert all(int(pair.value) == pair.version for pair in step.puts[b"/counters/"])


class Bank(Model):
    """A transfer between two accounts"""
    directories = (b"/accounts/",)

    def prepare(self, client):
        client.txn([], [put_op(key, b"100") for key in keys(b"/accounts/%d", 3)])

    def act(self, writer):
        source, target = writer.chance.sample("012", 2)
        call(writer.client, "bank/transfer", {"from": source, "to": target, "amount": writer.chance.randint(1, 90)}, timeout=5)

    def holds(self, step):
        balances = list(map(int, step.values(b"/accounts/").values()))
        assert sum(balances) == 300 and min(balances) >= 0


class Queue(Model):
    """A queue with claim and timeout"""
    directories = (b"/queue/",)

    def act(self, writer):
        job = writer.unique()
        writer.client.put(b"/queue/ready/" + job, job)
        claim = call(writer.client, "queue/claim", {"seconds": 1}, timeout=5)
        if claim and writer.chance.randrange(4):
            call(writer.client, "queue/finish", {"receipt": claim["receipt"]}, timeout=5)

    def holds(self, step):
        jobs = Counter(step.values(b"/queue/").values())
        assert set(jobs.values()) <= {1}
        assert all(pair.value in jobs for pair in step.deletes[b"/queue/"] if pair.key.startswith(b"/queue/ready/"))


class CleanUp(Model):
    """A nightly clean-up"""
    directories = (b"/reports/",)
    OLD, NEW = b'{"created": "2020-01-01T00:00:00Z"}', b'{"created": "2999-01-01T00:00:00Z"}'

    def act(self, writer):
        writer.client.put(writer.chance.choice(keys(b"/reports/%d")), writer.chance.choice([self.OLD, self.NEW]))

    def holds(self, step):
        assert all(pair.value == self.OLD for pair in step.deletes[b"/reports/"])


class Lifetime(Model):
    """A default lifetime"""
    directories = (b"/cache/",)

    def act(self, writer):
        writer.change(keys(b"/cache/%d"), [b""])

    def holds(self, step):
        assert all(pair.lease for pair in step.puts[b"/cache/"])


class Approval(Model):
    """An approval that can be used once"""
    directories = (b"/releases/",)

    def act(self, writer):
        writer.client.put(b"/approvals/releases/%d" % writer.chance.randrange(2), b"v", lease=writer.lease([0, BRIEF, MEDIUM]))
        writer.change(keys(b"/releases/%d", 2), [b"v", b"v", b"other"])

    def holds(self, step):
        for pair in step.puts[b"/releases/"]:
            approval = b"/approvals" + pair.key
            assert step.before[b"/approvals/"][approval].value == pair.value and approval not in step.after[b"/approvals/"]


class Totals(Model):
    """A total for each team"""
    directories, weight = (b"/workers/", b"/cores/"), 5

    def act(self, writer):
        writer.change(keys(b"/workers/a/%d", 3) + keys(b"/workers/b/%d", 3), [1, 10, 100])

    def holds(self, step):
        sums = Counter()
        for key, value in step.values(b"/workers/").items():
            sums[b"/cores/" + key.split(b"/")[2]] += int(value)
        assert {key: int(value) for key, value in step.values(b"/cores/").items()} == sums


class Bin(Model):
    """A bin for expired keys"""
    directories, weight = (b"/sessions/", b"/bin/"), 3

    def act(self, writer):
        if writer.chance.randrange(2):
            writer.change(keys(b"/sessions/ended-%d"), [b""], [0, MEDIUM])
        else:
            writer.client.put(writer.chance.choice(keys(b"/sessions/expiring-%d", 40)), writer.unique(), lease=writer.lease([BRIEF]))

    def holds(self, step):
        ended = {b"/bin" + pair.key: pair for pair in step.deletes[b"/sessions/"]}
        kept = {pair.key: pair.value for pair in step.puts[b"/bin/"]}
        assert all(ended[key].value == value and ended[key].lease for key, value in kept.items())
        assert {key for key in ended if b"expiring" in key} <= set(kept)


class Decision(Model):
    """A decision by OPA"""
    directories = (b"/projects/",)

    def act(self, writer):
        writer.change(keys(b"/projects/own/%d", 4) + keys(b"/projects/other/%d", 2), [b""], [0])

    def holds(self, step):
        assert all(key.startswith(b"/projects/own/") for key in step.after[b"/projects/"])


class Userinfo(Model):
    """Groups from a userinfo endpoint"""
    directories = (b"/groups/",)

    def act(self, writer):
        own, group = writer.client.metadata, writer.chance.choice(sorted(writer.members))
        writer.client.metadata = writer.members[group]
        try:
            writer.client.put(b"/groups/a", group.encode())
        finally:
            writer.client.metadata = own

    def holds(self, step):
        assert step.values(b"/groups/") == {b"/groups/a": b"platform-admins"}
