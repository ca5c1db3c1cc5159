"""Which data of an application a backup holds, and where a restore puts it.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from ..apps.data.storage import mounts
from ..apps.project import scoped
from ..scheduling import impairments, placement
from ..scheduling.placement import Placements
from ..unitfile.container import pods
from ..unitfile.container.mounts import PATH_VOLUME
from ..unitfile.spec import DIRECTORY_ROOTS, UnitSpec
from ..unitfile.volumes import STATE_ROOT
from ..volumes.machine_paths import is_of_every_machine
from ..volumes.usage import Volumes, contains


class Coverage(NamedTuple):
    """The volumes to back up, by the id of their machine, and the data that is left out, in words."""

    volumes: dict[str, list[str]]
    omitted: list[str]


def coverage(specs: Sequence[UnitSpec], known: Volumes, reader: str = "") -> Coverage:
    """Sort the data of an application's units.  A volume that no machine has yet has none.

    Shared volumes go with others, or else to the machine ``reader``.
    """
    omitted = dict[str, str]()
    homes = dict[str, set[str]]()
    for spec in specs:
        for source, why in _data_of(spec):
            if known.kind(source) == "shared":
                homes[source] = set()
            elif why:
                omitted.setdefault(source, f"{source} of {spec.name.full}: {why}")
            else:
                home = known.home(source, spec.name.full)
                homes.setdefault(source, set()).update([home] if home else known.copies(source))
    volumes: dict[str, list[str]] = {}
    for volume, machines in sorted(homes.items()):
        if len(machines) > 1:
            omitted[volume] = f"{volume}: several machines have a volume of this name"
        elif machines:
            volumes.setdefault(min(machines), []).append(volume)
    if shared := [volume for volume in sorted(homes) if known.kind(volume) == "shared"]:
        able = (machine for machine, own in volumes.items() if any(one in known.replicated for one in own))
        volumes.setdefault(min(able, default=reader), []).extend(shared)
    outermost = {machine: [one for one in own if not _is_inside(one, own)] for machine, own in volumes.items()}
    return Coverage(outermost, sorted(omitted.values()))


def sources(specs: Iterable[UnitSpec]) -> set[str]:
    """The volumes and paths that these units create when they start."""
    return {source for spec in specs for source, _ in _data_of(spec)}


def with_inner(homes: Mapping[str, str], specs: Iterable[UnitSpec]) -> dict[str, str]:
    """The machines of volumes, and of the state directories that come with them."""
    directories = {volume for spec in specs for volume in spec.volumes if volume.startswith("/")}
    return {**{one: home for outer, home in homes.items() for one in directories if contains(outer, one)}, **homes}


def _is_inside(volume: str, others: list[str]) -> bool:
    return volume.startswith("/") and any(other != volume and contains(other, volume) for other in others)


def _data_of(spec: UnitSpec) -> Iterator[tuple[str, str]]:
    """The volumes and paths with a unit's data, each with the reason if no backup can hold it."""
    unbound = "it is not tied to one machine"
    for name in spec.directories.get("state", ()):
        yield f"{STATE_ROOT}/{name}", "" if f"{STATE_ROOT}/{name}" in spec.volumes else unbound
    own = [f"{DIRECTORY_ROOTS[kind]}/{name}" for kind, names in spec.directories.items() for name in names]
    is_pod = spec.container is not None and spec.container.is_pod
    for use in mounts(spec):
        if is_pod and use.source == pods.PROGRAMS:
            continue
        settings = spec.container.volume_files.get(use.source) if spec.container is not None else None
        if use.is_path:
            if not is_of_every_machine(use.source) and not any(contains(one, use.source) for one in own):
                yield use.source, "it is a path of the machine"
        elif settings is None or (settings.driver in ("", "local") and "device" not in settings.options):
            yield use.source, "" if use.source in spec.volumes else unbound
        elif settings.options.get("type") != "tmpfs":
            yield use.source, "its driver keeps the data elsewhere"


def path_volumes(specs: Sequence[UnitSpec]) -> set[str]:
    """The volumes without data that keep Compose's services on the machine whose paths they mount."""
    named = {one for spec in specs for one in spec.volumes if one.startswith(scoped(spec.application, PATH_VOLUME))}
    return named - {use.source for spec in specs for use in mounts(spec)}


def homes(
    state: Placements, specs: Sequence[UnitSpec], groups: Mapping[str, Sequence[str]], wanted: str
) -> dict[str, str]:
    """The id of the machine on which each volume is restored; raises :class:`Failed`.

    A volume of a live machine stays there.  Others that were together (``groups``, by their machine's name) stay
    together, on ``wanted`` if that is given.  Their units are placed in ``state``.
    """
    found: dict[str, str] = {}
    for origin, volumes in sorted(groups.items()):
        found |= {one: home for one in volumes for home in state.volumes.copies(one) if home in state.machines}
        found |= {one: min(state.machines) for one in volumes if state.volumes.kind(one) == "shared"}  # any will do
        volumes = [one for one in volumes if state.volumes.kind(one) != "shared"]
        absent = set(volumes) - found.keys()
        siblings = {found[one] for one in volumes if one in found}
        if absent:
            ranks = {
                key: (key not in siblings, one.name != origin, len(state.on.get(key, ())), one.name)
                for key, one in state.machines.items()
            }
            users = [replace(spec, volumes=(), machine_of=[]) for spec in specs if not absent.isdisjoint(spec.volumes)]
            machine = _place(state, users, [wanted] if wanted else sorted(ranks, key=ranks.__getitem__), min(absent))
            found |= dict.fromkeys(sorted(absent), machine)
    return found


def _place(state: Placements, users: list[UnitSpec], machines: list[str], volume: str) -> str:
    """Place units on the first machine that takes them all."""
    reasons = []
    for machine in machines:
        for spec in users:
            for other in list(state.where.get(spec.name.full, ())):
                state.remove(spec.name.full, other)
            state.set_spec(spec.name.full, spec)
        for spec in users:
            if why := placement.refusal(spec, state.machines[machine], state):
                reasons.append(f"{spec.name.full} on {state.machines[machine].name}: {why}")
                break
            state.place(spec.name.full, machine)
        else:
            return machine
    why = f"no machine can run the units of the volume {volume}: {'; '.join(reasons[:3])}"
    raise impairments.refusal_of((state.machines[machine] for machine in machines), why)
