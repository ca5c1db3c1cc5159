"""Checks that a new clone's name means nothing else, so that nothing of others is exposed or deleted with it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from actors.leader.scheduling.inventory import volume_operations
from actors.operator.verbs.apps.app import AppArguments
from actors.pace import Pace
from actors.replica.window import scan_items
from actors.stored_units import unit_record
from argosy_core.rules.apps.clones import isolation
from argosy_core.rules.apps.clones.records import CLONES_MAX, OF_SOURCE_MAX, PREVIEWS_MAX, ClonePhase, Preview
from argosy_core.rules.apps.project import image_prefix, scoped
from argosy_core.rules.apps.records import APPS, RELEASES, Contents
from argosy_core.rules.apps.rehearsals.records import REHEARSALS
from argosy_core.rules.files.records import ARCHIVES
from argosy_core.rules.images.records import TAGS
from argosy_core.rules.records import ACCESS, SECRETS, UNITS, Access, key_of, name_in
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.store.store import Store, prefix_end
from kernel.errors import Failed

from ...access import matches
from ...call import Call
from ...clone_guard import all_clones
from ...state.app_records import catch_up, contents, find_app
from ...state.volumes import all_copies
from .preview_plans import settings_of

#: Random names that are tried if the usual one for a rehearsal is taken.
_RANDOM_NAMES = 8


async def require_free(call: Call, source: str, name: str, preview: Preview | None = None) -> None:
    """Raise :class:`Failed` if the name is taken, or if there are too many clones."""
    clones = all_clones(call.fleet)
    if name in clones and (clones[name].phase is not ClonePhase.ENDED or clones[name].source != source):
        raise Failed(f"{name} is already a clone of {clones[name].source}; 'argosy app remove {name}' removes it")
    await require_within_limits(call, source, preview)
    if user := await user_of(call, source, name):
        raise taken(name, user)


async def require_within_limits(call: Call, source: str, preview: Preview | None) -> None:
    """Raise :class:`Failed` if there are too many clones of its kind.  Previews and other clones are counted apart."""
    settings = await settings_of(call, source) if preview is not None else None
    present = [one for one in all_clones(call.fleet).values() if one.phase is not ClonePhase.ENDED]
    sources = [one.source for one in present if (one.preview is None) == (preview is None)]
    if preview is None:
        if len(sources) >= CLONES_MAX or sources.count(source) >= OF_SOURCE_MAX:
            raise Failed(
                f"clones_max: an application has at most {OF_SOURCE_MAX} clones, and a cluster {CLONES_MAX}; remove one"
            )
        return
    limit = settings.limit if settings is not None else 0
    if len(sources) >= PREVIEWS_MAX or sources.count(source) >= limit:
        raise Failed(
            f"previews_max: {source} has at most {limit} previews, and a cluster {PREVIEWS_MAX}; remove one, or "
            f"have an administrator run 'argosy app previews {source} --limit N'"
        )
    for other in present:
        if other.preview is not None and other.preview.host == preview.host and other.source != source:
            raise Failed(f"{preview.host} belongs to a preview of {other.source}; choose another name")


async def user_of(call: Call, source: str, name: str) -> str:
    """What uses or reserves a name, so that a clone of ``source`` cannot have it; empty if nothing does."""
    return (
        next(_mirrored_users(call, source, name), "")
        or await call.read(lambda store: next(_stored_users(store, name), ""))
        or await _using_unit(call, name)
    )


async def free_name(call: Call, args: AppArguments) -> str:
    """A name for the clone of a rehearsal.

    An application or a grant can reserve every name that begins with ``rehearsal-``.  Nothing can reserve the others,
    which are random from their first character and have no hyphen.
    """
    await catch_up(call, source := args.name)
    parts = contents(call.fleet, source, find_app(call.fleet, source).current).parts
    originals = [unit for file, part in parts.items() for unit in part.units or (file,)]
    token = call.host.ports.rng.token
    for name in (f"rehearsal-{token()[:6]}", *(token()[:12] for _ in range(_RANDOM_NAMES))):
        units = {name + unit.removeprefix(source): unit for unit in originals}
        if not await user_of(call, source, name) and not await _wider_grant(call, units):
            break
    return name


async def refuse_wider_grants(call: Call, name: str, units: Mapping[str, str]) -> None:
    """Raise :class:`Failed` if a grant includes a clone's unit, but not the original that ``units`` maps it to."""
    if grant := await _wider_grant(call, units):
        raise taken(name, f"the grant {grant}")


async def _wider_grant(call: Call, units: Mapping[str, str]) -> str:
    for grant, access in await call.read(_grants):
        if any(matches(access.units, new) and not matches(access.units, old) for new, old in units.items()):
            return grant
    return ""


def taken(name: str, user: str) -> Failed:
    """The error for a name that is in use."""
    return Failed(f"the name {name} is used by {user}; choose another name for the clone")


def _mirrored_users(call: Call, source: str, name: str) -> Iterator[str]:
    fleet = call.fleet
    for other in sorted({source, *(name_in(APPS, key) for key in fleet.items(APPS))}):
        is_wider = name.startswith(f"{other}-") and not f"{source}-".startswith(f"{other}-")
        if f"{other}-".startswith(f"{name}-") or (is_wider and call.keeps_rights and other not in call.applications):
            yield f"the application {other}"
    volumes = [volume for volume, _ in all_copies(fleet)] + [
        name_in(REPLICATED, one) for one in fleet.items(REPLICATED)
    ]
    volumes += [one.volume for one in volume_operations(fleet.items) if not one.phase.is_over]
    yield from (f"the volume {one}" for one in volumes if one.partition(".")[0] == name)


def _stored_users(store: Store, name: str) -> Iterator[str]:
    for kind, below, start in (
        *(("unit", UNITS, name + mark) for mark in "-.@"),
        *(("unit", UNITS, f"{job}.{name}.") for job in ("backup", "restore", "clone")),
        ("secret", SECRETS, scoped(name, "")),
        ("shipped file", ARCHIVES, f"{name}/"),
        ("image", TAGS, image_prefix(name)),
    ):
        prefix = key_of(below, start)
        yield from (f"the {kind} {name_in(below, key)}" for key, _ in store.range(prefix, prefix_end(prefix), 0, 1))
    if key_of(REHEARSALS, name) in store.live:  # they quote logs, and are deleted shortly after their application
        yield f"the rehearsals of the application {name}"
    for grant, access in _grants(store):
        if name in access.applications or any(pattern.startswith(f"{name}-") for pattern in access.units):
            yield f"the grant {grant}"


def _grants(store: Store) -> list[tuple[str, Access]]:
    return [(name_in(ACCESS, key), Access.load(item.value)) for key, item in store.range(ACCESS, prefix_end(ACCESS))]


async def _using_unit(call: Call, name: str) -> str:
    """A network exists only in unit files, among them those of the releases that a rollback may bring back."""
    pace = Pace(call.actor)
    files = dict[tuple[str, str], None]()
    wanted = name.encode()
    for key, item in scan_items(call.fleet.items(UNITS)):
        if wanted in item.value or wanted in key:
            files[name_in(UNITS, key), unit_record(item.value).content] = None
        await pace.count()
    for _, item in scan_items(call.fleet.items(RELEASES)):
        parts = Contents.load(item.value).parts if wanted in item.value else {}
        files |= {(unit, part.content): None for unit, part in parts.items() if name in part.content}
        await pace.count()
    for unit, text in files:
        for spec in isolation.runnable(unit, text):
            if what := isolation.used_from_outside(name, spec):
                return f"{what} of {unit}"
            await pace.spend(len(text))
    return ""
