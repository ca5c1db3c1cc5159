"""Carries a rebuild out.  Each step looks at the cluster first, so the whole can be interrupted and repeated.

A rebuild does not finish while a missing application may have backups, because the next rebuild would not know of that
application. The given repository replaces the saved address, which could lead to an old machine.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from functools import partial

from msgspec.structs import replace

from actors.operator.verbs import secret as secret_verbs
from actors.operator.verbs import storage as storage_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import clone
from actors.operator.verbs.backups import app_backup
from actors.operator.verbs.backups import rebuild as verbs
from actors.operator.verbs.backups.app_backup import Task
from actors.pace import batches
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.rebuild import capacity
from argosy_core.rules.rebuild.records import Rebuild, RebuildStage
from argosy_core.rules.rebuild.settings import with_secret_names
from argosy_core.rules.settings.model import (
    AppSettings,
    IngressSettings,
    MachineSettings,
    NetworkSettings,
    Settings,
    StorageSettings,
    exported_name,
    supplied_secrets,
)
from argosy_core.rules.storage.cluster import COPIES
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.url_passwords import without_password

from ..commands.apps.clone import await_clone
from ..commands.backups.app import REPOSITORY_S, task_outcome
from ..output.show import cell
from ..session import FAILED, USAGE, ClientSession, die, warn
from ..settings.applying import apply_steps, plan_settings, problems_of, show_plan
from .lost_cluster import LostCluster, SavedApplication
from .report import MissingPart

#: The most applications that are restored at once.  Each restore is a process on a voter.
_RESTORES_MAX = 4
#: The most records, and their bytes, in one transaction.
_COPY_COUNT_MAX = 100
_COPY_BYTES_MAX = 512 * 1024
#: Seconds after which the cluster removes a clone that an interrupted check has left.
_CLONE_S = 12 * 3600.0
_CLONE_NAME = re.compile(r"check[0-9a-f]{8}")
#: The prefix of the secrets that hold a saved token or URL while it is being applied.
_TEMPORARY = "argosy-rebuild-"


class Rebuilder:
    """Turns a new cluster into a lost one."""

    def __init__(
        self,
        session: ClientSession,
        target: verbs.Target,
        lost: LostCluster,
        own_settings: Settings | None,
        skipped: Collection[str],
    ) -> None:
        """``own_settings`` take the place of the saved ones, and the applications in ``skipped`` are not restored."""
        self._session = session
        self._target = target
        self._lost = lost
        self._has_own_settings = own_settings is not None
        self._settings = lost.with_passwords(own_settings) if own_settings is not None else lost.settings
        self._stage = target.rebuild.stage if target.rebuild is not None else RebuildStage.HELD
        self._expected = [app for app in lost.applications if app.is_expected and app.name not in skipped]
        self._waiting = [app for app in self._expected if app.backup and app.name not in target.applications]
        self._storage_size = 0
        #: whether the lost cluster had replicated storage, and this one has too few voters for that
        self._loses_replication = False
        #: what has failed, and can be tried again by repeating the command
        self.failures: list[str] = []
        #: the settings that only the administrator can apply
        self.pending: list[MissingPart] = []

    def check(self) -> None:
        """Exit before any change if a program is missing, the data cannot fit, or something is in its way."""
        if self._target.is_storage_changing:
            warn("waiting for the replicated storage")
            self._session.call(storage_verbs.ENABLE(), REPOSITORY_S)
        ingress = self._settings.ingress or IngressSettings()
        is_vrrp = ingress.floating is not None and ingress.floating.provider in (None, "vrrp")
        addresses = ingress.floating.addresses if ingress.floating is not None and is_vrrp else ()
        self._target = target = self._session.fetch(verbs.EXAMINE.query(list(addresses or ())), REPOSITORY_S)
        lacks_storage = self._settings.storage is not None and target.storage_room is None
        enables_storage = lacks_storage and sum(machine.is_voter for machine in target.machines) >= COPIES
        self._loses_replication = lacks_storage and not enables_storage
        problems = list(self._obstacles())
        problems += capacity.missing_programs(
            target.machines,
            needs_engine=self._lost.state.has_containers(),
            needs_ingress=self._settings.ingress is not None,
            needs_storage=enables_storage,
            needs_lego=ingress.acme is not None and bool(ingress.acme.dns),
        )
        try:
            self._check_space(enables_storage)
        except ValueError as error:
            problems.append(str(error))
        for problem in problems:
            warn(cell(problem))
        if problems:
            die("nothing was changed", FAILED)
        for warning in self._warnings():
            warn(cell(f"warning: {warning}"))

    def _obstacles(self) -> Iterator[str]:
        """Say what an administrator has set up in the new cluster that a rebuild must not build on."""
        former = self._lost.state.storage()
        if former is not None and self._target.external_pool == (former.fsid, former.pool):
            yield (
                f"this cluster is connected to the old cluster's pool {former.pool}; "
                "run 'argosy storage disable', and connect a new pool"
            )
        selector = (self._settings.ingress or IngressSettings()).machine_metadata or ()
        config = IngressConfig(machine_metadata=selector)
        if not any(is_selected(config, self._metadata_of(machine)) for machine in self._target.machines):
            remedy = argosy("machine", "metadata", "MACHINE", *selector)
            yield f"the ingress was limited to machines with metadata that none has here; run '{remedy}'"
        if self._stage is not RebuildStage.HELD:
            return
        for name in (app.name for app in self._expected if app.name in self._target.applications):
            yield (
                f"{name} has been deployed in this cluster, so its backup would not be restored; "
                f"run 'argosy app remove {name} --volumes', or keep it with --skip {name}"
            )

    def _metadata_of(self, machine: capacity.NewMachine) -> dict[str, str]:
        """Return the metadata that a machine will have after :meth:`prepare`."""
        return machine.metadata | self._settings.machines.get(machine.name, MachineSettings()).metadata

    def _check_space(self, enables_storage: bool) -> None:
        """Choose the size of a new storage; raises ``ValueError`` if the volumes cannot fit."""
        target = self._target
        sizes = {volume: size for app in self._waiting for volume, size in app.volume_sizes().items()}
        has_storage = enables_storage or target.storage_room is not None
        were_replicated = self._lost.state.replicated_volumes() if has_storage else set()
        replicated = [size for volume, size in sizes.items() if volume in were_replicated]
        local = [size for volume, size in sizes.items() if volume not in were_replicated]
        capacity.check_disks(target.machines, local)
        if self._settings.storage is not None and enables_storage:
            former = self._settings.storage.size or 0
            self._storage_size = capacity.storage_size(target.machines, replicated, former, max(local, default=0))
        elif target.storage_room is not None:
            capacity.check_room(target.storage_room, replicated)

    def _warnings(self) -> Iterator[str]:
        lost = self._lost
        if self._loses_replication:
            yield "replicated storage needs three voters, so the volumes will be local to one machine"
        if self._target.floating_problem:
            yield f"these machines cannot take over the floating address: {self._target.floating_problem}"
        former = without_password(lost.former_address)
        present = without_password(lost.repository)
        if former.rstrip("/") != present.rstrip("/") and not self._has_own_settings:
            yield f"the rebuilt cluster writes its backups to {present}, not to {former}; --settings can change that"

    def prepare(self) -> None:
        """Put the cluster on hold, and give it what reaches no other: metadata, a private network and storage."""
        lost = self._lost
        settings = self._settings
        source = without_password(lost.repository)
        rebuild = Rebuild(lost.header.cluster, lost.backup.id, source, trusted_units=lost.state.trusted_units())
        self._session.call(verbs.BEGIN(rebuild, lost.keyring.text(), lost.secrets_for_reading()), REPOSITORY_S)
        names = {machine.name for machine in self._target.machines}
        machines = {name: machine for name, machine in settings.machines.items() if name in names}
        self._try_settings("the machines' metadata", Settings(machines=machines))
        self._try_settings("the private network", Settings(network=settings.network))
        if settings.storage is not None and self._storage_size:
            warn("enabling the replicated storage")
            self._apply(Settings(network=NetworkSettings(), storage=StorageSettings(size=self._storage_size)))
        if settings.storage is not None and not self._loses_replication:
            self._try_settings("the storage's settings", Settings(storage=StorageSettings(sync=settings.storage.sync)))

    def verify(self) -> list[str]:
        """Start each application's backup in a sealed clone, one at a time; returns those that have come up."""
        self._remove_earlier_clones()
        self._note_unchosen(self._target.applications)
        return [
            app.name for app in self._waiting if self._attempt(f"the clone of {app.name}", partial(self._clone, app))
        ]

    def _remove_earlier_clones(self) -> None:
        """Remove the clones that a failed or interrupted rehearsal has left.  They would take the space."""
        for row in self._session.fetch(app_verbs.LIST.query()):
            if row.clone_of and _CLONE_NAME.fullmatch(row.app):
                self._remove_clone(row.app)

    def _note_unchosen(self, present: Collection[str]) -> None:
        """Count it as a failure that an administrator must still choose the backup of an application."""
        for app in self._expected:
            if app.backup is None and app.name not in present:
                self.failures.append(f"finding a backup of {app.name} (--skip {app.name} goes on without it)")

    def _clone(self, app: SavedApplication) -> bool:
        assert app.backup is not None
        name = f"check{app.backup.id[:8]}"
        query = clone.CREATE.query(app.name, name, _CLONE_S, app.backup.id, app.repository)
        await_clone(self._session, self._session.fetch(query, REPOSITORY_S), is_quiet=True)
        self._remove_clone(name)
        return True

    def _remove_clone(self, name: str) -> None:
        self._session.call(app_verbs.REMOVE(name=name, within=REPOSITORY_S), 2 * REPOSITORY_S)

    def take_over(self) -> None:
        """End the hold, and restore everything.  Visitors are steered here only once the applications run."""
        settings = self._settings
        if self._stage is RebuildStage.HELD:
            self._remove_earlier_clones()
        self._session.call(verbs.ADVANCE(RebuildStage.CONFIRMED))
        if not self._stage.has_reached(RebuildStage.COPIED):
            self._copy_records()
            self._session.call(verbs.ADVANCE(RebuildStage.COPIED))
        if settings.ingress is not None:
            self._apply(Settings(ingress=replace(settings.ingress, floating=None, dns=None)))
        for group in batches(self._waiting, lambda _: 0, _RESTORES_MAX, 1):
            self._restore(group)
        restored = self._examine().applications
        self._note_unchosen(restored)
        self._try_settings("the floating address or the DNS records", Settings(ingress=settings.ingress))
        for name, app in settings.applications.items():
            if name in restored:
                self._resume(name, app)
        self._try_settings("the cluster's settings", Settings(cluster=settings.cluster))
        self._try_settings("the system updates", Settings(system_updates=settings.system_updates))
        self._try_settings("the notifications", Settings(notifications=settings.notifications))
        self._try_settings("the heartbeat", Settings(heartbeat=settings.heartbeat))
        if all(app.name in restored for app in self._expected):  # a later rebuild must not start from half a cluster
            self._try_settings("the cluster's backups", Settings(backup=settings.backup))
        elif settings.backup is not None:
            self.failures.append("the cluster's backups, which resume once all applications are restored")
        if not self.failures:
            self._session.call(verbs.ADVANCE(RebuildStage.FINISHED))

    def _resume(self, name: str, app: AppSettings) -> None:
        """Apply an application's settings.  Its backups resume even if a volume cannot be stored as it was."""
        if app.volumes and not self._loses_replication:
            volumes = AppSettings(volumes=app.volumes)
            self._try_settings(f"the volumes of {name}", Settings(applications={name: volumes}))
        backups = (saved.backup for saved in self._lost.applications if saved.name == name)
        if any(backup is not None and backup.time > self._lost.header.time for backup in backups):
            # The choices of the restored release are newer.
            app = replace(app, routes=None, omit=None, heal=None, close_ports=None)
        basics = replace(app, volumes={}, verify=None, updates=None, previews=None)
        self._try_settings(f"the settings of {name}", Settings(applications={name: basics}))
        parts = AppSettings(verify=app.verify), AppSettings(updates=app.updates), AppSettings(previews=app.previews)
        for part in parts:
            if part != AppSettings():
                settings = Settings(applications={name: part})
                self._attempt(f"the settings of {name}", partial(self._apply_fitting, settings))

    def _apply_fitting(self, settings: Settings) -> None:
        """Apply settings that name services, or list them as missing if the restored release does not fit them."""
        problems = problems_of(self._session, settings)
        for problem in problems:
            what = f"{problem}; correct that in what --show-settings prints"
            self.pending.append(MissingPart(what, argosy("cluster", "apply", "FILE")))
        if not problems:
            self._apply(settings)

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
        with self._saved_credentials(settings) as names:
            plan = plan_settings(self._session, with_secret_names(settings, names))
            apply_steps(self._session, plan.steps)
        if plan.pending:
            show_plan(replace(plan, steps=[]), err=True)
        self.pending += [MissingPart(f"{step.subject}: {step.reason}", step.remedy) for step in plan.pending]

    @contextmanager
    def _saved_credentials(self, settings: Settings) -> Iterator[dict[str, str]]:
        """Store the saved tokens and URLs as ordinary secrets for a while; yields those by the names in the settings.

        An administrator's own file may name a secret of this cluster instead, as it may for ``cluster apply``.
        """
        supplied = supplied_secrets(settings)
        present: set[str] = set()
        if supplied and self._has_own_settings:
            present = {row.name for row in self._session.fetch(secret_verbs.LIST.query())}
        names: dict[str, str] = {}
        try:
            for stored, name in supplied.items():
                if name == exported_name(stored) and name not in present and (value := self._lost.secret(stored)):
                    self._session.call(secret_verbs.SET(name=_TEMPORARY + name, value=value))
                    names[name] = _TEMPORARY + name
            yield names
        finally:
            for temporary in names.values():
                self._session.call(secret_verbs.DELETE(name=temporary))

    def _attempt[Result](self, subject: str, step: Callable[[], Result]) -> Result | None:
        """Take a step whose failure should not hold up the others.  It has printed its error by then."""
        try:
            return step()
        except SystemExit as ended:
            if ended.code not in (FAILED, USAGE):  # the user has interrupted it, or the cluster does not answer
                raise
            self.failures.append(subject)
            return None
