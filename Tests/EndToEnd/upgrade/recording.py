"""Lets a release store the content of a fixture, and notes what it answers."""

import json
import re
import shutil

import stored_files
from answers import EVERYTHING, ask, pair
from busy_cluster import start_with
from content import MARK, enable_users, write_round
from sole_member import ARCHIVE, SMALL_LOG, SoleMember, moonctl, restore

from cluster import Cluster
from harness import eventually
from receivers import Webhook

PARTS = ["data", "snapshot.db", "etcd.db", "archive", "packages", "answers.json"]
#: The member is killed before it saves its database again.
RARE_SAVES = ["--backend-batch-interval", "1m"]
BEGIN_LINEAGE = 33


def await_archived(archive, revision):
    """Waits for an object whose name has this revision, or a later one."""
    def revisions():
        return [int(found[1]) for file in archive.glob("*") if (found := re.search(r"-r(\d+)\b.*\.(db|zst|age)$", file.name))]
    eventually(lambda: max(revisions(), default=0) >= revision, 60)


def fed_revisions(webhook):
    return [event["data"]["revision"] for event in list(webhook.events)]


def saved_round(release, directory, number, webhook):
    """Ends with all content in the database, the archive and the feed's receiver. Returns the answers."""
    # A release that archives no changes needs a base backup with the content.
    backups = [] if release.archives_changes else ["--backup.interval", "1s", "--backup.keep", "2"]
    member = SoleMember(directory, release, [*ARCHIVE, *backups]).feed_changes_to(webhook).start()
    if number == 1:
        await_archived(directory / "archive", 1)
        enable_users(member)
    revision = write_round(release, member, number, awaits_compaction=True)
    await_archived(directory / "archive", revision)
    eventually(lambda: revision in fed_revisions(webhook), 60)
    moonctl(release, member, "snapshot", "save", directory / "snapshot.db")
    moonctl(release, member, "snapshot", "save", directory / "etcd.db", "--format=etcd")
    answers = ask(member, release, release)
    assert member.terminate(60) == 0, member.tail()
    return answers


def unsaved_round(release, directory, number, webhook):
    """Kills the member. The answers come from a copy, because a question can make a member save its database."""
    member = SoleMember(directory, release, [*ARCHIVE, *RARE_SAVES]).feed_changes_to(webhook).start()
    revision = write_round(release, member, number, awaits_compaction=False)
    if release.archives_changes:
        await_archived(directory / "archive", revision)
    member.kill()
    shutil.copytree(member.data, directory / "copy/data", ignore=shutil.ignore_patterns("ballast"))
    copy = SoleMember(directory / "copy", release).start()
    answers = ask(copy, release, release)
    copy.stop()
    assert answers["revision"] == revision
    return answers


def record(releases, directory):
    """Each release saves one round in turn. The last one then writes another, while the feed's receiver is down."""
    with Webhook() as webhook:
        for number, release in enumerate(releases, 1):
            saved = saved_round(release, directory, number, webhook)
        webhook.answer = lambda _: 503
        killed = unsaved_round(release, directory, number + 1, webhook)
    assert stored_files.database_format(directory / "data") == release.format
    answers = {"rounds": number + 1, "snapshot": saved, "data": killed, "archive": killed if release.archives_changes else saved}
    (directory / "answers.json").write_text(json.dumps(answers, indent=1) + "\n")


def record_restored(release, snapshot, directory):
    """Restores three members, and kills them before they save the entry with which their leader raises the revision.
    Keeps the directory of that leader."""
    with Cluster(directory / "cluster", flags=[*SMALL_LOG, *RARE_SAVES], binary=release.moonraft, proxied=False) as cluster:
        for member in cluster.list():
            restore(member, "snapshot", "restore", snapshot)
        start_with(release, *cluster.list())
        leader = cluster.wait_leader()
        leader.client.put(MARK, b"restored")
        keys = [pair(kv) for kv in leader.client.range(*EVERYTHING).kvs]
    assert BEGIN_LINEAGE in stored_files.unsaved_commands(leader.data)
    shutil.move(leader.data, directory / "data")
    (directory / "answers.json").write_text(json.dumps({"name": leader.name, "keys": keys}, indent=1) + "\n")
