"""Every recipe in Examples/recipes keeps its invariant at every revision, while all of them run together.

Method: eight users send random puts, transactions, range deletes, calls and revocations to three members. Leases expire, the
leader hands over, and is killed. Afterwards the whole history is replayed through the invariants of support/recipe_models.py.
"""

import itertools
import random
import re
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from types import SimpleNamespace

import grpc
import pytest

from accounts import bearing
from clusters import hand_over, leader_and_followers
from cookbook import members_with, recipes
from harness import Client, eventually
from identity_provider import publish_key, token
from receivers import Webhook
from recipe_models import BRIEF, MODELS, Leases, Step, Writer
from recipe_providers import OPA, OpenIDProvider

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(900)]


def test_every_recipe_has_a_model():
    assert set(MODELS) == set(recipes())


def together(config, plugins, webhook, opa, provider):
    """Gives the second audit file a name and OPA a prefix of its own, and the other systems and the timer what a test needs."""
    pipeline = plugins / "pipeline.lua"
    pipeline.write_text(re.sub(r"http://127.0.0.1:808\d/\w+", webhook.url, pipeline.read_text()))
    config = provider.adapt(opa.adapt(config)).replace('"opa"\nmatch.prefixes = ["/teams/"]', '"opa"\nmatch.prefixes = ["/projects/"]')
    return (config.replace('name = "audit-log"\n\n[plugin.config]\nlevel = "full"',
                           'name = "audit-log"\nid = "full"\n\n[plugin.config]\nlevel = "full"\npath = "full.jsonl"')
            .replace("http://127.0.0.1:9000/changes", webhook.url)
            .replace('name = "old-reports"\n', 'name = "old-reports"\ntimers.clean.every = "500ms"\n'))


def write(writer, metadata, cluster, models, done):
    with ExitStack() as stack:
        clients = [stack.enter_context(Client(member.address, metadata)) for member in cluster.list()]
        while not done.is_set():
            writer.client = writer.chance.choice(clients)
            try:
                writer.chance.choices(models, [model.weight for model in models])[0].act(writer)
            except grpc.RpcError as error:
                assert error.code().name not in ("INTERNAL", "UNKNOWN", "DATA_LOSS"), error
                if error.code().name in ("UNAVAILABLE", "RESOURCE_EXHAUSTED"):
                    done.wait(0.05)


def change_leaders(cluster, rounds):
    def progress():
        client = cluster.wait_leader().client
        start = client.revision()
        eventually(lambda: client.revision() > start + 500, 120, 0.2)

    for _ in range(rounds):
        progress()
        leader, followers = leader_and_followers(cluster)
        hand_over(leader, followers[0])
        progress()
        leader = cluster.wait_leader()
        leader.kill()
        progress()
        leader.spawn()
        eventually(leader.status, 60)
    progress()


def history(client):
    """The events of each revision up to the current one."""
    last = client.put(b"/end").header.revision
    with client.watch() as stream:
        stream.open(b"/", b"0", start_revision=1)
        events = []
        while not events or events[-1].kv.mod_revision < last:
            events += stream.next(60).events
    return [list(group) for _, group in itertools.groupby(events, lambda event: event.kv.mod_revision)]


@pytest.mark.long
def test_every_invariant_holds_at_every_revision(tmp_path, binary):
    key, seed = publish_key(tmp_path, "key"), random.randrange(1 << 32)
    print("seed", seed)

    def login(user, group="platform-admins"):
        return token(key, group, email=user, exp=int(time.time()) + 3600)

    models, leases, done = [model() for model in MODELS.values()], Leases(), threading.Event()
    with closing(Webhook()) as webhook, OPA("/projects/own/") as opa, OpenIDProvider(tmp_path / "id") as provider, members_with(
            tmp_path, recipes(), metadata=login("observer"),
            adapt=lambda config: together(config, tmp_path / "plugins", webhook, opa, provider)) as cluster:
        members = {group: bearing(provider.token({"sub": "ann", "groups": [group]})) for group in ("platform-admins", "shop")}
        writers = [Writer("sso:user%d" % n, random.Random(seed + n), leases, login("seller", "shop"), members) for n in range(8)]
        for model in models:
            model.prepare(cluster.wait_leader().client)
        begun = time.monotonic()
        with ThreadPoolExecutor(len(writers)) as pool:
            running = [pool.submit(write, writer, login(writer.user[4:]), cluster, models, done) for writer in writers]
            try:
                change_leaders(cluster, 12)
            finally:
                done.set()
            for future in running:
                future.result()
        seconds = time.monotonic() - begun
        client = cluster.wait_leader().client
        eventually(lambda: all(leases.ttl.get(lease.ID) != BRIEF for lease in client.call("Lease.LeaseLeases").leases), 60, 0.2)

        state, checked, expiries = defaultdict(dict), Counter(), 0
        for events in history(client):
            step = Step(state, events, leases)
            for model in models:
                if step.touched.intersection(model.directories):
                    try:
                        model.holds(step)
                    except AssertionError as error:
                        raise AssertionError("%s at revision %d: %s" % (model.__doc__, step.revision, events)) from error
                    checked[model] += 1
            expiries += bool(step.puts[b"/bin/"])
            state = step.after
        print(step.revision, "revisions;", {model.__doc__: count for model, count in checked.items()})
        assert expiries and [model.__doc__ for model in models if model.directories and not checked[model]] == []
        for model in models:
            model.ends(SimpleNamespace(cluster=cluster, writers=writers, webhook=webhook, state=state, seconds=seconds))
