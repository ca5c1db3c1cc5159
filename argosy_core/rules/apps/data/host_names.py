"""Decides which instances of an application keep a generated host name, and which inherit one.  Pure."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import count

from kernel.ports.findings import Findings

from ...container.host_names import HostName, Store, generate
from ...unitfile import names
from ...unitfile.spec import UnitSpec
from ...volumes.machine_paths import is_engine_socket, is_of_every_machine
from ...volumes.usage import folder_of
from ..data_search import Search
from ..project import scoped
from .storage import Use, mounts

#: The folders that have Docker's socket in them.
_SOCKET_FOLDERS = ("/", "/run", "/var/run")


def keeps_name(spec: UnitSpec) -> bool:
    """Return whether Argosy chooses the host name of a unit's containers.

    A container with access to the engine keeps Docker's default, because it may look itself up by that name.
    """
    container = spec.container
    if container is None or not spec.application or spec.one_off or container.hostname:
        return False
    shares_network = any(network == "host" or network.startswith("container:") for network in container.networks)
    if shares_network or container.pod or "uts" in container.host_namespaces:
        return False
    sources = [posixpath.normpath(use.source) for use in mounts(spec)]
    has_socket = any(is_engine_socket(source) or source in _SOCKET_FOLDERS for source in sources)
    return not has_socket and "DOCKER_HOST" not in container.environment


def instance_of(unit: str) -> str:
    """Return a name such as ``shop-web@1``. A service without replicas counts as the first."""
    name = names.parse(unit)
    return f"{name.prefix}@{name.instance or 1}"


def wanted_by(spec: UnitSpec, machine: str, recorded: str, replicated: Mapping[str, str]) -> HostName:
    """Return the request for the name of an instance.

    ``recorded`` is the name in its placement, if any. ``replicated`` has the folder of each replicated volume.
    """
    unit = spec.name.full
    key = instance_of(unit).removeprefix(f"{spec.application}-")
    if spec.is_global:
        key += f"@{machine}"
    stores = []
    for use in _written(spec) if "@surge-" not in unit else ():
        # A clone has the same keys as its source. Storage that applications can share needs a key for each.
        is_own = use.source.startswith(scoped(spec.application, ""))
        source = folder_of(use.source, replicated) or use.source
        stores.append(Store(source, key if is_own else f"{key}/{spec.application}"))
    default = generate(unit, machine) if spec.is_global else recorded or generate(unit)
    return HostName(default, tuple(dict.fromkeys(stores)), "" if default == generate(unit) else generate(unit))


def _written(spec: UnitSpec) -> list[Use]:
    """Return the mounts in which a container can keep data, without shipped files."""
    writable = (use for use in mounts(spec) if use.writes and use.source and not use.source.startswith("."))
    return [use for use in writable if not (use.is_path and is_of_every_machine(use.source))]


def of_compose(
    search: Search, answers: Mapping[str, Findings], is_taken: Callable[[str, str], bool], new_services: Collection[str]
) -> dict[str, str]:
    """Return the names of the Compose containers that new services replace, by instance.

    ``is_taken(machine, source)`` tells whether the release gets that data, whose writer is then preferred.
    """
    found: dict[str, str] = {}
    for machine, answer in sorted(answers.items()):
        for container in answer.named:
            service = search.services.get(container.service)
            if service not in new_services or (container.is_running and not search.is_preview):
                continue
            instance = f"{service}@{container.replica}"
            if any(is_taken(machine, source) for source in container.sources):
                found[instance] = container.host_name
            elif container.project == search.project:
                found.setdefault(instance, container.host_name)
    return found


def predecessors(specs: Sequence[UnitSpec], live: Sequence[UnitSpec]) -> dict[str, str]:
    """Return for each renamed instance the unit whose data it takes over. That stops before the instance starts."""
    before = {spec.name.full for spec in live}
    after = {spec.name.full for spec in specs}
    leaving = {place: spec.name.full for spec in live if spec.name.full not in after for place in _places(spec)}
    heirs: dict[str, str] = {}
    for spec in (spec for spec in specs if spec.name.full not in before):
        givers = (leaving[place] for place in _places(spec) if place in leaving)
        giver = next((unit for unit in givers if unit not in heirs), "")
        if giver:
            heirs[giver] = instance_of(spec.name.full)
    return {heir: giver for giver, heir in heirs.items()}


def substitutes(new_units: Iterable[str], taken: Collection[str]) -> dict[str, str]:
    """Return another name for each new instance whose generated one a renamed service has taken along."""
    found = {}
    for unit in new_units:
        if generate(unit) in taken:
            candidates = (generate(unit, str(number)) for number in count(2))
            found[instance_of(unit)] = next(name for name in candidates if name not in taken)
    return found


def _places(spec: UnitSpec) -> list[tuple[str, str, str]]:
    """Return what a renamed instance has in common with its predecessor: a mount, and the replica's number."""
    if not keeps_name(spec) or not spec.is_service:
        return []
    return [(use.source, use.target, spec.name.instance or "1") for use in _written(spec)]
