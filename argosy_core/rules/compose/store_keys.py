"""Translates ``x-argosy.keys``: the keys of the store that a service may use."""

from __future__ import annotations

from msgspec import json

from ..store_endpoint import ENDPOINT
from ..unit_identity import has_bare_keys, parse_keys
from ..unitfile.container.store_access import KERNEL_RUNTIMES, VARIABLE
from .context import Context, Unit
from .model import EXTENSION
from .widened_keys import widenings

_SINCE = "0.10.0"
_BARE_KEYS_SINCE = "0.11.0"
_KEY = f"{EXTENSION}.keys"


def translate(context: Context, unit: Unit) -> None:
    """Add ``Keys=`` to a service that asks for keys, and warn of one that seems to need them."""
    entries = unit.service.extension.keys
    if not entries:
        _warn_if_unreachable(unit)
    elif obstacle := _obstacle(unit):
        unit.text.refuse(_KEY, obstacle)
    elif context.requires(_SINCE, unit, _KEY):
        listed = [entries] if isinstance(entries, str) else entries
        for entry in listed:
            _add(context, unit, entry)
        for warning in widenings(context.source.uninterpolated_keys.get(unit.name, ()), listed):
            unit.text.warn(_KEY, warning)
        unit.text.note(_KEY, "clones and previews cannot reach these keys, and 'app backup' does not save them")
        has_own_endpoint = (unit.service.environment.get(VARIABLE) or ENDPOINT) != ENDPOINT
        if has_own_endpoint and unit.service.network_mode != "host":
            unit.text.warn(_KEY, f"its own value of {VARIABLE} turns the keys off; remove it from 'environment'")


def _add(context: Context, unit: Unit, entry: str) -> None:
    try:
        parse_keys(entry, str)
    except ValueError as error:
        unit.text.refuse(_KEY, str(error))
        return
    if not has_bare_keys(entry.replace("%", "%%")) or context.requires(_BARE_KEYS_SINCE, unit, _KEY):
        unit.text.add(_KEY, "X-Argosy.Keys", entry.strip())


def _obstacle(unit: Unit) -> str:
    """Return why the store cannot be offered to this service alone, or an empty string."""
    if unit.pod is not None:
        return "services that share a network namespace would share the keys; connect them by service name instead"
    if unit.service.runtime not in KERNEL_RUNTIMES:
        return f"the store cannot be offered inside the runtime {unit.service.runtime}; remove 'runtime'"
    return ""


def _warn_if_unreachable(unit: Unit) -> None:
    service = unit.service
    if service.network_mode == "host" or service.environment.get(VARIABLE):
        return
    if VARIABLE.encode() in json.encode(service):
        unit.text.warn(
            "",
            f"it mentions {VARIABLE}, but cannot reach the store unless the hosts listen on docker0; name its keys, "
            f"as in '{EXTENSION}: {{keys: [\"/config/ read\"]}}'",
        )
