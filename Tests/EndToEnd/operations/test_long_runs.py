"""long-tests.py resumes where a candidate has failed. It runs in a small repository whose stages only say their names."""

import shutil

import pytest

from harness import ROOT, run

pytestmark = pytest.mark.moonraft


class Candidate:
    def __init__(self, directory):
        self.directory = directory
        self.write(".gitignore", (ROOT / ".gitignore").read_text())
        self.write("scripts/test.sh", '#!/bin/sh\necho "$2" >&2; [ "$2" != "$FAILING" ]\n')
        shutil.copy(ROOT / "scripts/long-tests.py", directory / "scripts")
        self.git("init")
        self.set_version("1.0.0")

    def git(self, *arguments):
        return run(["git", "-C", self.directory, "-c", "user.name=t", "-c", "user.email=t@example.org", *arguments]).stdout.strip()

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def commit(self):
        self.git("add", ".")
        self.git("commit", "--allow-empty", "--no-gpg-sign", "-m", "change")
        return self.git("rev-parse", "--short=12", "HEAD")

    def set_version(self, version):
        self.write("Sources/System/CSupport/include/csupport.h", '#define MOONRAFT_VERSION "%s"\n' % version)
        self.commit()

    def resume(self, failing=""):
        """Returns the exit code, and the stages that have run."""
        done = run([self.directory / "scripts/long-tests.py", "--candidate", "unit", "costs"], env={"FAILING": failing}, check=False)
        return done.returncode, done.stderr.split()


def test_only_the_stage_that_failed_runs_again_and_each_result_has_its_commit(tmp_path):
    candidate = Candidate(tmp_path)
    first = candidate.commit()
    assert candidate.resume(failing="unit") == (1, ["unit", "costs"])
    fixed = candidate.commit()
    assert candidate.resume() == (0, ["unit"])
    rows = [line.split("\t")[:4] for line in (tmp_path / ".build-long-runs/record.tsv").read_text().splitlines()[1:]]
    assert rows == [["unit", "1.0.0", fixed, "passed"], ["costs", "1.0.0", first, "passed"]]


def test_results_of_uncommitted_code_and_of_another_version_do_not_count(tmp_path):
    candidate = Candidate(tmp_path)
    candidate.write("Sources/new.swift", "")
    candidate.resume()
    candidate.commit()
    assert candidate.resume() == (0, ["unit", "costs"])
    assert candidate.resume() == (0, [])
    candidate.set_version("1.1.0")
    assert candidate.resume() == (0, ["unit", "costs"])
