"""Verbs about the retirement of a machine."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.retirement.records import Phase, Plan

from ..arguments import Arguments, MachineArguments
from ..verb import Verb


class RetireArguments(MachineArguments, frozen=True):
    """``to`` is the machine for all local volumes, and ``leave`` has the directories that may stay behind."""

    to: str = ""
    leave: list[str] = []
    ignore_memory: bool = False


class MeasureArguments(Arguments, frozen=True):
    """The local volumes to measure."""

    volumes: list[str]


class Progress(Struct, kw_only=True):
    """The state of a retirement, as clients see it."""

    machine: str
    name: str
    phase: Phase
    activity: str
    is_stalled: bool = False
    #: The progress of the volume that is being copied.
    done_bytes: int = 0
    total_bytes: int = 0
    #: Whether the client talks to the Unix socket of the retiring machine, which cannot report its own removal.
    is_own_socket: bool = False


class Lookup(Struct):
    """The retirement of a machine, if it has one."""

    progress: Progress | None = None


PLAN = Verb("machine.plan-retirement", RetireArguments).answering(Plan)
RETIRE = Verb("machine.retire", RetireArguments).answering(Progress)
SHOW = Verb("machine.retirement", MachineArguments).answering(Lookup)
ADVANCE_HERE = Verb("host.advance-retirement", Arguments)
CAN_SIGN_HERE = Verb("host.can-sign", Arguments).answering(bool)
MEASURE_HERE = Verb("host.measure-volumes", MeasureArguments).answering(dict[str, int])
