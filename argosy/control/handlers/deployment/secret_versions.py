"""Keeps the values of an application's secrets as versions, which its releases name.

The id of a version is a keyed hash of its value: a plan can name it before it is stored, and it tells those who read
unit files nothing.  After a rotation of the key, the stored versions are recognized by their values.
"""

from __future__ import annotations

import hmac
from dataclasses import dataclass

from actors.operator.verbs.file import PinArguments
from actors.secret_keys import Decrypt, Fingerprint
from argosy_core.rules.apps.clones import preview_routes
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.project import check_name, scoped
from argosy_core.rules.files.records import GRACE_S, SECRET_VERSIONS, SecretOffer
from argosy_core.rules.records import SECRETS, key_of, name_in
from argosy_core.rules.unitfile import secrets
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import BadRequest, Failed, Missing

from ...access import Forbidden
from ...app_rights import check_secret
from ...call import Call
from ...state.secrets import KEYS_S, census_of, keys_actor, readable_value
from ..security.secret_repairs import is_substitute
from ..security.secrets import check_value, encrypted_put
from .shipped import ATTEMPTS_MAX

#: The most versions of one secret, and the most bytes of all versions in a cluster.
VERSIONS_MAX = 100
VERSIONS_BYTES_MAX = 256 * 1024 * 1024
#: What a version counts for at least, so that each of 20,000 secrets can have one.
_VERSION_BYTES_MIN = 12 * 1024


@dataclass(frozen=True, slots=True)
class _Stored:
    """A secret and its versions, at one revision."""

    current: Item | None
    versions: dict[str, Item]
    offers: dict[str, Item]


@dataclass(frozen=True, slots=True)
class _Choice:
    """The version that has the wanted value."""

    version: str
    value: bytes
    is_current: bool  # the secret has this value already
    is_stored: bool  # and so has the version


async def plan(call: Call, args: PinArguments) -> str:
    """Return the version that :func:`pin` would return, without storing anything."""
    await _check(call, args)
    return (await _choose(call, args, await call.read(lambda store: _read(store, args.name)))).version


async def pin(call: Call, args: PinArguments) -> str:
    """Set a secret if a value is given, and keep its value as a version, in one transaction. Return that version."""
    await _check(call, args)
    key = key_of(SECRETS, args.name)
    for _ in range(ATTEMPTS_MAX):
        stored = await call.read(lambda store: _read(store, args.name))
        choice = await _choose(call, args, stored)
        offer = stored.offers.get(choice.version)
        offer_key = key_of(SECRET_VERSIONS, choice.version)
        writes: list[Operation] = []
        if not choice.is_current:
            writes.append(await encrypted_put(call, args.name, choice.value))
        if not choice.is_stored:
            await _check_room(call, args.name, stored, len(choice.value))
            writes.append(await encrypted_put(call, choice.version, choice.value))
        wanted = SecretOffer(round(call.wall(), 3), is_derived=args.value is not None)
        known = SecretOffer.load(offer.value) if offer is not None else None
        if not writes and known is not None and known.is_fresh(call.wall()) and known.is_derived == wanted.is_derived:
            return choice.version
        guards = [
            commands.modified_at(guarded_key, item.mod if item is not None else 0)
            for guarded_key, item in ((key, stored.current), (offer_key, offer))
        ]
        if await call.transaction(guards, [*writes, commands.put(offer_key, wanted.dump())]):
            return choice.version
    raise Failed(f"the secret {args.name} is being changed right now; try again")


async def _check(call: Call, args: PinArguments) -> None:
    try:
        check_name(args.application)
        secrets.check_name(args.name)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if call.keeps_rights and not args.name.startswith(scoped(args.application, "")):
        raise Forbidden(f"{args.name} is not a secret of the application {args.application}")
    await call.fleet.wait_until_ready()
    if args.value is not None:
        await check_value(call, args.name, args.value)


def _read(store: Store, name: str) -> _Stored:
    def versions(below: bytes) -> dict[str, Item]:
        prefix = key_of(below, secrets.version_of(name, ""))
        return {name_in(below, key): item for key, item in store.range(prefix, prefix_end(prefix))}

    return _Stored(store.live.get(key_of(SECRETS, name)), versions(SECRETS), versions(SECRET_VERSIONS))


async def _choose(call: Call, args: PinArguments, stored: _Stored) -> _Choice:
    """Find the stored version that has the wanted value, or else name a new one."""
    name = args.name
    value = args.value
    if value is not None:
        is_current = await _has_value(call, name, stored.current, value)
        if call.keeps_rights and not is_current:
            await check_secret(call, args.application, name)
    elif (value := await _for_previews(call, args, is_needed=stored.current is None)) is not None:
        is_current = await _has_value(call, name, stored.current, value)
    elif stored.current is not None:
        value = await _decrypt(call, name, stored.current)
        is_current = True
    else:
        raise Missing(f"secret {name} is not kept in the cluster; argosy secret set {name}")
    version = secrets.version_of(name, await call.ask(keys_actor(call), Fingerprint(name, value), KEYS_S))
    for known in sorted(stored.versions, key=lambda known: known != version):
        if is_substitute(stored.offers.get(known)):
            continue  # Its units would count as unchanged, and keep running with the deleted value.
        if await _has_value(call, known, stored.versions[known], value):
            return _Choice(known, value, is_current, is_stored=True)
    return _Choice(version, value, is_current, is_stored=False)


async def _for_previews(call: Call, args: PinArguments, is_needed: bool) -> bytes | None:
    """Return the value that all previews get for a secret, if it is a preview's and there is one.

    The passwords of the previews' own visitors are never such a value.
    """
    clone = call.fleet.find(CloneRecord, CLONES, args.application)
    short = args.name.removeprefix(scoped(args.application, ""))
    if clone is None or clone.preview is None or short == args.name:
        return None
    shared = preview_routes.shared_secret(clone.source, short)
    item = await call.read(lambda store: store.live.get(key_of(SECRETS, shared)))
    passwords = preview_routes.template_of(clone.source, clone.preview.setting).route.options.password_secret
    if item is not None and shared != passwords:
        return await _decrypt(call, shared, item)
    if is_needed:
        raise Missing(preview_routes.lacks_secret(clone.source, short))
    return None


async def _decrypt(call: Call, name: str, item: Item) -> bytes:
    values: dict[str, bytes] = await call.ask(keys_actor(call), Decrypt({name: item.value}), KEYS_S)
    return values[name]


async def _has_value(call: Call, name: str, item: Item | None, value: bytes) -> bool:
    stored = await readable_value(call, name, item)
    return stored is not None and hmac.compare_digest(stored, value)


async def _check_room(call: Call, name: str, stored: _Stored, size: int) -> None:
    """Raise :class:`Failed` if another version would exceed the limit of its secret or of the cluster."""
    sizes = (await census_of(call)).count_for(name).version_sizes
    used = sum(count * max(length, _VERSION_BYTES_MIN) for length, count in sizes.items())
    remedy = f"those that no release names are removed within {GRACE_S / 60 + 1:.0f} minutes"
    if len(stored.versions) >= VERSIONS_MAX:
        raise Failed(f"secret_versions_max: {name} has {VERSIONS_MAX} versions; {remedy}")
    if used + size > VERSIONS_BYTES_MAX:
        raise Failed(
            "versions_bytes_max: old versions of secrets have reached the limit of "
            f"{format_size(VERSIONS_BYTES_MAX)}; {remedy}"
        )
