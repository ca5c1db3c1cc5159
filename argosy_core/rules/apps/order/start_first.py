"""Decides whether a service's new run may start before its previous run stops, and says why not.  Pure.

``argosy_core/rules/deploy/overlap.py`` has the overlap itself. Each function that is named after an obstacle returns
the end of a sentence such as "web stops first, because ...", or an empty string if it has no objection.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from ...network.attachments import reserves_address
from ...scheduling.placement import Placements, lasting_refusal
from ...unitfile import syntax
from ...unitfile.directives.files import SYNCED, WRITABLE
from ...unitfile.host_ports import fixed_ports
from ...unitfile.ingress.routes import is_stream
from ...unitfile.spec import UnitSpec
from ...volumes import databases, writes
from ..data.storage import mounts
from ..wording import command_for_order

START_FIRST = "start-first"
STOP_FIRST = "stop-first"
#: Paths that containers usually mount without ``ro``, although they only read them or connect to them.
_ONLY_READ = re.compile(r"/etc/(localtime|timezone)|/.*\.sock")


def has_http_route(spec: UnitSpec) -> bool:
    """Return whether the ingress sends HTTP requests to a service."""
    return any(not is_stream(route.name) for route in spec.routes)


def is_concerned(spec: UnitSpec) -> bool:
    """Return whether the order matters to a service: it has visitors, or its file asks to start first."""
    return spec.type != "oneshot" and (has_http_route(spec) or spec.update.order == START_FIRST)


def choice_obstacle(application: str, spec: UnitSpec, content: str, is_default: bool | None) -> str:
    """Object if a file or an application has chosen to stop first. ``is_default`` is ``AppRecord.starts_first``."""
    if spec.update.order == START_FIRST:
        return ""
    if declares_stop_first(spec, content):
        return "its file says so"
    if is_default:
        return ""
    why = f"{application} is set to" if is_default is not None else f"{application} dates from an earlier Argosy"
    return f"{why}; '{command_for_order(application, START_FIRST)}' changes that"


def declares_stop_first(spec: UnitSpec, content: str) -> bool:
    """Return whether a file asks to stop first, and does not merely leave that default in place."""
    settings = syntax.read(spec.name.full, content).settings if STOP_FIRST in content else []
    policies = [setting.value for setting in settings if (setting.section, setting.key) == ("X-Argosy", "Update")]
    return bool(policies) and STOP_FIRST in policies[-1]


def obstacle(new: UnitSpec, running: Sequence[UnitSpec], shares_data: bool) -> str:
    """Object if a new version needs something that it cannot share with the ``running`` ones.

    With ``shares_data``, the file has asked for the overlap, so both may use the same volumes and devices.
    """
    for spec in (new, *running):
        why = _single_obstacle(spec) or ("" if shares_data else _data_obstacle(spec))
        if why:
            return why
    if any(writes.written(spec) != writes.written(new) or spec.volumes != new.volumes for spec in running):
        return "its volumes change"
    if any(_synced_files(spec) != _synced_files(new) for spec in running):
        return "the release changes files in its volume"
    return ""


def _synced_files(spec: UnitSpec) -> dict[str, str | None]:
    """Return the version of the project's files that a start copies into each volume, by its mount point."""
    return {file.target: spec.file_versions.get(file.source) for file in spec.files if file.mount == SYNCED}


def _single_obstacle(spec: UnitSpec) -> str:
    """Object to a service that can never have two runs."""
    container = spec.container
    if container is None:
        return "it is not a container"
    if spec.is_global:
        return "it is a global service"
    if container.is_sealed:
        return "it belongs to a clone"
    if spec.on_partition == "stop" and not spec.is_stop_implied:
        return "it is exclusive"
    if databases.written(spec) or databases.is_known(container.image, ["/"]):
        return "it is a database"
    if container.pod or container.is_pod or any(network.startswith("container:") for network in container.networks):
        return "it shares its network with another service"
    if "host" in container.networks:
        return "it uses the host's network"
    if ports := fixed_ports(spec):
        return f"it publishes port {ports[0]}"
    if container.late_keys:
        return f"only its machine knows the value of {min(container.late_keys)}="
    if spec.announce or spec.directories or _runs_commands_on_machine(spec):
        return "its unit has a key, a directory or a command of its own outside the container"
    unnamed = [mount["Target"] for mount in container.mounts if mount["Type"] == "volume" and not mount.get("Source")]
    paths = [*container.anonymous_volumes, *unnamed]
    return f"its volume at {paths[0]} has no name" if paths else ""


def _runs_commands_on_machine(spec: UnitSpec) -> bool:
    commands = (
        *spec.exec_condition,
        *spec.exec_start_pre,
        *spec.exec_start_post,
        *spec.exec_stop,
        *spec.exec_stop_post,
    )
    return any(not command.hook for command in commands)


def _data_obstacle(spec: UnitSpec) -> str:
    """Object to a container whose two runs would share something that most programs expect to have alone."""
    container = spec.container
    assert container is not None
    if written := written_paths(spec):
        return f"it can write to {written[0]}"
    if container.devices or container.optional_devices or container.device_requests or container.device_rules:
        return "it uses a device"
    return ""


def written_paths(spec: UnitSpec) -> list[str]:
    """Return the mount points to which a container can write."""
    written = [use.target for use in mounts(spec) if use.writes and not _ONLY_READ.fullmatch(use.source)]
    return written + [file.target for file in spec.files if file.mount == WRITABLE]


class Room:
    """Tells whether machines have room for second runs, and counts those that it has admitted."""

    def __init__(self, state: Placements) -> None:
        self._state = state
        self._memory = Counter[str]()  # by machine, like the next
        self._addresses = Counter[str]()

    def obstacle(self, spec: UnitSpec, units: Sequence[str]) -> str:
        """Object unless the machine of each of these units can run ``spec`` beside it. Otherwise take that room."""
        state = self._state
        need = max(state.need([spec]).used, spec.memory)
        counts = Counter(machine for unit in units for machine in state.where.get(unit, ()))
        for machine, count in sorted(counts.items()):
            known = state.machines[machine]
            if lasting_refusal(spec, known, state.volumes):
                return f"it must leave {known.name}"
            memory = self._memory[machine] + count * need
            is_overbooked = bool(spec.memory and known.memory) and state.reserved(machine)[1] + memory > known.memory
            if is_overbooked or memory > state.spare_memory(known):
                return f"a second instance would not fit into the memory of {known.name}"
            addresses = state.load(machine).addresses + self._addresses[machine] + count
            if known.addresses and reserves_address(spec) and addresses > known.addresses:
                return f"{known.name} has no address for a second instance"
        for machine, count in counts.items():
            self._memory[machine] += count * need
            self._addresses[machine] += count
        return ""
