"""Switches off the restart policies of the Compose containers that a release replaces, just before it begins."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.volume import RESTARTS_S, RestartsArguments
from argosy_core.rules.apps.data import old_containers
from argosy_core.rules.apps.records import APPS, RetiredContainer
from argosy_core.rules.records import key_of
from kernel.errors import Failed

from ...call import Call
from ...state.app_records import catch_up
from ...state.volumes import with_volumes
from .app_drafts import Draft


def to_put_back(draft: Draft) -> tuple[RetiredContainer, ...]:
    """Return the containers that get their restart policy back if a release fails before it starts anything."""
    if draft.record is None:
        return () if draft.data.was_used else tuple(draft.data.retired)
    return () if draft.record.current else tuple(dict.fromkeys([*draft.record.retired, *draft.data.retired]))


async def retire_for(call: Call, draft: Draft, commit: Callable[[], Awaitable[int]]) -> int:
    """Switch the policies off, and return the result of ``commit``.  They are put back if no release has begun.

    They stay off if that is unknown, because a service may then start on the data.
    """
    # The leader may be putting back those of a failed release right now, so they are switched off again.
    pending = [container for container in to_put_back(draft) if call.fleet.is_alive(container.machine)]
    if not pending and not draft.data.retired:
        return await commit()
    try:
        problems = await _switch(call, [*pending, *draft.data.retired], is_on=False, revision=draft.revision)
        if problems:
            raise Failed(f"Compose's containers cannot be kept from restarting {problems[0]}; nothing was deployed")
        revision = await commit()
    except Failed:
        await _put_back(call, draft)
        raise
    if not revision:
        await _put_back(call, draft)
    return revision


async def _put_back(call: Call, draft: Draft) -> None:
    """Undo the change, unless another command has begun a release meanwhile."""
    await catch_up(call, draft.name)
    stored = call.fleet.items(APPS).get(key_of(APPS, draft.name))
    if (stored.mod if stored is not None else 0) == draft.revision:
        await _switch(call, draft.data.retired, is_on=True, revision=draft.revision + 1)


async def _switch(call: Call, containers: Iterable[RetiredContainer], is_on: bool, revision: int) -> list[str]:
    """Switch the containers' restart policies on or off, and return the errors of their machines."""
    policies = old_containers.policies_by_machine(containers)
    requests = [(machine, volume_verbs.RESTARTS_HERE(own, is_on, revision)) for machine, own in policies.items()]
    answers = zip(policies, await call.on_all(requests, RESTARTS_S) if requests else (), strict=True)
    return [
        f"on {call.fleet.machine_name(machine)}: {answer}"
        for machine, answer in answers
        if isinstance(answer, BaseException)
    ]


async def switch_here(call: Call, args: RestartsArguments) -> None:
    """Switch the restart policies of containers on this machine."""
    await with_volumes(call, lambda volumes: volumes.switch_restarts(args.policies, args.is_on, args.revision))
