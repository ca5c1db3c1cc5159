"""The log of a host, whose messages cannot control a terminal, forge a line or quote an application."""

from __future__ import annotations

import logging
import sys

from argosy_core.rules.output import withheld

from .terminal import visible, visible_line

LOG_FORMAT = "%(asctime)s %(levelname).1s %(name)s: %(message)s"


class LogFormatter(logging.Formatter):
    """Messages of one line each; only a traceback has more."""

    def formatMessage(self, record: logging.LogRecord) -> str:
        """The line of a record."""
        return visible_line(withheld(super().formatMessage(record)))

    def format(self, record: logging.LogRecord) -> str:
        """The line, and the traceback if there is one."""
        return visible(super().format(record))


def log_to_stderr(level: int = logging.INFO) -> None:
    """Let a host log plain lines with time and level."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(LogFormatter(LOG_FORMAT))
    log_to([handler], level)


def log_to(handlers: list[logging.Handler], level: int) -> None:
    """Let a host log to these handlers."""
    logging.basicConfig(level=level, handlers=handlers)
    logging.getLogger("pykka").setLevel(logging.WARNING)
