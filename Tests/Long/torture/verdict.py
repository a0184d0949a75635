"""Compares the calls of one scenario against etcd with those against Moonraft."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Callable

from probes import WRONG
from trial import WORK

#: Percentage points by which Moonraft's share of a kind of probe may be lower.
TOLERANCE = 5
#: The same if leaders are elected. Both servers wait for a random time of one to two seconds, and again after a split vote.
ELECTION_TOLERANCE = 15


@dataclass
class Scenario:
    play: Callable
    #: Whether the shares depend on the luck of an election.
    elects: bool = False
    #: The size of each member's own file system, if it needs one.
    volume_mib: int | None = None
    #: Percentages by kind that Moonraft must reach even if etcd does not.
    at_least: dict = field(default_factory=dict)
    #: The kinds of which Moonraft serves less on purpose (docs/reference/divergence.md), each with the percentage that remains.
    exception: dict = field(default_factory=dict)
    #: The same for a fault that is not fixed yet (docs/reference/known-issues.md). It need not show in every run.
    known_issue: dict = field(default_factory=dict)


def shares(calls):
    """The percentage of successful calls, by kind."""
    successes = Counter(call.kind for call in calls if call.error is None)
    return {kind: 100 * successes[kind] / total for kind, total in Counter(call.kind for call in calls).items()}


def wrong_responses(calls):
    return sorted({call.error for call in calls if call.error in WRONG})


def complaints(scenario, etcd_calls, our_calls):
    """Why Moonraft fails the scenario; empty if it passes."""
    theirs, ours = shares(etcd_calls), shares(our_calls)
    if not any(theirs.values()):
        return ["etcd has served nothing, so the scenario compares nothing"]
    tolerance = ELECTION_TOLERANCE if scenario.elects else TOLERANCE
    less = [kind for kind in theirs if ours.get(kind, 0) < theirs[kind] - tolerance]
    allowed = {**scenario.exception, **scenario.known_issue}

    found = wrong_responses(our_calls)
    if undeclared := [kind for kind in less if kind not in allowed]:
        found.append("less than etcd: " + ", ".join(undeclared))
    if scenario.exception and all(ours.get(kind, 0) >= 100 - tolerance for kind in scenario.exception):
        found.append("the exception is not needed")
    floors = {**({WORK: 100} if WORK in theirs else {}), **scenario.at_least, **allowed}
    return found + ["%s below %d %%" % (kind, floor) for kind, floor in floors.items() if ours.get(kind, 0) < floor]
