"""Each policy pack lets the requests of its program pass, and rejects that program's accidents.

Method: one member with all four packs, pushed as their page says. The requests have the forms that the programs send.
Tests/Long/programs stages the same accidents beside the real programs.
"""

import json

import pytest

import packs
from harness import ROOT, Server, compare, delete_op, eventually, failure, moonctl_binary, prefix_end, put_op, range_op, run, txn_op
from monitoring import scrape
from plugin_files import without_tests

pytestmark = pytest.mark.moonraft

SECRET = b"correct-horse-battery"


def ctl(server, *arguments, **options):
    return run([moonctl_binary(), *server.ctl_flags, "--command-timeout=30s", *arguments], timeout=60, **options)


@pytest.fixture(scope="module")
def server(tmp_path_factory, binary):
    """Like a member from `moonraft init`, it has an audit log of its own."""
    directory = tmp_path_factory.mktemp("packs")
    config = directory / "moonraft.toml"
    config.write_text('[plugins]\nfolder = "%s"\n\n[[plugin]]\nname = "audit-log"\nfailure.audit = "closed"\n' % (ROOT / "plugins"))
    member = Server(directory, config=config).start()
    try:
        plugins = [without_tests(name, directory) for name in ("key-validation", "audit-log", "metrics")]
        for pack in packs.ACCIDENTS:
            assert ctl(member, "plugin", "push", *plugins, "--bindings", packs.path(pack)).stderr == ""
        ctl(member, "plugin", "activate")
        yield member
    finally:
        member.stop()


def stage_accidents(pack, server, client):
    """The request that deletes everything is rejected by the first pack, so the others are overridden meanwhile."""
    others = [b"override/%s/1" % other.encode() for other in packs.ACCIDENTS if other != pack]
    lease = client.grant(600).ID
    client.txn(success=[put_op(key, lease=lease) for key in others])
    revision = client.revision()
    packs.stage_accidents(pack, client)
    assert client.revision() == revision
    client.revoke(lease)


def audit_up_to(pack, server, text):
    return eventually(lambda: text in (records := packs.audit_text(pack, [server])) and records)


def test_every_pack_has_accidents():
    assert {file.stem for file in (ROOT / "plugins/packs").glob("*.toml")} == set(packs.ACCIDENTS)


def test_all_packs_fit_into_the_file_of_a_member(tmp_path, binary):
    config = tmp_path / "moonraft.toml"
    config.write_text('[plugins]\nfolder = "%s"\n' % (ROOT / "plugins") + "".join(packs.path(pack).read_text() for pack in packs.ACCIDENTS))
    done = run([binary, "check", "--config", config])
    assert "12 plugins ok" in done.stdout and "error" not in done.stderr


def test_kubernetes(server, client):
    def change(key, revision, op):
        assert client.txn([compare(key, "MOD", "EQUAL", revision)], [op], [range_op(key)]).succeeded

    protobuf = b"k8s\0\n\x0f\n\x02v1"
    for key, value in {
        b"/registry/namespaces/default": protobuf, b"/registry/minions/a": protobuf, b"/registry/secrets/default/a": protobuf + SECRET,
        b"/registry/secrets/default/b": b"k8s:enc:aescbc:v1:key:\xff", b"/registry/example.test/widgets/a": b'{"kind":"Widget"}\n',
        b"/registry/example.test/widgets/b": b"\xd9\xd9\xf7\xa0", b"/registry/configmaps/default/large": protobuf + bytes(1400_000),
    }.items():
        change(key, 0, put_op(key, value))
    event, node = b"/registry/events/default/a", b"/registry/minions/a"
    change(event, 0, put_op(event, protobuf, lease=client.grant(3600).ID))
    change(node, client.get(node).mod_revision, put_op(node, protobuf + b"changed"))
    change(event, client.get(event).mod_revision, delete_op(event))
    assert client.txn([compare(b"compact_rev_key", "VERSION", "EQUAL", 0)], [put_op(b"compact_rev_key", b"2")]).succeeded
    client.compact(client.revision())

    stage_accidents("kubernetes", server, client)
    audit = audit_up_to("kubernetes", server, "/registry/configmaps/default/text")
    assert "/registry/secrets/default/a" in audit and '"value"' not in audit and "/registry/events/" not in audit
    eventually(lambda: packs.objects("kubernetes", scrape(server)).items() >= {("node", ""): 1}.items())
    assert {group for _, group in packs.objects("kubernetes", scrape(server))} == {""}


def test_patroni(server, client):
    leader, first, second = b"/service/demo/leader", client.grant(600).ID, client.grant(600).ID

    def acquire(name, lease):
        return client.txn([compare(leader, "CREATE", "EQUAL", 0)], [put_op(leader, name, lease=lease)]).succeeded

    def move_to_new_lease(name, lease):
        put = put_op(leader, name, lease=lease)
        return client.txn([compare(leader, "VALUE", "EQUAL", name)], [put], [txn_op([compare(leader, "CREATE", "EQUAL", 0)], [put])]).succeeded

    client.put(b"/service/demo/members/first", b'{"role":"primary"}', lease=first)
    client.txn([compare(b"/service/demo/initialize", "CREATE", "EQUAL", 0)], [put_op(b"/service/demo/initialize")])
    client.put(b"/service/demo/initialize", b"7591234567890123456")
    client.put(b"/service/demo/config", b'{"ttl":30,"loop_wait":"10","standby_cluster":{"restore_command":"%s"}}' % SECRET)
    client.put(leader, b"first", lease=first)
    for key, value in {b"status": b'{"optime":1}', b"optime/leader": b"1", b"history": b"[]", b"failover": b"{}"}.items():
        client.put(b"/service/demo/" + key, value)
    assert not acquire(b"second", second) and not move_to_new_lease(b"second", second)
    assert move_to_new_lease(b"first", client.grant(600).ID)
    assert client.txn([compare(leader, "VALUE", "EQUAL", b"first")], [delete_op(leader)]).succeeded
    assert acquire(b"second", second)

    stage_accidents("patroni", server, client)
    audit = audit_up_to("patroni", server, "/service/demo/history")
    assert "/service/demo/config" in audit and SECRET.decode() not in audit
    eventually(lambda: packs.objects("patroni", scrape(server)) == {("leader", ""): 1, ("member", ""): 1, ("config", ""): 1})

    client.put(b"/service/demo2/config", b"{}")
    assert "reaches too far" in failure(packs.delete_prefix("/service/demo"), client)[1]
    packs.delete_prefix("/service/demo/")(client)
    assert [pair.key for pair in client.prefix(b"/service/").kvs] == [b"/service/demo2/config"]


def test_coredns(server, client):
    for key, record in {
        "test/example/": {"host": "192.0.2.1", "ttl": 60}, "test/example/www/x1": {"Host": "2001:db8::1", "TTL": 60},
        "test/example/www/192.0.2.2:80": {"host": "::ffff:192.0.2.2"}, "test/example/ftp": {"host": "www.example.test."},
        "test/example/_tcp/_sip/a": {"host": "sip-1.example.test", "port": 5060, "priority": 10, "weight": 5},
        "test/example/mx": {"host": "mail", "mail": True}, "test/example/*": {"text": '"host": "ttl": 1.5'},
        "test/example/app/1a2b3c4d": {"host": "192.0.2.3", "text": '"heritage=external-dns"', "targetstrip": 1, "ownedby": "a"},
        "arpa/in-addr/192/0/2/1": {"host": "example.test."},
    }.items():
        client.put(b"/skydns/" + key.encode(), json.dumps(record).encode())
    lease = client.grant(600).ID
    client.put(b"/skydns/test/example/api/a", b'{"host":"192.0.2.4","ttl":5}', lease=lease)
    client.revoke(lease)
    assert packs.delete_prefix("/skydns/test/example/app/1a2b3c4d")(client).deleted == 1
    assert packs.delete_prefix("/skydns/test/example/www/")(client).deleted == 2

    stage_accidents("coredns", server, client)
    assert "2001:db8::1" in audit_up_to("coredns", server, "/skydns/test/Example/www")
    eventually(lambda: packs.objects("coredns", scrape(server)) == {("record", ""): 6})

    zone = b"/skydns/uk/co/example/"
    client.put_all({zone + b"host-%d" % number: b'{"host":"192.0.2.1"}' for number in range(101)}.items())
    assert "more than 100 keys" in failure(client.delete, zone, prefix_end(zone))[1]


def test_traefik(server, client):
    options = {
        "http/routers/shop/rule": r'(Host(`a.test`, `b.test`) || !PathRegexp("^/\"")) && Method(`GET`)',
        "http/routers/shop/entrypoints/0": "web", "http/routers/shop/middlewares": "auth,zip", "http/routers/shop/tls": "",
        "http/routers/shop2/priority": "-1", "http/services/blue/loadbalancer/servers/0/url": "h2c://[::1]:80",
        "http/services/blue/loadBalancer/healthCheck/interval": "1m30s", "http/middlewares/zip/compress": "true",
        "http/services/blue/loadBalancer/healthCheck/headers/Priority": SECRET.decode(),
        "http/middlewares/auth/basicAuth/users/0": SECRET.decode(), "http/middlewares/own/plugin/demo/any/thing": "x",
        "tcp/routers/db/rule": "HostSNI(`*`)", "tcp/services/db/loadBalancer/servers/0/address": "[::1]:5432",
        "tls/certificates/0/keyFile": SECRET.decode(),
    }
    client.txn(success=[put_op(b"traefik/" + key.encode(), value.encode()) for key, value in options.items()])
    client.put_all({b"traefik/http/routers/many/entryPoints/%d" % number: b"web" for number in range(128)}.items())
    assert packs.delete_prefix("traefik/http/routers/many")(client).deleted == 128
    assert "reaches too far" in failure(packs.delete_prefix("traefik/http/routers/shop"), client)[1]
    assert "no such option" in failure(client.put, b"traefik/http/routers/shop/basicAuth/users/0", SECRET)[1]
    # A member hides the rejected value in a message, so a hint must not contain a likely one.
    assert "like http://HOST:PORT" in failure(client.put, b"traefik/http/services/blue/loadBalancer/servers/0/url", b"10.0.0.1:8080")[1]

    stage_accidents("traefik", server, client)
    audit = audit_up_to("traefik", server, "write an address")
    assert "a.test" in audit and "keyFile" in audit and SECRET.decode() not in audit
    eventually(lambda: packs.objects("traefik", scrape(server)).items() >= {
        ("router", ""): 3, ("middleware", ""): 3, ("certificate", ""): 1}.items())


def test_a_scan_with_a_pack_names_the_directory_that_it_lacks(server):
    done = ctl(server, "plugin", "scan", "nowhere", "--config", ROOT / "plugins/packs/traefik.toml", "--live", check=False)
    assert "there is no nowhere/plugin.toml" in done.stderr


def test_an_operator_overrides_a_pack_for_one_command(server, client):
    key = "/registry/pods/default/stuck"
    packs.create(key, "{}")(client)
    assert "hold the lock override/kubernetes" in ctl(server, "del", key, check=False).stderr
    done = ctl(server, "lock", "override/kubernetes", "--", moonctl_binary(), *server.ctl_flags, "del", key)
    assert "overridden" in done.stderr and client.get(key.encode()) is None
    assert "only the API server" in failure(packs.delete(key), client)[1]
    audit_up_to("kubernetes", server, "kubernetes/overridden")


def test_a_warning_with_quotes_is_printed_readably(server, client):
    with packs.overriding("patroni", client):
        warning = ctl(server, "put", "/service/100%/leader", "first").stderr
    assert warning == 'Warning: plugin patroni: overridden: key "/service/100%/leader" needs a lease\n'
