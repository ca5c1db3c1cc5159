"""Judges the votes for the loss of a site or provider, and sums up the obstacles of all of them. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from ...cluster.failure_domains import Domain, Level
from ...cluster.quorum import Votes
from ...cluster.sites import UNLABELLED, label_advice
from ...cluster.vote_spread import VoteSpread
from ...cluster.voters import VOTERS_ACCEPTED
from ...unitfile.directives.limits import shortened
from ..equipment import Equipment
from ..trouble import argosy
from .survival import DomainSurvival, Obstacle, ObstacleKind, Survival

#: The remedy for a quorum that voters or links which do not work have weakened.
REPAIR = "Repair that. To see how"
#: The most obstacles and reasons in an answer.
_OBSTACLES_MAX = 100
_REASONS_MAX = 10
#: With such an obstacle to the loss of a machine, another of its kind would only repeat the advice.
_OF_THE_CLUSTER = (ObstacleKind.STORAGE, ObstacleKind.INGRESS)


def add_machine(level: Level, equipment: Equipment) -> str:
    """Return the command that adds a machine in another site, or at another provider."""
    return f"{equipment.add_machines()} --metadata {level}={level.upper()}"


def of_quorum(domain: Domain, votes: Votes, equipment: Equipment) -> list[Obstacle]:
    """Return an obstacle unless the voters outside a domain form a quorum."""
    remaining = votes.without(domain.machines)
    if remaining.has_quorum and votes.is_external:
        reason = "Argosy does not know where the members of the external store are"
        return [Obstacle(ObstacleKind.QUORUM, "", reason, "Check that no site has half of them", is_certain=False)]
    if remaining.has_quorum:
        return []
    reason = f"without {domain}, {remaining.reached} of {len(votes.voters)} votes would remain, which is no quorum"
    if len(votes.voters - domain.machines) >= votes.needed:
        return [Obstacle(ObstacleKind.QUORUM, "", f"{reason}, because {remaining.causes()}", REPAIR, argosy("doctor"))]
    return [Obstacle(ObstacleKind.QUORUM, "", reason, *_quorum_advice(domain, votes, equipment))]


def _quorum_advice(domain: Domain, votes: Votes, equipment: Equipment) -> tuple[str, str]:
    def can_spread(size: int) -> bool:
        spread = VoteSpread.attainable(votes.members.values(), size)
        return spread.over_sites if domain.level is Level.SITE else spread.over_providers

    if can_spread(len(votes.voters)):
        remedy = "The votes spread by themselves once all members are upgraded, work and reach each other. To check"
        return remedy, argosy("doctor")
    unlabelled = [votes.names[member] for member, location in votes.members.items() if location.site == UNLABELLED]
    if unlabelled and domain.level is Level.SITE:
        return label_advice(unlabelled)
    size = min(filter(can_spread, VOTERS_ACCEPTED), key=lambda size: abs(size - len(votes.voters)), default=0)
    if size:
        cost = ", though they outlast fewer lost machines" if size < len(votes.voters) - 1 else ""
        remedy = f"Have {size} voters, which can be spread over the {domain.level}s{cost}"
        return remedy, argosy("cluster", "voters", str(size))
    return f"Votes are needed from three {domain.level}s, so add a voter", add_machine(domain.level, equipment)


def summarize(found: Mapping[Domain, Sequence[Obstacle]], of_machines: Survival, is_pair: bool) -> DomainSurvival:
    """Return the verdict on the domains of one level. It is never better than that on single machines.

    ``is_pair`` says that two domains share all votes.
    """
    causes = {domain: [obstacle for obstacle in own if obstacle.is_certain] for domain, own in found.items()}
    fatal = [domain for domain in found if causes[domain]]
    obstacles = [obstacle for own in found.values() for obstacle in own]
    answer: Literal["yes", "no", "unknown"] = "no"
    if fatal:
        reasons = [_naming(domain, causes[domain][0]) for domain in fatal]
        if is_pair:
            reasons.append(f"two {fatal[0].level}s can never both be expendable")
    elif of_machines.answer == "no":
        reasons = list(of_machines.reasons)
    else:
        reasons = [*(obstacle.reason for obstacle in obstacles), *of_machines.reasons]
        answer = "unknown" if reasons else "yes"
    said = {obstacle.reason for obstacle in of_machines.obstacles}
    said_kinds = {obstacle.kind for obstacle in of_machines.obstacles if obstacle.kind in _OF_THE_CLUSTER}
    further = {obstacle.reason: obstacle for obstacle in obstacles if obstacle.kind not in said_kinds}
    return DomainSurvival(
        answer=answer,
        reasons=tuple(shortened(list(dict.fromkeys(reasons)), _REASONS_MAX)),
        fatal=tuple(domain.name for domain in fatal),
        obstacles=tuple(obstacle for reason, obstacle in further.items() if reason not in said)[:_OBSTACLES_MAX],
    )


def _naming(domain: Domain, obstacle: Obstacle) -> str:
    """An obstacle that was found for a domain names it already."""
    return obstacle.reason if obstacle.domain else f"it needs {domain}, because {obstacle.reason}"
