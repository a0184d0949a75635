"""Incidents are staged on the production profile. `moonctl doctor` and the first screen of the console must name each cause.

Both ask another member than the one that has the problem.
"""

import json
import os
import signal
import socket
import tarfile
from contextlib import ExitStack, contextmanager

import pytest

from accounts import BOTH, add_user, bearing, password, token
from browser import Browser
from cluster import Cluster
from console_pages import show, sign_in
from gateway import ask, b64, dial
from harness import eventually, failure, moonctl_binary, run
from live_files import lines_in
from plugin_files import Plugins
from production import Production
from repetition import repeating
from stalled_disk import fault, library  # noqa: F401

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(240)]
#: A check looks back a minute at most.
PATIENCE = 90


@pytest.fixture
def cluster(tmp_path):
    """Not started yet, so that a test can change its members."""
    with Production(tmp_path, ["--clients.console"]) as production:
        yield production


@contextmanager
def console(cluster):
    """The console of the first member, on which root has signed in."""
    with Browser(cluster.directory / "profile", certificates=(cluster.authority, cluster.identity)) as page:
        page.open(cluster.members[0].url + "/console/")
        sign_in(page, "root")
        page.wait("!document.getElementById('doctor').hidden", 40)
        # The plugins deny the first call of the page, before it has a user.
        page.complaints.clear()
        yield page


def doctor(cluster, *arguments):
    return cluster.ctl("doctor", *arguments, check=False)


def finding(cluster, check):
    """Waits until a check finds something."""
    def found():
        result = doctor(cluster, "-w", "json")
        assert result.returncode in (0, 1), result.stderr
        causes = json.loads(result.stdout)["findings"]
        return [each for cause in causes for each in [cause, *cause.get("effects", [])] if each["check"] == check]
    return eventually(found, PATIENCE, 0.5)[0]


def both_say(cluster, page, *parts):
    """The same line is in the report of the command, and on the first screen."""
    def has(text):
        return any(all(part in line for part in parts) for line in text.splitlines())
    eventually(lambda: (result := doctor(cluster)).returncode == 1 and has(result.stdout), PATIENCE, 0.5)
    visible = "[...document.querySelectorAll('#findings li')].filter(e => e.getBoundingClientRect().top < innerHeight)"
    eventually(lambda: has(page.run(visible + ".map(e => e.innerText).join('\\n')")), PATIENCE)


def add_app(cluster):
    with cluster.members[0].client() as root:
        add_user(root, "app", (BOTH, b"/app/", b"/app0"))


# ------------------------------------------------------------------------------------------------- a healthy cluster


def test_a_healthy_cluster_has_no_finding_and_any_member_shows_the_load_and_the_past_of_all(cluster):
    add_app(cluster.start())
    with cluster.members[2].client("app") as app, repeating(lambda: app.put(b"/app/jobs/1", os.urandom(8)), 0.02), console(cluster) as page:
        eventually(lambda: doctor(cluster).stdout.startswith("No findings. Members checked: 3 of 3.\n"), PATIENCE, 0.5)
        page.wait_text("The checks have found nothing.", "#findings", PATIENCE)
        page.wait_text("No member makes backups.", "#diagnosis-notes")
        page.wait_text("All 3 members.", "#scope")
        page.wait_text("Put", "#calls")
        for event in ("Plugin set 1 was activated.", "became the leader"):
            page.wait_text(event, "#marks")
        page.wait("document.querySelectorAll('#charts canvas').length >= 8")
        page.wait("/m3 [1-9]/.test(document.querySelector('#charts .values').innerText)", 60)

        show(page, "load")
        for table, name in [("users", "app"), ("addresses", "127.0.0.1"), ("prefixes", "/app/jobs/"), ("plugins", "quota")]:
            page.wait_text(name, "#load-" + table)
        page.run("[...document.querySelectorAll('#load-users a')].find(link => link.innerText === 'app').click()")
        page.wait_text("/app/jobs/1", "#records")
        assert page.complaints == []

        for period in ([], ["--hour"]):
            load = json.loads(cluster.ctl("top", "--once", "--interval=200ms", "-w", "json", *period).stdout)["load"]
            assert (load["users"][0]["name"], load["prefixes"][0]["name"]) == ("app", "/app/jobs/")
        assert "/app/jobs/1" in cluster.ctl("audit", "--address", "127.0.0.1", "--writes").stdout
        assert cluster.ctl("audit", "--address", "127.0.0.2").stdout == ""

        show(page, "overview")
        cluster.members[1].kill()
        page.wait_text("2 of 3 members. The sums lack m2.", "#scope")
        both_say(cluster, page, "m2: ", "does not respond")
        assert doctor(cluster, "--quiet", "--fail-on", "critical").returncode == 0


# ----------------------------------------------------------------------------------------------------- the incidents


def says(cluster, *parts):
    """Waits for one finding with all these parts."""
    eventually(lambda: any(all(part in each for part in parts) for each in doctor(cluster).stdout.split("\n\n")), PATIENCE, 0.5)


def test_failing_calls_are_named_with_their_user_their_reason_and_the_change_before_them(cluster):
    add_app(cluster.start())
    member = cluster.members[2]
    with member.client() as root, member.client("app") as app, member.stranger() as stranger:
        root.call("Auth.UserRevokeRole", name="app", role="app")
        with repeating(lambda: app.put(b"/app/a"), 0.05):
            says(cluster, "m3: ", "the user app at 127.0.0.1", "permission denied", "The role app was revoked from app")
        with repeating(lambda: root.put(b"/policy/json/a", b"{"), 0.05), repeating(lambda: token(stranger, "app", "old"), 0.05):
            for _ in range(5):
                with socket.create_connection(member.address.split(":")) as plain:
                    plain.sendall(b"GET / HTTP/1.1\r\n\r\n")
                    plain.recv(1)
            says(cluster, "The plugin key-validation rejects", "the user root", "/policy/json/")
            says(cluster, "the user app", "authentication failed")
            says(cluster, "the address 127.0.0.1", "only one side uses TLS")


@pytest.mark.long
def test_the_console_draws_errors_and_does_not_say_healthy_above_them(cluster):
    with cluster.start().members[1].client() as root, console(cluster) as page:
        with repeating(lambda: root.put(b"/policy/json/a", b"{"), 0.2):
            page.wait("/m2 [1-9]/.test(document.querySelectorAll('#charts .values')[1].innerText)", 60)
            assert "Healthy" not in page.run("document.getElementById('findings').innerText")
            both_say(cluster, page, "The plugin key-validation rejects")


@pytest.mark.long
def test_leaks_and_a_mass_delete_are_named_with_their_users(cluster):
    add_app(cluster.start())
    member = cluster.members[2]
    with member.client("app") as app, ExitStack() as leaked:
        app.put_all((b"/app/%d" % number, b"") for number in range(600))
        for _ in range(1100):
            app.call("Lease.LeaseGrant", TTL=600)
        says(cluster, "The number of leases has risen", "the user app")
        app.call("KV.DeleteRange", key=b"/app/", range_end=b"/app0")
        says(cluster, "The number of keys has fallen", "the user app has deleted")
        for _ in range(250):
            leaked.enter_context(socket.create_connection(member.address.split(":")))
        says(cluster, "The number of connections has risen", "the address 127.0.0.1 holds")


@pytest.mark.long
def test_a_slow_disk_on_one_member(cluster, library):  # noqa: F811
    victim = cluster.members[1]
    victim.env["LD_PRELOAD"] = str(library)
    with cluster.start().members[0].client() as client, console(cluster) as page:
        with fault(victim, "slow-member"), repeating(lambda: client.put(b"/key"), 0.05):
            both_say(cluster, page, "m2", "The disk is slow")


@pytest.mark.long
def test_a_flooding_client(cluster):
    add_app(cluster.start())
    with cluster.members[2].client("app") as app, console(cluster) as page:
        app.put(b"/app/jobs/large", os.urandom(500_000))
        with repeating(lambda: app.range(b"/app/jobs/large", serializable=True)):
            both_say(cluster, page, "m3: ", "The user app floods the member")
            assert finding(cluster, "client-floods")["key"] == b64("/app/jobs/")


@pytest.mark.long
def test_a_stuck_watcher(cluster):
    add_app(cluster.start())
    member = cluster.members[2]
    with member.client("app") as app, console(cluster) as page:
        lazy = dial(member, "/v3/watch", sockopt=[(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)])
        try:
            lazy.send(json.dumps({"create_request": {"key": b64("/app/a")}}))
            lazy.recv()
            for _ in range(80):
                app.put(b"/app/a", b"x" * 100_000)
            both_say(cluster, page, "m3: ", "the user root at 127.0.0.1:%d is stuck" % lazy.sock.getsockname()[1])
        finally:
            lazy.close()


@pytest.mark.long
def test_a_slow_plugin(cluster):
    plugins = Plugins(cluster.directory / "slow")
    plugins.write("dawdle", ["admit_validate"], "return { admit_validate = function(req) for i = 1, 1000000 do end return true end }")
    cluster.members[1].flags += ["--config", str(plugins.bind(
        '[[plugin]]\nname = "dawdle"\norder = 990\nbudget = { instructions = 10000000, time = "500ms" }\n'))]
    with cluster.start().members[1].client() as client, console(cluster) as page, repeating(lambda: client.put(b"/key"), 0.05):
        both_say(cluster, page, "m2: ", "The plugin dawdle is slow")
        slowest = json.loads(cluster.ctl("top", "--once", "--interval=200ms", "-w", "json").stdout)["load"]["slowest"]
        assert any(each["member"] == "m2" and "plugins" in each["steps"] for each in slowest)


@pytest.mark.long
def test_a_filling_database(cluster):
    for member in cluster.members:
        member.flags += ["--quota-backend-bytes", str(200 << 20)]
    with cluster.start().members[1].client() as client, console(cluster) as page:
        with repeating(lambda: client.put(b"/key", os.urandom(200_000)), 0.1):
            both_say(cluster, page, "The quota of the database", "of 210 MB", "it will be full in")


@pytest.mark.long
def test_failing_backups(cluster):
    archive = cluster.directory / "archive"
    cluster.members[1].flags += ["--backup.folder", str(archive), "--backup.every-member"]
    with cluster.start().members[0].client() as client, console(cluster) as page:
        page.wait_text("was backed up", "#marks", 60)
        # The pause keeps the member from making the directory again.
        cluster.members[1].signal(signal.SIGSTOP)
        archive.rename(cluster.directory / "moved")
        archive.write_text("not a directory")
        cluster.members[1].signal(signal.SIGCONT)
        with repeating(lambda: client.put(b"/key"), 0.2):
            both_say(cluster, page, "m2: ", "The backups fail")
            assert doctor(cluster, "--quiet", "--fail-on", "critical").returncode == 1


@pytest.mark.long
def test_an_expiring_certificate(cluster):
    cluster.members[2].certificate = cluster.authority.issue("short", "serverAuth,clientAuth", "IP:127.0.0.1", days=3)
    with console(cluster.start()) as page:
        both_say(cluster, page, "m3: ", 'The certificate "short" in client-tls.cert-file expires in 3 d')


def test_a_lost_quorum_lets_an_administrator_see_diagnostics_and_no_key(cluster):
    add_app(cluster.start())
    survivor = cluster.members[0]
    with survivor.client() as client:
        client.put(b"/private/name", b"private value")

    def emergency(**request):
        with_certificate = type("Stranger", (), {**vars(survivor), "headers": {}})
        status, text, _ = ask(with_certificate, "/v3/inspection/emergency-diagnose", request, headers={"Grpc-Metadata-from": "test"})
        return status, json.loads(text)

    root = {"name": "root", "password": password("root")}
    assert "has a quorum" in emergency(**root)[1]["message"]
    for member in cluster.members[1:]:
        member.kill()

    with console(cluster) as page:
        both_say(cluster, page, "No quorum", "m2 and m3")
        page.wait_text("You have signed in without a quorum.", "#alerts")
        assert page.run("[...document.querySelectorAll('header nav a:not([hidden])')].map(link => link.innerText)") == ["Overview", "Load"]

        assert emergency(name="root", password="wrong")[0] == 400
        assert emergency(name="app", password=password("app"))[0] == 403
        assert emergency(session="guessed")[0] == 401
        diagnosis = emergency(**root, request={"history_seconds": 900})[1]
        assert not [row for row in diagnosis["observations"]["hour"]["rows"] if row.get("kind") == "PREFIX"]
        assert '"key"' not in json.dumps(diagnosis)
        assert emergency(session=diagnosis["session"])[0] == 200
        eventually(lambda: {("authenticate", "root", 0), ("status", "root", 0), ("status", None, 16)} <= {
            (record["rpc"], record.get("user", record.get("name")), record["code"])
            for record in map(json.loads, lines_in(survivor.data / "sinks/audit", "audit.jsonl"))
            if record.get("details", {}).get("emergency")}, 20)
        with survivor.stranger() as stranger:
            stranger.metadata = bearing(diagnosis["session"])
            assert failure(stranger.get, b"/private/name", serializable=True, timeout=15)

        cluster.members[1].spawn()
        page.wait_text("The cluster has a quorum again.", "#login", 60)


@pytest.mark.long
def test_a_leader_whose_followers_have_stalled_still_gives_a_diagnosis(cluster, library):  # noqa: F811
    for member in cluster.members:
        member.env["LD_PRELOAD"] = str(library)

    def ask_doctor(member):
        return run([moonctl_binary(), *member.ctl_flags, "doctor"], check=False, timeout=60)

    leader = cluster.start().leader()
    first, second = (member for member in cluster.members if member is not leader)
    with leader.client() as client, fault(first, "stall-member"), fault(second, "stall-member"):
        assert client.future("KV.Put", key=b"/key").exception()
        for member in (leader, first):
            eventually(lambda: "of the 3 voters have stalled" in ask_doctor(member).stdout, PATIENCE)


# ------------------------------------------------------------------------------------------------------- other checks


def test_the_doctor_says_in_plain_words_why_a_member_is_not_connected(cluster):
    cluster.start().members[2].kill()
    text = eventually(lambda: "cannot connect to" in (text := doctor(cluster).stdout) and text, PATIENCE, 0.5)
    assert "Connection refused" in text and "errno" not in text


def test_mistakes_in_the_setup_are_found(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        first, second = cluster.list()
        second.flags = [*second.flags, "--quota-backend-bytes", str(1 << 30)]
        cluster.start()
        command = [moonctl_binary(), "--endpoints", first.address, "doctor"]
        text = run(command, check=False).stdout
        assert "The cluster has 2 voters." in text and "The setting storage.quota differs" in text
        for member in cluster.list():
            member.kill()
        result = run(command, check=False)
        assert result.returncode == 2 and "the cluster cannot be checked" in result.stderr


def test_only_administrators_get_a_diagnosis(cluster):
    add_app(cluster.start())
    result = run([moonctl_binary(), *cluster.members[0].ctl_flags[:-2], "--user", "app:" + password("app"), "doctor"], check=False)
    assert result.returncode == 2 and "permission denied" in result.stderr


def test_an_administrator_of_a_plugin_gets_a_diagnosis_without_a_quorum(tmp_path):
    plugins = Plugins(tmp_path)
    plugins.write("door", ["authn", "authz"], """return {
      authn = function(cred) if cred.kind ~= "password" or cred.password:equals("open") then return { user = cred.user } end end,
      authz = function(req, id) if req.rpc == "auth_enable" and id.user ~= "admin" then return false, "no" end return true end,
    }""")
    with Cluster(tmp_path, flags=["--config", str(plugins.bind('[[plugin]]\nname = "door"\n'))]) as cluster:
        survivor, *others = cluster.start().list()
        for member in others:
            member.kill()

        def doctor_as(user):
            return run([moonctl_binary(), "--endpoints", survivor.address, "--user", user, "doctor"], check=False, timeout=40)

        eventually(lambda: "No quorum" in doctor_as("admin:open").stdout, 40)
        assert [doctor_as(user).returncode for user in ("admin:shut", "guest:open")] == [2, 2]


def test_a_bundle_has_all_members_and_no_key_value_or_secret(cluster):
    cluster.members[0].flags += ["--tracing.address", "http://collector.example/v1/traces?key=private/key"]
    with cluster.start().members[1].client() as client:
        client.put(b"/private/name", b"private value" * 50_000)
        secrets = [b"private/", b"private value", b64("/private/").encode(), password("root").encode(), client.metadata[0][1].encode()]
    doctor(cluster, "--bundle", cluster.directory / "report.tar.gz")
    with tarfile.open(cluster.directory / "report.tar.gz") as archive:
        files = {os.path.basename(each.name): archive.extractfile(each).read() for each in archive if each.isfile()}
    assert len([name for name, text in files.items() if name.endswith(".metrics.txt") and b"etcd_server_has_leader 1" in text]) == 3
    assert len([name for name, text in files.items() if name.endswith(".settings.txt") and b"client-tls.cert-file" in text]) == 3
    assert [member["name"] for member in json.loads(files["diagnosis.json"])["members"] if member["history"]] == ["m1", "m2", "m3"]
    assert not [(name, secret) for name, text in files.items() for secret in secrets if secret in text]


def test_one_form_adds_a_user_who_may_read_a_prefix_or_changes_nothing(cluster):
    form = "section[aria-labelledby=operation-add-a-user-for-a-prefix]"

    def add(name, result):
        for field, text in [("name", name), ("password", password(name)), ("prefix", "/shop/")]:
            page.type("%s [name=%s]" % (form, field), text)
        page.click(form + " form .row button")
        page.click("#confirm-yes")
        page.wait_text(result, form)

    with console(cluster.start()) as page, cluster.members[0].client() as root:
        show(page, "users")
        page.wait_text("root", "#user-list")
        add("reader", "Done.")
        with cluster.members[1].client("reader") as reader:
            reader.prefix(b"/shop/")
            assert failure(reader.put, b"/shop/a")[0] == failure(reader.get, b"/other")[0] == "PERMISSION_DENIED"
        add_user(root, "taken")
        add("taken", "Nothing has changed.")
        assert "taken" not in root.call("Auth.RoleList").roles
