"""Records wait while a syslog server refuses the member or is away, and arrive afterwards.

Method: a server in this process that is slow to refuse; in the long tests, Debian's rsyslog and syslog-ng.
"""

import os
import re
import socket
import ssl
import subprocess
import time
from contextlib import contextmanager, suppress

import pytest

from certificates import Authority
from harness import ROOT, Server, eventually, free_port, moonctl_binary
from monitoring import scrape

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]

RSYSLOG = """
global(defaultNetstreamDriverCAFile="{ca}" defaultNetstreamDriverCertFile="{certificate}" defaultNetstreamDriverKeyFile="{key}")
module(load="imtcp" StreamDriver.Name="ossl" StreamDriver.Mode="1" StreamDriver.AuthMode="x509/certvalid")
input(type="imtcp" address="127.0.0.1" port="{port}")
action(type="omfile" file="{directory}/messages")
"""
SYSLOG_NG = """@version: 3.38
log {{
  source {{ {source}(ip(127.0.0.1) port({port}) transport(tls) flags(syslog-protocol)
            tls(ca-file("{ca}") cert-file("{certificate}") key-file("{key}"))); }};
  destination {{ file("{directory}/messages"); }};
}};
"""


@contextmanager
def sending(directory, authority, port, framing):
    config = directory / "moonraft.toml"
    config.write_text('[plugins]\nfolder = "%s"\n[[plugin]]\nname = "audit-log"\n'
                      '[plugin.match]\nrpcs = ["put"]\nstages = ["completed"]\n[plugin.config]\nsyslog = "tls://127.0.0.1:%d"\n'
                      'framing = "%s"\nca = "%s"\ncertificate = "%s"\nkey = "%s"\n'
                      % (ROOT / "plugins", port, framing, authority.path("ca.crt"), *authority.issue("member")))
    member = Server(directory, config=config).start()
    try:
        yield member
    finally:
        member.stop()


def put(member, numbers):
    with member.client() as client:
        for number in numbers:
            client.put(b"/key/%d" % number)


def sink(member, name):
    (value,) = (value for series, value in scrape(member)[1].items()
                if series.startswith("moonraft_plugin_sink_%s{" % name) and "syslog" in series)
    return value


def test_a_late_refusal_in_tls_1_3_delivers_nothing(tmp_path, binary):
    authority = Authority(tmp_path / "tls")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.server())
    context.verify_mode = ssl.CERT_REQUIRED
    with socket.create_server(("127.0.0.1", 0)) as server, sending(tmp_path, authority, server.getsockname()[1], "newline") as member:
        put(member, [0])
        with server.accept()[0] as connection:
            incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
            session = context.wrap_bio(incoming, outgoing, server_side=True)
            incoming.write(connection.recv(65536))
            with pytest.raises(ssl.SSLWantReadError):
                session.do_handshake()
            connection.sendall(outgoing.read())
            # The member's side of the handshake ends here. The verdict takes longer than the wait on a plain connection.
            time.sleep(1)
        eventually(lambda: sink(member, "up") == 0, 20)
        assert sink(member, "delivered_total") == 0

        context.load_verify_locations(authority.path("ca.crt"))
        with context.wrap_socket(server.accept()[0], server_side=True) as connection:
            assert re.fullmatch(r'<\d+>1 .*"/key/0".*\}\n', connection.makefile().readline())


@pytest.mark.parametrize("says_goodbye", [False, True])
def test_a_server_without_session_tickets_that_closes_idle_connections_gets_each_record_once(tmp_path, binary, says_goodbye):
    authority = Authority(tmp_path / "tls")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.server())
    context.num_tickets = 0
    with socket.create_server(("127.0.0.1", 0)) as server, sending(tmp_path, authority, server.getsockname()[1], "newline") as member:
        for number in range(2):
            put(member, [number])
            with context.wrap_socket(server.accept()[0], server_side=True) as connection:
                connection.settimeout(2)
                received = b""
                with suppress(TimeoutError):
                    while data := connection.recv(65536):
                        received += data
                if says_goodbye:
                    with suppress(OSError):
                        connection.unwrap()
            assert re.findall(rb'"/key/(\d+)"', received) == [b"%d" % number]
        eventually(lambda: sink(member, "delivered_total") == 2)


@pytest.mark.long
def test_a_test_record_reaches_a_server_without_session_tickets(tmp_path, binary):
    authority = Authority(tmp_path / "tls")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.server())
    context.num_tickets = 0
    with socket.create_server(("127.0.0.1", 0)) as server, sending(tmp_path, authority, server.getsockname()[1], "newline") as member:
        command = subprocess.Popen([moonctl_binary(), "--endpoints", member.address, "sink", "test", "audit-log/syslog"])
        with context.wrap_socket(server.accept()[0], server_side=True) as connection:
            assert '"type":"test"' in connection.makefile().readline() and command.wait() == 0


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    """The two servers conflict and would start services, so they are only unpacked."""
    directory = tmp_path_factory.mktemp("packages")
    subprocess.run(["apt-get", "download", "-qq", "rsyslog", "rsyslog-openssl", "syslog-ng-core", "libivykis0", "libnet1",
                    "libpcre3", "libwrap0", "libjson-c5"], cwd=directory, check=True)
    for package in directory.glob("*.deb"):
        subprocess.run(["dpkg", "-x", package, directory], check=True)
    return directory


@contextmanager
def receiving(unpacked, source, directory, **settings):
    config = directory / "server.conf"
    config.write_text((RSYSLOG if source == "imtcp" else SYSLOG_NG).format(source=source, directory=directory, **settings))
    if source == "imtcp":
        command = [unpacked / "usr/sbin/rsyslogd", "-n", "-iNONE"]
    else:
        command = [unpacked / "usr/sbin/syslog-ng", "-F", "--no-caps", "-R", directory / "state", "-p", directory / "pid",
                   "-c", "control", "--module-path", next(unpacked.rglob("libafsocket.so")).parent]
    variables = {"LD_LIBRARY_PATH": ":".join({str(library.parent) for library in unpacked.rglob("lib*.so.*")}),
                 "RSYSLOG_MODDIR": "%s/" % next(unpacked.rglob("imtcp.so")).parent}
    with subprocess.Popen([*command, "-f", config], cwd=directory, env=os.environ | variables) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.mark.long
@pytest.mark.parametrize("source, framing", [
    ("imtcp", "octet-counting"), ("imtcp", "newline"), ("syslog", "octet-counting"), ("network", "newline")])
def test_a_real_server_gets_every_record_after_a_refusal_and_a_restart(tmp_path, binary, unpacked, source, framing):
    authority, port = Authority(tmp_path / "tls"), free_port()
    certificate, key = authority.server()
    messages = tmp_path / "messages"
    messages.touch()

    def server(trusted):
        return receiving(unpacked, source, tmp_path, port=port, ca=trusted.path("ca.crt"), certificate=certificate, key=key)

    def received():
        return sorted({int(number) for number in re.findall(r'^.*"/key/(\d+)"', messages.read_text(), re.M)})

    with sending(tmp_path, authority, port, framing) as member:
        with server(Authority(tmp_path / "other", "other authority")):
            put(member, range(200))
            eventually(lambda: sink(member, "failures_total") >= 4, 60)
            assert sink(member, "delivered_total") == 0
        for count in (400, 600):
            put(member, range(count - 200, count))
            with server(authority):
                eventually(lambda: received() == list(range(count)), 60)
