"""The command that tells a client how an application's Compose file was read."""

from __future__ import annotations

from actors.operator.verbs.apps.app import AppArguments, DeployedArguments
from actors.pace import Pace
from argosy_core.rules import window
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.deployed import Deployed, is_confined
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import key_of
from argosy_core.rules.unitfile.container import private_values
from argosy_core.rules.version import VERSION
from kernel.errors import Failed

from ...call import Call
from ...state.app_records import catch_up, contents
from ...state.app_services import recorded_names


async def show_deployed(call: Call, args: AppArguments) -> Deployed | None:
    """The live release; None if there is none."""
    if isinstance(args, DeployedArguments) and (refusal := window.refusal_of_client(args.client_version, VERSION)):
        raise Failed(refusal)
    await catch_up(call, args.name)
    record = call.fleet.find(AppRecord, APPS, args.name)
    if record is None or not record.current:
        return None
    texts = {unit: part.content for unit, part in contents(call.fleet, args.name, record.current).parts.items()}
    pace = Pace(call.actor)
    is_restricted = False
    for unit in texts if call.keeps_rights else ():
        is_restricted = is_restricted or not is_confined(args.name, unit, texts)
        await pace.spend(8 * len(texts[unit]))
    if isinstance(args, DeployedArguments) and args.client_version:
        texts = {unit: private_values.readable_by(args.client_version, text) for unit, text in texts.items()}
    has_checkout = record.checkout is not None or any(release.backup for release in record.releases)
    # The options of a clone's release would deploy its source.
    invocation = None if key_of(CLONES, args.name) in call.fleet.items(CLONES) else record.invocation
    return Deployed(
        texts,
        record.reading_of(record.current),
        has_checkout,
        is_restricted,
        call.keeps_rights,
        invocation,
        recorded_names(call.fleet, args.name),
    )
