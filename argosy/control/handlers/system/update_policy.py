"""Commands about the rules for system updates, and about versions that failed on a machine."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from actors.operator.verbs import release as release_verbs
from actors.operator.verbs.release import ForgetArguments, ForgetOnHostArguments, PolicyArguments
from actors.update.updater import ReadRecord
from argosy_core.rules.records import UPDATE_POLICY
from argosy_core.rules.updates import policy as update_policy
from argosy_core.rules.updates.policy import Policy
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.errors import BadRequest
from kernel.ports.boot_record import BootRecord

from ...call import Call
from .release_chunks import with_slots


async def policy(call: Call, args: PolicyArguments) -> Policy:
    """Show or change when machines may reboot, and how long the steps may take; omitted rules are unchanged."""
    item: Item | None = await call.read(lambda store: store.live.get(UPDATE_POLICY))
    known = json.loads(item.value) if item is not None else {}
    given = {name: value for name, value in args.policy.items() if value is not None}
    try:
        changed = update_policy.policy({**known, **given})
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if given:
        await call.change(commands.put(UPDATE_POLICY, changed.dump()))
    return changed


async def forget_on_host(call: Call, args: ForgetOnHostArguments) -> bool:
    """Allow this machine to retry versions that failed on it."""
    await change_boot_record(call, lambda record: record.forget_bad(args.manifest))
    return True


async def change_boot_record(call: Call, change: Callable[[BootRecord], None]) -> None:
    """Change this machine's boot record, and tell its updater."""
    await with_slots(call, lambda slots: slots.change_record(change))
    updater = call.actor.system.find("updater")
    if updater is not None:
        updater.offer(ReadRecord())


async def forget(call: Call, args: ForgetArguments) -> Any:
    """Allow a machine to retry versions that failed on it."""
    machine = call.fleet.find_machine(args.machine)
    return await call.on(machine, release_verbs.FORGET_BAD_HERE(args.manifest))
