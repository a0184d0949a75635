"""release.sh and publish.sh stop before they build or push something that is not a release.

The scripts run in a small repository, with the real git and GnuPG. The programs that would reach GitHub only record their calls.
"""

import json
import os
import re
import subprocess
import tarfile
import tempfile

import pytest

from harness import ROOT

pytestmark = pytest.mark.moonraft

HEADER = "Sources/System/CSupport/include/csupport.h"
CHART = "deploy/helm/moonraft/Chart.yaml"
VERSION = re.search(r'#define MOONRAFT_VERSION "(.*)"', (ROOT / HEADER).read_text())[1]
RECORD = ".build-long-runs/record.tsv"
KEY = "release@example.org"
#: release.sh calls install-deps.sh as soon as its checks have passed.
STAND_INS = {
    "scripts/install-deps.sh": '[ $# -gt 0 ] || { echo "the build begins"; exit 3; }',
    "scripts/helm.sh": "echo helm",
    "tools/helm": 'echo "helm $*" >>"$CALLS"',
    "tools/skopeo": 'if [ "$1" = inspect ]; then echo "$BUILT"; else echo "skopeo $*" >>"$CALLS"; fi',
    "tools/gh": 'if [ "$1" = api ]; then echo "$RELEASES"; [ "$RELEASES" != unreachable ]; else echo "gh $*" >>"$CALLS"; cat; fi',
}


@pytest.fixture(scope="module")
def keyring():
    # The path of the agent's socket must be short.
    with tempfile.TemporaryDirectory() as home:
        subprocess.run(["gpg", "--homedir", home, "--batch", "--passphrase", "", "--quick-generate-key", KEY, "ed25519"], check=True)
        yield home
        subprocess.run(["gpgconf", "--homedir", home, "--kill", "all"], check=True)


class Repository:
    """The tagged commit of a release, at the address example/moonraft."""

    def __init__(self, directory, keyring):
        self.root, self.calls = directory / "repository", directory / "calls"
        self.environment = {
            "PATH": "%s:%s" % (self.root / "tools", os.environ["PATH"]), "HOME": str(directory), "GNUPGHOME": keyring,
            "CALLS": str(self.calls), "RELEASES": "0.0.1",
            "GITHUB_REPOSITORY": "Example/moonraft", "GITHUB_ACTOR": "maintainer", "GH_TOKEN": "token",
        }
        for name in ("release.sh", "publish.sh", "image-repository.sh", "repository-url.sh", "long-tests.py"):
            self.write("scripts/" + name, (ROOT / "scripts" / name).read_text()).chmod(0o755)
        for path, commands in STAND_INS.items():
            self.write(path, "#!/bin/sh\n%s\n" % commands).chmod(0o755)
        for path in (HEADER, CHART):
            self.write(path, (ROOT / path).read_text())
        readme = (ROOT / "README.md").read_text()
        self.write("README.md", re.sub(r'(\.package\(url: ")[^"]*', r"\1https://github.com/Example/moonraft.git", readme))
        self.write("CHANGELOG.md", "# Changelog\n\n## %s\n\nRead [this](UPGRADING.md).\n\n## 0.0.1\n\nOlder news.\n" % VERSION)
        self.write("UPGRADING.md", "# Upgrading\n")
        self.write(".gitignore", "dist\n*.pem\n.build-*\n")
        self.shell("git init -q && git config user.name Maintainer && git config user.email " + KEY)
        self.shell("git add -A && git commit -qm release && git tag " + VERSION)
        stages = self.shell("scripts/long-tests.py --remaining").stdout.split()
        rows = "".join("%s\t%s\tabc\tpassed\t1\n" % (stage, VERSION) for stage in stages)
        self.write(RECORD, "stage\tversion\tcommit\tresult\tseconds\n" + rows)

    def write(self, path, text):
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def shell(self, commands, check=True):
        return subprocess.run(["bash", "-c", commands], cwd=self.root, env=self.environment, check=check, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def pack(self, archive, name, text):
        file = self.write("dist/content", text)
        with tarfile.open(self.root / "dist" / archive, "w:gz" if archive.endswith(".tgz") else "w") as packed:
            packed.add(file, name)
        file.unlink()

    def sign_files(self, image="ghcr.io/example/moonraft"):
        """Makes the files that publish.sh reads, as release.sh does."""
        self.environment["BUILT"] = self.shell("git rev-parse HEAD").stdout.strip()
        self.pack("moonraft-%s.tgz" % VERSION, "moonraft/values.yaml", "image:\n  repository: %s\n" % image)
        self.pack("moonraft-%s-linux-amd64.oci.tar" % VERSION, "index.json", json.dumps({"name": "localhost/moonraft:" + VERSION}))
        self.shell("cd dist && sha256sum -- * >SHA256SUMS && gpg --armor --detach-sign SHA256SUMS")

    def expect_nothing_published(self, reason, before="true"):
        result = self.shell(before + " && scripts/publish.sh", check=False)
        assert result.returncode == 1 and "nothing was published: " + reason in result.stdout, result.stdout
        assert not self.calls.exists()


@pytest.fixture
def repository(tmp_path, keyring):
    return Repository(tmp_path, keyring)


def test_a_clean_tree_whose_versions_agree_is_built(repository):
    assert repository.shell("scripts/release.sh " + KEY, check=False).stdout == "the build begins\n"


@pytest.mark.parametrize("mistake, reason", [
    ("touch notes.txt", "the tree has changes that are not committed"),
    ("touch deploy/key.pem", "the packages would contain files that git ignores: deploy/key.pem"),
    ("export MOONRAFT_NO_BUILD=1", "with MOONRAFT_NO_BUILD, the programs may be those of another commit"),
    ("sed -i '1a ## Unreleased' CHANGELOG.md", 'the program is %s, but the newest section of CHANGELOG.md is "Unreleased"' % VERSION),
    ("sed -i 's/from: \"/&1/' README.md", "the .package line of README.md does not name " + VERSION),
    ("sed -i 's/^appVersion: /&1/' " + CHART, "the appVersion of the chart is not " + VERSION),
    ("git commit -qm later --allow-empty", "the tag %s names another commit" % VERSION),
    ("rm " + RECORD, "these long tests have not passed: unit costs "),
    ("export GITHUB_REF_TYPE=tag GITHUB_REF_NAME=9.9.9", "the tag is 9.9.9, but the program is " + VERSION),
])
def test_a_mistake_stops_a_release_and_a_rehearsal_only_reports_it(repository, mistake, reason):
    result = repository.shell("%s; scripts/release.sh %s; echo status $?; scripts/release.sh --rehearse %s" % (mistake, KEY, KEY), check=False)
    release, rehearsal = result.stdout.split("status 1\n")
    assert "not a release: " + reason in release and "the build begins" not in release
    assert rehearsal == release + "the build begins\n"


@pytest.mark.parametrize("edit", ["s/passed/failed/", "s/passed/interrupted/", "s/abc/abc-dirty/", "s/%s/0.0.1/" % VERSION, "d"])
def test_a_long_test_that_has_not_passed_on_a_commit_of_this_version_stops_a_release(repository, edit):
    result = repository.shell("sed -i '/^soak/%s' %s && scripts/release.sh %s" % (edit, RECORD, KEY), check=False)
    assert result.stdout == "not a release: these long tests have not passed: soak. Run make test-candidate\n"


def test_the_workflow_of_a_tag_needs_no_record_of_long_tests(repository):
    result = repository.shell("rm %s && GITHUB_REF_TYPE=tag GITHUB_REF_NAME=%s scripts/release.sh %s" % (RECORD, VERSION, KEY), check=False)
    assert result.stdout == "the build begins\n"


def test_only_a_rehearsal_needs_no_key(repository):
    assert "name the key that signs" in repository.shell("scripts/release.sh", check=False).stdout
    assert repository.shell("scripts/release.sh --rehearse", check=False).stdout == "the build begins\n"


def test_the_image_and_the_chart_are_pushed_before_the_release_is_announced_with_its_own_changes(repository):
    repository.sign_files()
    notes = repository.shell("scripts/publish.sh").stdout
    calls = repository.calls.read_text().splitlines()
    assert [" ".join(call.split()[:2]) for call in calls] == ["skopeo login", "skopeo copy", "helm registry", "helm push", "gh release"]
    assert calls[1].endswith(" docker://ghcr.io/example/moonraft:" + VERSION)
    assert "(https://github.com/Example/moonraft/blob/%s/UPGRADING.md)" % VERSION in notes and "Older news" not in notes


@pytest.mark.parametrize("mistake, reason", [
    ("echo >>dist/SHA256SUMS", "the checksums have no valid signature"),
    ("echo >>dist/moonraft-%s.tgz" % VERSION, "a file has changed since it was signed"),
    ("touch dist/REHEARSAL", "the checksums do not list REHEARSAL"),
    ("git tag -d " + VERSION, "the tag %s does not name" % VERSION),
    ("export GITHUB_REPOSITORY=fork/moonraft", "the .package line of README.md does not name fork/moonraft"),
    ("export RELEASES=unreachable", "GitHub did not list the releases"),
    ("export RELEASES=" + VERSION, "the release %s exists" % VERSION),
])
def test_a_mistake_stops_the_publication_before_its_first_push(repository, mistake, reason):
    repository.sign_files()
    repository.expect_nothing_published(reason, before=mistake)


def test_a_chart_from_before_the_repository_had_an_address_is_not_published(repository):
    repository.sign_files(image="localhost/moonraft")
    repository.expect_nothing_published("the chart does not name ghcr.io/example/moonraft")
