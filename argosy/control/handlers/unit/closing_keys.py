"""Tells a plan which keys of the store its files close to strangers."""

from __future__ import annotations

from contextlib import suppress

from argosy_core.rules.troubles.report import some
from argosy_core.rules.unit_identity import KeyRight, newly_named
from argosy_core.rules.unitfile import parser

from ...call import Call
from ...changes.edits import CheckedFiles


def closing_keys(call: Call, files: CheckedFiles) -> dict[str, str]:
    """Return a sentence for each file that names keys which its stored version does not."""
    naming = {unit: spec.keys for unit, spec in files.services.items() if spec.keys}
    if not naming:
        return {}
    voters = (machine for machine in call.fleet.machines().values() if machine.role != "agent")
    if all(voter.opens_keys or voter.closes_keys for voter in voters):
        return {}
    closing = {unit: newly_named(rights, _stored_rights(call, unit)) for unit, rights in naming.items()}
    return {
        unit: f"closes {some(keys)} to all but the units that name them, and root or Argosy's user on a voter"
        for unit, keys in closing.items()
        if keys
    }


def _stored_rights(call: Call, unit: str) -> list[KeyRight]:
    stored = call.fleet.unit(unit)
    if stored is not None:
        with suppress(ValueError):  # A file that cannot be read names nothing.
            return list(parser.load_shared(unit, stored.content).keys)
    return []
