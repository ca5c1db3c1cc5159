"""The hard rules of placement: pure functions that say why a unit may not run on a machine.

Each function that is named after a refusal returns a reason for the user, or an empty string if it has no objection.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from ..ingress.records import UNIT as _INGRESS
from ..network import attachments
from ..records.units import Sequel
from ..storage.daemons import STORAGE_UNITS
from ..unitfile.container import devices
from ..unitfile.directives.native import needs_systemd
from ..unitfile.globs import matching
from ..unitfile.host_ports import HostPort, first_conflict, fixed_ports
from ..unitfile.spec import UnitSpec
from ..volumes.usage import Volumes
from ..wording import format_size
from . import platforms
from .machine_condition import condition_refusal
from .placement_state import Candidate, Placements, template_of

#: The reason for refusing a machine without a container engine for a container.
NO_ENGINE = "it has no engine for containers"
#: The advice if that applies to every machine.
NO_ENGINE_ANYWHERE = (
    "no machine has an engine for containers: install Docker on one (Debian: apt-get install docker.io), "
    "or name its engine with the key engine of its configuration"
)


def refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the reason why a unit may not run on a machine, or an empty string if it may.

    A unit that is already there is held to fewer rules: it may stay even if the machine is being drained, or has less
    room than before.
    """
    # A storage daemon serves the data that is on this machine, so the machine's condition does not matter.
    if spec.is_global and spec.name.full in STORAGE_UNITS:
        return rules_refusal(spec, machine, state)
    is_here = spec.name.full in state.on.get(machine.id, ())
    reason = condition_refusal(spec, machine, state, is_here) or rules_refusal(spec, machine, state)
    if not reason and state.recalled:
        reason = _recall_refusal(spec, machine, state)
    if not reason and state.ties.open_moves:
        reason = _return_refusal(spec, machine, state)
    if reason or is_here:
        return reason or _pod_departure(spec, machine, state)
    return (
        attachments.refusal(spec, machine.network)
        or platform_refusal(spec, machine, state)
        or ingress_refusal(spec, machine, state)
        or room_refusal(spec, machine, state)
        or _expected_refusal(spec, machine, state)
        or _pod_refusal(spec, machine, state)
    )


def lasting_refusal(spec: UnitSpec, machine: Candidate, volumes: Volumes) -> str:
    """Return the reason why a unit could not run on a machine even if it were alone there, or an empty string."""
    empty_cluster = Placements(volumes=volumes)
    rules = replace(spec, machine_of=[], volumes=volumes.fixed(spec), volume_storage=[])
    return rules_refusal(rules, machine, empty_cluster) or room_refusal(spec, machine, empty_cluster)


def platform_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the reason if a machine is known to be unable to run a unit's image, or that of a member of its pod."""
    if not machine.lacks_emulator or spec.container is None:
        return ""
    for member in (spec, *state.in_pod(spec)):
        reason = platforms.refusal(member, machine.architecture, state.image_platforms)
        if reason:
            return reason
    return ""


def ingress_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a container that publishes a fixed port on which the machine's ingress listens."""
    if spec.container is None or not spec.container.publish or _INGRESS not in state.on.get(machine.id, ()):
        return ""
    taken = first_conflict(fixed_ports(spec), [HostPort(number) for number in machine.ingress_ports])
    return f"port {taken} is used by the ingress" if taken is not None else ""


def _recall_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse all other machines for a unit that has failed in a drain, if the one that is to try it next can."""
    former = state.machines.get(state.recalled.get(spec.name.full, ""))
    if former is None or former.id == machine.id or machine.draining:
        return ""
    if condition_refusal(spec, former, state) or room_refusal(spec, former, state):
        return ""
    return f"it has failed in a drain, and goes to {former.name}"


def _return_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse all other machines for a unit that has failed after a planned move, once its former one accepts it."""
    units = [user.name.full for user in (spec, *state.in_pod(spec))]
    former = state.machines.get(state.ties.home_after(Sequel.RETURN, units))
    if former is None or former.id == machine.id:
        return ""
    if refusal(replace(spec, volumes=state.volumes.fixed(spec)), former, state):
        return ""
    return f"it returns to {former.name}, because it has not worked since it left"


def _tie_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a machine that lacks a unit's loose data, or an address of its ports. A unit that is there stays."""
    ties = state.ties
    if spec.container is None or spec.is_global or spec.name.full in state.on.get(machine.id, ()):
        return ""
    for user in (spec, *state.in_pod(spec)) if ties.loose_data or ties.placed_data or ties.open_moves else ():
        if reason := ties.explain_loss(user, state.machines):
            return reason
        reason = ties.explain_data(user.name.full, state.machines)
        if reason and ties.data_home(user.name.full) != machine.id:
            return reason
    return ties.address_refusal(spec, machine.id) if spec.container.publish else ""


def _pod_departure(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the reason why a pod must leave its machine to follow the data of one of its containers, if it must.

    The other rules of its containers never displace a pod.
    """
    for member in state.in_pod(spec):
        reason = state.volumes.departure(member, machine.id)
        if reason:
            return f"{member.name.full}, which is in this pod: {reason}"
    return ""


def _pod_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a machine for a pod unless all of its containers could run there together.

    Each container is tested against a copy of the machine that already has the pod and the other containers.
    """
    members = state.in_pod(spec)
    if not members:
        return ""
    here = state.on.get(machine.id, set()) | {spec.name.full, *(member.name.full for member in members)}
    simulated = Placements({machine.id: machine}, state.units, on={machine.id: here}, leaving=state.leaving)
    simulated.volumes = state.volumes
    for member in members:
        unit = member.name.full
        simulated.remove(unit, machine.id)
        peers = [peer for peer in member.machine_of if peer in state.where]  # Unplaced peers may follow the pod.
        rules = replace(member, machine_of=[peer for peer in peers if peer != spec.name.full])
        reason = rules_refusal(rules, machine, simulated) or room_refusal(member, machine, simulated)
        if reason:
            return f"{unit}, which is in this pod: {reason}"
        simulated.place(unit, machine.id)
    return ""


def _expected_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a unit that would take the place of one that is only stopped while its volume is moved or restored."""
    expected = state.volumes.expected(machine.id, state.now)
    if not expected or spec.name.full in expected:
        return ""
    here = state.on.get(machine.id, set()).union(expected)
    simulated = Placements({machine.id: machine}, state.units, on={machine.id: here}, leaving=state.leaving)
    reason = _neighbours_refusal(spec, machine, simulated) or room_refusal(spec, machine, simulated)
    return f"{reason} (with the units whose volumes are being moved or restored)" if reason else ""


def is_pinned_elsewhere(spec: UnitSpec, machine: Candidate) -> bool:
    """Return whether ``MachineID=`` names another machine. It may be a name, or 8 or more characters of an id."""
    if not spec.machine_id or machine.name == spec.machine_id:
        return False
    return len(spec.machine_id) < 8 or not machine.id.startswith(spec.machine_id)


def rules_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the first rule that a machine breaks for a unit, among those that do not depend on free capacity."""
    if spec.container is not None and not machine.has_engine:
        return NO_ENGINE
    reason = _supervisor_refusal(spec, machine, state)
    if reason:
        return reason
    if is_pinned_elsewhere(spec, machine):
        return f"MachineID={spec.machine_id} names another machine"
    return (
        state.volumes.refusal(spec, machine.id)
        or _tie_refusal(spec, machine, state)
        or _metadata_refusal(spec, machine)
        or _device_refusal(spec, machine, state)
        or _neighbours_refusal(spec, machine, state)
    )


def _device_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a machine that lacks a container's devices. A unit that is there stays, even if they are unplugged."""
    if spec.container is None or spec.name.full in state.on.get(machine.id, ()):
        return ""
    return devices.lack(spec.container, machine.engine_version or "", machine.devices)


def _supervisor_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a machine that does not use systemd if the unit has a key that only systemd implements.

    A record that an earlier version has stored names no supervisor. Its machine keeps the units that it runs.
    """
    is_kept = not machine.supervisor and spec.name.full in state.on.get(machine.id, ())
    if spec.container is not None or machine.supervisor == "systemd" or is_kept:
        return ""
    key = needs_systemd(spec.native)
    return f"{key}= needs systemd, which does not run the units there" if key else ""


def _metadata_refusal(spec: UnitSpec, machine: Candidate) -> str:
    """Check ``MachineMetadata=``: the machine must have one of the listed values of each key, and meet every rule."""
    if not spec.machine_metadata and not spec.machine_rules:
        return ""
    facts = machine.facts
    wanted: dict[str, list[str]] = {}
    for key, value in spec.machine_metadata:
        wanted.setdefault(key, []).append(value)
    for key, values in sorted(wanted.items()):
        if facts.get(key) not in values:
            return f"MachineMetadata={key}={'|'.join(values)}: {_describe_fact(facts, key)}"
    for rule in spec.machine_rules:
        if not rule.holds(facts):
            return f"MachineMetadata={rule}: {_describe_fact(facts, rule.key)}"
    return ""


def _describe_fact(facts: dict[str, str], key: str) -> str:
    return f"it is {facts[key]}" if key in facts else "it has none"


def _neighbours_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Check the rules that relate a unit to others on the machine: ``MachineOf=``, ``Conflicts=``, ``Replaces=``.

    ``Conflicts=`` counts whichever of the two units has it. ``Replaces=`` keeps the replaced unit away.
    """
    name = spec.name.full
    here = state.on.get(machine.id, set())
    for peer in spec.machine_of:
        if peer not in here:
            return f"MachineOf={peer}: that unit is not on this machine"
    # A unit without conflicts of its own can be refused only by the few units that have such rules.
    others = sorted(here) if spec.conflicts else sorted(state.binding(machine.id))
    for other in others:
        if other == name:
            continue
        pattern = matching(spec.conflicts, other)
        if pattern:
            return f"Conflicts={pattern} matches {other}, which is here"
        other_spec = state.units.get(other)
        if other_spec is None:
            continue
        pattern = matching(other_spec.conflicts, name)
        if pattern:
            return f"{other}, which is here, has Conflicts={pattern}"
        pattern = matching(other_spec.replaces, name)
        if pattern:
            return f"{other}, which is here, has Replaces={pattern}"
    return ""


def room_refusal(spec: UnitSpec, machine: Candidate, state: Placements, without: Iterable[str] = ()) -> str:
    """Return the reason why a unit does not fit on a machine, or an empty string if it does.

    This checks ``MaxPerMachine=``, fixed ports, container addresses, ``Cpu=`` and ``Memory=``. The units in ``without``
    are treated as if they had left the machine.
    """
    if spec.max_per_machine and sibling_count(spec, state, machine.id) >= spec.max_per_machine:
        others = sorted(set(siblings(spec, state, machine.id)).difference(without))
        if len(others) >= spec.max_per_machine:
            verb = "is" if len(others) == 1 else "are"
            return f"MaxPerMachine={spec.max_per_machine}: {', '.join(others)} {verb} here"
    if fixed_ports(spec):
        here = state.on.get(machine.id, set()) | state.leaving.get(machine.id, set())
        reason = port_refusal(spec, here.difference(without), state)
        if reason:
            return reason
    if machine.addresses and attachments.reserves_address(spec) and not _has_free_address(machine, state, without):
        return f"addresses_max: all {machine.addresses} of its addresses for containers are in use"
    if not spec.cpu and not spec.memory:
        return ""
    cpus, memory = state.reserved(machine.id, without)
    if machine.cpus and cpus + spec.cpu > machine.cpus + 1e-9:
        return f"Cpu={spec.cpu:g}: {max(0.0, machine.cpus - cpus):g} of {machine.cpus:g} are free"
    if machine.memory and memory + spec.memory > machine.memory:
        free = format_size(max(0, machine.memory - memory))
        return f"Memory={format_size(spec.memory)}: {free} of {format_size(machine.memory)} are free"
    return ""


def _has_free_address(machine: Candidate, state: Placements, without: Iterable[str]) -> bool:
    """Return whether a machine would have an address for another container once ``without`` had left it."""
    used = state.load(machine.id).addresses
    for unit in without:
        spec = state.rules(unit)
        if spec is not None and unit in state.on.get(machine.id, ()) and attachments.reserves_address(spec):
            used -= 1
    return used < machine.addresses


def port_refusal(spec: UnitSpec, others: Iterable[str], state: Placements) -> str:
    """Return a message if one of the ``others`` uses a fixed port of this unit, and otherwise an empty string."""
    own_ports = fixed_ports(spec)
    if not own_ports:
        return ""
    for other in sorted(others):
        other_spec = state.units.get(other)
        if other_spec is None or other == spec.name.full:
            continue
        taken = first_conflict(own_ports, fixed_ports(other_spec))
        if taken is not None:
            return f"port {taken} is used by {other}"
    return ""


def siblings(spec: UnitSpec, state: Placements, machine: str) -> list[str]:
    """Return the other instances of a unit's template that are on a machine."""
    name = spec.name
    prefix = f"{name.prefix}@"
    candidates = [unit for unit in state.on.get(machine, ()) if unit.startswith(prefix) and unit != name.full]
    return sorted(unit for unit in candidates if name.template and template_of(state, unit) == name.template)


def sibling_count(spec: UnitSpec, state: Placements, machine: str) -> int:
    """Count the other instances of a unit's template on a machine, without looking at each unit there."""
    unit = spec.name.full
    count = state.load(machine).instances.get(spec.name.template, 0)
    includes_itself = count > 0 and unit in state.on.get(machine, ()) and unit in state.units
    return count - 1 if includes_itself else count
