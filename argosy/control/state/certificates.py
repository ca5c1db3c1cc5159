"""Finds the certificates that serve host names, and those whose keys cannot be decrypted."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial

from actors.secret_keys import Decrypt
from argosy_core.rules.cluster.keyring import SecretError
from argosy_core.rules.ingress.certificates.plan import Inventory
from argosy_core.rules.ingress.certificates.records import (
    ACCOUNT,
    AUTHORITY,
    AUTHORITY_KEY,
    BUNDLES,
    CERTIFICATES,
    ORDERS,
    PAUSE,
    SECRETS_PREFIX,
    Source,
    names_for,
)
from argosy_core.rules.ingress.certificates.status import CertificateRow, rows
from argosy_core.rules.ingress.records import CONFIG, ROUTES, SERVING
from argosy_core.rules.records import SECRETS, EncryptedSecret, key_of, name_in
from argosy_core.store.store import Store, prefix_end

from ..call import Call
from .secrets import KEYS_S, keys_actor


async def certificates_of(call: Call, hosts: Collection[str]) -> dict[str, CertificateRow]:
    """Return the certificate that serves each of these host names, without reading the routes of others."""
    unreadable = await unreadable_secrets(call)
    inventory = await call.read(partial(_inventory_of, hosts))
    found = {host: row for row in rows(inventory, call.wall(), unreadable) for host in row.serves}
    return {host: row for host in hosts if (row := found.get(inventory.aliases.get(host, host))) is not None}


def _inventory_of(hosts: Collection[str], store: Store) -> Inventory:
    keys = [CONFIG, AUTHORITY, ACCOUNT, PAUSE]
    prefixes = [SERVING, key_of(CERTIFICATES, Source.OPERATOR, "")]
    for host in hosts:
        keys.append(key_of(ROUTES, host))
        for name in names_for(host):
            keys.append(key_of(ORDERS, name))
            keys += [key_of(CERTIFICATES, source, name) for source in (Source.ACME, Source.INTERNAL)]
        prefixes.append(key_of(ROUTES, host, ""))
    inventory = Inventory()
    for key in keys:
        if (item := store.live.get(key)) is not None:
            inventory.put(key, item.value)
    for prefix in prefixes:
        for key, item in store.range(prefix, prefix_end(prefix)):
            inventory.put(key, item.value)
    return inventory


async def unreadable_secrets(call: Call) -> dict[str, str]:
    """The problem of each secret whose key no voter has; one secret is tried for each key."""

    def read(store: Store) -> dict[str, dict[str, bytes]]:
        by_key: dict[str, dict[str, bytes]] = {}
        prefix = key_of(SECRETS, SECRETS_PREFIX)
        for key, item in store.range(prefix, prefix_end(prefix)):
            if (secret := EncryptedSecret.load(item.value)) is not None:
                by_key.setdefault(secret.key, {})[name_in(SECRETS, key)] = item.value
        return by_key

    problems: dict[str, str] = {}
    for secrets in (await call.read(read)).values():
        try:
            await call.ask(keys_actor(call), Decrypt(dict([next(iter(secrets.items()))])), KEYS_S)
        except SecretError:
            problems |= {name: _remedy(name) for name in secrets}
    return problems


def _remedy(secret: str) -> str:
    recover = "cannot be decrypted; restore the keys of the secrets (argosy secret recover FILE), or"
    if secret == AUTHORITY_KEY:
        return f"the key of the authority {recover} replace it: argosy certificate authority --replace"
    return f"its key {recover} remove it: argosy certificate remove {secret.removeprefix(BUNDLES)}"
