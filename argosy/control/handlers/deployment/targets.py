"""Keeps a deployment for an application out of a clone, and one for a clone from creating an application."""

from __future__ import annotations

from actors.operator.verbs.apps.app import DeployArguments
from argosy_core.rules.apps.clones.records import CloneRecord
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.records import ACCESS, Access, Role, key_of
from kernel.errors import Failed, Missing

from ...call import Call
from ...state.app_records import catch_up
from ...state.clones import read_past
from . import sealing


async def check(call: Call, args: DeployArguments) -> None:
    """Raise an error unless the deployment's name stands for what the caller means."""
    await catch_up(call, name := args.name)
    if (clone := sealing.target_of(call, args)) is not None:
        if not args.is_clone and clone.who != call.caller and await _is_by_operator(call, clone):
            raise Failed(
                f"{name} is a clone of {clone.source} that {clone.who} has created, and the operators of "
                f"{clone.source} could read what you deploy; '--clone {name}' deploys onto it, and "
                f"'argosy app remove {name}' frees the name"
            )
    elif key_of(APPS, name) in call.fleet.items(APPS):
        if args.is_clone:
            raise Failed(f"{name} is an application, not a clone; '--name {name}' deploys to it")
    elif (refusal := (await read_past(call)).refusal(name, call.wall())) is not None:
        raise Failed(
            f"the clone {name} could not be made ({refusal.reason}); repeat 'argosy app clone', or free the name "
            f"with 'argosy app remove {name}'"
        )
    elif args.is_clone:
        raise Missing(f"there is no clone {name}; 'argosy app clone APP {name}' creates it")


async def _is_by_operator(call: Call, clone: CloneRecord) -> bool:
    """If version 0.5.0 has written the record, it counts as an operator's unless there is proof to the contrary."""
    if clone.by_operator is not None:
        return clone.by_operator
    if clone.is_restricted:
        return False
    grant = await call.read(lambda store: store.live.get(key_of(ACCESS, clone.who)), linearizable=False)
    return grant is None or Access.load(grant.value).role is not Role.ADMINISTRATOR
