"""Makes the plan of a retirement. It changes nothing."""

from __future__ import annotations

from actors.leader.scheduling import inventory
from actors.operator.verbs.cluster import CostsArguments
from actors.operator.verbs.retirement import RetireArguments
from argosy_core.rules.records import BY_UPDATER
from argosy_core.rules.retirement.records import Blocker, Plan
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.volumes import host_paths, kept
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes import retirements
from ...fleet_mirror import FleetMirror
from ...troubles.availability import costs
from . import belongings, copies, room, traffic, vote, workloads


async def plan(call: Call, args: RetireArguments) -> Plan:
    """Return what the retirement of a machine would do, with everything that prevents it."""
    fleet = call.fleet
    previous, _ = await retirements.read(call)
    await call.actor.events_taken()
    machine = fleet.find_machine(args.machine)
    name = fleet.machine_name(machine)
    destination = fleet.find_machine(args.to) if args.to else ""
    _check_arguments(fleet, args, machine, destination)
    planned = Plan(machine=machine, name=name)
    if previous is not None and not previous.phase.is_over and previous.machine != machine:
        follow = argosy("machine", "retire", previous.name)
        planned.blockers.append(Blocker(f"{previous.name} is retiring", "Wait until it has left", (follow,)))
    planned.blockers += _work_in_progress(fleet, machine)
    if planned.blockers:
        return planned
    await vote.add_to_plan(call, planned)
    await copies.add_to_plan(call, planned)
    await traffic.add_to_plan(call, planned)
    await belongings.add_to_plan(call, planned, [host_paths.normalized(path) for path in args.leave])
    disks = await room.measure(call, planned)
    await workloads.add_to_plan(
        call, planned, destination, preferred={}, room=disks, checks_memory=not args.ignore_memory
    )
    planned.blockers += _data_from_before_restores(fleet, planned)
    if not planned.blockers:
        planned.warnings += await costs.of_change(call, CostsArguments(without=machine))
    return planned


def _check_arguments(fleet: FleetMirror, args: RetireArguments, machine: str, destination: str) -> None:
    name = fleet.machine_name(machine)
    for path in args.leave:
        if not path.startswith("/"):
            raise BadRequest(f"--leave {path!r}: expected the absolute path of a directory on {name}")
    if destination and (destination == machine or not fleet.is_alive(destination)):
        raise BadRequest(f"--to {args.to}: name a running machine other than {name}")
    if not fleet.is_alive(machine):
        remove = argosy("machine", "remove", name)
        raise Failed(f"{name} is lost, so nothing can be moved off it; start it, or give it up with '{remove}'")


def _work_in_progress(fleet: FleetMirror, machine: str) -> list[Blocker]:
    """Return the operations that would make a plan for this machine wrong."""
    orders = fleet.orders(machine)
    reasons = [
        f"the volume {operation.volume} is being moved or restored"
        for operation in workloads.operations_on(fleet, machine)
        if not operation.phase.is_over
    ]
    if orders.rebooting or (orders.drain is not None and orders.drain.by == BY_UPDATER):
        reasons.append(f"{fleet.machine_name(machine)} is being updated or rebooted")
    return [Blocker(reason, "Wait until that has ended", (argosy("cluster", "operations"),)) for reason in reasons]


def _data_from_before_restores(fleet: FleetMirror, planned: Plan) -> list[Blocker]:
    """Return a blocker for the data with which a restore can be undone, because no move takes it along."""
    return [
        Blocker(
            f"{planned.name} keeps {former.snapshot.label}, the data of {former.operation.volume} before a restore",
            "Wait until it expires, or give it up",
            (former.release_command,),
        )
        for former in kept.on_machine(inventory.volume_operations(fleet.items), planned.machine)
    ]
