"""Compares the files and folders that containers may write with what the machines have."""

from __future__ import annotations

from functools import partial

import msgspec

from actors.operator.verbs import file as file_verbs
from actors.operator.verbs.file import CompareArguments, CompareHereArguments, TreeArguments, WrittenArguments
from actors.pace import Pace
from actors.secret_keys import readable_piece
from argosy_core.rules.apps.deployed import is_confined
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.files.records import piece_key
from argosy_core.rules.files.sync import Report
from argosy_core.rules.files.written import Written
from argosy_core.rules.unitfile import pins
from argosy_core.rules.volumes.usage import check_name
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports.replicated import Stored

from ...access import Forbidden
from ...call import Call
from ...state.app_records import catch_up, contents
from ...state.host_paths import SEARCH_S
from ...state.volumes import known_volumes, with_volumes

#: The most machines that are asked about one volume.
MACHINES_MAX = 16


async def compare(call: Call, args: CompareArguments) -> list[Report]:
    """Compare a tree with the copies of a volume, and return the distinct reports. A new volume has none."""
    if call.keeps_rights and not args.volume.startswith(scoped(args.application, "")):
        raise Forbidden(f"the volume {args.volume} does not belong to {args.application}")
    fleet = call.fleet
    await fleet.wait_until_ready()
    volumes = known_volumes(fleet)
    record = volumes.replicated.get(args.volume)
    holders = list(volumes.copies(args.volume))
    if record is None and not holders:
        return []
    command = file_verbs.COMPARE_HERE(args.volume, record.name if record is not None else "", args.tree)
    asked = [machine for machine in holders or fleet.machines() if fleet.is_alive(machine)][:MACHINES_MAX]
    replies = await call.on_all([(machine, command) for machine in asked], SEARCH_S)
    answers = dict.fromkeys(reply for reply in replies if isinstance(reply, bytes))
    if not answers and record is not None:
        raise Failed("no machine has the volume mounted")
    if not answers:
        raise Failed(str(replies[0]) if replies else "its machine is lost")
    return [msgspec.json.decode(answer, type=Report) for answer in answers]


async def compare_here(call: Call, args: CompareHereArguments) -> bytes:
    """Return the report about this machine's copy, in JSON."""
    if "/" in args.volume + args.stored:
        raise BadRequest("expected the name of a container's volume")
    check_name(args.volume)
    replicated = call.host.ports.replicated
    mount = replicated.path(Stored(args.stored)) if args.stored and replicated is not None else ""
    return await with_volumes(call, lambda volumes: volumes.compare(args.volume, mount, args.tree, SEARCH_S))


async def read_tree(call: Call, args: TreeArguments) -> bytes:
    """Return a decrypted piece of a folder that the live release merges into a volume.

    An operator gets it only if they may change and enter every unit that has it, and so can read its files anyway.
    """
    await catch_up(call, args.application)
    record = call.fleet.find(AppRecord, APPS, args.application)
    parts = contents(call.fleet, args.application, record.current).parts if record and record.current else {}
    texts = {unit: part.content for unit, part in parts.items()}
    pace = Pace(call.actor)
    is_synced = False
    for unit, text in texts.items():
        if args.version in text and (source := pins.of_unit(text).files.get(args.version)):
            if call.keeps_rights and not is_confined(args.application, unit, texts):
                raise Forbidden(f"only administrators can read the files of {unit}")
            is_synced = is_synced or source in pins.synced_sources(text)
            await pace.spend(8 * len(text))
    key = piece_key(args.version, args.number)
    item = await call.read(lambda store: store.live.get(key)) if is_synced else None
    if item is None:
        raise Missing(f"the live release of {args.application} has no such piece of a folder with mount=sync")
    return await readable_piece(call.actor, key, item.value)


async def written(call: Call, args: WrittenArguments) -> dict[str, list[Written] | None]:
    """Return the shipped files that containers have written to, by machine, or None for one that does not answer.

    That includes the machines on which the application no longer runs.
    """
    fleet = call.fleet
    await fleet.wait_until_ready()
    names = {key: record.name for key, record in fleet.machines().items() if record.engine and fleet.is_alive(key)}
    command = file_verbs.WRITTEN_HERE(args.application, args.digests)
    replies = await call.on_all([(machine, command) for machine in names], SEARCH_S)
    return {
        names[machine]: None if isinstance(reply, BaseException) else msgspec.convert(reply, list[Written])
        for machine, reply in zip(names, replies, strict=True)
    }


async def written_here(call: Call, args: WrittenArguments) -> list[Written]:
    """Return the shipped files that containers have written to on this machine."""
    folders = call.host.ports.files
    if folders is None:
        return []
    found: list[Written] = await call.actor.outcome(partial(folders.written, args.application, args.digests))
    return found
