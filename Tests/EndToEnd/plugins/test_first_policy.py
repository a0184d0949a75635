"""docs/plugins/rules.md works as printed."""

import pytest

from transcripts import Reader

pytestmark = pytest.mark.moonraft

PAGE = "docs/plugins/rules.md"


def test_the_first_policy_passes_its_test_warns_and_then_rejects(tmp_path):
    with Reader(tmp_path, PAGE) as reader:
        reader.follow(PAGE)
        assert "would deny" in reader.member.log_text()
        for value in ("text", "3", "{}", '{"replicas": "3"}', '{"replicas": 0}'):
            assert "replicas must be from 1 to 10" in reader.type("moonctl put /services/web '%s'" % value)[1]
