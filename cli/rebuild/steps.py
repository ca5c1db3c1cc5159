"""Carries a rebuild out.  Each step looks at the cluster first, so the whole can be interrupted and repeated."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from actors.operator.verbs import app as app_verbs
from actors.operator.verbs import app_backup, app_clone
from actors.operator.verbs import rebuild as verbs
from actors.operator.verbs import secret as secret_verbs
from actors.operator.verbs.app_backup import Task
from actors.pace import batches
from fleet.rebuild import capacity
from fleet.rebuild.records import Rebuild, RebuildStage
from fleet.settings.model import AppSettings, NetworkSettings, Settings, StorageSettings, supplied_secrets
from fleet.storage.cluster import COPIES
from fleet.volumes.backups import without_password

from ..commands.app_backups import REPOSITORY_S, task_outcome
from ..commands.app_clone import await_clone
from ..session import FAILED, USAGE, ClientSession, die, warn
from ..settings.applying import apply_steps, plan_settings, show_plan
from .lost_cluster import LostCluster, SavedApplication

_Result = TypeVar("_Result")
#: The most applications that are restored at once.  Each restore is a process on a voter.
_RESTORES_MAX = 4
#: The most records, and their bytes, in one transaction.
_COPY_COUNT_MAX = 100
_COPY_BYTES_MAX = 512 * 1024
#: Seconds after which the cluster removes a clone that an interrupted check has left.
_CLONE_S = 12 * 3600.0


class Rebuilder:
    """Turns a new cluster into a lost one."""

    def __init__(self, session: ClientSession, target: verbs.Target, lost: LostCluster, settings: Settings) -> None:
        self._session = session
        self._target = target
        self._lost = lost
        self._settings = settings
        self._stage = target.rebuild.stage if target.rebuild is not None else RebuildStage.HELD
        self._waiting = [app for app in lost.applications if app.backup and app.name not in target.applications]
        self._storage_size = 0
        #: what has failed, and can be tried again by repeating the command
        self.failures: list[str] = []
        #: whether the lost cluster had replicated storage, and this one has too few voters for that
        self.loses_replication = False

    def check(self) -> None:
        """Exit, before anything is changed, if a program is missing or the data cannot fit."""
        target, storage = self._target, self._settings.storage
        volumes = [size for app in self._waiting for size in app.volume_sizes()]
        lacks_storage = storage is not None and target.storage_room is None
        enables_storage = lacks_storage and sum(machine.is_voter for machine in target.machines) >= COPIES
        self.loses_replication = lacks_storage and not enables_storage
        needs = self._lost.state.has_containers(), self._settings.ingress is not None, enables_storage
        problems = list(capacity.missing_programs(target.machines, *needs))
        try:
            if storage is not None and enables_storage:
                self._storage_size = capacity.storage_size(target.machines, volumes, storage.size or 0)
            elif target.storage_room is not None:
                capacity.check_room(target.storage_room, volumes)
            else:
                capacity.check_disks(target.machines, volumes)
        except ValueError as error:
            problems.append(str(error))
        for problem in problems:
            warn(problem)
        if problems:
            die("nothing was changed", FAILED)

    def prepare(self) -> None:
        """Put the cluster on hold, and give it what reaches no other: metadata, a private network and storage."""
        lost, settings = self._lost, self._settings
        source = without_password(lost.repository)
        rebuild = Rebuild(lost.header.cluster, lost.backup.id, source, trusted_units=lost.state.trusted_units())
        self._session.call(verbs.BEGIN(rebuild, lost.keyring.text(), lost.secrets_for_reading()), REPOSITORY_S)
        names = {machine.name for machine in self._target.machines}
        machines = {name: machine for name, machine in settings.machines.items() if name in names}
        self._try_settings("the machines' metadata", Settings(machines=machines))
        self._try_settings("the private network", Settings(network=settings.network))
        if settings.storage is not None and self._storage_size:
            warn("enabling the replicated storage")
            storage = StorageSettings(size=self._storage_size, sync=settings.storage.sync)
            self._apply(Settings(network=NetworkSettings(), storage=storage))

    def verify(self) -> list[str]:
        """Start each application's backup in a sealed clone, one at a time; returns those that have come up."""
        return [
            app.name for app in self._waiting if self._attempt(f"the clone of {app.name}", partial(self._clone, app))
        ]

    def _clone(self, app: SavedApplication) -> bool:
        assert app.backup is not None
        name = f"check{app.backup.id[:8]}"
        if any(row["app"] == name for row in self._session.call(app_verbs.LIST())):  # of an earlier attempt
            self._remove_clone(name)
        query = app_clone.CREATE.query(app.name, name, _CLONE_S, app.backup.id, app.repository)
        await_clone(self._session, self._session.fetch(query, REPOSITORY_S), is_quiet=True)
        self._remove_clone(name)
        return True

    def _remove_clone(self, name: str) -> None:
        self._session.call(app_verbs.REMOVE(name=name, within=REPOSITORY_S), 2 * REPOSITORY_S)

    def take_over(self) -> None:
        """End the hold, and restore everything.  Visitors are steered here only once the applications run."""
        settings = self._settings
        self._session.call(verbs.ADVANCE(RebuildStage.CONFIRMED))
        if not self._stage.has_reached(RebuildStage.COPIED):
            self._copy_records()
            self._session.call(verbs.ADVANCE(RebuildStage.COPIED))
        if settings.ingress is not None:
            self._apply(Settings(ingress=replace(settings.ingress, floating=None, dns=None)))
        for group in batches(self._waiting, lambda _: 0, _RESTORES_MAX, 1):
            self._restore(group)
        restored = self._examine().applications
        self._try_settings("the floating address or the DNS records", Settings(ingress=settings.ingress))
        for name, app in settings.applications.items():
            if name in restored:
                self._resume(name, app)
        self._try_settings("the cluster's settings", Settings(cluster=settings.cluster))
        self._try_settings("the system updates", Settings(system_updates=settings.system_updates))
        self._try_settings("the notifications", Settings(notifications=settings.notifications))
        if all(app.name in restored for app in self._waiting):  # a later rebuild must not start from half a cluster
            self._try_settings("the cluster's backups", Settings(backup=settings.backup))
        elif settings.backup is not None:
            self.failures.append("the cluster's backups, which resume once all applications are restored")
        if not self.failures:
            self._session.call(verbs.ADVANCE(RebuildStage.FINISHED))

    def _resume(self, name: str, app: AppSettings) -> None:
        """Apply an application's settings.  Its backups resume even if a volume cannot be stored as it was."""
        if app.volumes and not self.loses_replication:
            volumes = AppSettings(volumes=app.volumes)
            self._try_settings(f"the volumes of {name}", Settings(applications={name: volumes}))
        self._try_settings(f"the settings of {name}", Settings(applications={name: replace(app, volumes={})}))

    def _examine(self) -> verbs.Target:
        return self._session.fetch(verbs.EXAMINE.query(), REPOSITORY_S)

    def _copy_records(self) -> None:
        lost = self._lost
        newer = {app.name for app in lost.applications if app.backup and app.backup.time > lost.header.time}
        warn("restoring the secrets, certificates, keys and standalone units")
        self._session.call(verbs.COPY(lost.state.authorities()))
        records = lost.state.records(self._examine().time, newer)
        for batch in batches(records, lambda record: len(record[0]) + len(record[1]), _COPY_COUNT_MAX, _COPY_BYTES_MAX):
            self._session.call(verbs.COPY(batch))

    def _restore(self, group: list[SavedApplication]) -> None:
        """Begin the restores of some applications, and then follow each."""
        tasks = {app.name: self._attempt(f"the restore of {app.name}", partial(self._begin, app)) for app in group}
        for name, task in tasks.items():
            if task is not None and task_outcome(self._session, task, False, "").status:
                self.failures.append(f"the restore of {name}; see 'argosy unit logs {task.unit}'")

    def _begin(self, app: SavedApplication) -> Task:
        assert app.backup is not None
        return self._session.fetch(app_backup.RESTORE.query(app.name, app.repository, app.backup.id), REPOSITORY_S)

    def _try_settings(self, subject: str, settings: Settings) -> None:
        if settings != Settings():
            self._attempt(subject, partial(self._apply, settings))

    def _apply(self, settings: Settings) -> None:
        with self._credentials_for(settings):
            plan = plan_settings(self._session, settings)
            apply_steps(self._session, plan.steps)
        if plan.pending:
            show_plan(replace(plan, steps=[]), err=True)

    @contextmanager
    def _credentials_for(self, settings: Settings) -> Iterator[None]:
        """Provide the tokens and URLs that settings name as ordinary secrets, while they are being applied."""
        supplied = {name: self._lost.secret(stored) for stored, name in supplied_secrets(settings).items()}
        temporary = {name: value for name, value in supplied.items() if value and self._lost.secret(name) is None}
        for name, value in temporary.items():
            self._session.call(secret_verbs.SET(name=name, value=value))
        try:
            yield
        finally:
            for name in temporary:
                self._session.call(secret_verbs.DELETE(name=name))

    def _attempt(self, subject: str, step: Callable[[], _Result]) -> _Result | None:
        """Take a step whose failure should not hold up the others.  It has printed its error by then."""
        try:
            return step()
        except SystemExit as ended:
            if ended.code not in (FAILED, USAGE):  # the user has interrupted it, or the cluster does not answer
                raise
            self.failures.append(subject)
            return None
