"""It answers DNS queries from records in the store, and sees a changed record after the leader's death."""

from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from harness import free_port
from waiting import until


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

    def resolve(name):
        try:
            response = dns.query.tcp(dns.message.make_query(name, "A"), "127.0.0.1", timeout=30, port=port)
        except (EOFError, dns.exception.Timeout):
            return None
        return {record.address for records in response.answer for record in records}

    store.put("/skydns/test/example/www/a", '{"host": "192.0.2.1"}')
    store.put("/skydns/test/example/www/b", '{"host": "192.0.2.2"}')
    until(lambda: resolve("www.example.test") == {"192.0.2.1", "192.0.2.2"})
    assert resolve("mail.example.test") == set()

    store.kill_leader()
    store.put("/skydns/test/example/www/b", '{"host": "192.0.2.3"}')
    until(lambda: resolve("www.example.test") == {"192.0.2.1", "192.0.2.3"})
