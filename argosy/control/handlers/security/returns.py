"""Records the volumes of a lost machine that joins the recovered cluster.  It can be repeated."""

from __future__ import annotations

from actors.leader.scheduling import inventory
from actors.standby.late_writes import lineage_in, report
from argosy_core.rules.cluster.late_writes import Sighting
from argosy_core.rules.records import VOLUMES, VolumeCopy, key_of, name_in
from argosy_core.rules.standby.steps import rejoined
from argosy_core.rules.standby.takeover import TAKEOVER, Takeover
from argosy_core.rules.volumes import old_copies, returned
from argosy_core.rules.volumes.returned import Return
from argosy_core.rules.volumes.usage import check_name
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Store, prefix_end
from kernel.errors import BadRequest, Failed

from ...call import Call

_KEPT_IN = "the old copies that 'argosy volume list' shows"


async def check_return(call: Call, claim: Return) -> None:
    """Raise :class:`BadRequest` unless this cluster has replaced the machine's, and the volumes are valid."""
    status = await call.status()
    is_member = claim.machine in (*status.voters, *status.learners, *call.fleet.machines())
    replaced = (await call.read(lineage_in)).of(call.host.cluster).ids(call.host.cluster)[1:]
    if is_member or not claim.machine.isalnum() or claim.cluster not in replaced:
        raise BadRequest(f"no recovery of this cluster has left the machine {claim.machine[:64]!r} behind")
    if len(claim.found) > returned.PART_VOLUMES_MAX:
        raise BadRequest(f"part_volumes_max: a request names at most {returned.PART_VOLUMES_MAX} volumes")
    try:
        for one in claim.found:
            check_name(one.volume)
            check_name(claim.name_of(one))
    except ValueError as error:
        raise BadRequest(str(error)) from None


async def record_return(call: Call, claim: Return, machine: str, name: str, is_agent: bool) -> list[str]:
    """Return the volumes that keep their names on the machine, which now has this id and name.

    An agent's token proves too little to attract the units of a lost machine, with their secrets.
    """
    running = (one for one in inventory.volume_operations(call.fleet.items) if not one.phase.is_over)
    busy = {volume for one in running for volume in one.volumes}
    busy.update(one.volume for one in claim.found if is_agent or claim.is_split)
    staying, guards, steps = await call.read(lambda store: _changes(store, claim, machine, name, busy, call.wall()))
    if steps and not await call.transaction(guards, steps):
        raise Failed(f"the volumes of {name} are being changed right now; try again")
    return staying


def _changes(
    store: Store, claim: Return, machine: str, name: str, busy: set[str], now: float
) -> tuple[list[str], list[Compare], list[Operation]]:
    former, own = (
        {name_in(prefix, key): item for key, item in store.range(prefix, prefix_end(prefix))}
        for prefix in (key_of(VOLUMES, claim.machine, ""), key_of(VOLUMES, machine, ""))
    )
    recorded = {volume: VolumeCopy.load(item.value) for volume, item in (former | own).items()}
    inherited = returned.inherited(claim.found, recorded, busy - own.keys(), name)
    staying = returned.staying(inherited)
    resumed = {volume for volume, copy in inherited.items() if old_copies.origin(copy) is None}
    given_up = (one for one in claim.found if not one.kept_by and one.volume not in resumed)
    guards, steps = report(
        store, (Sighting(claim.machine, one.changed_at, (one.volume,), kept_in=_KEPT_IN) for one in given_up)
    )
    records = dict(claim.new_copies(staying, name))
    for volume in sorted(inherited.keys() & former.keys()):
        key = key_of(VOLUMES, claim.machine, volume)
        guards.append(commands.modified_at(key, former[volume].mod))
        steps.append(commands.delete(key))
        records[volume] = inherited[volume]
    steps += (commands.put(key_of(VOLUMES, machine, volume), copy.dump()) for volume, copy in records.items())
    if resumed and (item := store.live.get(TAKEOVER)) is not None:
        guards.append(commands.modified_at(TAKEOVER, item.mod))
        steps.append(commands.put(TAKEOVER, rejoined(Takeover.load(item.value), claim.machine, resumed, now).dump()))
    return staying, guards, steps
