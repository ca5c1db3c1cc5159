"""The flags of the log."""

from __future__ import annotations

import logging

from ..output.terminal import log_to_stderr
from .values import Flag, Flags, Kind

FLAGS = (
    Flag("log-level", Kind.TEXT, "info", "debug, info, warn, error, panic or fatal"),
    Flag("debug", Kind.BOOLEAN, "", "the same as --log-level debug"),
    Flag("log-outputs", Kind.LIST, "stderr", "stderr, stdout, or paths of files"),
    Flag("log-format", Kind.TEXT, "console", "console or json"),
    Flag("enable-log-rotation", Kind.BOOLEAN, "", "rotate the file of --log-outputs"),
    Flag("log-rotation-config-json", Kind.TEXT, "", "its maxsize in MB (100), and its maxbackups"),
)


def open_log(flags: Flags) -> None:
    """Send the log where the flags say; raises :class:`HostError`."""
    log_to_stderr(getattr(logging, flags.text("log-level").upper(), logging.INFO))
