"""Decides how the new runs of a release take over from the running services. This is a stage of ``app_drafts.py``.

The decisions are stored with the release, and the leader follows them:

- :func:`start_order` tells which new runs start before their predecessors stop.
- :func:`replaced` tells what visitors get from each service, which its new run must offer too.
- :func:`monitoring` tells which services need not wait for the end of their dependencies' monitor time.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from argosy_core.rules.apps.order import monitor_order, predecessors
from argosy_core.rules.apps.order.monitor_order import MonitorOrder
from argosy_core.rules.apps.parts import Seen
from argosy_core.rules.apps.records import Change, Contents
from argosy_core.rules.apps.releases.edits import needs_rollout
from argosy_core.rules.apps.replicas import instance_spec
from argosy_core.rules.container.start_checks import names_ports, served_by
from argosy_core.rules.deploy.overlap import in_front
from argosy_core.rules.records.units import Served
from argosy_core.rules.unitfile.spec import SERVES_WITHOUT

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...start_order import Replacement, StartOrder, choose
from ...state.units import is_timer


async def start_order(call: Call, name: str, new: Contents, seen: Mapping[str, Seen], has_window: bool) -> StartOrder:
    """Choose the order in which each running service that the release changes is replaced."""
    behind = _behind_routes(new)
    rolling = {}
    for file, part in new.parts.items():
        if needs_rollout(file, part, seen[file]):
            runs = {unit: run for unit, run in seen[file].runs.items() if run.is_launched}
            is_only_instance = len(runs) == 1 and not part.is_job and all(one.state.may_listen for one in runs.values())
            rolling[file] = Replacement(list(runs), part.content, is_only_instance and file in behind)
    return await choose(call, name, rolling, has_window)


def replaced(
    fleet: FleetMirror,
    new: Contents,
    old: Contents,
    seen: Mapping[str, Seen],
    changed: Iterable[str],
    changes: Mapping[str, Change],
    is_proven: bool,
) -> dict[str, Served]:
    """Return the changed parts that take the place of a service which somebody would miss.

    A version that has been live before may never have listened, unless its file says so.
    """
    found = {}
    for name in changed:
        if new.parts[name].is_job or is_timer(name) or changes[name] is Change.SCALE:
            continue
        runs = seen[predecessors.predecessor(name, new, old) or name].runs
        working = next((unit for unit, run in runs.items() if run.is_launched and run.state.is_worth_keeping), "")
        if working and not runs[working].has_ended:
            served = (served_by(in_front(state)) for state in fleet.states_of(working).values())
            found[name] = next(filter(None, served), Served())
            if is_proven and found[name].ports and not names_ports(instance_spec(name, new.parts[name].content)):
                found[name] = Served(ports=found[name].ports, is_optional=True)
    return found


def monitoring(
    new: Contents, old: Contents, seen: Mapping[str, Seen], waits: Mapping[str, tuple[str, ...]], order: StartOrder
) -> MonitorOrder:
    """Choose the running services that are updated while their dependencies are still being monitored."""
    rolling = {name: firsts for name, firsts in waits.items() if needs_rollout(name, new.parts[name], seen[name])}
    if not any(first in rolling for firsts in rolling.values() for first in firsts):
        return MonitorOrder()
    return monitor_order.choose(new, old, rolling, order.starts_first, _behind_routes(new))


def _behind_routes(new: Contents) -> set[str]:
    """Return the parts that the services with routes depend on, directly or not."""
    found: set[str] = set()
    queue = [file for file, part in new.parts.items() if "\nRoute=" in part.content]
    while queue:
        client = queue.pop()
        part = new.parts[client]
        dispensable = instance_spec(client, part.content).related.get(SERVES_WITHOUT, ()) if part.after else ()
        added = set(part.after).difference(found, dispensable)
        found |= added
        queue += added
    return found
