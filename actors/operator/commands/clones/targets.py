"""Keeps a deployment for an application out of a clone, and one for a clone from creating an application."""

from __future__ import annotations

import logging

from fleet.apps.clones.records import CLONES, CloneRecord
from fleet.apps.project import ProjectError, check_name
from fleet.apps.records import APPS
from fleet.records import ACCESS, Access, Role, key_of
from kernel.errors import ArgosyError, Failed, Missing

from ..._state.app_records import catch_up
from ..._state.clones import read_past
from ...call import Call
from ...verbs.app import DeployArguments
from ...verbs.app_clone import CloneArguments
from . import names, sealing
from .past import change_past
from .records import as_host

logger = logging.getLogger("argosy.clones")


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


async def note_refusal(call: Call, args: CloneArguments, reason: str) -> None:
    """Reserve the name of a clone that was refused, so that the deployment meant for it does not run unsealed."""
    try:
        name = check_name(args.clone)
        if any(key_of(prefix, name) in call.fleet.items(prefix) for prefix in (APPS, CLONES)):
            return
        if call.keeps_rights and await names.user_of(call, args.name, name):  # it is not the operator's to reserve
            return
        await change_past(as_host(call), lambda past: past.with_refusal(name, round(call.wall(), 3), reason))
    except (ProjectError, ArgosyError) as error:
        logger.info("the name of a refused clone was not reserved: %s", error)


async def forget_refusal(call: Call, name: str) -> bool:
    """Free the name of a clone that was refused; returns whether there was one."""
    if name not in (await read_past(call)).refusals:
        return False
    await change_past(as_host(call), lambda past: past.without_refusal(name))
    return True
