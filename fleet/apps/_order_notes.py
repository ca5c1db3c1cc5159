"""The line of a plan that says in which order a service is replaced, what that costs, and what changes it.  Pure."""

from __future__ import annotations

from ..unitfile.spec import UnitSpec
from ._start_first import START_FIRST, STOP_FIRST, written_paths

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
