"""``schedule`` in a service's ``x-argosy``: the service becomes a job that a timer starts."""

from __future__ import annotations

from .context import Context, Unit
from .model import EXTENSION
lazy from ..unitfile.timers import cron

_ORIGIN = f"{EXTENSION}.schedule"


def translate(context: Context, unit: Unit) -> None:
    """Add the timer of a service that has a schedule."""
    text = unit.text
    schedule = unit.service.extension.schedule
    for name in unit.service.depends_on:
        if name in context.units and context.units[name].service.extension.schedule:
            text.refuse(
                "depends_on", f"{name} runs only on its schedule; depend on a copy of that service without a schedule"
            )
    if not schedule:
        return
    if unit.is_global or unit.replicas is not None:
        text.refuse(_ORIGIN, "a scheduled job runs once in the cluster; remove its replicas, or its global mode")
    try:
        events = cron.events(schedule)
    except ValueError as error:
        text.refuse(_ORIGIN, f"{error}; write it like '30 3 * * mon' (cron) or 'Mon 03:30' (systemd)")
        return
    timer = context.add_companion(f"{unit.stem}.timer", "Timer", text.place)
    timer.add(_ORIGIN, "OnCalendar", *events)
    timer.add_switch(_ORIGIN, "Persistent", True)
    text.note(_ORIGIN, f"it runs at {' and '.join(events)}, not when it is deployed")
    if any(map(cron.is_skipped_in_spring, events)):
        text.warn(_ORIGIN, "it does not run on the day when daylight saving skips that time; choose another, or UTC")
