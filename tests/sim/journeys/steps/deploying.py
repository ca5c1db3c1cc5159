"""Steps that bring new releases, and remove the application."""

from __future__ import annotations

import re
from dataclasses import replace
from random import Random
from typing import Self

from msgspec import structs

from .. import project
from ..model import FailedMigration, Model, Release, Route
from ..project import ADMIN, ALIAS, APP, CRASHES, FILES, HOST, HOST_PATH, NEIGHBOUR, ROWS, TEARS, VOLUMES, WEB_NAMES
from ..rules import Rule, require
from ..user import Outcome, User, advised
from ..visitors import OFFICES
from .base import Step, flags

TEST = ("--test", "db", "true")
DATA_ROLLBACK = f"app rollback {APP} --data"
_NEUTRAL_OPTIONS = (("--pull",), ("--no-block",), ("--no-snapshot",), ("--heal", "db"), ("--heal", "db"))


class Deploy(Step, frozen=True):
    """Edits the project, and deploys it with a new image."""

    COMMANDS = ("app deploy", "secret set")
    REQUESTS = 16

    flaw: str = ""
    route: str = ""  # to add or replace, with the next five fields
    in_file: bool = False
    allow: str = ""
    password: bool = False  # a new one
    switches: str = ""
    signs_on: bool = False
    no_route: str = ""
    toggles_extra: bool = False
    toggles_database: bool = False  # closes its port, or opens it again
    renames: bool = False
    adopts: bool = False
    maintenance: bool = False
    backup: bool = False
    rehearse: bool = False
    twice: bool = False
    options: tuple[str, ...] = ()  # that do not change what the user expects

    @classmethod
    def weight(cls, model: Model) -> float:
        return 5 if model.failure else 10

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        def chance(share: float) -> bool:
            return random.random() < share

        is_bad = model.exists and chance(0.6 if model.is_damaged else 0.3)
        routes = model.live.routes
        route = random.choice([HOST, HOST, ADMIN, ALIAS, *routes]) if chance(0.55 if model.exists else 0.3) else ""
        had_password = route in routes and routes[route].password
        step = cls(
            flaw=random.choice([TEARS] * 5 + [CRASHES]) if is_bad else "",
            route=route,
            in_file=bool(route) and chance(0.35),
            allow=random.choice(OFFICES) if route and chance(0.8 if route == ADMIN else 0.4) else "",
            password=bool(route) and chance(0.8 if had_password else 0.3),
            switches=random.choice([",fail-open", ",abort-on-close"]) if route and chance(0.2) else "",
            no_route=random.choice(list(routes)) if routes and model.exists and chance(0.2) else "",
            toggles_extra=chance(0.2),
            toggles_database=model.has_awkward_files and chance(0.2 if model.live.closes_database else 0.45),
            renames=chance(0.15),
            adopts=not model.is_adopted and not model.exists and chance(0.75),
            maintenance=model.exists and chance(0.85 if is_bad else 0.25),
            backup=model.has_repository and chance(0.8 if is_bad and not model.has_storage else 0.2),
            rehearse=model.exists and chance(0.05),
            twice=chance(0.25 if is_bad else 0.05),
            options=random.choice(_NEUTRAL_OPTIONS) if chance(0.25) else (),
        )
        return structs.replace(step, signs_on=step.allow == OFFICES[1])

    def take(self, user: User) -> None:
        model = user.model
        flaw = self.flaw if model.exists else ""
        self._edit(user, flaw)
        for _ in range(1 + self.twice):
            outcome = self._deploy(user, flaw)
        if outcome.was_struck and not model.exists:
            self._deploy(user, flaw)

    def _edit(self, user: User, flaw: str) -> None:
        model = user.model
        model.version += 1
        if self.renames:
            model.web = next(name for name in WEB_NAMES if name != model.web)
        if self.password:
            model.password += 1
            user.set_password()
        for name in (self.no_route, self.route, *model.taken, *model.live.stored_routes):
            model.file_routes.pop(name, None)
        if self.in_file and self._adds_route(model):
            model.file_routes[self.route] = Route(model.web, False, self.allow, self.password, signs_on=self.signs_on)
        image = project.image_of(model.version, flaw)
        routes = [route.text(name) for name, route in sorted(model.file_routes.items())]
        user.site.publish(image)
        project.write_shop(user.folder, image, model.web, routes, is_awkward=model.has_awkward_files)
        user.note(f"compose.yaml: {model.web} has {image} and {' '.join(routes) or 'a published port'}")

    def _adds_route(self, model: Model) -> bool:
        return bool(self.route) and self.route not in model.taken

    def _choose(self, model: Model, flaw: str) -> tuple[Release, list[str]]:
        """Return the release that the user wants, and the options that ask for its choices."""
        options = []
        stored = model.live.stored_routes
        for name in sorted(stored.keys() & {self.no_route, *model.file_routes}):
            del stored[name]
            if name != self.route or self.in_file or name in model.taken:
                options += ["--no-route", name]
        given = {name: route for name, route in stored.items() if route.service != model.web or not route.fits}
        if not model.exists:
            given = {}  # A remembered route that no longer fits must not stop the deployment.
        if self._adds_route(model) and not self.in_file:
            given[self.route] = Route(
                model.web, True, self.allow, self.password, switches=self.switches, signs_on=self.signs_on
            )
        for name, route in given.items():
            if name not in model.taken:
                options += ["--route", f"{model.web}={route.text(name)}"]
        routes = {
            name: replace(route, service=model.web, password=model.password if route.password else 0, fits=True)
            for name, route in (model.file_routes | stored | given).items()
        }
        routes |= {name: stored[name] for name in stored.keys() - given.keys() if stored[name].service != model.web}
        omits = model.live.omits_extra != self.toggles_extra
        if self.toggles_extra:
            options += ["--omit" if omits else "--no-omit", "extra"]
        heals = model.live.heals or "--heal" in self.options
        closes = model.live.closes_database != self.toggles_database
        if self.toggles_database:
            options += ["--close-port" if closes else "--no-close-port", f"db={project.DATABASE_PORT}"]
        image = project.image_of(model.version, flaw)
        return Release(image, model.web, routes, omits, heals, not routes, closes), options

    def _backup_options(self, model: Model) -> list[str]:
        """Return the options that get the wanted backup, or none. Local volumes get one by default."""
        if self.backup and model.has_repository:
            return flags(backup=ROWS in model.replicated or self.maintenance)
        return flags(no_backup=bool(model.backups))

    def _deploy(self, user: User, flaw: str) -> Outcome:
        model = user.model
        wanted, options = self._choose(model, flaw)
        adopts = self.adopts and not model.exists and not model.is_adopted
        if adopts:
            options += ["--adopt-path", HOST_PATH]
        if self.rehearse and model.is_adopted and model.is_running:
            options += ["--rehearse", *TEST]
        options += [*flags(maintenance=self.maintenance), *self._backup_options(model)]
        unchanged = {name: route for name, route in model.live.routes.items() if wanted.routes.get(name) == route}
        user.guarded = Release(routes=unchanged, closes_database=model.live.closes_database and wanted.closes_database)
        if self.maintenance and not flaw and not model.is_held:
            user.stays_closed = False
        migrations = user.counts["migrations"]
        outcome = user.run("app", "deploy", APP, *options, *self.options)
        if (
            outcome.status
            and not (model.exists or model.is_adopted)
            and f"'--adopt-from {user.home}'" in outcome.output
        ):
            # The volume that had replaced the directory was deleted, so the directory is all that is left.
            outcome = user.run("app", "deploy", APP, *options, *self.options, "--adopt-from", user.home)
        if not flaw or (outcome.release is None and "--rehearse" not in options):
            outcome.require_success()
        if outcome.is_live:
            require(not flaw or outcome.was_struck, Rule.STATUS, "a broken release has gone live")
            self._note_success(model, wanted, outcome, adopts)
        elif outcome.release is not None:
            require(flaw or outcome.was_struck, Rule.COMMAND, f"a good release fails: {outcome.release.reason}")
            if self.maintenance and model.exists:
                note_failure(user, has_migrated=user.counts["migrations"] > migrations)
        if outcome.release is not None and not outcome.was_struck:
            model.undo = advised(outcome.output, DATA_ROLLBACK)
        return outcome

    def _note_success(self, model: Model, wanted: Release, outcome: Outcome, adopts: bool) -> None:
        if not model.exists and not outcome.was_struck:
            for name in model.live.stored_routes.keys() & wanted.stored_routes.keys() - {self.route}:
                is_told = re.search(f"remembered.*{name}", outcome.output)
                require(is_told, Rule.TELLING, f"the remembered route {name} is not mentioned")
        model.is_adopted |= adopts
        model.go_live(wanted)
        if self.maintenance:
            model.failure = None


class DeployAsOperator(Step, frozen=True):
    """Deploys the removed application with a token that may claim no host name, and then as an administrator."""

    REQUESTS = 0

    @classmethod
    def weight(cls, model: Model) -> float:
        return 6 * bool(not model.exists and model.is_adopted and model.live.stored_routes)

    def take(self, user: User) -> None:
        model = user.model
        site = user.site
        image = project.image_of(0)
        project.write_shop(user.folder, image, model.web, [], is_confined=True)
        user.note("an operator deploys the project, without its port and its host path")
        with site.as_operator():
            user.insist("app", "deploy", APP)
        for url in model.live.routes:
            is_served = any(response.application == APP for response in site.visit(url, model.visitors).values())
            require(not is_served, Rule.PROTECTION, f"an operator has claimed {url}")
        seen = site.containers.read(APP)
        require(seen == {ROWS: model.data[ROWS]}, Rule.DATA, f"the operator's release sees {seen}")
        Deploy().take(user)
        model.undo = ()  # The model does not know the operator's release.


class RenameProject(Step, frozen=True):
    """Deploys the removed project under another name, which would adopt the abandoned directory a second time."""

    REQUESTS = 0

    @classmethod
    def weight(cls, model: Model) -> float:
        return 3 * (not model.exists and model.is_adopted)

    def take(self, user: User) -> None:
        if HOST_PATH not in user.site.fleet.data[user.home]:
            return  # It was lost with its cluster.
        project.write_shop(user.folder, project.image_of(0), user.model.web, [])
        outcome = user.run("app", "deploy", APP, "--name", "store", "--adopt-path", HOST_PATH)
        require(outcome.status and "store" not in user.applications(), Rule.DATA, "store has got the stale directory")
        require(VOLUMES[FILES] in outcome.output, Rule.TELLING, "the volume with the present data is not named")


def note_failure(user: User, has_migrated: bool) -> None:
    """Note that a release with a window has failed. If it did not get to its migration, the window may close."""
    model = user.model
    advice = user.window_advice()
    if not has_migrated and (model.is_in_maintenance or not advice):
        return
    failure = model.failure
    if failure is None:
        way_back = advised(advice, DATA_ROLLBACK)
        failure = FailedMigration(has_way_back=bool(way_back) and VOLUMES[ROWS] not in way_back)
    if model.failure is None or failure.is_repaired:
        failure = replace(failure, intact=model.before[model.newest].data)
    damage = {model.data[ROWS]} - {model.before[model.newest].data[ROWS]}
    model.failure = replace(failure, damage=failure.damage | damage, is_repaired=False)


class Update(Step, frozen=True):
    """Updates the database's image now, or schedules that for every night."""

    COMMANDS = ("app update",)
    REQUESTS = 20

    nightly: bool = False
    maintenance: bool = False

    @classmethod
    def weight(cls, model: Model) -> float:
        has_way_back = model.has_repository or model.replicated == {ROWS, FILES}
        return (model.is_running and model.is_adopted and has_way_back) * (2.5 if model.failure else 1)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(nightly="update" not in model.schedules and random.random() < 0.6, maintenance=random.random() < 0.7)

    def take(self, user: User) -> None:
        model = user.model
        words = ["app", "update", APP, *TEST, "--maintenance" if self.maintenance else "--no-maintenance"]
        if self.nightly:
            user.insist(*words, "--every", "daily")
            model.schedules.add("update")
            return
        publish_update(user)
        outcome = user.run(*words)
        if model.failure is not None:
            require(outcome.release is None, Rule.UPDATES, "the update was deployed")
            return
        outcome.require_success()
        if outcome.is_live:
            model.go_live(model.live)
        elif outcome.release is not None:
            note_failure(user, has_migrated=False)


def publish_update(user: User) -> None:
    user.note(f"{project.DATABASE} gets a new image")
    user.site.publish(project.DATABASE, str(len(user.transcript)))


class Remove(Step, frozen=True):
    """Removes the application."""

    COMMANDS = ("app remove",)

    volumes: bool = False

    @classmethod
    def weight(cls, model: Model) -> float:
        return model.exists * (1.5 if model.live.stored_routes else 0.4)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(volumes=random.random() < 0.25)

    def take(self, user: User) -> None:
        model = user.model
        fleet = user.site.fleet
        remove(user, APP, *flags(volumes=self.volumes))
        model.forget_releases()
        live = model.live
        if not (live.closes_port or live.closes_database or live.omits_extra or live.heals or model.is_damaged):
            model.live = Release()
        if not model.is_damaged:
            model.failure = None
        if self.volumes:
            require_no_volumes(user, APP)
            model.live = Release()
            model.failure = None
            model.data[ROWS] = b""
            if model.is_adopted:
                model.data[FILES] = fleet.data[user.home].setdefault(HOST_PATH, b"copied by hand")
            model.is_adopted = False


def remove(user: User, application: str, *options: str) -> None:
    outcome = user.run("app", "remove", application, *options)
    outcome.require_success()
    if outcome.status and application in user.applications():
        user.insist("app", "remove", application, *options)


def require_no_volumes(user: User, application: str) -> None:
    fleet = user.site.fleet
    for _ in range(60):
        names = [*fleet.storage.volumes, *(name for disk in fleet.data.values() for name in disk)]
        if not (left := [name for name in names if re.search(rf"(^|:){application}\.", name)]):
            return
        fleet.world.run(1)
    require(False, Rule.LEFTOVERS, f"{left} still exist")


class LendHost(Step, frozen=True):
    """Gives the neighbour a host name that the shop no longer uses, or takes it away again."""

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.3 if model.taken else 4 * bool(cls._former_hosts(model))

    @staticmethod
    def _former_hosts(model: Model) -> list[str]:
        past = [model.live, *model.releases.values(), *(moment.release for moment in model.backups.values())]
        used = {name.partition("/")[0] for name in model.live.routes if model.exists}
        return sorted({name for release in past for name in release.routes if "/" not in name} - used)

    def take(self, user: User) -> None:
        model = user.model
        user.fault = None
        user.has_disturbed = True
        model.cluster_backup = None  # The model does not follow the neighbour's past.
        if model.taken:
            user.insist("app", "deploy", NEIGHBOUR, "--no-route", min(model.taken))
            model.taken.clear()
        else:
            host = self._former_hosts(model)[0]
            user.insist("app", "deploy", NEIGHBOUR, "--route", f"web={host},port=80,tls=none")
            model.taken = {host}
