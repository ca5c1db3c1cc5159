"""Commands about secrets, which can be written and listed but not read back."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

from actors.operator.arguments import Arguments
from actors.operator.verbs.secret import DeleteArguments, RecoverArguments, SecretArguments, SetArguments, Users
from actors.pace import Pace
from actors.replica.messages import OVERLOADED, ReplicaError
from actors.secret_keys import Encrypt, Export, Fingerprint, Import, Rotate
from argosy_core.rules.backups.volume_backups import PASSWORD
from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.cluster.limits import SECRETS_LIMIT
from argosy_core.rules.files.records import SECRET_VERSIONS, SecretOffer
from argosy_core.rules.images import logins
from argosy_core.rules.images.logins import LOGINS_MAX, Login
from argosy_core.rules.rebuild.records import RECOVERY_KEY_SAVED
from argosy_core.rules.records import CURRENT_KEY, SECRETS, CurrentKey, key_of, name_in
from argosy_core.rules.unitfile import secrets
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import ArgosyError, BadRequest, Failed, Missing

from ...call import Call
from ...secret_users import users_of
from ...state.secrets import KEYS_S, census_of, counts_as_secret, keys_actor, readable_value
from . import backup_password, secret_repairs

#: Seconds that re-encrypting all secrets may take.
ROTATION_S = 120.0
#: The most units that are named as the users of a secret.
USERS_MAX = 20


async def put(call: Call, args: SetArguments) -> bool:
    """Store or replace a secret.  If it was deleted, the units that pin a version of it get this value too.

    With ``confirms``, the answer is False if those units may have been deployed with another value.
    """
    name = args.stored_name()
    value = args.value
    if args.registry:
        await _change_login(call, args, {"username": args.username, "password": args.password})
        return True
    await check_value(call, name, value)
    if name == PASSWORD:
        value = await backup_password.accepted(call, value, args.force)
    own_version = secrets.version_of(name, await call.ask(keys_actor(call), Fingerprint(name, value), KEYS_S))
    steps = [await encrypted_put(call, name, value)]
    restored = await call.read(partial(secret_repairs.versions_to_restore, name))
    for version in restored:
        offer = SecretOffer(round(call.wall(), 3), is_substitute=version != own_version)
        steps.append(await encrypted_put(call, version, value))
        steps.append(commands.put(key_of(SECRET_VERSIONS, version), offer.dump()))
    if not await call.transaction([], steps):  # see ``argosy/control/clone_guard.py``
        raise ReplicaError(OVERLOADED, f"the clone that {name} belongs to is being changed right now; try again")
    return not args.confirms or all(version == own_version for version in restored)


async def encrypted_put(call: Call, name: str, value: bytes) -> Operation:
    """Return the step that stores a secret, or a version of one."""
    return commands.put(key_of(SECRETS, name), await call.ask(keys_actor(call), Encrypt(name, value), KEYS_S))


async def _change_login(call: Call, args: SecretArguments, login: Login | None) -> None:
    """Store or delete one of a registry's logins."""
    name = args.stored_name()
    path = logins.split(args.registry)[1]
    item = await call.read(lambda store: store.live.get(key_of(SECRETS, name)))
    known = await _logins(call, name, item)
    if login is None and path not in known and (known or path or item is None):
        raise Missing(f"no login is stored for {args.registry}")
    known = {other: one for other, one in known.items() if other != path} | ({path: login} if login else {})
    if len(known) > LOGINS_MAX:
        raise Failed(f"logins_max: a registry has at most {LOGINS_MAX} logins")
    step = commands.delete(key := key_of(SECRETS, name))
    if known:
        await check_value(call, name, value := logins.dump(known))
        step = await encrypted_put(call, name, value)
    if not await call.transaction([commands.modified_at(key, item.mod if item is not None else 0)], [step]):
        raise ReplicaError(OVERLOADED, f"the logins of {args.registry} are being changed right now; try again")


async def _logins(call: Call, name: str, item: Item | None) -> dict[str, Login]:
    """Empty if they cannot be decrypted, so that a new login can replace them."""
    return logins.load(await readable_value(call, name, item))


async def check_value(call: Call, name: str, value: bytes) -> None:
    """Refuse a value that is too large, or one more secret than a cluster keeps."""
    if not 0 < len(value) <= secrets.SECRET_BYTES_MAX:
        raise BadRequest(
            f"secret_bytes_max: a secret must have 1 to {secrets.SECRET_BYTES_MAX} bytes, this one has {len(value)}"
        )
    known = (await census_of(call)).count_for(name).names
    if name not in known and len(known) >= SECRETS_LIMIT.most:
        raise Failed(f"secrets_max: the cluster already stores its limit of {SECRETS_LIMIT.most} secrets")


async def rotate(call: Call, _: Arguments) -> Any:
    """Make a new key, and encrypt every secret with it."""
    return await call.ask(keys_actor(call), Rotate(), ROTATION_S)


async def show_recovery_key(call: Call, _: Arguments) -> Any:
    """The keys that all secrets are encrypted with.  The doctor learns that the current one has left the cluster."""
    text = await call.ask(keys_actor(call), Export(), KEYS_S)
    with suppress(ArgosyError):  # a store that is full must still give up its key
        current = await call.read(lambda store: CurrentKey.load(store.live[CURRENT_KEY].value).key)
        if current in Keyring(text).keys:
            await call.transaction([], [commands.put(RECOVERY_KEY_SAVED, current.encode())])
    return text


async def recover(call: Call, args: RecoverArguments) -> Any:
    """Import the keys of a recovery key."""
    try:
        if not Keyring(args.keys).keys:
            raise ValueError("it is empty")
    except ValueError as error:
        raise BadRequest(f"not a recovery key, as 'argosy secret recovery-key' prints it: {error}") from None
    return await call.ask(keys_actor(call), Import(args.keys), KEYS_S)


async def list_names(call: Call, _: Arguments) -> list[dict[str, str]]:
    """The names of all secrets, and of the registries that have a login."""
    rows = []
    for name, item in await call.read(lambda store: [(one, store.live[key_of(SECRETS, one)]) for one in _names(store)]):
        if not (registry := secrets.registry_of_login(name)):
            rows.append({"name": name, "kind": "secret"})
            continue
        for path, login in sorted((await _logins(call, name, item) or {"": {}}).items()):
            target = f"{registry}/{path}".removesuffix("/")
            rows.append({"name": target, "kind": "registry", "username": login.get("username", "")})
    return rows


async def list_users(call: Call, args: SecretArguments) -> Users:
    """Return the units that would miss a secret if it were deleted."""
    name = args.stored_name()
    await call.fleet.wait_until_ready()
    if not await call.read(lambda store: key_of(SECRETS, name) in store.live):
        raise Missing(f"unknown secret {name}")
    await call.actor.events_taken()
    units = await users_of(call.fleet, name, Pace(call.actor))
    return Users(units[:USERS_MAX], len(units))


async def delete(call: Call, args: SecretArguments) -> bool:
    """Delete a secret and all its versions; units that run keep their copy."""
    if args.registry:
        await _change_login(call, args, None)
        return True
    name = args.stored_name()
    if name == PASSWORD and not (isinstance(args, DeleteArguments) and args.force):
        await backup_password.check_deletion(call)
    key = key_of(SECRETS, name)
    versions = [key_of(below, secrets.version_of(name, "")) for below in (SECRETS, SECRET_VERSIONS)]
    steps = [commands.delete(key), *(commands.delete_range(prefix, prefix_end(prefix)) for prefix in versions)]
    if not await call.transaction([commands.compare(key, "version", "!=", 0)], steps):
        raise Missing(f"unknown secret {name}")
    await secret_repairs.cancel_planned_moves(call)
    return True


def _names(store: Store) -> list[str]:
    names = (name_in(SECRETS, key) for key, _ in store.range(SECRETS, prefix_end(SECRETS)))
    return list(filter(counts_as_secret, names))
