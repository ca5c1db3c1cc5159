"""Faults that journeys with ordinary applications have found, each shortened to the steps that it needs.

A journey must break its rule until the fault is marked as fixed, and must pass from then on.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

import pytest

from ..journey import replay
from ..rules import Rule
from .layouts import ordinary
from .model import Pool
from .steps import (
    BreakLink,
    Drain,
    FailRelease,
    FillDisk,
    Lose,
    LoseLeaders,
    Release,
    Retire,
    RetireDuringJob,
    SpoilDependency,
    Update,
    UpdateAwkwardly,
)
from .steps.base import PoolStep


class Known(NamedTuple):
    """A fault of the product. The last of the steps breaks the rule."""

    subject: Literal["releases", "moves and verdicts", "updates", "links"]
    pool: Pool
    steps: list[PoolStep]
    rule: Rule
    evidence: str  # a part of the violation's text
    is_fixed: bool = False


KNOWN = {
    "a release stops the old web server before the new one has passed its check": Known(
        "releases",
        ordinary(200043, voters=1),
        [FailRelease(application="office")],
        Rule.AVAILABILITY,
        "office.test",
        is_fixed=True,
    ),
    "a release stops a web server whose successor waits for an unhealthy dependency": Known(
        "releases",
        ordinary(200006, voters=1),
        [SpoilDependency(), Release(application="office")],
        Rule.AVAILABILITY,
        "web of office",
        is_fixed=True,
    ),
    "a release in a window stops a web server because its unhealthy dependency moves": Known(
        "releases",
        ordinary(430024, "image volume"),
        [SpoilDependency(), BreakLink(steps=3), Release(application="office", maintenance=True)],
        Rule.AVAILABILITY,
        "web of office",
        is_fixed=True,
    ),
    "a drain stops a web server that then waits for an unhealthy dependency": Known(
        "moves and verdicts",
        ordinary(200001, voters=1, agents=1),
        [SpoilDependency(), Drain(target="web")],
        Rule.AVAILABILITY,
        "web of office",
        is_fixed=True,
    ),
    "a drain moves a service away from the address to which its port is bound": Known(
        "moves and verdicts",
        ordinary(200061, "bound port", voters=1, agents=1),
        [Drain(target="panel")],
        Rule.AVAILABILITY,
        "panel of office",
        is_fixed=True,
    ),
    "a drain leaves a written file behind": Known(
        "moves and verdicts",
        ordinary(200028, "written file", voters=1, agents=1),
        [Drain(target="wiki")],
        Rule.CUSTODY,
        "office-wiki",
        is_fixed=True,
    ),
    "a retirement leaves an unnamed volume behind": Known(
        "moves and verdicts",
        ordinary(200012, "unnamed volume"),
        [Retire(target="notes")],
        Rule.CUSTODY,
        "office-notes",
        is_fixed=True,
    ),
    "a retirement ends a running job": Known(
        "moves and verdicts",
        ordinary(200071, "nightly job"),
        [RetireDuringJob()],
        Rule.SERVICES,
        "office-report",
        is_fixed=True,
    ),
    "the verdict on a loss ignores a voter's full disk": Known(
        "moves and verdicts",
        ordinary(43, "exclusive"),
        [FillDisk(voter=1), Lose(target="leader")],
        Rule.SURVIVAL,
        "does not work",
        is_fixed=True,
    ),
    "the verdict on a loss ignores a broken link between the other voters": Known(
        "moves and verdicts",
        ordinary(12, "exclusive"),
        [BreakLink(voter=1), Lose(target="leader")],
        Rule.SURVIVAL,
        "does not work",
        is_fixed=True,
    ),
    "a round moves a service away from the address to which its port is bound, and halts": Known(
        "moves and verdicts",
        ordinary(200065, "bound port", voters=1, agents=1),
        [Update()],
        Rule.PATCHING,
        "office-panel",
        is_fixed=True,
    ),
    "a job that runs after the reboot counts as harm of the update": Known(
        "updates",
        ordinary(15, "nightly job", voters=1),
        [UpdateAwkwardly(meets="nightly job")],
        Rule.PATCHING,
        "office-report",
        is_fixed=True,
    ),
    "a slow start of Docker halts the round for good": Known(
        "updates",
        ordinary(15, voters=1),
        [UpdateAwkwardly(meets="slow engine")],
        Rule.PATCHING,
        "container probe",
        is_fixed=True,
    ),
    # About one loss in five does it, so forty make the outcome independent of the timing.
    "an agent asks the dead leader for its lease until its exclusive service is stopped": Known(
        "links",
        ordinary(28, "exclusive", agents=2),
        [LoseLeaders(times=40)],
        Rule.BYSTANDERS,
        "office-mailer",
        is_fixed=True,
    ),
}


@pytest.mark.parametrize("known", KNOWN.values(), ids=KNOWN)
def test_a_known_fault_breaks_its_rule_until_it_is_fixed(known):
    journey = replay(known.pool, known.steps)
    assert journey.steps == known.steps, journey.report(with_output=True)
    if known.is_fixed:
        assert journey.violation is None, journey.report(with_output=True)
        return
    assert journey.violation is not None, "the journey passes; if its fault is fixed, set is_fixed=True"
    assert journey.violation.rule is known.rule, journey.report(with_output=True)
    assert known.evidence in journey.violation.detail, journey.report(with_output=True)
