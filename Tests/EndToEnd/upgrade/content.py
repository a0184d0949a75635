"""What a release is given to store. Each round writes some of every kind of content that the release has.

The fixtures hold the result, so a change here needs new fixtures of all formats.
"""

import base64
import json
import shutil

import grpc
from sole_member import logged_in, moonctl

from accounts import BOTH, HASH_OF_SECRET, READ, add_role, permit
from harness import Client, delete_op, eventually, exists, prefix_end, put_op

#: Each round changes this key first and last.
MARK = b"/app/round"
#: Seconds. No lease ends during a test.
TTL = 86_400
HASHED = base64.b64encode(HASH_OF_SECRET.encode()).decode()

POLICIES = """
[[plugin]]
name = "audit-log"
config = { max_age = "0s", rules = [{ level = "keys", rpcs = ["put", "delete_range"], prefixes = ["/kept/"] }, { level = "none" }] }

[[plugin]]
name = "key-validation"
config.rules = [{ prefix = "/kept/%(round)d/", protected = "delete" }]
"""
INDEX = """
[[plugin]]
name = "index"
id = "mail-%(round)d"
config = { kind = "unique", source = "/people/%(round)d/", prefix = "/mail/%(round)d/", by = "mail" }
"""


def packages(release):
    return ["audit-log", "key-validation"] + (["index"] if release.has_indexes else [])


def accepts(call, *arguments, **fields):
    try:
        call(*arguments, **fields)
        return True
    except grpc.RpcError:
        return False


def add_user(client, name, role):
    client.call("Auth.UserAdd", name=name, hashedPassword=HASHED)
    client.call("Auth.UserGrantRole", user=name, role=role)


def enable_users(member):
    with Client(member.address) as client:
        add_role(client, "root")
        add_user(client, "root", "root")
        client.call("Auth.AuthEnable")


def write_accounts(root, number):
    role, user = "team-%d" % number, "owner-%d" % number
    add_role(root, role, (BOTH, b"/app/", b"/app0"), (READ, b"/kept/%d/key" % number))
    permit(root, role, READ, b"/revoked")
    root.call("Auth.RoleRevokePermission", role=role, key=b"/revoked")
    add_user(root, user, role)
    add_user(root, "colleague-%d" % number, role)
    # Before 0.8 this raised the auth revision, although the hash is the same.
    root.call("Auth.UserChangePassword", name=user, hashedPassword=HASHED)
    add_role(root, "former")
    add_user(root, "former", "former")
    root.call("Auth.UserRevokeRole", name="former", role="former")
    root.call("Auth.UserDelete", name="former")
    root.call("Auth.RoleDelete", role="former")


def write_keys(root, number):
    prefix = b"/app/%d/" % number
    for value in (b"one", b"two", b""):
        root.put(prefix + b"changed", value)
    root.put(prefix + b"\x00\xfe\xff", bytes(range(256)))
    for replicas in (1, 2):
        pods = [{"kind": "Pod", "metadata": {"name": "web-%d" % pod}, "spec": {"replicas": replicas}} for pod in range(40)]
        root.put(prefix + b"compressed", json.dumps(pods).encode())
    root.txn(success=[put_op(prefix + b"gone/%d" % key, b"soon") for key in range(3)])
    root.txn([exists(prefix + b"gone/0")], [delete_op(prefix + b"gone/0"), put_op(prefix + b"moved", b"here")])
    root.delete(prefix + b"gone/", prefix_end(prefix + b"gone/"))


def write_leases(member, root, number):
    held, empty, revoked = (100 * number + offset for offset in range(3))
    with logged_in(member, "owner-%d" % number) as owner:
        for lease in (held, empty, revoked):
            owner.grant(TTL + lease, ID=lease)
        owner.put(b"/app/%d/session" % number, lease=held)
        owner.put(b"/app/%d/ended" % number, lease=revoked)
        owner.revoke(revoked)
    # With a key that its team may not write, only the owner can renew the lease.
    root.put(b"/foreign/%d" % number, lease=held)


def push_plugins(release, member, root, number):
    """Activates a new set, and writes keys that it guards, audits and indexes."""
    pushed = [shutil.copytree(release.plugins / name, member.directory / "packages" / name, dirs_exist_ok=True,
                              ignore=shutil.ignore_patterns("tests", "*.md")) for name in packages(release)]
    # Only a package that has changed is stored again.
    (pushed[0] / "README.md").write_text("Round %d\n" % number)
    bindings = member.directory / "bindings.toml"
    bindings.write_text((POLICIES + (INDEX if release.has_indexes else "")) % {"round": number})
    moonctl(release, member, "plugin", "push", *pushed, "--bindings", bindings)
    moonctl(release, member, "plugin", "activate", number)
    root.put(b"/kept/%d/key" % number, b"guarded")
    if release.has_indexes:
        # Writes are refused until the index is built.
        eventually(lambda: accepts(root.put, b"/people/%d/ada" % number, b'{"mail": "ada@example.org"}'), 60)


def apply_settings(release, member, number):
    file = member.directory / "applied.toml"
    file.write_text('[storage]\nquota = "%dMiB"\n' % (3000 + number))
    moonctl(release, member, "config", "apply", file, "-m", "round %d" % number)


def write_round(release, member, number, awaits_compaction):
    """Returns the last revision. The compaction leaves most of the history. To await it also saves the database."""
    with logged_in(member) as root:
        root.put(MARK, b"%d begins" % number)
        write_accounts(root, number)
        write_keys(root, number)
        root.compact(3 + number, physical=awaits_compaction)
        write_leases(member, root, number)
        push_plugins(release, member, root, number)
        if release.applies_settings:
            apply_settings(release, member, number)
        return root.put(MARK, b"%d ends" % number).header.revision
