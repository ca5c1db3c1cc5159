"""Has machines carry out steps on a clone's volumes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from actors.images.messages import UNAVAILABLE
from actors.leader.volumes.volume_work import ANSWER_S
from actors.operator.verbs.apps.clone import Clone
from actors.replica.messages import NO_LEADER, TIMED_OUT
from actors.volume_steps import Progress, Step
from actors.volume_worker import ChangeSnapshots, TakeTicket, Workers
from argosy_core.rules.storage import snapshots
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from kernel.errors import BadRequest, Failed, code_of
from kernel.ports.protocols import VolumeError

from ...call import Call
from ..volume.volume_operations import require_mounter
from .records import confirm

#: The attempts at work whose machine or quorum does not answer, and the seconds between two.
_ATTEMPTS = 5
_RETRY_S = 2.0
#: Seconds for which work is repeated in any case while the store is too slow, or has no leader.
_STORE_PATIENCE_S = 120.0
#: Seconds after which the deletion of a snapshot is requested again.
_SNAPSHOT_S = 15.0


class StepFailed(Failed):
    """A machine has answered that a step has failed."""


def workers_of(call: Call) -> Workers:
    """The volume workers of all machines."""
    return Workers(call.actor, call.host.router, call.host.machine)


async def patiently[T](call: Call, work: Callable[[], Awaitable[T]]) -> T:
    """Repeat work through an election, a slow read or a lost message, but not after a definite failure."""
    attempts = 0
    store_deadline = call.actor.now() + _STORE_PATIENCE_S
    while True:
        attempts += 1
        try:
            return await work()
        except UNAVAILABLE as error:
            if code_of(error) in (Failed.code, BadRequest.code, VolumeError.code):
                raise
            awaits_store = code_of(error) in (NO_LEADER, TIMED_OUT) and call.actor.now() < store_deadline
            if attempts >= _ATTEMPTS and not awaits_store:
                raise
        await call.actor.sleep(_RETRY_S)


async def run_step(
    call: Call, clone: Clone, machine: str, step: Step, on_progress: Callable[[int], Awaitable[None]] | None = None
) -> Progress:
    """Run a step to its end.  A quorum confirms it after the ticket is taken, so a late one cannot undo a removal.

    ``on_progress`` gets the bytes that a long step has copied so far.
    """

    async def attempt() -> Progress:
        workers = workers_of(call)
        progress = Progress(is_done=False)
        await patiently(call, lambda: confirm(call, clone))  # or it would take the ticket away from the removal
        request = replace(step, ticket=await workers.ask(machine, TakeTicket(step.volume), str, ANSWER_S))
        while not progress.is_done:
            await patiently(call, lambda: confirm(call, clone))  # a step of hours may meet many slow reads
            progress = await workers.ask(machine, request, Progress, ANSWER_S)
            if on_progress is not None and not progress.is_done:
                await on_progress(progress.size)
        return progress

    try:
        return await patiently(call, attempt)
    except UNAVAILABLE as error:
        kind = StepFailed if code_of(error) == VolumeError.code else Failed
        raise kind(f"{step.volume} on {call.fleet.machine_name(machine)}: {str(error) or 'no answer'}") from None


def snapshot_name(clone: Clone) -> str:
    """The snapshots of the source are named like those of backups, so that a forgotten one expires."""
    return snapshots.name_for(snapshots.BACKUP, clone.record.id, clone.record.created)


async def delete_snapshot(call: Call, clone: Clone, origin: str) -> None:
    """Delete the snapshot that was taken of a source's volume for this clone, if there is one."""
    if (record := call.fleet.find(ReplicatedVolume, REPLICATED, origin)) is not None and record.is_active:
        request = ChangeSnapshots(record.stored, delete=(snapshot_name(clone),), lists=False)
        await patiently(
            call, lambda: workers_of(call).ask(require_mounter(call.fleet), request, snapshots.Snapshots, _SNAPSHOT_S)
        )
