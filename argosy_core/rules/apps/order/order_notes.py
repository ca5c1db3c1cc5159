"""The lines of a plan that say in which order services are replaced, what that costs, and what changes it.  Pure."""

from __future__ import annotations

from collections.abc import Sequence

from ...unitfile.spec import UnitSpec
from ...wording import first_of
from .start_first import START_FIRST, STOP_FIRST, written_paths

_SUITS = "suits uploads, but never a database, an index or program code"


def _setting(order: str, is_compose: bool) -> str:
    return f"deploy.update_config.order: {order}" if is_compose else f"Update=order {order}"


def about_starting_first(service: str, spec: UnitSpec, is_compose: bool) -> str:
    """Return the note for a service whose versions overlap."""
    cost = "both versions run together, and the old one shuts down last"
    if paths := written_paths(spec):
        cost = f"both versions write to {paths[0]}, which {_SUITS}"
    return f"note: {service} starts first: {cost}; '{_setting(STOP_FIRST, is_compose)}' changes that"


def about_stopping_first(service: str, spec: UnitSpec, why: str, may_overlap: bool, is_compose: bool) -> str:
    """Return the note for a service that is away for a while. ``may_overlap`` tells that its file could change that."""
    note = f"note: {service} stops first, because {why}; visitors wait"
    if not may_overlap:
        return note
    setting = _setting(START_FIRST, is_compose)
    note += f". '{setting}' avoids that" + (f", and {_SUITS}" if written_paths(spec) else "")
    if is_compose and not spec.routes:
        note += ". If its clients work without it, name it in their x-argosy.serves_without"
    return note


def about_monitoring_in_turn(services: Sequence[str], why: str) -> str:
    """Return the note for the services that are not updated while their dependencies are being monitored."""
    subject = f"{services[0]} waits" if len(services) == 1 else f"{first_of(services, 5)} wait"
    return f"note: {subject} for the monitor time of each dependency, because {why}"


def about_ending_early(monitor_s: float, live: int) -> str:
    """Return the note for a rollback that goes live before its monitor time has passed."""
    return (
        f"note: a service that fails in its first {monitor_s:g} s brings release {live} back, even after this command"
    )
