"""Reads the log of requests from HAProxy's workers, and keeps that of a worker which a reload replaces."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from argosy_core.rules.ingress.haproxy.request_log import RINGS
from argosy_core.rules.ingress.proxy import ProxyError

from .control import Control
from .files import Files


def read(control: Control, files: Files) -> list[str]:
    """The text of each ring, after that of earlier workers."""
    return [_kept(files, ring) + control.ask(f"show events {ring}") for ring in RINGS]


@contextmanager
def kept_across_reload(control: Control, files: Files) -> Iterator[None]:
    """The worker is asked after it was replaced, on connections from before, which also keep it from exiting."""
    with control.connected(len(RINGS)) as askers:
        yield
        with suppress(ProxyError, OSError):  # the routes matter more than the log
            for (ring, size), ask in zip(RINGS.items(), askers, strict=True):
                lines = (_kept(files, ring) + ask(f"show events {ring}")).splitlines(keepends=True)
                distinct = dict.fromkeys(lines)  # a worker stays if the reload fails, and is then read again
                files.write(f"{ring}.log", "".join(distinct).encode()[-size:])


def _kept(files: Files, ring: str) -> str:
    try:
        return (files.directory / f"{ring}.log").read_text(errors="replace")
    except FileNotFoundError:
        return ""
