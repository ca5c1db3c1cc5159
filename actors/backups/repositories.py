"""Opens repositories of backups with the cluster's secrets, on a voter."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress

from argosy_core.rules.backups.volume_backups import opened, read_only, repository_in, secrets_of
from argosy_core.rules.rebuild.records import REBUILD, is_held
from argosy_core.rules.records import SECRETS, UNITS, UnitRecord, key_of, name_in
from argosy_core.rules.troubles.data.overdue_backups import is_backup
from argosy_core.rules.unitfile import parser
from argosy_core.store.store import Store, prefix_end
from kernel.errors import Missing
from kernel.ports.backups import Repository

from ..replica.messages import Query
from ..secret_keys import Decrypt
from ..store_client import StoreClient


def chosen_repositories(store: Store) -> Iterator[tuple[str, str]]:
    """Yield the services of backups that administrators have set up, each with the address of its repository.

    A host opens no other one by itself, because restic runs as root, and gets the cluster's credentials.
    """
    prefix = key_of(UNITS, "backup")
    for key, item in store.range(prefix, prefix_end(prefix)):
        unit = name_in(UNITS, key)
        content = UnitRecord.load(item.value).content
        if is_backup(unit, content):
            with suppress(ValueError):
                spec = parser.load_shared(unit, content)
                if spec.container is None and not spec.user:
                    yield unit, repository_in(content)


async def open_repository(actor: StoreClient, address: str, given: Mapping[str, bytes] | None = None) -> Repository:
    """A repository with its credentials; raises :class:`Missing` if a secret is neither set nor ``given``.

    It is read-only in a rebuilt cluster whose original may still be running.
    """
    given = given or {}
    names = [name for name in secrets_of(address) if name not in given]
    stored = await actor.ask(actor.raft_ref, Query(lambda store: _stored_secrets(store, names), True), 6.0)
    repository = opened(address, {**await _decrypted(actor, names, stored), **given})
    return read_only(repository) if await only_reads_backups(actor) else repository


async def open_without_leader(actor: StoreClient, store: Store, address: str) -> Repository:
    """Do the same with the secrets in this host's own store."""
    names = list(secrets_of(address))
    repository = opened(address, await _decrypted(actor, names, _stored_secrets(store, names)))
    return read_only(repository) if _is_on_hold(store) else repository


def _stored_secrets(store: Store, names: list[str]) -> dict[str, bytes]:
    return {name: item.value for name in names if (item := store.live.get(key_of(SECRETS, name))) is not None}


async def _decrypted(actor: StoreClient, names: list[str], stored: dict[str, bytes]) -> dict[str, bytes]:
    for name in names:
        if name not in stored:
            raise Missing(f"the repository needs the secret {name}: argosy secret set {name}")
    values: dict[str, bytes] = await actor.ask(actor.system.find("secret-keys"), Decrypt(stored), 10.0)
    return values


async def only_reads_backups(actor: StoreClient) -> bool:
    """Return whether this cluster is on hold.  Call it after a linearizable read, because it makes none itself."""
    return bool(await actor.ask(actor.raft_ref, Query(_is_on_hold, False), 6.0))


def _is_on_hold(store: Store) -> bool:
    return (item := store.live.get(REBUILD)) is not None and is_held(item.value)
