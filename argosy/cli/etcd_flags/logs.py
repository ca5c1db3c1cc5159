"""The flags of the log."""

from __future__ import annotations

import json
import logging
import sys
from datetime import UTC, datetime
from logging.handlers import RotatingFileHandler

from argosy.host.membership import HostError
from argosy_core.rules.output import withheld

from ..output.host_log import LOG_FORMAT, LogFormatter, log_to
from .values import Flag, Flags, Kind

#: Rotated files that are kept.
BACKUPS_MAX = 100
_LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    **dict.fromkeys(("warn", "warning"), logging.WARNING),
    "error": logging.ERROR,
    **dict.fromkeys(("fatal", "panic", "dpanic", "critical"), logging.CRITICAL),
}
#: Other names of the standard error, which systemd sends to the journal.
_STDERR = ("default", "systemd/journal")

FLAGS = (
    Flag("log-level", Kind.TEXT, "info", "debug, info, warn, error, panic or fatal"),
    Flag("debug", Kind.BOOLEAN, "", "the same as --log-level debug"),
    Flag("log-outputs", Kind.LIST, "stderr", "stderr, stdout, or paths of files"),
    Flag("log-format", Kind.TEXT, "console", "console or json"),
    Flag("enable-log-rotation", Kind.BOOLEAN, "", "rotate the file of --log-outputs"),
    Flag("log-rotation-config-json", Kind.TEXT, "", "its maxsize in MB (100), and its maxbackups (up to 100)"),
)


def open_log(flags: Flags) -> None:
    """Send the log where the flags say; raises :class:`HostError`."""
    level = logging.DEBUG if flags.is_on("debug") else _LEVELS.get(flags.text("log-level").lower())
    if level is None:
        flags.warnings.append(f"--log-level {flags.text('log-level')!r} is unknown; the level is info")
    if flags.text("log-format") not in ("console", "json"):
        raise flags.invalid("log-format", "console or json")
    formatter = _JsonFormatter() if flags.text("log-format") == "json" else LogFormatter(LOG_FORMAT)
    targets = dict.fromkeys("stderr" if word in _STDERR else word for word in flags.words("log-outputs"))
    handlers = [_handler(flags, target) for target in targets]
    for handler in handlers:
        handler.setFormatter(formatter)
    log_to(handlers, level or logging.INFO)


def _handler(flags: Flags, target: str) -> logging.Handler:
    if target in ("stderr", "stdout"):
        return logging.StreamHandler(sys.stderr if target == "stderr" else sys.stdout)
    try:
        if flags.is_on("enable-log-rotation"):
            return RotatingFileHandler(target, "a", *_rotation(flags), encoding="utf-8")
        return logging.FileHandler(target, encoding="utf-8")
    except OSError as error:
        raise HostError(f"--log-outputs: {target}: {error.strerror}") from None


def _rotation(flags: Flags) -> tuple[int, int]:
    """The size of a file, and the number of old ones."""
    name = "log-rotation-config-json"
    try:
        options = {key.lower(): value for key, value in json.loads(flags.text(name) or "{}").items()}
        megabytes = int(options.get("maxsize") or 100)
        files = int(options.get("maxbackups") or BACKUPS_MAX)
    except ValueError, TypeError, AttributeError, OverflowError:
        raise flags.invalid(name, 'JSON like {"maxsize": 100, "maxbackups": 5}') from None
    flags.warnings += [f"--{name}: {key} has no effect" for key in ("maxage", "compress") if options.get(key)]
    return max(megabytes, 1) * 2**20, min(max(files, 1), BACKUPS_MAX)


class _JsonFormatter(logging.Formatter):
    """One object on each line, with the keys of etcd's log."""

    def format(self, record: logging.LogRecord) -> str:
        """The line of a record."""
        level = next((name for name, number in _LEVELS.items() if number == record.levelno), "info")
        at = datetime.fromtimestamp(record.created, UTC).isoformat().replace("+00:00", "Z")
        return json.dumps({"level": level, "ts": at, "logger": record.name, "msg": withheld(super().format(record))})
