"""Checks the routes of unit files before they are stored, against those of all other units.

Every transaction that adds a claim writes one key, and requires that it has not changed since the check.  The role
``operator`` adds no claims: ``argosy/control/rights.py`` lets it choose no route and no service.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial
from typing import NamedTuple

from actors.pace import Pace
from actors.replica.messages import NO_LEADER, ReplicaError
from actors.replica.parts import in_parts
from actors.stored_units import StoredUnits, unit_record
from actors.unit.messages import ReadSecrets
from argosy_core.rules.apps.records import APPS, AppRecord, Contents, release_key
from argosy_core.rules.cluster.limits import Limit
from argosy_core.rules.ingress.claims import MARK, Claim, claims_of, conflict
from argosy_core.rules.ingress.records import CONFIG, LAST_CLAIM
from argosy_core.rules.records import (
    ROLLOUTS,
    UNITS,
    VERSIONS,
    RolloutKind,
    RolloutRecord,
    UnitRecord,
    key_of,
    load_versions,
    name_in,
)
from argosy_core.rules.unitfile.directives.routes import stored_options
from argosy_core.rules.unitfile.ingress.passwords import secrets_in, users_or_problem
from argosy_core.rules.unitfile.ingress.routes import ROUTES_MAX
from argosy_core.rules.unitfile.secrets import is_version
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import BadRequest

from ..call import Call
from ..deploying import DEPLOYMENT_MARK, Deploying
from ..route_index import RouteIndex
from .app_records import unit_states

#: Attempts of a command whose claims other commands overtake; each failure means that one of those has succeeded.
CLAIM_TRIES = 200
#: The secrets with passwords that one command reads to warn about them.
SECRETS_CHECKED_MAX = 20
#: How often a check waits for the mirror of the units while that is read again.
_MIRROR_TRIES = 3
#: Seconds that it waits each time.
_MIRROR_S = 3.0
ROUTES_LIMIT = Limit(
    "routes_max",
    "routes",
    ROUTES_MAX,
    "new routes are refused",
    "Remove routes, or replace several with a wildcard",
    ("ingress", "list"),
)


class Reservation(NamedTuple):
    """Checked claims, which hold as long as no other transaction has claimed a route since this revision."""

    revision: int

    @property
    def guard(self) -> Compare:
        """The condition for the transaction that stores the files."""
        return commands.modified_at(LAST_CLAIM, self.revision)

    @property
    def step(self) -> Operation:
        """The write that must be part of that transaction."""
        return commands.put(LAST_CLAIM, b"")


class _Snapshot(NamedTuple):
    revision: int  # of the last claim
    rollouts: list[tuple[str, Item, Item]]  # of those that may have had some: the unit, its rollout and its versions
    releases: list[Item]  # between which applications are changing


def _with(store: Store, prefix: bytes, text: str) -> dict[bytes, Item]:
    return dict(store.live.containing(prefix, prefix_end(prefix), text.encode()))


def _with_routes(store: Store, low: bytes, high: bytes) -> list[tuple[bytes, Item]]:
    return store.live.containing(low, high, MARK.encode())


async def _take_snapshot(call: Call) -> _Snapshot:
    """The last claim is read first. A release that claims a route after that ends the reservation."""
    last = await call.read(lambda store: store.live.get(LAST_CLAIM))
    await call.actor.events_taken()
    deploying = sorted(call.fleet.index(Deploying).keys) if call.fleet.follows(APPS) else None
    return await call.read(partial(_snapshot, last, deploying), linearizable=False)


def _snapshot(last: Item | None, deploying: list[bytes] | None, store: Store) -> _Snapshot:
    if deploying is None:
        deploying = list(_with(store, APPS, DEPLOYMENT_MARK.decode()))
    versions = {name_in(VERSIONS, key): item for key, item in _with(store, VERSIONS, MARK).items()}
    rollouts = [
        (unit, rollout, item)
        for unit, item in versions.items()
        if (rollout := store.live.get(key_of(ROLLOUTS, unit))) is not None and key_of(UNITS, unit) in store.live
    ]
    return _Snapshot(last.mod if last is not None else 0, rollouts, _releases(store, deploying))


def _releases(store: Store, deploying: list[bytes]) -> list[Item]:
    keys = []
    for key in deploying:
        item = store.live.get(key)
        if item is None or DEPLOYMENT_MARK not in item.value:
            continue
        record = AppRecord.load(item.value)
        keys += [release_key(name_in(APPS, key), number) for number in (record.current, record.releases[-1].number)]
    return [store.live[key] for key in keys if key in store.live and MARK.encode() in store.live[key].value]


async def _held(snapshot: _Snapshot, known: StoredUnits, pace: Pace) -> list[Claim]:
    """The claims of both sides of each rollout and release, which may end with either."""
    held: list[Claim] = []
    for name, item, versions in snapshot.rollouts:
        rollout = RolloutRecord.load(item.value)
        if not rollout.phase.is_over:
            units = [name, *(known.instances(name) if rollout.kind is RolloutKind.TEMPLATE else ())]
            files = [kept.content for kept in load_versions(versions.value) if kept.hash in (rollout.old, rollout.new)]
            for unit, content in ((unit, content) for unit in units for content in files):
                held += claims_of(unit, content)
                await pace.spend(len(content))
    for item in snapshot.releases:
        for name, part in Contents.load(item.value).parts.items():
            held += (claim for unit in (name, *part.units) for claim in claims_of(unit, part.content))
            await pace.spend(len(part.content))
    return held


async def reserve(
    call: Call, files: Mapping[str, str], gone: Collection[str] = (), updated: Collection[str] = ()
) -> Reservation | None:
    """Check the claims of these files, by unit; None if they have none.  Raises :class:`BadRequest` for a taken route.

    ``gone``: units whose stored files the same command deletes or replaces.  ``updated``: those that it rolls out.
    """
    pace = Pace(call.actor)
    new = list[Claim]()
    for unit, content in files.items():
        if MARK in content:
            new += claims_of(unit, content)
            await pace.spend(len(content))
    if not new:
        return None
    snapshot = await _take_snapshot(call)
    # a unit that gets a claim from now on has it from a rollout or release of the snapshot, or ends the reservation
    changing = await _held(snapshot, call.fleet.stored_units(), pace)
    index = await _current_index(call, pace)
    is_near_limit = index.route_count + len({claim.route for claim in (*changing, *new)}) > ROUTES_LIMIT.most
    stored = index.claims(new)
    if is_near_limit:
        stored += await index.distinct_claims(pace, lambda claim: claim.unit not in gone)
    held = [claim for claim in (*stored, *changing) if claim.unit not in gone]
    if reason := conflict(held, new, updated, ROUTES_LIMIT.most):
        raise BadRequest(reason)
    return Reservation(snapshot.revision)


async def claims_of_others(call: Call, application: str) -> list[Claim]:
    """Return the claims that a release of an application must not conflict with."""
    pace = Pace(call.actor)
    changing = await _held(await _take_snapshot(call), call.fleet.stored_units(), pace)
    index = await _current_index(call, pace)
    states = unit_states(call.fleet)

    def is_own(claim: Claim) -> bool:
        if claim.unit.startswith(f"{application}-") and claim.unit in states.stored:
            return states.owner(claim.unit) == application
        return claim.unit.startswith(f"{application}-") and claim.service.endswith(f".{application}")

    stored = await index.distinct_claims(pace, lambda claim: not is_own(claim))
    return stored + [claim for claim in changing if not is_own(claim)]


async def _current_index(call: Call, pace: Pace) -> RouteIndex:
    """Return the index with every change that this replica has applied."""
    fleet = call.fleet
    index = fleet.index(RouteIndex)
    for _ in range(_MIRROR_TRIES):
        await call.actor.events_taken()
        await index.refresh(pace)
        if fleet.follows(UNITS):
            return index
        await call.until(lambda: fleet.follows(UNITS) or None, _MIRROR_S)
    raise ReplicaError(NO_LEADER, "this host is reloading its list of units; try again")


async def routed_units(call: Call) -> tuple[Reservation, dict[str, UnitRecord]]:
    """The stored units that may have routes, and the reservation that holds while no transaction changes a claim."""
    last = await call.read(lambda store: store.live.get(LAST_CLAIM))
    items = await in_parts(call.actor, partial(call.read, linearizable=False), UNITS, _with_routes)
    records = {name_in(UNITS, key): unit_record(item.value) for key, item in dict(items).items()}
    return Reservation(last.mod if last is not None else 0), records


async def reserve_edits(call: Call, known: StoredUnits, edits: Mapping[str, Operation]) -> Reservation | None:
    """Check the edits that create units or replace their files, as :func:`reserve` does."""
    files = dict[str, str]()
    gone = set[str]()
    pace = Pace(call.actor)
    for unit, step in edits.items():
        await pace.count()
        value = commands.PutView(step).value if commands.name_of(step) == commands.PUT else None
        if value is None:
            gone.add(unit)
        elif MARK.encode() not in value and unit not in known:
            continue
        elif unit not in known or known[unit].record.hash != unit_record(value).hash:
            files[unit] = unit_record(value).content
    return await reserve(call, files, gone | files.keys())


async def about_ingress(call: Call, specs: Mapping[str, UnitSpec]) -> list[str]:
    """Warnings if units have routes that no ingress serves."""
    unit = next((unit for unit, spec in specs.items() if spec.routes), None)
    if unit is None or await call.read(lambda store: CONFIG in store.live):
        return await _about_passwords(call, specs)
    return [f"{unit}: Route= has no effect until you run 'argosy ingress enable'"]


async def _about_passwords(call: Call, specs: Mapping[str, UnitSpec]) -> list[str]:
    routes = {
        stored_options(spec, route).password_secret: route.name for spec in specs.values() for route in spec.routes
    }
    names = tuple(filter(None, routes))[:SECRETS_CHECKED_MAX]
    machine = call.actor.system.find("machine")
    if not names or machine is None:
        return []
    secrets = tuple(dict.fromkeys(secret for name in names for secret in secrets_in(name)))
    values: dict[str, bytes] = await call.ask(machine, ReadSecrets(secrets))
    return [
        f"Route={routes[name]} will answer 503: {found}"
        for name in names
        if name in values or not is_version(name)  # a plan stores no version
        if isinstance(found := users_or_problem(name, values), str)
    ]
