"""Records of the updates of machines."""

from __future__ import annotations

from enum import StrEnum
from typing import Any

from msgspec import Struct

from .base import Record


class UpdateResult(Record, frozen=True):
    """The result of a version on a machine."""

    result: str  # committed or failed
    version: str
    reason: str
    at: float


class UpdateStatus(Record, frozen=True, omit_defaults=True):
    """The state of a machine's updater."""

    name: str  # the machine's
    channel: str
    slot: str
    version: str
    sequence: int
    state: str
    reason: str
    results: dict[str, UpdateResult]  # by manifest
    drain_failure: str = ""  # why its last drain was called off, if an image could not be pulled
    is_rollback: bool = False  # it has been ordered to return to its previous system


class ReleaseRollout(Record, frozen=True, omit_defaults=True):
    """The release that the machines of a channel should run."""

    sequence: int
    version: str
    plan: dict[str, Any]  # of ``argosy_core/rules/updates/waves.py``
    state: str  # running, paused or halted
    reason: str
    began: float
    seen: tuple[str, ...] = ()  # machines whose failure an operator has acknowledged by resuming
    first: tuple[str, ...] = ()  # the machines that precede all others, in their order


class State(StrEnum):
    """The state of an updater."""

    IDLE = "idle"
    REFUSED = "refused"
    DOWNLOADING = "downloading"
    VERIFYING = "verifying"
    WAIT_PERMIT = "wait-permit"
    WAIT_WINDOW = "wait-window"
    WAIT_BLOCKER = "wait-blocker"
    WAIT_LOCK = "wait-lock"
    DRAINING = "draining"
    REBOOTING = "rebooting"
    TRIAL = "trial"
    SETTLING = "settling"
    HALTED = "halted"


class Drift(Struct, frozen=True):
    """A machine that differs, and how."""

    machine: str
    reason: str
