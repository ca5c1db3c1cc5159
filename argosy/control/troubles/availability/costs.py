"""Tells what a change of the members would cost, by comparing the verdicts before and after it."""

from __future__ import annotations

from collections.abc import Iterator

from actors.operator.verbs.cluster import CostsArguments
from argosy_core.rules.cluster import voters
from argosy_core.rules.troubles.failover.survival import DomainSurvival, Obstacle, Survival
from argosy_core.rules.troubles.report import some

from ...call import Call
from ...state.quorum import voters_wanted
from . import failover, survival
from .prospect import Prospect


async def of_change(call: Call, args: CostsArguments) -> list[str]:
    """Return a warning, with its remedy, for each verdict that would turn to no."""
    status = await call.status()
    present = await Prospect.present(call)
    gone = [call.fleet.find_machine(args.without)] if args.without else []
    votes = present.votes.removing(gone[0]) if gone else present.votes
    size = args.voters if args.voters in voters.VOTERS_ACCEPTED else await voters_wanted(call)
    planned = Prospect(voters.settled(votes, status.leader, size), frozenset(gone))
    if planned == present:
        return []
    names = failover.applications(call)
    after = await failover.verdicts(call, names, planned)
    failing = [name for name, verdict in after.items() if any(_failures(verdict))]
    before = await failover.verdicts(call, failing, present)
    unchecked = [name for name in names if name not in after or (name in failing and name not in before)]
    before[""] = await survival.of_votes(call, present)
    after[""] = await survival.of_votes(call, planned)
    affected: dict[tuple[str, str], list[str]] = {}
    for name in sorted(before):
        known = dict(_failures(before[name]))
        for level, obstacle in _failures(after[name]):
            if level not in known:
                advice = f"{obstacle.reason}. {': '.join(filter(None, (obstacle.remedy, obstacle.fix)))}"
                affected.setdefault((level, advice), []).append(name)
    warnings = [
        f"{some(filter(None, subjects)) or 'the cluster'} will no longer survive the loss of any one {level}: {advice}"
        for (level, advice), subjects in affected.items()
    ]
    if unchecked:
        warnings.append(f"the effect on {some(unchecked)} was not checked; 'argosy app status APP' shows it afterwards")
    return warnings


def _failures(verdict: Survival) -> Iterator[tuple[str, Obstacle]]:
    """Yield each level whose answer is no, with its first cause. That may be the cause of a smaller loss."""
    causes: list[Obstacle] = []
    levels: dict[str, Survival | DomainSurvival] = {"machine": verdict, **verdict.wider}
    for level, own in levels.items():
        causes = [obstacle for obstacle in own.obstacles if obstacle.is_certain] or causes
        if own.answer == "no" and causes:
            yield level, causes[0]
