"""`make install` installs both programs, and the server finds its bundled plugins wherever it is started.

scripts/test-package.sh tests the Debian package, and scripts/test-dependent-package.sh the server that another package builds.
"""

import shutil

import pytest

from harness import ROOT, SERVER_BINARY, moonctl_binary, run

pytestmark = pytest.mark.moonraft


@pytest.fixture
def programs(tmp_path):
    """The programs under test."""
    directory = tmp_path / "programs"
    directory.mkdir()
    (directory / "moonraft").symlink_to(SERVER_BINARY)
    (directory / "moonctl").symlink_to(moonctl_binary())
    return directory


@pytest.fixture
def stand_ins(tmp_path):
    """Programs that are quick to copy."""
    directory = tmp_path / "stand-ins"
    directory.mkdir()
    for name in ("moonraft", "moonctl"):
        shutil.copy("/bin/true", directory / name)
    return directory


def install(programs, *variables, check=True):
    return run(["sh", "-c", 'umask 077; exec "$@"', "-", "make", "-C", ROOT, "install", "PROGRAMS=%s" % programs, *variables],
               check=check)


def files(directory):
    return {path.relative_to(directory): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_the_installed_server_finds_its_plugins_from_another_directory_and_through_a_link(programs, tmp_path):
    install(programs, "DESTDIR=%s/staged files" % tmp_path, "PREFIX=/opt/moonraft")
    prefix = tmp_path / "staged files/opt/moonraft"
    link = tmp_path / "home/bin/moonraft"
    link.parent.mkdir(parents=True)
    link.symlink_to(prefix / "bin/moonraft")
    # This plugin shows that the server reads the installed directory, even if the machine has the Debian package too.
    (prefix / "share/moonraft/plugins/marker.lua").write_text('rule.validate("/", function() end)\n')
    (tmp_path / "home/moonraft.toml").write_text('[[plugin]]\nname = "audit-log"\n[[plugin]]\nname = "marker"\n')

    for server in (prefix / "bin/moonraft", link):
        assert "2 plugins ok" in run(["env", "-C", tmp_path / "home", server, "check", "--config", "moonraft.toml"]).stdout
    assert run([prefix / "bin/moonctl", "version"]).stdout == run([moonctl_binary(), "version"]).stdout
    shutil.rmtree(prefix)


def test_a_directory_of_own_plugins_hides_only_the_bundled_ones_of_the_same_name(programs, tmp_path):
    install(programs, "PREFIX=%s/prefix" % tmp_path)
    home = tmp_path / "home/config"
    (home / "plugins").mkdir(parents=True)
    (home / "plugins/guard.lua").write_text('rule.validate("/", function() end)\n')
    (home / "moonraft.toml").write_text('[[plugin]]\nname = "audit-log"\n[[plugin]]\nname = "guard"\n')

    def check(*flags):
        return run(["env", "-C", home, tmp_path / "prefix/bin/moonraft", "check", "--config", "moonraft.toml", *flags], check=False)

    assert "2 plugins ok" in check().stdout
    assert "plugins/audit-log: No such file" in check("--plugins.folder", home / "plugins").stderr
    (home / "plugins/audit-log.lua").write_text('error("this one is mine")\n')
    assert "this one is mine" in check().stderr
    (home / "plugins/audit-log.lua").unlink()
    (home / "plugins/audit-log").symlink_to(tmp_path / "a volume that is not mounted")
    assert "plugins/audit-log: Not a directory" in check().stderr


def test_everybody_can_read_an_installation_whatever_the_umask(stand_ins, tmp_path):
    install(stand_ins, "DESTDIR=%s" % tmp_path)
    modes = {path: path.stat().st_mode & 0o777 for path in (tmp_path / "usr").rglob("*")}
    assert modes == {path: 0o755 if path.is_dir() or path.parent == tmp_path / "usr/local/bin" else 0o644 for path in modes}
    assert files(tmp_path / "usr/local/share/moonraft/plugins") == files(ROOT / "plugins")


def test_a_second_installation_replaces_the_bundled_plugins_and_keeps_others(stand_ins, tmp_path):
    install(stand_ins, "PREFIX=%s" % tmp_path)
    plugins = tmp_path / "share/moonraft/plugins"
    (plugins / "own.lua").write_text("-- of the operator")
    expected = files(plugins)
    (plugins / "auth/lua/obsolete.lua").write_text("")
    (plugins / "auth/init.lua").write_text("-- an earlier version")
    install(stand_ins, "PREFIX=%s" % tmp_path)
    assert files(plugins) == expected


def test_nothing_is_installed_if_a_program_is_missing(stand_ins, tmp_path):
    (stand_ins / "moonctl").unlink()
    done = install(stand_ins, "PREFIX=%s/prefix" % tmp_path, check=False)
    assert done.returncode and "moonctl; run make build" in done.stderr and not (tmp_path / "prefix").exists()


@pytest.mark.parametrize("variables, prefix", [
    (["PREFIX=~"], ""),
    (["PREFIX=~/.local"], ".local"),
    (["DESTDIR=~/stage", "PREFIX=usr"], "stage/usr"),
    (["DESTDIR=~/stage", "PREFIX=~/.local"], "stage/{home}/.local"),
])
def test_a_tilde_that_the_shell_has_not_expanded_is_the_home_directory(stand_ins, tmp_path, variables, prefix):
    install(stand_ins, "HOME=%s" % tmp_path, *variables)
    assert (tmp_path / prefix.format(home=tmp_path) / "bin/moonraft").is_file()


def test_a_link_to_the_plugins_of_the_checkout_does_not_get_them_deleted(stand_ins, tmp_path):
    checkout = tmp_path / "checkout"
    shutil.copytree(ROOT / "plugins", checkout / "plugins")
    (checkout / "scripts").mkdir()
    script = shutil.copy(ROOT / "scripts/install.sh", checkout / "scripts")
    (tmp_path / "share/moonraft").mkdir(parents=True)
    (tmp_path / "share/moonraft/plugins").symlink_to(checkout / "plugins")
    done = run([script, stand_ins, tmp_path], check=False)
    assert done.returncode and "remove that link" in done.stderr
    assert files(checkout / "plugins") == files(ROOT / "plugins")
