"""The production profile as a program sees it: addresses, a user of its own, and a leader that dies."""

import json
import urllib.request
from contextlib import contextmanager
from typing import NamedTuple

import packs
from accounts import BOTH, add_role, add_user, password
from harness import prefix_end
from monitoring import exposition
from production import Production
from waiting import until


class User(NamedTuple):
    """The credentials of a program. The last three are paths."""
    name: str
    password: str | None
    ca: str
    certificate: str
    key: str


def permissions(prefixes):
    return [(BOTH, prefix.encode(), prefix_end(prefix.encode())) for prefix in prefixes]


class Store(Production):
    """`kill_leader` always kills the first member, which is the one that programs try first."""

    #: How the program logs in, for the result.
    login = None

    @property
    def addresses(self):
        return [member.address for member in self.members]

    @property
    def urls(self):
        return [member.url for member in self.members]

    @property
    def survivor(self):
        """The member for a program that takes only one address."""
        return self.members[-1]

    def user_with_password(self, name, *prefixes):
        """A user who may use only these prefixes. Its certificate names no user, so the program must log in."""
        with self.survivor.client() as root:
            add_user(root, name, *permissions(prefixes))
        self.login = "password"
        return User(name, password(name), self.authority.path("ca.crt"), *self.identity)

    def user_with_certificate(self, name, *prefixes):
        """A user who may use only these prefixes, and who is named by its certificate."""
        with self.survivor.client() as root:
            add_role(root, name, *permissions(prefixes))
            root.call("Auth.UserAdd", name=name, options={"no_password": True})
            root.call("Auth.UserGrantRole", user=name, role=name)
        self.login = "certificate"
        return User(name, None, self.authority.path("ca.crt"), *self.authority.issue(name))

    def put(self, key, value):
        with self.survivor.client() as root:
            root.put(key.encode(), value.encode())

    def read(self, prefix):
        """The keys below a prefix, with their values as bytes."""
        with self.survivor.client() as root:
            return {pair.key.decode(errors="replace"): pair.value for pair in root.prefix(prefix.encode()).kvs}

    def activate(self, pack):
        self.pack = pack
        self.ctl("plugin", "push", "--bindings", packs.path(pack))
        self.ctl("plugin", "activate")

    def stage_accidents(self):
        """Not even root gets past the pack by accident."""
        with self.survivor.client() as root:
            packs.stage_accidents(self.pack, root)

    @contextmanager
    def overriding(self):
        """A client of root, while it holds the pack's override lock."""
        with self.survivor.client() as root, packs.overriding(self.pack, root):
            yield root

    def audit(self):
        """The text of the pack's audit files."""
        return packs.audit_text(self.pack, self.members)

    def rejections(self, user):
        """The records of the user's requests that the pack has rejected."""
        records = [json.loads(line) for line in self.audit().splitlines(keepends=True) if line.endswith("\n")]
        return [record for record in records if record.get("user") == user and "plugin %s: " % self.pack in json.dumps(record)]

    def objects(self):
        """The pack's metric of objects, which only the leader shows."""
        leader = self.leader()
        request = urllib.request.Request(leader.url + "/metrics", headers=leader.headers)
        with urllib.request.urlopen(request, context=self.tls, timeout=30) as response:
            return packs.objects(self.pack, exposition(response.read().decode()))

    def kill_leader(self):
        """Makes the first member the leader, kills it, and waits for the next leader. The member stays down."""
        first = self.members[0]

        def first_leads():
            with first.client() as own, self.leader().client() as leader:
                status = own.call("Maintenance.Status")
                if status.leader == status.header.member_id:
                    return True
                leader.call("Maintenance.MoveLeader", targetID=status.header.member_id)

        until(first_leads)
        first.kill()
        until(self.leader)
