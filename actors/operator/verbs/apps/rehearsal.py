"""Verbs about rehearsed deployments, drills of backups and updates of images.  The leader carries them out."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.apps.rehearsals.records import Candidate, NewImage, Probe, Purpose, Rehearsals
from argosy_core.rules.sessions import PageRequests
lazy from argosy_core.rules.apps.rehearsals.comparison import Subject
lazy from argosy_core.rules.apps.rehearsals.updates import Tag

from ...arguments import UnitFile
from ...verb import Deferred, Verb
from .app import AppArguments, DeployArguments

#: In the place of a calendar: once, at once; and no longer.
NOW = "now"
NEVER = "never"


class RehearseArguments(DeployArguments, frozen=True):
    """``backs_up``: a backup is made between the rehearsal and the release."""

    tests: tuple[Probe, ...] = ()
    backs_up: bool = False


class ScheduleArguments(AppArguments, frozen=True):
    """``every``: a value of OnCalendar=, :data:`NOW` or :data:`NEVER`.  Other settings default to the schedule's."""

    every: str = NOW
    tests: tuple[Probe, ...] | None = None
    min_age: float | None = None
    #: Whether an update checks services by comparison with the live release.
    compares: bool | None = None
    #: Whether an update is deployed in a maintenance window.
    maintenance: bool | None = None


class ObstaclesArguments(ScheduleArguments, frozen=True):
    """The runs in question; ``every`` and ``min_age`` make no difference."""

    purpose: Purpose = Purpose.UPDATE


class SubjectsArguments(AppArguments, frozen=True):
    """``compares``: the answer includes ports and routes."""

    compares: bool = False
    #: If it names a service, the answer has only that one, with its memory settings and the status of its front page.
    examined: str = ""


class ObserveArguments(AppArguments, frozen=True):
    """A service of a clone, and the requests to send to it."""

    service: str
    requests: PageRequests = ()


class ShowArguments(AppArguments, frozen=True):
    """The answer waits for a few seconds while the active run is at ``step``."""

    step: str = ""


class ImagesArguments(AppArguments, frozen=True):
    """The images that an update takes."""

    images: tuple[NewImage, ...]


class UpdatePlan(Struct, frozen=True):
    """The release of an update.  ``local``: the volumes that need a backup, because they can have no snapshot."""

    candidate: Candidate
    local: tuple[str, ...]


class Service(Struct, frozen=True):
    """What a service of a live release can prove."""

    name: str
    image: str
    is_checked: bool  # by a health check, or by the exit status of a job
    is_idle: bool  # the release does not start it
    seconds: float | None = None  # of a job that this release has run
    lag: float = 0.0  # seconds after the release for which a failure may still be hidden
    only_connects: bool = False  # its health check shows that it has started, and no more
    stem: str = ""  # its name in its unit


def deployment_of(name: str, candidate: Candidate) -> DeployArguments:
    """The arguments that deploy a candidate."""
    return DeployArguments(
        files=[UnitFile(unit, text, unit) for unit, text in candidate.texts.items()],
        name=name,
        replicas=candidate.replicas,
        search=candidate.search,
        checkout=candidate.checkout,
        no_snapshot=candidate.no_snapshot,
        reading=candidate.reading,
        provenance=candidate.provenance,
        kept=candidate.kept,
        ended=candidate.ended,
    )


@Deferred
def _tags() -> type[list[Tag]]:
    return list[Tag]


@Deferred
def _subjects() -> type[list[Subject]]:
    return list[Subject]


REHEARSE = Verb("app.rehearse", RehearseArguments).answering(Rehearsals)
UPDATE = Verb("app.update", ScheduleArguments).answering(Rehearsals)
VERIFY = Verb("app.verify", ScheduleArguments).answering(Rehearsals)
CANCEL = Verb("app.cancel-rehearsal", AppArguments).answering(Rehearsals)
SHOW = Verb("app.rehearsals", ShowArguments).answering(Rehearsals)

CHECK = Verb("app.check-updates", ScheduleArguments).answering(_tags)
PLAN_UPDATE = Verb("app.plan-update", ImagesArguments)
SERVICES = Verb("app.rehearsal-services", AppArguments)
SUBJECTS = Verb("app.rehearsal-subjects", SubjectsArguments).answering(_subjects)
OBSERVE = Verb("app.observe", ObserveArguments)
OBSTACLES = Verb("app.rehearsal-obstacles", ObstaclesArguments).answering(list[str])
LOST_IMAGES = Verb("app.lost-images", AppArguments)
