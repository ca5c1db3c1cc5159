"""Says what a rebuild has found, and what it cannot bring back."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator

from msgspec import Struct

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.backups.rebuild import Target
from argosy.control.access import FOUNDER
from argosy_core.rules.apps import choices
from argosy_core.rules.backups.parts import oldest_data
from argosy_core.rules.settings.model import AppSettings
from argosy_core.rules.steering import dns
from argosy_core.rules.troubles.data import losses
from argosy_core.rules.troubles.report import some
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.url_passwords import without_password
from argosy_core.rules.wording import format_size

from ..apps.deployed import read_deployed
from ..output import show
from ..output.show import ColumnsOf
from ..session import ClientSession
from .lost_cluster import LostCluster, SavedApplication

FOUND_TABLE: ColumnsOf[FoundPart] = [
    ("PART", lambda row: row.part),
    ("BACKUP", lambda row: row.backup[:8]),
    ("TIME", lambda row: show.stamp(row.time) if row.time else ""),
    ("AGE", lambda row: show.age(time.time() - row.time) if row.time else ""),
    ("DETAIL", lambda row: row.detail),
]
COLUMNS = show.for_plain_rows(FOUND_TABLE)


class FoundPart(Struct, frozen=True):
    """The cluster's state or an application; ``time`` is that of its oldest data."""

    part: str
    backup: str
    time: float | None
    detail: str


class MissingPart(Struct, frozen=True):
    """Something that the administrator has to do by hand."""

    what: str
    command: str = ""


def found(lost: LostCluster) -> list[FoundPart]:
    """List the cluster's own backup, and then each application."""
    detail = f"settings, secrets, certificates and keys; standalone units: {len(lost.state.units)}"
    own = FoundPart(f"cluster {lost.header.cluster[:8]}", lost.backup.id, lost.header.time, detail)
    return [own, *map(_found_application, lost.applications)]


def _found_application(app: SavedApplication) -> FoundPart:
    if app.backup is None:
        return FoundPart(app.name, "", None, app.problem)
    details = [f"release {app.backup.release}, {format_size(sum(app.volume_sizes().values()))}"]
    if app.backup.unsafe:
        details.append(f"unsafe: {app.backup.unsafe}")
    if app.backup.failed_migration:
        details.append(f"marked: made after the failed migration of release {app.backup.failed_migration}")
    if app.backup.omits_data:
        details.append("partial: it leaves out data, such as paths of a machine")
    return FoundPart(app.name, app.backup.id, oldest_data(app.backup), "; ".join(details))


def missing(lost: LostCluster, target: Target, skipped: Collection[str]) -> Iterator[MissingPart]:
    """List what the backups do not hold, or this cluster cannot take."""
    for app in lost.applications:
        if app.name not in target.applications and (app.backup is None or app.name in skipped):
            yield from _missing_application(lost, app, app.name in skipped)
    for name in lost.unknown_applications():
        if name not in target.applications:
            what = f"the application {name}, which was backed up after the cluster's state"
            yield MissingPart(what, argosy("app", "restore", name, without_password(lost.repository)))
    for tag in lost.state.lost_images():
        yield MissingPart(f"the pushed image {tag}", argosy("image", "push", tag))
    for volume in sorted({volume for _, volume, _ in lost.state.lost_volumes()}):
        restore = argosy("volume", "restore", volume, "REPOSITORY", "--machine", "MACHINE")
        yield MissingPart(f"the data of the volume {volume}, for which its units wait", restore)
    yield from _missing_settings(lost, target)
    grants = [(name, access) for name, access in lost.grants() if name != FOUNDER and access.ends > lost.header.time]
    for (name, _), problem in zip(grants, losses.void_grants(grants, shows_names=True), strict=True):
        yield MissingPart(f"the credentials of {name}", problem.fix)
    if not target.is_key_saved:
        # The old key's file is needed to repeat the rebuild, so it must not be replaced.
        yield MissingPart("a copy of this cluster's new recovery key", "argosy secret recovery-key > new-recovery.key")


def closed(session: ClientSession, applications: Collection[str]) -> Iterator[MissingPart]:
    """List what keeps visitors from the restored applications: an open window, or a route that does not fit."""
    for name in applications:
        if advice := session.fetch(app_verbs.STATUS.query(name)).maintenance_advice:
            yield MissingPart(f"the end of a maintenance window ({advice})", argosy("app", "status", name))
        deployed = read_deployed(session, name)
        if deployed is not None and (waiting := deployed.suspended):
            what = f"{choices.listed(waiting)} of {name}, which its backup's release cannot take"
            yield MissingPart(what, argosy("app", "deploy", "PATH", "--name", name))


def _missing_application(lost: LostCluster, app: SavedApplication, is_skipped: bool) -> Iterator[MissingPart]:
    command = argosy("app", "deploy", "PATH", "--name", app.name)
    if app.is_expected:
        command = argosy("app", "restore", app.name, without_password(app.repository))
    yield MissingPart(f"the application {app.name} ({app.problem or 'it was skipped'})", command)
    is_resumed_later = app.is_expected and not is_skipped
    saved = lost.settings.applications.get(app.name, AppSettings())
    if not is_resumed_later and (saved.backup or saved.updates or saved.routes or saved.volumes):
        what = f"the settings of {app.name}; apply its section of what --show-settings prints"
        yield MissingPart(what, argosy("cluster", "apply", "FILE"))


def _missing_settings(lost: LostCluster, target: Target) -> Iterator[MissingPart]:
    settings = lost.settings
    if settings.storage is not None and target.storage_room is None:
        yield MissingPart("replication; add machines, and then replicate each volume", argosy("storage", "enable"))
    names = {machine.name for machine in target.machines}
    for name, machine in settings.machines.items():
        if machine.metadata and name not in names:
            pairs = [f"{key}={value}" for key, value in machine.metadata.items()]
            yield MissingPart(
                f"the metadata of the old machine {name}", argosy("machine", "metadata", "MACHINE", *pairs)
            )
    keys = set(dns.METADATA.values())
    if lost.had_public_addresses and all(keys.isdisjoint(machine.metadata) for machine in target.machines):
        command = argosy("machine", "metadata", "MACHINE", f"{dns.METADATA[4]}=ADDRESS")
        yield MissingPart("the public addresses of the new machines, if they are behind NAT too", command)
    maintained = settings.ingress.dns.names if settings.ingress is not None and settings.ingress.dns else ()
    if hosts := lost.state.host_names().difference(maintained or ()):
        floating = settings.ingress.floating if settings.ingress is not None else None
        has_floating = floating is not None and bool(floating.addresses or floating.command)
        where = "the floating address" if has_floating else "the new machines"
        yield MissingPart(f"DNS records: point {some(hosts)} at {where}", argosy("ingress", "list"))
