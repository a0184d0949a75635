"""`moonraft init` and `moonraft cert` write what other tools can read, and replace only what they are told to."""

import shutil

import pytest

from harness import ROOT, SERVER_BINARY, run

pytestmark = pytest.mark.moonraft


def moonraft(directory, arguments, check=True):
    return run([SERVER_BINARY, *arguments.split(), "--dir", directory], check=check)


def check_file(directory):
    return run([SERVER_BINARY, "check", "--config", directory / "moonraft.toml", "--plugins.folder", ROOT / "plugins"], check=False)


def contents(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def x509(file, *options):
    return run(["openssl", "x509", "-noout", "-in", file, *options], check=False)


@pytest.fixture
def made(tmp_path):
    moonraft(tmp_path / "made", "init n1=10.0.0.1 n2=two.example n3=[fd00::3]:4000 --host balancer.example")
    return tmp_path / "made"


def test_the_files_pass_the_check_and_are_private(made):
    lines = [line for line in check_file(made).stdout.splitlines() if "unrecognized environment variable" not in line]
    assert lines == ["n%d: configuration ok, 1 plugins ok" % number for number in (1, 2, 3)]
    assert not [path for path in [made, *made.rglob("*")] if path.stat().st_mode & 0o077]


def test_no_file_of_a_member_has_the_password_of_root(made):
    password = (made / "private/root.password").read_bytes().strip()
    assert [name for name, content in contents(made).items() if password in content] == ["private/root.password"]


def test_age_derives_the_recipient_from_the_key(made):
    recipient = run(["age-keygen", "-y", made / "private/backup.key"]).stdout.strip()
    assert 'recipients = ["%s"]' % recipient in (made / "moonraft.toml").read_text()


@pytest.mark.parametrize("arguments, reason", [
    ("init a=10.0.0.9", "is not empty"), ("cert user root", "cert renew root"), ("cert member n1", "cert renew n1"),
    ("cert member n4", "first add a [[cluster.member]]"), ("cert user ../n1", "cannot be a name"),
    ("new-member n2=10.0.0.4", "n2 already has"), ("new-member n4=10.0.0.1:2380 --replaces n2", "n1 already has"),
    ("new-member n4=10.0.0.4 --replaces n9", "no member is called"), ("new-member shared=10.0.0.4", "cannot be called"),
    ("cert renew n1 nobody", "nobody"), ("cert renew --host a,b", "not an address"), ("cert renew --valid-for 0", "at least")])
def test_a_rejected_command_changes_nothing(made, arguments, reason):
    before = contents(made)
    done = moonraft(made, arguments, check=False)
    assert done.returncode == 1 and reason in done.stderr
    assert contents(made) == before


@pytest.mark.parametrize("arguments", ["private=10.0.0.1", "../a=10.0.0.1", "a=10.0.0.1 --backup s3:/bucket",
                                       "a=10.0.0.1 --backup s3://key:secret@bucket"])
def test_a_rejected_init_writes_nothing(tmp_path, arguments):
    assert moonraft(tmp_path / "made", "init " + arguments, check=False).returncode == 1
    assert not list(tmp_path.iterdir())


def test_the_steps_for_a_new_member_do_not_leave_the_others_with_their_old_list(made):
    assert "Copy moonraft.toml to the other members" in moonraft(made, "new-member n4=four.example").stdout


def test_a_new_member_inherits_hosts_and_files_and_only_the_list_of_members_changes(made):
    (made / "n2/token").write_bytes(b"\xff")
    (made / "words.txt").touch()
    before = contents(made)
    assert moonraft(made, "new-member n4=four.example --replaces n2").stdout.endswith(": words.txt\n")
    after = contents(made)
    assert {name for name in before if after[name] != before[name]} == {"moonraft.toml", "users/root/context.toml"}
    assert b"four.example" in after["users/root/context.toml"] and b"two.example" not in after["users/root/context.toml"]
    assert after["n4/token"] == b"\xff" and after["n4/peer.key"] != after["n2/peer.key"]
    assert "balancer.example" in x509(made / "n4/server.crt", "-ext", "subjectAltName").stdout
    assert "n4: configuration ok" in check_file(made).stdout and "n2:" not in check_file(made).stdout
    assert not [path for path in made.glob("n4/**/*") if path.stat().st_mode & 0o077]


def test_a_renewal_follows_the_file_and_keeps_further_hosts_and_modes(made):
    file = made / "moonraft.toml"
    file.write_text(file.read_text().replace("two.example", "moved.example"))
    (made / "n2/server.key").chmod(0o640)
    before = contents(made)
    moonraft(made, "cert renew n2 --host other.example --valid-for 7d")
    assert {name for name, _ in contents(made).items() - before.items()} == {name for name in before if name.startswith("n2/")}
    names = x509(made / "n2/server.crt", "-ext", "subjectAltName").stdout
    assert [host + ".example" in names for host in ("moved", "balancer", "other", "two")] == [True, True, True, False]
    assert [x509(made / "n2/peer.crt", "-checkend", days * 86400).returncode for days in (6, 8)] == [0, 1]
    assert (made / "n2/server.key").stat().st_mode & 0o777 == 0o640


def test_no_certificate_outlasts_its_authority(made):
    assert "with their authority" in moonraft(made, "cert user app --valid-for 9000d").stderr
    assert x509(made / "users/app/client.crt", "-checkend", 3651 * 86400).returncode == 1
    assert "users/app/client.crt" in moonraft(made, "cert list").stdout


def test_check_advises_a_member_only_if_the_keys_of_others_are_absent(made):
    shutil.rmtree(made / "n3")
    assert "add --member" in check_file(made).stderr
    shutil.copy(made / "n2/peer.key", made / "n1/peer.key")
    error = check_file(made).stderr
    assert "n1/peer.key" in error and "--member" not in error


def test_a_missing_plugin_names_the_setting(tmp_path):
    (tmp_path / "m.toml").write_text('[[plugin]]\nname = "absent"\n')
    assert "plugins.folder" in run([SERVER_BINARY, "check", "--config", tmp_path / "m.toml"], check=False).stderr
