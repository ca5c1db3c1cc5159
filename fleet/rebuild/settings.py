"""Adapts the settings of a lost cluster to its rebuild.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from ..settings.model import BackupSettings, Settings, TargetSettings


def with_repositories(settings: Settings, change: Callable[[str], str]) -> Settings:
    """Return the settings with the address of each repository passed through ``change``."""

    def changed(backup: BackupSettings | None) -> BackupSettings | None:
        if backup is None or not backup.repository:
            return backup
        return replace(backup, repository=change(backup.repository))

    applications = {name: replace(app, backup=changed(app.backup)) for name, app in settings.applications.items()}
    return replace(settings, backup=changed(settings.backup), applications=applications)


def with_secret_names(settings: Settings, names: Mapping[str, str]) -> Settings:
    """Return the settings with other names for the secrets that supply tokens and the URLs of notifications."""
    ingress = settings.ingress
    if ingress is not None and ingress.floating is not None and ingress.floating.token_secret in names:
        floating = replace(ingress.floating, token_secret=names[ingress.floating.token_secret])
        ingress = replace(ingress, floating=floating)
    if ingress is not None and ingress.dns is not None and ingress.dns.credentials_secret in names:
        records = replace(ingress.dns, credentials_secret=names[ingress.dns.credentials_secret])
        ingress = replace(ingress, dns=records)
    targets = {
        name: TargetSettings(names.get(target.url_secret, target.url_secret))
        for name, target in settings.notifications.items()
    }
    return replace(settings, ingress=ingress, notifications=targets)
