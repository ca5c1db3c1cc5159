"""Tells a client which application belongs to the project in its folder."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs.apps.project import FindArguments, Found, Relative
from actors.pace import Pace
from argosy_core.rules.apps import identity
from argosy_core.rules.apps.clones.preview_routes import service_of
from argosy_core.rules.apps.clones.records import PREVIEWS
from argosy_core.rules.apps.records import APPS, AppRecord, Checkout
from argosy_core.rules.apps.remembered import REMEMBERED, checkout_in
from argosy_core.rules.records import VOLUMES, key_of, name_in
from argosy_core.store.store import prefix_end

from ...call import Call
from ...clone_guard import all_clones
from ...state.app_records import contents
from ...state.app_services import names_of
from ...state.volumes import volumes_of


async def find(call: Call, args: FindArguments) -> Found:
    """Return whether a name is an application's, and which applications were deployed from a checkout."""
    fleet = call.fleet
    clones = all_clones(fleet)
    exists = args.name in clones or key_of(APPS, args.name) in fleet.items(APPS)
    named = fleet.find(AppRecord, APPS, args.name)
    lacks_release = named is not None and not named.current and args.name not in clones
    if args.checkout is None:
        return Found(exists, lacks_release=lacks_release)
    pace = Pace(call.actor)
    relatives = []
    for name in sorted(name_in(APPS, key) for key in fleet.items(APPS)):
        record = fleet.find(AppRecord, APPS, name)
        if record is not None and name not in clones:
            if _is_relative(args, record.checkout, has_its_name=name == args.name):
                has_previews = await _has_previews(call, name)
                own = sorted({service_of(name, unit) for unit in contents(fleet, name, record.current).parts})
                relatives.append(Relative(name, identity.stated_name_of(name, record), has_previews, services=own))
        await pace.count()
    deployed = [relative.name for relative in relatives]
    if args.with_data:
        relatives += await _removed(call, args)
        for index, relative in enumerate(relatives):
            relatives[index] = replace(relative, volumes=volumes_of(fleet, relative.name))
            await pace.count(len(fleet.items(VOLUMES)))
    owners = {args.name, *deployed}
    owners.update(name for name, clone in clones.items() if clone.preview is not None and clone.source in owners)
    services = set[str]()
    written = set[str]()
    for name in owners:
        if (record := fleet.find(AppRecord, APPS, name)) is not None:
            services.update(service_of(name, unit) for unit in contents(fleet, name, record.current).parts)
            written.update(names_of(fleet, name).listed())
        await pace.count()
    return Found(exists, deployed, sorted(services), relatives, lacks_release, sorted(written))


def _is_relative(args: FindArguments, theirs: Checkout | None, has_its_name: bool) -> bool:
    assert args.checkout is not None
    is_earlier = theirs is not None and theirs.place in args.earlier_places
    return is_earlier or identity.is_deployed_from(args.checkout, theirs, has_its_name)


async def _has_previews(call: Call, name: str) -> bool:
    return await call.read(lambda store: key_of(PREVIEWS, name) in store.live, linearizable=False)


async def _removed(call: Call, args: FindArguments) -> list[Relative]:
    """Return the removed applications that were deployed from a checkout's project."""
    items = await call.read(lambda store: list(store.range(REMEMBERED, prefix_end(REMEMBERED))), linearizable=False)
    pace = Pace(call.actor)
    found = []
    for key, item in items:
        name = name_in(REMEMBERED, key)
        is_removed = key_of(APPS, name) not in call.fleet.items(APPS)
        if is_removed and _is_relative(args, checkout_in(item.value), has_its_name=False):
            found.append(Relative(name, is_removed=True))
        await pace.count()
    return found
