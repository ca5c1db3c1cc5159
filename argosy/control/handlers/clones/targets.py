"""Reserves and frees the names of clones that were refused."""

from __future__ import annotations

import logging

from actors.operator.verbs.apps.clone import CloneArguments
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.project import ProjectError, check_name
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.records import key_of
from kernel.errors import ArgosyError

from ...call import Call
from ...state.clones import read_past
from . import names
from .records import as_host, change_past

logger = logging.getLogger("argosy.clones")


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
