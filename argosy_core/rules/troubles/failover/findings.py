"""Turns obstacles to failover into findings of ``argosy doctor``.  Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

from ..report import OBSTACLE, Check, Problem, some
from .obstacles import with_placeholder
from .survival import Obstacle, ObstacleKind

#: By kind of obstacle, the ids of other findings that say the same.
_REPORTED_AS = {
    ObstacleKind.QUORUM: ("no-quorum", "quorum-margin", "no-standby"),
    ObstacleKind.LOCAL_VOLUME: ("no-storage", "not-replicated/{application}"),
    ObstacleKind.SECRET: ("secret-missing/{subject}",),
}


def findings_of(
    obstacles: Mapping[str, Iterable[Obstacle]], known: Container[str], check: Check, before_storage: Sequence[str]
) -> Iterator[Problem]:
    """Yield a finding for each obstacle that needs one, given the obstacles of each application.

    ``known`` has the ids of the other findings.  An obstacle of several applications is reported once.
    An empty name stands for the cluster itself.
    ``before_storage`` has the commands that must precede the first replication.
    """
    affected: dict[Obstacle, list[str]] = {}
    for application, own in obstacles.items():
        for obstacle in own:
            patterns = () if obstacle.domain else _REPORTED_AS.get(obstacle.kind, ())
            ids = (pattern.format(application=application, subject=obstacle.subject) for pattern in patterns)
            if obstacle.is_finding and not any(finding_id in known for finding_id in ids):
                affected.setdefault(obstacle, []).append(application)
    counts = Counter[str]()
    for obstacle, applications in affected.items():
        stem = "/".join(filter(None, (OBSTACLE, obstacle.kind, obstacle.domain.replace(" ", "-"), obstacle.subject)))
        counts[stem] += 1
        advice = with_placeholder(obstacle, applications[0])
        preparations = before_storage if obstacle.kind is ObstacleKind.LOCAL_VOLUME else ()
        victims = some(applications) or "the cluster"
        yield Problem(
            check=check,
            id=stem if counts[stem] == 1 else f"{stem}/{counts[stem]}",
            app=applications[0],
            shared_by=tuple(filter(None, applications)),
            summary=obstacle.reason,
            reason=f"the loss of {obstacle.domain or 'one machine'} could take {victims} down",
            remedy=advice.remedy,
            fix=" && ".join([*preparations, advice.fix]),
        )
