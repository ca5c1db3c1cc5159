"""What the store keeps of an application's rehearsals.  Times are in seconds since 1970."""

from __future__ import annotations

from enum import StrEnum

from msgspec.structs import replace

from ...records import Record
from ..data_search import Search
from ..records import Checkout, Provenance, Reading

#: :class:`Rehearsals` by application, and the :class:`Candidate` of a rehearsed deployment while that is under way.
REHEARSALS = b"/_argosy/app-rehearsals/"
CANDIDATES = b"/_argosy/app-candidates/"
#: How many runs are kept for each purpose, and how many rejected images.
RUNS_KEPT = 5
REJECTED_KEPT = 200
#: The limits of a report: the entries of each list, and the characters of one entry.
LINES_MAX = 20
LINE_CHARS_MAX = 300


class Purpose(StrEnum):
    """Why a clone is made."""

    DEPLOY = "deploy"
    UPDATE = "update"
    DRILL = "drill"  # of a backup


class Verdict(StrEnum):
    """What the clone has shown."""

    PASSED = "passed"
    FAILED = "failed"
    INCONCLUSIVE = "inconclusive"


class Outcome(StrEnum):
    """How a run has ended."""

    LIVE = "live"
    VERIFIED = "verified"
    UNCHANGED = "unchanged"  # there was nothing to deploy
    FAILED = "failed"  # in the clone
    INCONCLUSIVE = "inconclusive"
    HELD = "held"  # a rule or a refusal has stopped it
    CANCELED = "canceled"
    ROLLED_BACK = "rolled-back"  # it passed in the clone, and was undone in production

    @property
    def is_good(self) -> bool:
        """Whether nobody needs to act."""
        return self in (Outcome.LIVE, Outcome.VERIFIED, Outcome.UNCHANGED)


class DataHold(StrEnum):
    """Why a new image does not fit the existing data."""

    FORMAT = "format"  # another major version, or other data paths
    C_LIBRARY = "c-library"  # text would be sorted differently


class Sponsor(Record, frozen=True, omit_defaults=True):
    """The caller on whose behalf the cluster acts.  The grant is looked up again for each step."""

    name: str
    is_administrator: bool = False
    needs_grant: bool = True  # False for a machine's root, and in a cluster without TLS


class Probe(Record, frozen=True):
    """A command from ``--test``, which must succeed in a container of the clone."""

    service: str
    argv: tuple[str, ...]


class NewImage(Record, frozen=True, omit_defaults=True):
    """A tag that has moved.  ``old`` and ``new`` are names with digests."""

    tag: str
    units: tuple[str, ...]
    old: str
    new: str


class Report(Record, frozen=True, omit_defaults=True):
    """What was observed in the clone."""

    seconds: float = 0.0  # that the release took there
    jobs: dict[str, float] = {}  # seconds by service
    refused: tuple[str, ...] = ()  # connections and names
    unchecked: tuple[str, ...] = ()  # services with neither a health check nor a test
    notes: tuple[str, ...] = ()
    log: tuple[str, ...] = ()
    compared: tuple[str, ...] = ()  # what each service has done like the live release


class Run(Record, frozen=True, omit_defaults=True):
    """A rehearsal, and the release that follows it."""

    purpose: Purpose
    sponsor: Sponsor
    began: float
    after: int  # the application's newest release at that time
    tests: tuple[Probe, ...] = ()
    number: int = 0
    is_scheduled: bool = False
    min_age: float = 0.0
    images: tuple[NewImage, ...] = ()
    backup: str = ""  # the id of the one that a drill restores
    attempts: int = 0
    step: str = "waiting for the leader"
    verdict: Verdict | None = None
    report: Report = Report()
    release: int = 0  # in production
    outcome: Outcome | None = None
    reason: str = ""
    ended: float = 0.0
    hold: DataHold | None = None  # if it was held because of the data
    relapse: str = ""  # how the old release has failed after the rollback of this one
    way_back: str = ""  # only in answers, while the old release keeps failing: what to do
    restarts: tuple[str, ...] = ()  # why each attempt after the first was needed
    compares: bool = False  # services are also checked by comparison with the live release
    held: tuple[NewImage, ...] = ()  # the new images that it leaves out, because nothing checks a service
    lacks_checks: bool = False  # it was held for that reason
    maintenance: bool = False  # the release of this update gets a maintenance window
    is_quotable: bool = False  # ``reason`` has no output of the application


class Schedule(Record, frozen=True, omit_defaults=True):
    """Repeats updates or drills.  ``every``: a value of OnCalendar=."""

    every: str
    sponsor: Sponsor
    since: float
    due: float | None  # None if the calendar has no further time
    tests: tuple[Probe, ...] = ()
    min_age: float = 0.0
    problem: str = ""  # why the last search for images has failed
    compares: bool = False
    maintenance: bool = False  # likewise


class Proof(Record, frozen=True):
    """A drill that has passed."""

    backup: str
    time: float


class Rehearsals(Record, frozen=True, omit_defaults=True):
    """The runs and schedules of one application.  Only the newest run can be active."""

    runs: tuple[Run, ...] = ()
    schedules: dict[Purpose, Schedule] = {}
    clone: str = ""  # recorded before it is created, and until it is removed
    proof: Proof | None = None
    dismissed: int = 0  # the failures of drills up to this run are no longer reported
    looked: float = 0.0  # when the registries were last asked
    seen: dict[str, float] = {}  # when each new image was first seen
    rejected: tuple[tuple[str, str], ...] = ()  # images that no update takes, with the reason; the newest last
    holds: dict[str, DataHold] = {}  # for those of them that do not fit the data

    @property
    def active(self) -> Run | None:
        """The run that is under way."""
        return self.runs[-1] if self.runs and self.runs[-1].outcome is None else None

    @property
    def requests(self) -> set[tuple[Purpose, Sponsor, tuple[Probe, ...]]]:
        """What the leader is asked to do, now or by a schedule."""
        found = {(purpose, one.sponsor, one.tests) for purpose, one in self.schedules.items()}
        return found | ({(run.purpose, run.sponsor, run.tests)} if (run := self.active) else set())

    def last(self, purpose: Purpose) -> Run | None:
        """The newest run that came to a result."""
        void = (None, Outcome.CANCELED, Outcome.UNCHANGED)
        return next((run for run in reversed(self.runs) if run.purpose is purpose and run.outcome not in void), None)

    def adding(self, run: Run) -> Rehearsals:
        """With a new run, which gets the next number."""
        dropped = [one for one in self.runs if one.purpose is run.purpose][: 1 - RUNS_KEPT]
        kept = (one for one in self.runs if one not in dropped or one is self.last(run.purpose))
        return replace(self, runs=(*kept, replace(run, number=self.runs[-1].number + 1 if self.runs else 1)))

    def with_run(self, run: Run) -> Rehearsals:
        """With a new state of the newest run."""
        return replace(self, runs=(*self.runs[:-1], run))

    def with_schedule(self, purpose: Purpose, schedule: Schedule | None) -> Rehearsals:
        """With another schedule, or without one."""
        others = {key: one for key, one in self.schedules.items() if key is not purpose}
        return replace(self, schedules=others | ({purpose: schedule} if schedule is not None else {}))

    def rejecting(self, reasons: dict[str, str], holds: dict[str, DataHold] | None = None) -> Rehearsals:
        """With further images that no update may take."""
        older = (pair for pair in self.rejected if pair[0] not in reasons)
        rejected = (*older, *reasons.items())[-REJECTED_KEPT:]
        known = self.holds | (holds or {})
        return replace(self, rejected=rejected, holds={image: known[image] for image, _ in rejected if image in known})


class Candidate(Record, frozen=True, omit_defaults=True):
    """The release that is rehearsed.  While it is stored, its images, files and secrets are not cleaned up."""

    texts: dict[str, str]
    replicas: dict[str, int] = {}
    reading: Reading | None = None
    checkout: Checkout | None = None
    search: Search | None = None
    no_snapshot: bool = False
    backs_up: bool = False
    no_backup: bool = False
    maintenance: bool = False
    provenance: Provenance | None = None
    ignore_obstacles: bool = False
    kept: tuple[str, ...] = ()
    ended: tuple[str, ...] = ()
