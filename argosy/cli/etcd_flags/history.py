"""The flags of compaction and of the quota."""

from __future__ import annotations

from dataclasses import replace

from actors.replica.state import PeerSettings
from argosy_core.store.retention import AutoCompaction

from .values import Flag, Flags, Kind

FLAGS = (
    Flag("quota-backend-bytes", Kind.NUMBER, "", "size of keys and history at which writes are refused; 0 is 2 GiB"),
    Flag("auto-compaction-retention", Kind.TEXT, "", "history that is kept: hours, a duration, or revisions; 0 is all"),
    Flag("auto-compaction-mode", Kind.TEXT, "periodic", "periodic or revision"),
)


def with_retention(flags: Flags, settings: PeerSettings) -> PeerSettings:
    """The settings with the quota and the automatic compaction; raises :class:`HostError`."""
    quota = flags.number("quota-backend-bytes") or settings.quota_bytes
    return replace(settings, quota_bytes=quota, auto_compaction=history_of(flags))


def history_of(flags: Flags) -> AutoCompaction:
    """What ``--auto-compaction-retention`` keeps; raises :class:`HostError`."""
    name = "auto-compaction-retention"
    mode = flags.text("auto-compaction-mode")
    if flags.text(name) in ("", "0"):
        return AutoCompaction()
    if mode == "revision":
        return AutoCompaction(revisions=flags.number(name))
    if mode != "periodic":
        raise flags.invalid("auto-compaction-mode", "periodic or revision")
    return AutoCompaction(flags.number(name) * 3600.0 if flags.text(name).isdigit() else flags.seconds(name))
