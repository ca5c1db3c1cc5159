"""Plans the settings of one application."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import preview as preview_verbs
from actors.operator.verbs.apps import rehearsal as rehearsal_verbs
from actors.operator.verbs.apps.rehearsal import NEVER
from actors.operator.verbs.settings import Risk
from argosy_core.rules.apps.data import path_volumes
from argosy_core.rules.apps.project import check_name, scoped
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.rehearsals.records import Probe
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.compose.network.rerouting import ComposeFileNeeded
from argosy_core.rules.ingress.maintenance_page import MaintenancePage, problem_of
from argosy_core.rules.settings import model
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.volumes import host_paths
from argosy_core.rules.wording import format_size
from kernel.errors import BadRequest, Failed

from ...state.app_records import contents, find_app
from ...state.app_services import names_of
from ..app import app_rehearsals
from ..clones import preview_plans, preview_settings
from .backup_steps import plan_backup
from .planner import Planner, check_calendar, differences
from .route_steps import plan_routes, routes_of
from .stored import SHELL, tests_of


class AppPlanner:
    """Plans an application.  ``current`` is None while it has no live release."""

    def __init__(self, planner: Planner, name: str, current: model.AppSettings | None) -> None:
        self._planner = planner
        self._fleet = planner.call.fleet
        self._name = name
        self._current = current or model.AppSettings()
        self._is_live = current is not None

    async def plan(
        self, wanted: model.AppSettings, has_storage: bool, local_volumes: set[str], enables_ingress: bool
    ) -> None:
        """Plan all settings.

        Routes come before a conversion makes another release.  Conversions come before they could disturb a backup.
        """
        section = self._planner.section
        subject = f"applications.{self._name}"
        await section(subject, self._plan_own(wanted))
        if not self._is_live:
            return
        await section(f"{subject}.routes", self._plan_routes(wanted, enables_ingress))
        for name, volume in wanted.volumes.items():
            await section(f"{subject}.volumes.{name}", self._plan_volume(name, volume, has_storage, local_volumes))
        if wanted.backup is not None:
            await section(
                f"{subject}.backup", plan_backup(self._planner, self._name, self._current.backup, wanted.backup)
            )
        if wanted.verify is not None:
            has_backup = wanted.backup is not None or self._current.backup is not None
            await section(f"{subject}.verify", self._plan_drills(wanted.verify, has_backup))
        if wanted.updates is not None:
            await section(f"{subject}.updates", self._plan_schedule(self._current.updates, wanted.updates))
        if wanted.previews is not None:
            await section(f"{subject}.previews", self._plan_previews(wanted.previews))

    async def _plan_previews(self, wanted: model.PreviewSettings) -> None:
        call = self._planner.call
        changes = differences(self._current.previews, wanted)
        if not changes:
            return
        args = preview_verbs.SettingsArguments(self._name, wanted.route, wanted.limit, wanted.ttl)
        if wanted.route != "":
            await preview_settings.checked(call, args, await preview_plans.settings_of(call, self._name))
        self._planner.step(changes.values(), preview_verbs.CONFIGURE.of(args))

    async def _plan_own(self, wanted: model.AppSettings) -> None:
        planner = self._planner
        name = check_name(self._name)
        current = self._current
        if problem := problem_of(MaintenancePage(wanted.maintenance_page or "")):
            raise BadRequest(problem)
        for schedule in (wanted.backup, wanted.verify, wanted.updates):
            if schedule is not None:
                check_calendar(schedule.every, planner.call.wall())
        if wanted.backup is not None and wanted.backup.repository is not None:
            backups.check_repository(wanted.backup.repository)
        if not self._is_live:
            planner.postpone("it is not deployed; deploy it, and apply the file again", self._deployment(wanted))
            return
        if self._changes_omissions(wanted):
            planner.postpone("omitted services change only with a deployment", self._deployment(wanted))
        elif wanted.heal is not None and set(wanted.heal) != set(current.heal or ()):
            planner.postpone("healing changes only with a deployment", self._deployment(wanted))
        elif wanted.close_ports is not None and set(wanted.close_ports) != set(current.close_ports or ()):
            planner.postpone("closed ports change only with a deployment", self._deployment(wanted))
        if wanted.keep_releases is not None and (changes := differences(current, wanted, "keep_releases")):
            command = app_verbs.KEEP(name, wanted.keep_releases)
            if wanted.keep_releases < (current.keep_releases or 0):
                planner.step(changes.values(), command, Risk.RETENTION, "older releases and their images are deleted")
            else:
                planner.step(changes.values(), command)
        record = planner.call.fleet.find(AppRecord, APPS, name)
        if record is not None and record.starts_first:  # The exported settings leave this default out.
            current = replace(current, release_order="start-first")
        if wanted.release_order is not None and (changes := differences(current, wanted, "release_order")):
            planner.step(changes.values(), app_verbs.ORDER(name, starts_first=wanted.release_order == "start-first"))
        if changes := differences(current, wanted, "maintenance_page", "retry_after"):
            command = app_verbs.MAINTENANCE(name, html=wanted.maintenance_page, retry_after_s=wanted.retry_after)
            planner.step(changes.values(), command)

    async def _plan_routes(self, wanted: model.AppSettings, enables_ingress: bool) -> None:
        current = routes_of(self._current.routes or ())
        new = routes_of(wanted.routes or ())
        # A route often replaces a proxy that is omitted, so the deployment for the omissions also gets the routes.
        if wanted.routes is None or new == current or self._changes_omissions(wanted):
            return
        try:
            await plan_routes(self._planner, self._name, current, new, enables_ingress)
        except ComposeFileNeeded as reason:
            self._planner.postpone(str(reason), self._deployment(wanted))

    def _changes_omissions(self, wanted: model.AppSettings) -> bool:
        return wanted.omit is not None and set(wanted.omit) != set(self._current.omit or ())

    def _deployment(self, wanted: model.AppSettings) -> str:
        """Return the command that would store the wanted choices."""
        options = []
        if wanted.routes is not None:
            old = routes_of(self._current.routes or ())
            new = routes_of(wanted.routes)
            added = (choice for subject, choice in new.items() if old.get(subject) != choice)
            options += [("--route", f"{choice.service}={choice.value}") for choice in added]
            options += [("--no-route", subject) for subject in sorted(old.keys() - new.keys())]
        for flag, services, stored in (
            ("omit", wanted.omit, self._current.omit),
            ("heal", wanted.heal, self._current.heal),
            ("close-port", wanted.close_ports, self._current.close_ports),
        ):
            if services is not None:
                present = set(stored or ())
                options += [(f"--{flag}", service) for service in services if service not in present]
                options += [(f"--no-{flag}", service) for service in sorted(present.difference(services))]
        return argosy("app", "deploy", "PATH", "--name", self._name, *(word for option in options for word in option))

    async def _plan_volume(self, name: str, wanted: model.VolumeSettings, has_storage: bool, local: set[str]) -> None:
        planner = self._planner
        path = host_paths.normalized(name) if name.startswith("/") else ""
        volume = host_paths.volume_of(self._name, path) if path else name
        if not volume.startswith(scoped(self._name, "")):
            raise BadRequest(f"expected a host path, or a name from 'argosy volume list' like {self._name}.data")
        if wanted.storage != "local" and not has_storage:
            raise Failed("replicated storage is not enabled; add 'storage: {}' to the file")
        record = self._fleet.find(ReplicatedVolume, REPLICATED, volume)
        if record is not None and record.is_active:
            self._plan_replicated(volume, record, wanted)
            return
        exists = volume in local
        if exists and wanted.storage == "local":
            return
        if not exists and not (path and self._mounts(path)):
            planner.postpone(f"{self._name} {'does not mount this path' if path else 'has no such volume yet'}")
            return
        if path and (why := host_paths.refusal(self._name, path)):
            raise BadRequest(why)
        command = volume_verbs.REPLICATE(volume, wanted.storage == "shared", wanted.size or 0)
        change = f"storage: {'local' if exists else 'host path'} -> {wanted.storage}"
        stopped = "its services are" if exists else "the whole application is"
        planner.step([change], command, Risk.CONVERSION, f"{stopped} stopped for the last pass of the copy")
        if wanted.storage == "local" and has_storage:  # there, a host path always becomes a replicated volume
            self._localize(volume, "block")

    def _plan_replicated(self, volume: str, record: ReplicatedVolume, wanted: model.VolumeSettings) -> None:
        if wanted.storage == "local":
            self._localize(volume, record.kind)
        elif wanted.storage != record.kind:
            reason = f"a {record.kind} volume must become a local one first"
            self._planner.postpone(reason, argosy("volume", "localize", volume))
        elif wanted.size is not None and wanted.size > record.size:
            change = f"size: {format_size(record.size)} -> {format_size(wanted.size)}"
            self._planner.step([change], volume_verbs.RESIZE(volume, wanted.size))

    def _localize(self, volume: str, kind: str) -> None:
        warning = "its services are stopped for the copy; it loses its snapshots, and will not survive its machine"
        self._planner.step([f"storage: {kind} -> local"], volume_verbs.LOCALIZE(volume), Risk.CONVERSION, warning)

    def _parts(self) -> dict[str, str]:
        return contents(self._fleet, self._name, find_app(self._fleet, self._name).current).by_name()

    def _mounts(self, path: str) -> bool:
        return bool(path_volumes.PathRewriter(self._name, {path}, self._parts().values()).volumes)

    async def _plan_drills(self, wanted: model.DrillSettings, has_backup: bool) -> None:
        if not has_backup and wanted.every != NEVER:
            raise BadRequest("there are no backups to verify; add backup to the application")
        await self._plan_schedule(self._current.verify, wanted)

    async def _plan_schedule(self, current: model.DrillSettings | None, wanted: model.DrillSettings) -> None:
        verb = rehearsal_verbs.UPDATE if isinstance(wanted, model.UpdateSettings) else rehearsal_verbs.VERIFY
        if wanted.every == NEVER:
            if current is not None:
                self._planner.step([f"every: {current.every} -> {NEVER}"], verb(self._name, NEVER))
            return
        if not (every := wanted.every or (current.every if current is not None else None)):
            raise BadRequest("every is required")
        args = rehearsal_verbs.ScheduleArguments(self._name, every)
        if wanted.tests is not None:
            names = names_of(self._fleet, self._name)
            probes = app_rehearsals.checked_tests(names, tuple(map(_probe, wanted.tests)))
            args = replace(args, tests=probes)
            wanted = replace(wanted, tests=tests_of(names, probes))
        if isinstance(wanted, model.UpdateSettings):
            args = replace(args, min_age=wanted.min_age, compares=wanted.compare, maintenance=wanted.maintenance)
        if changes := differences(current, wanted):
            self._planner.step(changes.values(), verb.of(args))


def _probe(test: model.CheckSettings) -> Probe:
    if not "".join(test.command).strip():
        raise BadRequest("tests: a command is empty, so it would always pass")
    return Probe(test.service, (*SHELL, test.command) if isinstance(test.command, str) else test.command)
