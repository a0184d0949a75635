"""The accidents that each policy pack prevents. They are staged with recorded keys, and beside the real programs."""

import json
from contextlib import contextmanager

from harness import ROOT, compare, failure, prefix_end, put_op


def path(pack):
    return ROOT / "plugins/packs" / (pack + ".toml")


def put(key, value):
    return lambda client: client.put(key.encode(), value.encode())


def put_with_lease(key, value):
    return lambda client: client.put(key.encode(), value.encode(), lease=client.grant(600).ID)


def create(key, value):
    return lambda client: client.txn([compare(key.encode(), "MOD", "EQUAL", 0)], [put_op(key.encode(), value.encode())])


def delete(key):
    return lambda client: client.delete(key.encode())


def delete_prefix(key):
    return lambda client: client.delete(key.encode(), prefix_end(key.encode()))


def delete_everything(client):
    client.delete(b"\0", b"\0")


RECORD, ROUTER, SERVICE = "/skydns/test/example/www/c", "traefik/http/routers/shop/", "traefik/http/services/blue/"

#: For each pack: the accident, and a part of the message that rejects it. Patroni's cluster `demo` must be running.
ACCIDENTS = {
    "kubernetes": [
        (delete_everything, "is a range delete"),
        (delete_prefix("/registry/"), "is a range delete"),
        (delete_prefix("/registry/configmaps/default/"), "is a range delete"),
        (delete("/registry/namespaces/default"), "only the API server writes here"),
        (put("/registry/namespaces/default", '{"kind": "Namespace"}'), "only the API server writes here"),
        (put_with_lease("/registry/namespaces/default", '{"kind": "Namespace"}'), "only the API server writes here"),
        (create("/registry/configmaps/default/text", "apiVersion: v1"), "not in a storage format"),
    ],
    "patroni": [
        (delete_everything, "one cluster at a time"),
        (delete_prefix("/service/"), "one cluster at a time"),
        (put("/service/other/leader", "third"), "needs a lease"),
        (put("/service/citus/1/leader", "third"), "needs a lease"),
        (put_with_lease("/service/demo/leader", "third"), "already has another value"),
        (delete("/service/demo/leader"), "patronictl switchover"),
        (delete_prefix("/service/demo/leader"), "patronictl switchover"),
        (put("/service/demo/members/third", "{}"), "needs a lease"),
        (put("/service/demo/initialize", "7000000000000000001"), "already has another value"),
        (put("/service/other/initialize", "yes"), "system identifier"),
        (put("/service/demo/config", "ttl: 30"), "not JSON"),
        (put("/service/demo/config", '{"ttl": "30s"}'), "/ttl"),
        (put("/service/demo/config", '{"postgresql": {"parameters": "fsync=on"}}'), "/postgresql/parameters"),
        (put("/service/demo/sync", "second"), "not JSON"),
        (put("/service/demo/history", "{}"), "array"),
    ],
    "coredns": [
        (delete_everything, "one name at a time"),
        (delete_prefix("/skydns/"), "one name at a time"),
        (delete_prefix("/skydns/test/example/"), "one name at a time"),
        (put(RECORD, "192.0.2.9"), "not JSON"),
        (put(RECORD, '{"host": "192.0.2.9", "ttl": "60"}'), "/ttl"),
        (put(RECORD, '{"host": "192.0.2.9", "TTL": -1}'), "/TTL"),
        (put(RECORD, '{"host": "192.0.2.9", "ttl": 60.0}'), "without a fraction"),
        (put(RECORD, '{"host": "192.0.2.9", "port": 80000}'), "/port"),
        (put(RECORD, '{"hots": "192.0.2.9"}'), "needs a host or a text"),
        (put(RECORD, '{"host": "192.0.2.300"}'), "an IP address or a DNS name"),
        (put(RECORD, '{"host": "192.0.2.9:80"}'), "an IP address or a DNS name"),
        (put(RECORD, '{"host": "http://example.test", "text": "a"}'), "an IP address or a DNS name"),
        (put("/skydns/www.example.test", '{"host": "192.0.2.9"}'), "/skydns/com/example/www"),
        (put("/skydns/test/Example/www", '{"host": "192.0.2.9"}'), "lower case"),
    ],
    "traefik": [
        (delete_everything, "at a time"),
        (delete_prefix("traefik"), "at a time"),
        (delete_prefix("traefik/http/routers/"), "at a time"),
        (put(ROUTER + "servise", "green"), "no such option"),
        (put(SERVICE + "loadBalancer/server/0/url", "http://127.0.0.1:1"), "no such option"),
        (put("/" + ROUTER + "service", "green"), "without a leading slash"),
        (put(ROUTER + "priority", "high"), "an integer"),
        (put(ROUTER + "tls", "yes"), "true or false"),
        (put(SERVICE + "loadBalancer/passHostHeader", "yes"), "true or false"),
        (put(SERVICE + "loadBalancer/healthCheck/interval", "10 seconds"), "a duration"),
        (put(ROUTER + "rule", "Host('example.test')"), "write a rule like"),
        (put(ROUTER + "rule", "Host()&Path"), "write a rule like"),
        (put(SERVICE + "loadBalancer/servers/0/url", "127.0.0.1:8080"), "write a URL"),
        (put("traefik/tcp/services/db/loadBalancer/servers/0/address", "tcp://127.0.0.1:5432"), "write an address"),
    ],
}


def stage_accidents(pack, client):
    """Asserts that the pack rejects each of its accidents, and says why and how to override it."""
    for accident, reason in ACCIDENTS[pack]:
        _, message = failure(accident, client)
        assert message.startswith("plugin %s: " % pack) and reason in message and "override/" + pack in message, (reason, message)


@contextmanager
def overriding(pack, client):
    """Holds the pack's override lock."""
    lease = client.grant(600).ID
    client.call("Lock.Lock", name=b"override/" + pack.encode(), lease=lease)
    try:
        yield
    finally:
        client.revoke(lease)


def audit_text(pack, members):
    return "".join(file.read_text() for member in members for file in member.data.glob("sinks/audit/%s.jsonl" % pack))


def objects(pack, exposition):
    """{(kind, group): count} of a scrape."""
    start = 'moonraft_objects{plugin="%s-metrics",' % pack
    return {tuple(json.loads(label.split("=")[1]) for label in name[len(start):-1].split(",")): count
            for name, count in exposition[1].items() if name.startswith(start)}
