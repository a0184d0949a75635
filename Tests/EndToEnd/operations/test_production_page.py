"""The commands of docs/getting-started/production.md lead from the package to a secure cluster with a verified backup."""

import contextlib
import json
import re
import socket
import ssl

import pytest

from harness import ROOT, eventually
from machines import NETWORK, Machines

pytestmark = pytest.mark.moonraft

PAGE = (ROOT / "docs/getting-started/production.md").read_text()
BLOCKS = re.findall(r"```sh\n(.*?)```", PAGE, re.S)
REPLACEMENT = next(block for block in BLOCKS if "new-member" in block)
AS_BROWSER = ("curl --silent --show-error --fail --cacert production/users/root/ca.crt --cert-type P12 "
              "--cert production/users/root/browser.p12:$(cat production/users/root/browser.password) ")


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    """After all commands of the page, except for the replacement. `said` is their output."""
    with contextlib.closing(Machines(tmp_path_factory.mktemp("production"), count=4)) as made:
        made.said = "".join(made.shell(block).stdout for block in BLOCKS if block != REPLACEMENT)
        yield made


def test_the_backup_is_verified_and_doctor_has_no_finding(machines):
    assert "copy/moonraft: ok" in machines.said
    assert "No findings" in machines.said


def test_the_backup_needs_a_key_that_no_member_has(machines):
    assert "--identity" in machines.shell("moonraft backup verify copy/moonraft", check=False).stderr
    secrets = [path.read_bytes() for path in (machines.home / "production/private").iterdir()]
    copied = [path.read_bytes() for path in machines.root(1).glob("etc/**/*") if path.is_file()]
    assert len(secrets) == 4 and copied and not set(secrets) & set(copied)


def test_a_shared_file_names_the_archive_without_a_member(machines):
    machines.shell("sed 's#/var/backups/moonraft#../copy/moonraft#' production/moonraft.toml > production/copy.toml\n"
                   "moonraft backup verify --config production/copy.toml --identity production/private/backup.key")


def test_the_application_has_only_its_prefix_and_is_audited(machines):
    machines.shell("moonctl context import production/users/app/context.toml; cd /; moonctl --context app@production put /app/a 1")
    assert "permission denied" in machines.shell("moonctl --context app@production get hello", check=False).stderr
    eventually(lambda: "/app/a" in machines.shell("moonctl audit --by app").stdout)


def test_a_write_is_in_the_audit_file_before_it_is_acknowledged_so_a_crash_cannot_lose_its_record(machines):
    machines.shell("moonctl put /recorded 1")
    lines = [line for number in (1, 2, 3) for file in machines.root(number).rglob("audit.jsonl") for line in file.read_text().splitlines()]
    assert any('"/recorded"' in line and '"stage":"decided"' in line for line in lines)


@pytest.mark.parametrize("pair, is_accepted", [("users/app/client", True), ("n1/server", False), ("n1/peer", False), ("", False)])
def test_only_the_certificate_of_a_user_opens_the_client_port(machines, pair, is_accepted):
    flags = pair and f"--cert production/{pair}.crt --key production/{pair}.key"
    done = machines.shell(f"curl --fail --cacert production/shared/client-ca.crt {flags} https://10.0.0.1:2379/metrics", check=False)
    assert (done.returncode == 0) == is_accepted


def test_the_administrator_signs_in_to_the_console(machines):
    assert "<html" in machines.shell(AS_BROWSER + "https://10.0.0.1:2379/console/").stdout
    login = json.dumps({"name": "root", "password": (machines.home / "production/private/root.password").read_text().strip()})
    token = json.loads(machines.shell(AS_BROWSER + f"https://10.0.0.1:2379/v3/auth/authenticate -d '{login}'").stdout)["token"]
    users = machines.shell(AS_BROWSER + f"https://10.0.0.1:2379/v3/auth/user/list -H 'Authorization: {token}' -d '{{}}'")
    assert json.loads(users.stdout)["users"] == ["app", "root"]


def test_a_running_member_shows_its_renewed_certificate(machines):
    files = machines.home / "production"
    context = ssl.create_default_context(cafile=files / "users/root/ca.crt")
    context.load_cert_chain(files / "users/root/client.crt", files / "users/root/client.key")
    with context.wrap_socket(socket.create_connection((NETWORK + "2", 2379)), server_hostname=NETWORK + "2") as connection:
        assert connection.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert((files / "n2/server.crt").read_text())


def test_a_change_of_the_file_can_be_applied(machines):
    text = (machines.root(1) / "etc/moonraft/moonraft.toml").read_text()
    (machines.home / "production/changed.toml").write_text(text.replace('auto-retention = "1h"', 'auto-retention = "7d"'))
    assert "compaction.auto-retention" in machines.shell("moonctl config apply production/changed.toml").stdout


# The tests from here on change the members, and each builds on the one before.

def names(machines):
    """Of the voters."""
    return sorted(re.findall(r"^\w+, started, (\w+), .*, false$", machines.shell("moonctl member list").stdout, re.M))


def test_a_member_that_lacks_a_file_of_a_plugin_is_not_promoted_until_it_has_it(machines):
    machines.shell("""
        mkdir words
        printf 'name = "words"\\nversion = "1.0.0"\\napi = "1"\\nhooks = ["admit_validate"]\\nconfig.list.type = "file"' >words/plugin.toml
        echo 'return { admit_validate = function() end }' >words/init.lua
        printf '[[plugin]]\\nname = "words"\\nconfig.list = "shared/words.txt"' >plugins.toml
        echo a >words.txt
        for i in 1 2 3; do scp words.txt root@10.0.0.$i:/etc/moonraft/shared/; done
        moonctl plugin push words --bindings plugins.toml
        moonctl plugin activate""")
    machines.kill(1)
    done = machines.shell(REPLACEMENT.replace("--yes", "--yes --wait 12s"), check=False)
    assert done.returncode == 1 and "not ready for clients" in done.stderr and "see its log" in done.stderr, done
    assert "words.txt" in (machines.root(4) / "server.log").read_text()
    assert names(machines) == ["n1", "n2", "n3"]

    machines.shell("cp words.txt production/shared; scp words.txt root@10.0.0.4:/etc/moonraft/shared/")
    done = machines.shell(REPLACEMENT[REPLACEMENT.index("moonctl"):])
    assert "does not name the new member" in done.stderr
    assert names(machines) == ["n2", "n3", "n4"]
    machines.shell("moonctl endpoint health; moonctl --endpoints https://10.0.0.4:2379 put a 1")


def test_the_old_files_still_start_a_member(machines):
    machines.kill(2)
    machines.shell("ssh root@10.0.0.2 systemctl restart moonraft")
    eventually(lambda: machines.shell("moonctl endpoint health", check=False).returncode == 0, timeout=30)


def test_a_second_member_is_replaced_as_printed_at_its_old_address(machines):
    machines.kill(3)
    done = machines.shell(REPLACEMENT.replace("n4", "n5").replace("n1", "n3").replace("10.0.0.4", "10.0.0.3"))
    assert "Warning" not in done.stderr and "does not name" not in done.stderr
    assert names(machines) == ["n2", "n4", "n5"]
    machines.shell("moonctl endpoint health")


def test_a_further_member_waits_while_it_reaches_nobody_and_then_joins(machines):
    start = REPLACEMENT[:REPLACEMENT.index("moonctl")].replace(" --replaces n1", "")
    for number in (2, 3, 4):
        machines.kill(number)
    machines.shell(start.replace("n4", "n6").replace("10.0.0.4", "10.0.0.1"))
    eventually(lambda: "no member responds" in (machines.root(1) / "server.log").read_text())
    machines.shell("for i in 2 3 4; do ssh root@10.0.0.$i systemctl restart moonraft; done")
    eventually(lambda: machines.shell("moonctl endpoint health", check=False).returncode == 0, timeout=30)
    add = re.search(r"`(moonctl member add .*?)`", PAGE)[1].replace("n4", "n6").replace("10.0.0.4", "10.0.0.1")
    machines.shell(f"{add}; {add}")
    assert names(machines) == ["n2", "n4", "n5", "n6"]
