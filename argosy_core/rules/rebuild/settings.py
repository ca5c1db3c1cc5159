"""Adapts the settings of a lost cluster to its rebuild.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from ..settings.model import BackupSettings, MachineSettings, Settings, TargetSettings
from ..steering import dns


def with_repositories(settings: Settings, change: Callable[[str], str]) -> Settings:
    """Return the settings with the address of each repository passed through ``change``."""

    def changed(backup: BackupSettings | None) -> BackupSettings | None:
        if backup is None or not backup.repository:
            return backup
        return replace(backup, repository=change(backup.repository))

    applications = {name: replace(app, backup=changed(app.backup)) for name, app in settings.applications.items()}
    return replace(settings, backup=changed(settings.backup), applications=applications)


def without_public_addresses(settings: Settings) -> Settings:
    """Leave out the public addresses in the machines' metadata.  A new machine may have an old name, but not those."""
    machines = {}
    for name, machine in settings.machines.items():
        if metadata := {key: value for key, value in machine.metadata.items() if key not in dns.METADATA.values()}:
            machines[name] = MachineSettings(metadata)
    return replace(settings, machines=machines)


def with_secret_names(settings: Settings, names: Mapping[str, str]) -> Settings:
    """Return the settings with other names for the secrets that supply tokens and the URLs of notifications."""
    ingress = settings.ingress
    if ingress is not None and ingress.floating is not None and (token := ingress.floating.token_secret):
        ingress = replace(ingress, floating=replace(ingress.floating, token_secret=names.get(token, token)))
    if ingress is not None and ingress.dns is not None and (login := ingress.dns.credentials_secret):
        ingress = replace(ingress, dns=replace(ingress.dns, credentials_secret=names.get(login, login)))
    targets = {
        name: TargetSettings(names.get(target.url_secret, target.url_secret))
        for name, target in settings.notifications.items()
    }
    heartbeat = settings.heartbeat
    if heartbeat is not None:
        heartbeat = TargetSettings(names.get(heartbeat.url_secret, heartbeat.url_secret))
    return replace(settings, ingress=ingress, notifications=targets, heartbeat=heartbeat)
