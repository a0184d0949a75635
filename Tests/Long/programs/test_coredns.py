"""It answers DNS queries from records in the store, and sees a changed record after the leader's death. Its policy pack
rejects a malformed record, which fails the name when it is forced."""

from pathlib import Path

import dns.exception
import dns.message
import dns.query
import dns.rcode
import pytest

import packs
from harness import free_port
from waiting import until

PACK = "coredns"


@pytest.mark.program("CoreDNS", "coredns")
def test_coredns(store, start):
    user, port = store.user_with_password("coredns", "/skydns/"), free_port()
    Path("Corefile").write_text(f"""
        example.test:{port} {{
            bind 127.0.0.1
            errors
            etcd {{
                endpoint {" ".join(store.urls)}
                credentials {user.name} "{user.password}"
                tls {user.certificate} {user.key} {user.ca}
            }}
        }}""")
    start("coredns", ["coredns"])

    def resolve(name, kind="A"):
        try:
            response = dns.query.tcp(dns.message.make_query(name, kind), "127.0.0.1", timeout=30, port=port)
        except (EOFError, dns.exception.Timeout):
            return None
        if response.rcode() == dns.rcode.SERVFAIL:
            return "failure"
        return {str(record) for records in response.answer for record in records}

    store.put("/skydns/test/example/www/a", '{"host": "192.0.2.1"}')
    store.put("/skydns/test/example/www/b", '{"host": "192.0.2.2"}')
    until(lambda: resolve("www.example.test") == {"192.0.2.1", "192.0.2.2"})
    assert resolve("mail.example.test") == set()
    for key, record, name, kind, answer in [
        ("six", '{"Host": "2001:db8::1", "TTL": 60}', "six", "AAAA", "2001:db8::1"),
        ("note", '{"text": "hello"}', "note", "TXT", '"hello"'),
        ("ftp", '{"host": "six.example.test."}', "ftp", "CNAME", "six.example.test."),
        ("mx", '{"host": "six.example.test", "mail": true}', "mx", "MX", "10 six.example.test."),
        ("_tcp/_sip/a", '{"host": "six.example.test", "port": 5060}', "_sip._tcp", "SRV", "10 100 5060 six.example.test."),
    ]:
        store.put("/skydns/test/example/" + key, record)
        assert resolve(name + ".example.test", kind) == {answer}

    store.stage_accidents()
    assert resolve("www.example.test") == {"192.0.2.1", "192.0.2.2"}
    until(lambda: store.objects() == {("record", ""): 7})
    with store.overriding() as root:
        packs.put(packs.RECORD, '{"host": "192.0.2.9", "ttl": 60.0}')(root)
    assert resolve("www.example.test") == "failure"
    with store.survivor.client() as root:
        packs.delete(packs.RECORD)(root)

    store.kill_leader()
    store.put("/skydns/test/example/www/b", '{"host": "192.0.2.3"}')
    until(lambda: resolve("www.example.test") == {"192.0.2.1", "192.0.2.3"})
