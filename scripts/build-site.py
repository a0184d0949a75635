#!/usr/bin/env python3
"""Builds a searchable site of docs/ with Zensical, in .build-site/site. It fails on a dead link.

Links that lead out of docs/, to the code or to the documents beside it, become links to the repository.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DOCS, WORK, CONFIGURATION = ROOT / "docs", ROOT / ".build-site", ROOT / "zensical.toml"
#: A block or a span of code, which stays as it is, or else the target of a link.
LINK = re.compile(r"^```.*?^```|`[^`\n]*`|\]\((\.\./[^)\s]*)\)", re.M | re.S)


def with_links_to_repository(page, repository):
    def rewrite(match):
        path, mark, anchor = (match[1] or "").partition("#")
        target = (page.parent / path).resolve()
        if not match[1] or target.is_relative_to(DOCS):
            return match[0]
        if not target.exists():
            sys.exit("%s links to %s, which does not exist" % (page.relative_to(ROOT), path))
        return "](%s/blob/main/%s%s%s)" % (repository, target.relative_to(ROOT), mark, anchor)

    return LINK.sub(rewrite, page.read_text(encoding="utf-8"))


def main():
    repository = subprocess.check_output([ROOT / "scripts/repository-url.sh"], text=True).strip()
    shutil.rmtree(WORK, ignore_errors=True)
    shutil.copytree(DOCS, WORK / "docs")
    settings = CONFIGURATION.read_text().replace("[project]\n", '[project]\nrepo_url = "%s"\n' % repository)
    (WORK / CONFIGURATION.name).write_text(settings)
    for page in DOCS.rglob("*.md"):
        (WORK / page.relative_to(ROOT)).write_text(with_links_to_repository(page, repository), encoding="utf-8")
    sys.exit(subprocess.run([Path(sys.executable).with_name("zensical"), "build", "--strict"], cwd=WORK).returncode)


if __name__ == "__main__":
    main()
