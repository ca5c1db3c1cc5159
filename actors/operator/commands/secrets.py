"""Commands about secrets, which can be written and listed but not read back."""

from __future__ import annotations

from typing import Any

from brain import commands
from brain.store import Store, prefix_end
from fleet.cluster.keyring import Keyring
from fleet.files.records import SECRET_VERSIONS
from fleet.ingress.certificates import SECRETS_PREFIX
from fleet.notify.records import SECRETS_PREFIX as NOTIFY_PREFIX
from fleet.records import SECRETS, key_of, name_in
from fleet.storage.cluster import CLIENT_KEY, SERVER_SEED
from fleet.unitfile import secrets
from kernel._aliases import keep_old_names
from kernel.errors import BadRequest, Failed, Missing

from ...secret_keys import Encrypt, Export, Import, Rotate
from ...store_client import to_json
from ..arguments import Arguments
from ..call import Call
from ..verbs.secret import RecoverArguments, SecretArguments, SetArguments

#: Seconds that re-encrypting all secrets may take.
ROTATION_S = 120.0
#: Seconds for other requests about keys, which go to all voters.
KEYS_S = 15.0


async def put(call: Call, args: SetArguments) -> bool:
    """Store a secret; one of the same name is replaced."""
    name, value = args.stored_name(), args.value
    if args.registry:
        value = to_json({"username": args.username, "password": args.password})
    await check_value(call, name, value)
    stored = await call.ask(keys_actor(call), Encrypt(name, value), KEYS_S)
    await call.change(commands.put(key_of(SECRETS, name), stored))
    return True


async def check_value(call: Call, name: str, value: bytes) -> None:
    """Refuse a value that is too large, or one more secret than a cluster keeps."""
    if not 0 < len(value) <= secrets.SECRET_BYTES_MAX:
        raise BadRequest(f"secret_bytes_max: a secret has 1 to {secrets.SECRET_BYTES_MAX} bytes, this one {len(value)}")
    known = await call.read(_names)
    if name not in known and len(known) >= secrets.SECRETS_MAX:
        raise Failed(f"secrets_max: {secrets.SECRETS_MAX} secrets are kept already")


async def rotate(call: Call, _: Arguments) -> Any:
    """Make a new key, and encrypt every secret with it."""
    return await call.ask(keys_actor(call), Rotate(), ROTATION_S)


async def show_recovery_key(call: Call, _: Arguments) -> Any:
    """The keys that all secrets are encrypted with."""
    return await call.ask(keys_actor(call), Export(), KEYS_S)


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
    logins = {name: secrets.registry_of_login(name) for name in await call.read(_names)}
    return [{"name": login or name, "kind": "registry" if login else "secret"} for name, login in logins.items()]


async def delete(call: Call, args: SecretArguments) -> bool:
    """Delete a secret and all its versions; units that run keep their copy."""
    name = args.stored_name()
    key = key_of(SECRETS, name)
    versions = [key_of(below, secrets.version_of(name, "")) for below in (SECRETS, SECRET_VERSIONS)]
    steps = [commands.delete(key), *(commands.delete_range(prefix, prefix_end(prefix)) for prefix in versions)]
    if not await call.transaction([commands.compare(key, "version", "!=", 0)], steps):
        raise Missing(f"no login is stored for {args.registry}" if args.registry else f"unknown secret {name}")
    return True


def _names(store: Store) -> list[str]:
    """Without versions, the keys of certificates and of the storage, and the URLs of notifications."""
    names = (name_in(SECRETS, key) for key, _ in store.range(SECRETS, prefix_end(SECRETS)))
    return [
        name
        for name in names
        if not name.startswith((SECRETS_PREFIX, NOTIFY_PREFIX, CLIENT_KEY, SERVER_SEED))
        and not secrets.is_version(name)
    ]


def keys_actor(call: Call) -> Any:
    """The actor that encrypts on this host."""
    found = call.actor.system.find("secret-keys")
    if found is None:
        raise BadRequest("this host keeps keys only: it has no fleet, and no secrets")
    return found


keep_old_names(globals())
