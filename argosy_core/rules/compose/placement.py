"""Where services run: the rules of ``deploy.placement``, and storage that keeps services on one machine.

Services that share storage, also through others, form a group.  Each of them names all of the group's volumes in
WithVolumes= and has all of its constraints, so whichever starts first chooses a machine that suits the others.  A path
of the machine counts as a volume that nobody mounts.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping

from ..apps.notes import mounts_path
from ..apps.project import slug
from ..unitfile.container.mounts import PATH_VOLUME
from ..unitfile.spec import DEFAULT_PRIORITY
from .context import Context, Unit
from .model import EXTENSION
from .mounts.storage import Needs

_CONSTRAINT = re.compile(r"\s*([\w./-]+)\s*(==|!=)\s*(\S+)\s*")
_ARCHITECTURES = {"x86_64": "x86-64", "amd64": "x86-64", "aarch64": "arm64"}
_ORIGIN = "deploy.placement"


def translate(context: Context, needs: Mapping[str, Needs]) -> None:
    """Add the keys about placement to all units."""
    for unit in context.units.values():
        _spread(unit)
        _add_to_all(unit, f"{EXTENSION}.lost_after", "LostAfter", unit.service.extension.lost_after)
        unit.text.add(f"{EXTENSION}.on_partition", "X-Argosy.OnPartition", unit.service.extension.on_partition)
        if not unit.service.extension.prefer_site:
            _add_to_all(unit, f"{EXTENSION}.prefer_site", "PreferSite", "no")
        if unit.is_global:
            unit.text.add_switch("deploy.mode", "X-Fleet.Global", True)
            _add_rules(unit, list(_rules(unit)))
            if needs[unit.name].volumes:
                unit.text.warn("volumes", "a global service has volumes of its own on each machine")
    _add_priorities(context)
    for group in _groups({name: needs[name] for name, unit in context.units.items() if not unit.is_global}):
        _place(context, [context.units[name] for name in group], needs)


def _add_priorities(context: Context) -> None:
    """Give each service its priority, and each pod the highest of its containers."""
    origin = f"{EXTENSION}.priority"
    pods: dict[int, list[Unit]] = {}  # by the identity of the pod's file
    for unit in context.units.values():
        service = unit.service
        if unit.network_text is not unit.text:
            pods.setdefault(id(unit.network_text), []).append(unit)
        if service.extension.priority == DEFAULT_PRIORITY:
            continue
        if service.extension.priority not in range(101):
            unit.text.refuse(origin, f"{service.extension.priority} is out of range: use 0 to 100; the default is 50")
            continue
        unit.text.add(origin, "X-Argosy.Priority", str(service.extension.priority))
        reserved = service.deploy.resources.reservations
        if not (reserved.cpus or reserved.memory or service.mem_reservation):
            unit.text.warn(
                origin,
                "without a reservation, the service neither takes memory or CPUs from others nor gives them up; "
                "set mem_reservation or deploy.resources.reservations",
            )
    for members in pods.values():
        highest = max(member.service.extension.priority for member in members)
        if highest != DEFAULT_PRIORITY:
            members[0].network_text.add(origin, "X-Argosy.Priority", str(highest))


def _groups(needs: Mapping[str, Needs]) -> Iterator[list[str]]:
    mounted = {path for one in needs.values() for path in one.paths}
    things = {name: one.volumes | {_outermost(path, mounted) for path in one.paths} for name, one in needs.items()}
    users: dict[str, list[str]] = {}
    for name, used in things.items():
        for thing in used:
            users.setdefault(thing, []).append(name)
    seen: set[str] = set()
    for first in needs:
        group = [] if first in seen else [first]
        seen.add(first)
        for name in group:  # it grows during the loop
            others = {other for thing in things[name] for other in users.pop(thing, ())} - seen
            seen |= others
            group += others
        if group:
            yield sorted(group)


def _outermost(path: str, mounted: set[str]) -> str:
    found = path
    while (parent := posixpath.dirname(path)) != path:
        path = parent
        found = parent if parent in mounted else found
    return found


def _on_partition(unit: Unit, own: Needs) -> None:
    """The default; the cluster adds what depends on the kinds of the volumes."""
    is_chosen = bool(unit.service.extension.on_partition)
    if (own.volumes or own.paths) and not unit.is_job:  # no second writer can reach them
        if not is_chosen:
            unit.text.add("volumes", "X-Argosy.OnPartition", "keep")
        if not is_chosen or unit.network_text is not unit.text:
            unit.network_text.add("volumes", "X-Argosy.OnPartition", "keep")
    elif own.writes_remotely and (unit.replicas or 1) == 1 and not is_chosen:  # its replacement would be one
        unit.text.add("volumes", "X-Argosy.OnPartition", "stop")


def _place(context: Context, group: list[Unit], needs: Mapping[str, Needs]) -> None:
    rules = list(dict.fromkeys(rule for unit in group for rule in _rules(unit)))
    machines = [value for key, value in rules if key == "MachineID"]
    paths = {path for unit in group for path in needs[unit.name].paths}
    volumes = {volume for unit in group for volume in needs[unit.name].volumes - needs[unit.name].external}
    volumes |= {f"{PATH_VOLUME}{slug(path)}" for path in paths if not machines}
    for unit in group:
        own = needs[unit.name]
        others = ", ".join(other.name for other in group if other is not unit)
        if len(machines) > 1:
            unit.text.refuse(
                _ORIGIN,
                "this service and those that share its storage are pinned to different machines: "
                f"{' and '.join(machines)}",
            )
        _add_rules(unit, rules)
        if context.source.is_since("0.4.0"):
            _on_partition(unit, own)
        if others or paths or unit.replicas is not None:
            unit.text.add("volumes", "X-Argosy.WithVolumes", " ".join(sorted(volumes | own.external)))
        if others:
            unit.text.note("volumes", f"it runs on one machine with {others}, because they share storage")
        if (unit.replicas or 0) > 1 and (own.volumes or own.paths):
            unit.text.note("volumes", "its replicas run on one machine, because they share storage")
            if any(port.published not in ("", "0") for port in unit.service.ports):
                unit.text.refuse("ports", "replicas that share storage run on one machine, and cannot share a port")
        for path in sorted(own.paths):
            if machines:
                unit.text.note(
                    "volumes", f"{path} is a host path on {machines[0]}; nothing is copied there", mounts_path(path)
                )
            else:
                unit.text.note(
                    "volumes",
                    f"{path} is a host path on one machine, and the service stays on that machine",
                    mounts_path(path),
                )


def _add_to_all(unit: Unit, origin: str, key: str, value: str | int) -> None:
    """A pod moves with its containers."""
    for text in (unit.text, unit.network_text):
        text.add(origin, f"X-Argosy.{key}", value)


def _add_rules(unit: Unit, rules: list[tuple[str, str]]) -> None:
    for key, value in rules:
        unit.network_text.add(_ORIGIN, f"X-Fleet.{key}", value)


def _rules(unit: Unit) -> Iterator[tuple[str, str]]:
    """The constraints of a service, as keys of [X-Fleet] with their values."""
    for constraint in unit.service.deploy.placement.constraints:
        match = _CONSTRAINT.fullmatch(constraint)
        name, operator, value = match.groups() if match else ("", "", "")
        sign = "=" if operator == "==" else operator
        if name in ("node.hostname", "node.id") and operator == "==":
            yield "MachineID", value
        elif name.startswith("node.labels."):
            yield "MachineMetadata", f"{name.removeprefix('node.labels.')}{sign}{value}"
        elif name == "node.platform.arch":
            yield "MachineMetadata", f"architecture{sign}{_ARCHITECTURES.get(value, value)}"
        elif name == "node.role":
            remedy = "to keep it off some, use node.labels.KEY"
            unit.text.warn(_ORIGIN, f"{constraint} has no effect: every machine may run the service; {remedy}")
        elif (name, operator, value) == ("node.platform.os", "==", "linux"):
            unit.text.note(_ORIGIN, f"{constraint} has no effect: every machine may run the service")
        else:
            accepted = "node.hostname == NAME, node.labels.KEY or node.platform.arch"
            unit.text.refuse(_ORIGIN, f"{constraint} is not supported: use {accepted}")


def _spread(unit: Unit) -> None:
    placement = unit.service.deploy.placement
    if unit.replicas is None:
        return
    unit.text.add(_ORIGIN, "X-Argosy.MaxPerMachine", placement.max_replicas_per_node)
    unit.text.add(f"{EXTENSION}.max_unavailable", "X-Argosy.MaxUnavailable", unit.service.extension.max_unavailable)
    key = placement.preferences[0].spread.removeprefix("node.labels.") if placement.preferences else "machine"
    unit.text.add(_ORIGIN, "X-Argosy.Spread", key)  # also for one replica, so that scaling changes no file
    if len(placement.preferences) > 1:
        unit.text.note(_ORIGIN, "only the first of the preferences has an effect")
