"""What the user has asked for, and may therefore expect. It knows nothing of the cluster's records."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from itertools import product

from .containers import Data
from .project import ADMIN_PATH, ALIAS, FILES, HOST, ROWS, STAFF, WEB_NAMES
from .visitors import ELSEWHERE, LOGIN, OFFICES, Visitor

#: What the host path contains before the first deployment.
ORIGINAL = b"original"


@dataclass(frozen=True)
class Route:
    """A route to the shop's web server."""

    service: str
    is_stored: bool  # it comes from ``--route``, not from the Compose file
    allow: str = ""
    password: int = 0  # the oldest that may open it; 0 if it needs none
    #: False once going back has met a renamed service or a taken name. It need not answer then, but still protects.
    fits: bool = True
    switches: str = ""  # further options, which protect nothing
    signs_on: bool = False  # it asks the login service

    @property
    def is_protected(self) -> bool:
        return bool(self.allow or self.password or self.signs_on)

    def admits(self, visitor: Visitor) -> bool:
        if self.signs_on and not visitor.has_session:
            return False
        return self.allow in ("", visitor.network) and visitor.password >= self.password

    def text(self, name: str) -> str:
        """Return the route as a user writes it."""
        allow = f",allow={self.allow}" if self.allow else ""
        password = f",password-secret={STAFF}" if self.password else ""
        auth = f",auth={LOGIN},auth-header=X-User" if self.signs_on else ""
        return f"{name},port=80,tls=none{allow}{password}{auth}{self.switches}"


@dataclass(frozen=True)
class Release:
    """What runs, and how it is reached."""

    image: str = ""
    web: str = WEB_NAMES[0]
    routes: dict[str, Route] = field(default_factory=dict)
    omits_extra: bool = False
    heals: bool = False
    publishes: bool = False  # the web server's port is certain to be open
    closes_database: bool = False

    @property
    def stored_routes(self) -> dict[str, Route]:
        return {name: route for name, route in self.routes.items() if route.is_stored}

    @property
    def closes_port(self) -> bool:
        return any(route.is_stored or route.is_protected for route in self.routes.values())

    def rolled_back_to(self, earlier: Release, taken: Collection[str]) -> Release:
        """Return the earlier release with its own routes, and with the present protections."""
        returning = {name: route for name, route in earlier.routes.items() if name not in taken}
        routes: dict[str, Route] = {}
        for name, route in sorted(returning.items()):
            if not route.fits and name not in self.routes:
                routes[name] = Route(route.service, is_stored=False, fits=False)
            else:
                routes |= {name: route} if name in self.routes else self._without_bypass(name, route)
        for name, route in self.routes.items():
            if name in returning and route.is_protected:
                is_stored = route.is_stored or returning[name].is_stored
                routes[name] = replace(route, is_stored=is_stored)
            elif route.is_protected or (name not in returning and returning != earlier.routes):
                routes[name] = route  # It also stays in the place of a route that has been given away.
        closes_database = self.closes_database or earlier.closes_database
        return replace(
            earlier, routes=routes, closes_database=closes_database, publishes=earlier.publishes and not routes
        )

    def _without_bypass(self, name: str, route: Route) -> dict[str, Route]:
        """Return a former route as it must come back, so that it opens nothing that no present route does."""
        host, _, path = name.partition("/")
        found = {name: route}
        for wanted in (name,) if path else (name, host + ADMIN_PATH):
            doors = [self.route_for(wanted.replace(host, other)) for other in (host, HOST, ALIAS)]
            guards = [self.routes[door] for door in doors if door]
            if doors[0] and guards[0].is_protected:
                guards = guards[:1]
            needs_route = wanted == name or any("/" in door for door in doors)
            if needs_route and guards and all(guard.is_protected for guard in guards):
                guard = guards[-1]
                found[wanted] = replace(route, allow=guard.allow, password=guard.password, signs_on=guard.signs_on)
        return found

    def route_for(self, url: str) -> str:
        """Return the name of the route that takes the requests for a URL, or an empty string."""
        return next((name for name in (url, url.partition("/")[0]) if name in self.routes), "")

    def restored_to(self, saved: Release, taken: Collection[str]) -> Release:
        """Return the saved release with the present choices and protections."""
        from_file = {
            name: replace(route, is_stored=False)
            for name, route in saved.routes.items()
            if not route.is_stored or name in self.routes
        }
        restored = self.rolled_back_to(replace(saved, routes=from_file, omits_extra=self.omits_extra), taken)
        routes = restored.routes | self.stored_routes
        return replace(
            restored,
            routes=routes,
            heals=self.heals,
            closes_database=self.closes_database,
            publishes=restored.publishes and not routes,
        )

    def fitted(self, taken: Collection[str]) -> Release:
        """Mark the routes whose service it lacks, or whose host name another application has."""
        routes = {
            name: route if route.service == self.web and name not in taken else replace(route, fits=False)
            for name, route in self.routes.items()
        }
        return replace(self, routes=routes)


@dataclass(frozen=True)
class FailedMigration:
    """Why a window has stayed open."""

    damage: frozenset[bytes] = frozenset()  # what the attempts have written
    #: Argosy has offered a rollback of the rows, and the user has done nothing that gives up their copy.
    has_way_back: bool = False
    #: The data has been replaced since, so that only the window is left.
    is_repaired: bool = False
    #: What the volumes had before the first attempt.
    intact: Data = field(default_factory=dict)


@dataclass(frozen=True)
class Moment:
    """The state of the shop when a release began, or when a backup was made."""

    order: int
    number: int  # of the live release
    release: Release
    data: Data  # of its volumes; a host path is never copied
    failure: FailedMigration | None
    is_held: bool
    schedules: frozenset[str]


@dataclass
class Model:
    """The shop, as its user knows it."""

    has_storage: bool
    has_awkward_files: bool = False
    exists: bool = False
    #: the live release; after a removal, the last one if anything of it is remembered
    live: Release = field(default_factory=Release)
    #: what was last acknowledged
    data: Data = field(default_factory=lambda: {ROWS: b"", FILES: ORIGINAL})
    is_adopted: bool = False  # the host path has become a volume
    replicated: set[str] = field(default_factory=set)  # mount points
    is_stopped: bool = False
    is_held: bool = False  # a person has opened a window
    failure: FailedMigration | None = None

    # The working copy, which may be ahead of the live release.
    version: int = 0
    web: str = WEB_NAMES[0]
    file_routes: dict[str, Route] = field(default_factory=dict)
    password: int = 0

    # The past.
    commands: int = 0
    last_night: float = float("-inf")  # the virtual time of its end
    newest: int = 0  # the number of the last release that began
    releases: dict[int, Release] = field(default_factory=dict)  # those that went live
    before: dict[int, Moment] = field(default_factory=dict)  # by release
    backups: dict[str, Moment] = field(default_factory=dict)  # by ID, the oldest first
    cluster_backup: Moment | None = None
    #: the rollback with data that the last release has offered
    undo: tuple[str, ...] = ()

    has_repository: bool = False  # commands know it without being told
    schedules: set[str] = field(default_factory=set)  # "backup" and "update"
    taken: set[str] = field(default_factory=set)  # the routes of the neighbour
    has_previews: bool = False

    @property
    def is_in_maintenance(self) -> bool:
        return self.is_held or self.failure is not None

    @property
    def is_running(self) -> bool:
        return self.exists and not self.is_stopped

    @property
    def is_damaged(self) -> bool:
        """Return whether a migration has failed, and nobody has dealt with it."""
        return self.failure is not None and not self.failure.is_repaired

    @property
    def volumes(self) -> list[str]:
        """Return the mount points that have volumes."""
        return [ROWS, FILES] if self.is_adopted else [ROWS]

    @property
    def visitors(self) -> list[Visitor]:
        return [Visitor(*traits) for traits in product((*OFFICES, ELSEWHERE), range(self.password + 1), (False, True))]

    def moment(self) -> Moment:
        data = {target: self.data[target] for target in self.volumes}
        return Moment(
            self.commands,
            max(self.releases, default=0),
            self.live,
            data,
            self.failure,
            self.is_held,
            frozenset(self.schedules),
        )

    def go_live(self, release: Release) -> None:
        """Note that the newest release has succeeded."""
        self.live = release.fitted(self.taken)
        self.releases[self.newest] = self.live
        self.exists = True
        self.is_stopped = False

    def replace_data(self, data: Data) -> None:
        """Note a restore, or a rollback with data."""
        self.data |= data
        if self.failure is not None and ROWS in data:
            self.failure = replace(self.failure, has_way_back=False, is_repaired=True)

    def forget_releases(self) -> None:
        """Note that the application is gone with its history."""
        self.undo = ()
        if self.failure is not None:
            self.failure = replace(self.failure, has_way_back=False)
        self.exists = False
        self.is_stopped = False
        self.is_held &= self.is_damaged
        self.has_repository = False
        self.newest = 0
        self.releases.clear()
        self.before.clear()
        self.schedules.clear()
