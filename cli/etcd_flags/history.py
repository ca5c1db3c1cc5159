"""The flags of compaction and of the quota."""

from __future__ import annotations

from dataclasses import replace

from actors.replica.state import PeerSettings
from brain import commands
from brain.keyspace import HISTORY_AGE_MS, HISTORY_REVISIONS, HISTORY_REVISIONS_MIN
from brain.kv import HISTORY_AGE_MS_MIN

from .values import Flag, Flags, Kind

FLAGS = (
    Flag("quota-backend-bytes", Kind.NUMBER, "", "size of the store at which writes are refused"),
    Flag("auto-compaction-retention", Kind.TEXT, "", "history that is kept: a duration, or revisions"),
    Flag("auto-compaction-mode", Kind.TEXT, "periodic", "periodic or revision"),
)


def with_quota(flags: Flags, settings: PeerSettings) -> PeerSettings:
    """The settings with ``--quota-backend-bytes``; raises :class:`HostError`."""
    quota = flags.number("quota-backend-bytes")
    return replace(settings, quota_bytes=quota) if quota else settings


def history_of(flags: Flags) -> commands.Command | None:
    """The command that ``--auto-compaction-retention`` stands for; None without it."""
    name, mode = "auto-compaction-retention", flags.text("auto-compaction-mode")
    if flags.text(name) in ("", "0"):
        return None
    if mode == "revision":
        return commands.set_history(max(flags.number(name), HISTORY_REVISIONS_MIN), HISTORY_AGE_MS)
    if mode != "periodic":
        raise flags.invalid("auto-compaction-mode", "periodic or revision")
    seconds = flags.number(name) * 3600 if flags.text(name).isdigit() else flags.seconds(name)
    return commands.set_history(HISTORY_REVISIONS, max(int(seconds * 1000), HISTORY_AGE_MS_MIN))
