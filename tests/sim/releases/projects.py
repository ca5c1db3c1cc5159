"""Projects that are generated from what real programs do, and what Compose makes of their release.

Each has a database, a service ``web`` with a route and a health check, a ``worker`` without a port, and perhaps a job
``migrate``. The services restart by themselves. One release changes everything but the database.

Nothing here knows Argosy's rules or the simulator, so the same projects can run on a real engine.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, fields
from enum import Enum
from functools import cache, reduce
from itertools import combinations, product
from operator import and_
from typing import NamedTuple


class Migrator(Enum):
    """Who migrates, when it starts. ``web`` depends on the successful end of a job."""

    NOBODY = "nobody"
    WEB = "web"
    WORKER = "worker"
    JOB = "job"


class Manner(Enum):
    """How it migrates. All but ``INDEX`` and ``TRANSACTION`` begin with a quick ALTER TABLE of what the pages read."""

    NONE = "none"
    #: One long statement, during which the database sends nothing.
    STATEMENT = "statement"
    #: One long statement, during which PostgreSQL sends a notice each second.
    NOTICES = "notices"
    #: One long ALTER TABLE, during which MariaDB sends a progress report every five seconds.
    PROGRESS = "progress"
    #: CREATE INDEX CONCURRENTLY, which keeps no page waiting.
    INDEX = "index"
    #: Twenty updates of rows a second, on one connection.
    QUICK = "quick"
    #: One update of rows a second, on one connection.
    PACED = "paced"
    #: One CREATE TABLE a second, on one connection.
    TABLES = "tables"
    #: One CREATE TABLE a second, each by a new client.
    CLIENTS = "clients"
    #: Its ALTER TABLE has a ``lock_timeout``, and is repeated until it gets its lock. One long statement follows.
    IMPATIENT = "impatient"
    #: One update of rows a second, all in one transaction of PostgreSQL.
    TRANSACTION = "transaction"


class Length(Enum):
    """How long the migration takes if nothing is in its way. See :meth:`Project.migration_s`."""

    NONE = "none"
    BRIEF = "brief"
    #: Half a deadline.
    SHORT = "short"
    #: More than one deadline.
    LONG = "long"
    #: More than three deadlines.
    HUGE = "huge"


class Port(Enum):
    """What the port of the migrating container does meanwhile."""

    NONE = "portless"
    CLOSED = "closed"
    ANSWERS_503 = "503"


class Holder(Enum):
    """Whose old version keeps a transaction open on the table that the migration alters."""

    NOBODY = "unlocked"
    WEB = "weblock"
    #: ``web`` has two replicas, and each holds the lock.
    REPLICA = "replicalock"
    WORKER = "workerlock"


class Meanwhile(Enum):
    """What the new versions of the other services do until the migration has ended."""

    #: They need no migration: ``web`` serves, and the worker looks for jobs.
    CARRY_ON = "carryon"
    #: They ask for the schema's version every two seconds. ``web`` keeps its port closed.
    WAIT = "wait"
    #: The worker waits likewise, and names the migrating service in ``depends_on``.
    DEPEND = "depend"
    #: They would migrate too, and wait for the advisory lock by which the migration tool takes turns.
    QUEUE = "queue"
    EXIT = "exit"
    #: They wait and fail their health check, which the worker has only here. ``web`` answers with 503.
    FAIL_CHECK = "failcheck"


class Worker(Enum):
    """What the worker does once it is up, in both versions."""

    #: It asks for a job five times a second, and finds none.
    POLLS = "polls"
    #: It does five jobs a second, and each writes a row.
    BUSY = "busy"
    #: It is a spare scheduler, and waits for good for the advisory lock that the active one holds.
    STANDS_BY = "standby"


class Afterwards(Enum):
    """What the new ``web`` does once the migration has ended, or at once if it does not wait for that.

    Only a version that works passes its check.
    """

    WORKS = "works"
    EXITS = "exits"
    #: It keeps an idle connection to the database.
    HANGS = "hangs"
    #: It tries a login each second, which the database refuses, and prints a line each time.
    RETRIES = "retries"


class OldVersion(Enum):
    """What the old version makes of the migration. One that is already running always carries on."""

    WORKS = "tolerant"
    #: It exits at its start once the migration has changed anything.
    REFUSES = "refuses"
    #: It works on the new data. But a migration that is cut off leaves its lock set, and then no version starts.
    LOCKED_OUT = "lockedout"


class Order(Enum):
    """The ``update_config.order`` of ``web``."""

    START_FIRST = "startfirst"
    STOP_FIRST = "stopfirst"


class Visits(Enum):
    NONE = "unvisited"
    #: Pages, which read the table.
    PAGES = "pages"
    #: Pages, and every ten seconds a file that needs no database.
    PAGES_AND_FILE = "static"


#: Argosy's default for the seconds in which a new container must become ready.
DEADLINE_S = 300.0
_DEADLINES = {Length.NONE: 0, Length.SHORT: 0.5, Length.LONG: 1.4, Length.HUGE: 3.5}
_BRIEF_S = 20.0


@dataclass(frozen=True, slots=True)
class Project:
    migrator: Migrator = Migrator.NOBODY
    manner: Manner = Manner.NONE
    length: Length = Length.NONE
    port: Port = Port.NONE
    holder: Holder = Holder.NOBODY
    meanwhile: Meanwhile = Meanwhile.CARRY_ON
    worker: Worker = Worker.POLLS
    afterwards: Afterwards = Afterwards.WORKS
    old_version: OldVersion = OldVersion.WORKS
    order: Order = Order.START_FIRST
    visits: Visits = Visits.PAGES

    @classmethod
    def parse(cls, name: str) -> Project:
        return cls(*(kind(word) for kind, word in zip(CHOICES, name.split("-"), strict=True)))

    @property
    def choices(self) -> tuple[Enum, ...]:
        return tuple(getattr(self, name) for name in self.__slots__)

    @property
    def name(self) -> str:
        return "-".join(choice.value for choice in self.choices)

    @property
    def migrates(self) -> bool:
        return self.migrator is not Migrator.NOBODY

    @property
    def engines(self) -> tuple[str, ...]:
        """The databases that can do what this project does."""
        if self.manner is Manner.PROGRESS:
            return ("mariadb",)
        needs_postgres = self.manner in (Manner.NOTICES, Manner.INDEX, Manner.TRANSACTION)
        return ("postgres",) if needs_postgres else ("postgres", "mariadb")

    def migration_s(self, deadline_s: float = DEADLINE_S) -> float:
        return _BRIEF_S if self.length is Length.BRIEF else _DEADLINES[self.length] * deadline_s

    def __str__(self) -> str:
        return self.name


#: The kinds of choices, in the order of a project's fields.
CHOICES: tuple[type[Enum], ...] = tuple(type(field.default) for field in fields(Project))

#: The combinations that are not generated, by their reason.
LEFT_OUT: dict[str, Callable[[Project], bool]] = {
    "A migration has a manner and a length, and nothing else has.": lambda one: (
        one.migrates != (one.manner is not Manner.NONE) or one.migrates != (one.length is not Length.NONE)
    ),
    "Of those who migrate, web has a port, and the others have none.": lambda one: (
        (one.migrator is Migrator.WEB) == (one.port is Port.NONE)
    ),
    "Without a migration, no lock is in the way, nobody waits, and the data stays as it is.": lambda one: (
        not one.migrates
        and (one.holder, one.meanwhile, one.old_version) != (Holder.NOBODY, Meanwhile.CARRY_ON, OldVersion.WORKS)
    ),
    "The worker cannot depend on itself.": lambda one: (
        one.migrator is Migrator.WORKER and one.meanwhile is Meanwhile.DEPEND
    ),
    "A transaction that has only read a table holds up nothing but its ALTER TABLE.": lambda one: (
        one.manner in (Manner.INDEX, Manner.TRANSACTION) and one.holder is not Holder.NOBODY
    ),
    "Without a lock in its way, an impatient migration is one long statement.": lambda one: (
        one.manner is Manner.IMPATIENT and one.holder is Holder.NOBODY
    ),
    "CREATE INDEX CONCURRENTLY never ends beside a statement that waits for a lock, also under Compose.": lambda one: (
        one.manner is Manner.INDEX and (one.meanwhile is Meanwhile.QUEUE or one.worker is Worker.STANDS_BY)
    ),
    "Updates of rows look like a worker's jobs, so they get three deadlines. This is worse than Compose.": lambda one: (
        one.manner in (Manner.QUICK, Manner.PACED, Manner.TRANSACTION) and one.length is Length.HUGE
    ),
}


def why_left_out(project: Project) -> str:
    """Return the reason for which a project is not generated, or nothing."""
    return next((reason for reason, applies in LEFT_OUT.items() if applies(project)), "")


@cache
def all_projects() -> tuple[Project, ...]:
    migrations = [first for first in product(*CHOICES[:5]) if not why_left_out(Project(*first))]
    projects = (Project(*first, *rest) for first in migrations for rest in product(*CHOICES[5:]))
    return tuple(project for project in projects if not why_left_out(project))


def _tuples(project: Project, size: int) -> set[tuple[str, ...]]:
    words = [f"{place}{word}" for place, word in enumerate(project.name.split("-"))]
    return set(combinations(words, size))


def sample(seed: int, count: int) -> list[Project]:
    """Return projects that have every value of each choice, if there are twelve or more, and as many pairs as possible."""
    chance = random.Random(seed)
    projects = all_projects()
    unmigrated = [project for project in projects if not project.migrates]  # These are too few to be drawn by chance.
    values: set[tuple[str, ...]] = set()
    pairs: set[tuple[str, ...]] = set()
    chosen: list[Project] = []
    while len(chosen) < count:
        candidates = [one for one in [*chance.sample(projects, 200), chance.choice(unmigrated)] if one not in chosen]
        best = max(candidates, key=lambda one: (len(_tuples(one, 1) - values), len(_tuples(one, 2) - pairs)))
        values |= _tuples(best, 1)
        pairs |= _tuples(best, 2)
        chosen.append(best)
    return chosen


@cache
def covering(size: int) -> tuple[Project, ...]:
    """Return few projects among which every possible combination of ``size`` values occurs."""
    chance = random.Random(0)
    projects = all_projects()
    # A set of projects is a number with one bit for each, which makes this take seconds instead of minutes.
    having = {
        choice: int("".join("01"[getattr(project, field.name) is choice] for project in reversed(projects)), 2)
        for field, kind in zip(fields(Project), CHOICES, strict=True)
        for choice in kind
    }
    wanted = [values for kinds in combinations(CHOICES, size) for values in product(*kinds)]
    wanted = [values for values in wanted if reduce(and_, map(having.get, values))]
    chosen = []
    while wanted:
        chance.shuffle(wanted)
        fitting = -1
        for values in wanted:
            fitting = reduce(and_, map(having.get, values), fitting) or fitting
            if fitting.bit_count() == 1:
                break
        chosen.append(projects[fitting.bit_length() - 1])
        choices = set(chosen[-1].choices)
        wanted = [values for values in wanted if not choices.issuperset(values)]
    return tuple(chosen)


#: Releases that have ended worse than under Compose, and then their harmless twins.
CASES: dict[str, Project] = {
    "job-waits-for-old-lock": Project.parse(
        "job-statement-brief-portless-weblock-depend-polls-works-tolerant-startfirst-pages"
    ),
    "migration-behind-open-port": Project.parse(
        "web-statement-short-503-unlocked-carryon-polls-works-lockedout-stopfirst-pages"
    ),
    "old-worker-holds-lock": Project.parse(
        "web-statement-brief-closed-workerlock-depend-polls-works-tolerant-stopfirst-pages"
    ),
    "old-replica-holds-lock": Project.parse(
        "web-statement-brief-closed-replicalock-carryon-polls-works-tolerant-startfirst-pages"
    ),
    "one-success-hides-lock": Project.parse(
        "web-statement-brief-closed-weblock-carryon-polls-works-tolerant-startfirst-static"
    ),
    "paced-migration-is-cut-off": Project.parse(
        "web-paced-long-closed-unlocked-carryon-polls-works-tolerant-stopfirst-pages"
    ),
    "client-for-each-step": Project.parse(
        "web-clients-long-closed-unlocked-carryon-polls-works-tolerant-stopfirst-pages"
    ),
    "progress-report-taken-for-answer": Project.parse(
        "web-progress-long-closed-unlocked-carryon-polls-works-tolerant-stopfirst-pages"
    ),
    "rollback-cuts-workers-migration": Project.parse(
        "worker-statement-short-portless-unlocked-exit-polls-works-tolerant-stopfirst-pages"
    ),
    "worker-backfills-beside-exits": Project.parse(
        "worker-paced-brief-portless-unlocked-exit-polls-works-refuses-stopfirst-pages"
    ),
    "worker-fails-release-during-migration": Project.parse(
        "web-statement-short-closed-unlocked-exit-polls-works-refuses-stopfirst-pages"
    ),
    "worker-fails-check-during-migration": Project.parse(
        "web-statement-long-closed-unlocked-failcheck-polls-works-refuses-stopfirst-pages"
    ),
    "broken-beside-polling-worker": Project.parse(
        "nobody-none-none-portless-unlocked-carryon-polls-hangs-tolerant-stopfirst-pages"
    ),
    "broken-beside-busy-worker": Project.parse(
        "nobody-none-none-portless-unlocked-carryon-busy-retries-tolerant-stopfirst-pages"
    ),
    "exits-beside-busy-worker": Project.parse(
        "nobody-none-none-portless-unlocked-carryon-busy-exits-tolerant-stopfirst-pages"
    ),
    "index-beside-answering-site": Project.parse(
        "web-index-long-closed-unlocked-carryon-polls-works-tolerant-startfirst-static"
    ),
}


class Outcome(NamedTuple):
    """How a release ends if nobody steps in."""

    serves_new_version: bool
    #: Whether the old version could start on the data that is left.
    old_version_can_start: bool


def under_compose(project: Project) -> Outcome:
    """Return the result of ``docker compose up -d``.

    Compose stops all changed containers before it starts any, so no lock is held. It never stops a new container, so
    the migration ends, and whatever has waited or exited meanwhile comes up. And it never goes back.
    """
    return Outcome(
        serves_new_version=project.afterwards is Afterwards.WORKS,
        old_version_can_start=project.old_version is not OldVersion.REFUSES,
    )
