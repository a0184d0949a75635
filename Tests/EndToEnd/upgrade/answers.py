"""Asks a member about everything that content.py has stored, in a form that all releases share and that JSON keeps."""

import json

from content import MARK, accepts
from releases import TODAY
from sole_member import logged_in, moonctl

EVERYTHING = (b"\0", b"\0")


def text(data):
    return data.decode("latin-1")


def pair(kv):
    return [text(kv.key), text(kv.value), kv.create_revision, kv.mod_revision, kv.version, kv.lease]


def store(root):
    hashed = root.call("Maintenance.HashKV")
    oldest, newest = hashed.compact_revision, hashed.header.revision
    events = []
    with root.watch() as stream:
        stream.open(*EVERYTHING, start_revision=oldest + 1)
        while not events or events[-1].kv.mod_revision < newest:
            events += stream.next(30).events
    return {
        "revision": newest,
        "compacted at": oldest,
        "hash": hashed.hash,
        "keys": [pair(kv) for kv in root.range(*EVERYTHING).kvs],
        "keys at the compaction": [pair(kv) for kv in root.range(*EVERYTHING, revision=oldest).kvs],
        "history": [[event.type, *pair(event.kv)] for event in events],
    }


def accounts(root):
    status = root.call("Auth.AuthStatus")
    return {
        "auth": {"enabled": status.enabled, "revision": status.authRevision},
        "users": {name: list(root.call("Auth.UserGet", name=name).roles) for name in root.call("Auth.UserList").users},
        "roles": {name: [[one.permType, text(one.key), text(one.range_end)] for one in root.call("Auth.RoleGet", role=name).perm]
                  for name in root.call("Auth.RoleList").roles},
    }


def leases(member, root, users):
    """A lease's owner shows in who may renew it. This also tries the password of each user."""
    found = {lease: root.time_to_live(lease, keys=True) for lease in sorted(root.leases())}
    renewers = {lease: [] for lease in found}
    for user in users:
        with logged_in(member, user) as client:
            for lease in found:
                if accepts(client.keep_alive, lease):
                    renewers[lease].append(user)
    return [{"id": lease, "granted": reply.grantedTTL, "has most of its time": reply.TTL > reply.grantedTTL * 0.9,
             "keys": sorted(map(text, reply.keys)), "renewed by": renewers[lease]} for lease, reply in found.items()]


def ask(member, writer, asking=TODAY):
    """`writer` is the release that stored the data, and so decides what there is to ask. `asking` lends its moonctl."""
    def printed(*arguments):
        return json.loads(moonctl(asking, member, *arguments).stdout)

    with logged_in(member) as root:
        answers = {**store(root), **accounts(root)}
        answers["leases"] = leases(member, root, answers["users"])
    sets = printed("plugin", "list", "-w", "json")
    answers["active set"] = sets["active"]
    answers["sets of plugins"] = [{field: one[field] for field in ("number", "created", "bindings", "packages")} for one in sets["sets"]]
    if writer.stores_times:
        answers["times"] = [[version["revision"], version.get("earliest"), version.get("latest")]
                            for version in printed("history", text(MARK), "-o", "json")["versions"]]
    if writer.applies_settings:
        answers["applied settings"] = printed("config", "history", "-o", "json")
        answers["quota"] = printed("config", "show", "storage.quota", "-o", "json")[0]["settings"]
    return answers
