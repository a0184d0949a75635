"""The rules by which the comparison with etcd (Tests/Long/torture/availability.py) fails a scenario."""

import pytest

from probes import LOST, Call
from verdict import Scenario, complaints


def calls(percent, kind="put", error="timed out"):
    return [Call(kind, 0, "", None if number < percent else error) for number in range(100)]


@pytest.mark.parametrize("properties, etcd, ours, expected", [
    ({}, calls(90), calls(85), []),
    ({}, calls(90), calls(84), ["less than etcd: put"]),
    (dict(elects=True), calls(90), calls(75), []),
    (dict(elects=True), calls(90), calls(74), ["less than etcd: put"]),
    ({}, calls(50, "work"), calls(99, "work"), ["work below 100 %"]),
    ({}, calls(50), calls(99, error=LOST), [LOST]),
    ({}, calls(0), calls(0), ["etcd has served nothing, so the scenario compares nothing"]),
    (dict(at_least={"put": 90}), calls(50), calls(89), ["put below 90 %"]),
    (dict(exception={"put": 50}), calls(100), calls(50), []),
    (dict(exception={"put": 50}), calls(100), calls(49), ["put below 50 %"]),
    (dict(exception={"put": 50}), calls(100), calls(100), ["the exception is not needed"]),
    (dict(exception={"put": 50}), calls(100) + calls(100, "get"), calls(50) + calls(50, "get"), ["less than etcd: get"]),
    (dict(known_issue={"put": 50}), calls(100), calls(50), []),
    (dict(known_issue={"put": 50}), calls(100), calls(100), []),
])
def test_the_verdict_on_two_shares(properties, etcd, ours, expected):
    assert complaints(Scenario(None, **properties), etcd, ours) == expected
