"""Machines that hold their leases, but have lost their container engine or their access to the storage.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kernel.errors import EngineAway, Failed

from ..machine_verdict import is_cut_off, is_engine_down
from ..records import StateRecord
from ..unitfile.spec import UnitSpec
from .placement import Candidate

#: Seconds for which containers wait for a silent engine, so that they outlast its restart.
ENGINE_S = 24.0

#: :func:`lacks_engine` or :func:`lacks_storage`.
Impairment = Callable[[Candidate], bool]


def lacks_engine(machine: Candidate) -> bool:
    """Whether a machine has containers, and their engine does not answer."""
    return is_engine_down(machine.has_engine, machine.engine_version)


def refusal_of(machines: Iterable[Candidate], why: str) -> Failed:
    """Return the error for machines that all refuse a restore. It is worth repeating if an engine may return."""
    return EngineAway(why) if any(map(lacks_engine, machines)) else Failed(why)


def lacks_storage(machine: Candidate) -> bool:
    """Whether the storage serves other machines, but not this one."""
    return is_cut_off(machine.cannot_mount)


def is_down(spec: UnitSpec, state: StateRecord | None) -> bool:
    """Whether a container unit that should run needs its engine to serve, or to do its work."""
    if state is None:
        return not spec.application  # only its machine's first report shows whether it has volumes without names
    is_job = spec.type == "oneshot"
    if not state.is_busy:
        return not is_job if state.active == "failed" else state.last_exit is None
    if is_job:  # its state has no process id
        return state.active == "activating" and bool(state.problem)
    return state.sub != "exited" and (not state.pid or (state.health == "failing" and not state.starting))
