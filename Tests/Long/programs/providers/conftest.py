"""One member with the files of a recipe, and etcdctl as its client."""

import pytest

from accounts import FLAGS
from harness import ETCDCTL_35, Server, without_id
from waiting import run


class Member(Server):
    def error_of(self, *arguments, user=None, **options):
        """The last line that etcdctl prints if it fails, otherwise None."""
        done = run([ETCDCTL_35, *self.ctl_flags, "--command-timeout=60s", "--dial-timeout=60s", *(["--user", user] if user else []),
                    *arguments], check=False, **options)
        return without_id(done.stderr.splitlines()[-1]) if done.returncode else None


@pytest.fixture
def member_with(tmp_path):
    """Starts a member with a configuration file, after these replacements in it."""
    started = []

    def member_with(config, replacements):
        text = config.read_text()
        for old, new in replacements.items():
            assert old in text
            text = text.replace(old, new)
        directory = tmp_path / ("member%d" % len(started))
        directory.mkdir()
        adapted = directory.with_suffix(".toml")
        adapted.write_text(text)
        started.append(Member(directory, config=adapted, flags=FLAGS))
        return started[-1].start()

    yield member_with
    for member in started:
        member.stop()
        print(member.tail())
