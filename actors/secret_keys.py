"""The keys of the cluster's secrets on a voter: encrypts, decrypts, and shares keys with the other voters.

The store says which key is current; the keys themselves go from voter to voter over the transport,
where neither clients nor machines without a vote reach this actor.  A new key is used once more than
half of the voters hold it.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass, field
from typing import Any

from argosy_core.rules.cluster.keyring import KEY_BYTES, Keyring, SecretError
from argosy_core.rules.files.privacy import key_of_piece
from argosy_core.rules.files.records import PIECES
from argosy_core.rules.records import CURRENT_KEY, NONCE_BYTES, SECRETS, CurrentKey, EncryptedSecret, name_in
from argosy_core.store import commands
from argosy_core.store.store import Item, Store, prefix_end
from kernel.actor import handles
from kernel.defects import report_if_defect
from kernel.errors import Failed
from kernel.ports.protocols import PrivateFile, Rng
from transport.router import Router

from .operator.command import Command
from .replica.messages import Query, Range, ReplicaStatus, Status
from .store_client import StoreClient

logger = logging.getLogger("argosy.secrets")

#: Seconds another voter has to answer.
ANSWER_S = 3.0
#: Seconds between two attempts to get the current key from the others.
AGAIN_S = 5.0
#: The requests between voters: to store keys, and to send the keys that they have.
_KEEP = "keys.keep"
_SHARE = "keys.share"


@dataclass(frozen=True, slots=True)
class Encrypt:
    """Ask: the stored form of a secret."""

    name: str
    value: bytes = field(repr=False)  # messages may be logged


@dataclass(frozen=True, slots=True)
class Fingerprint:
    """Ask: the id of the version of a secret that has this value; it changes with the key."""

    name: str
    value: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class Decrypt:
    """Ask: the values of stored secrets, by name; fails if one of them cannot be read."""

    stored: dict[str, bytes]


@dataclass(frozen=True, slots=True)
class EncryptPiece:
    """Ask: the stored form of a private file's piece with this key in the store."""

    key: bytes
    data: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class DecryptPiece:
    """Ask: the reverse; fails if it cannot be read."""

    key: bytes
    stored: bytes = field(repr=False)


async def readable_piece(actor: StoreClient, key: bytes, stored: bytes) -> bytes:
    """The data of a stored piece of a shipped file.  An agent has no keys: its voter has decrypted the piece."""
    keys = actor.system.find("secret-keys")
    return bytes(await actor.ask(keys, DecryptPiece(key, stored), 8.0)) if keys and key_of_piece(stored) else stored


@dataclass(frozen=True, slots=True)
class Rotate:
    """Ask: make a new key, and encrypt all secrets with it.  Answer: :class:`Rotated`."""


@dataclass(frozen=True, slots=True)
class Rotated:
    """What a rotation did; ``unreadable``: secrets whose own key is lost."""

    key: str
    secrets: int
    unreadable: list[str]


@dataclass(frozen=True, slots=True)
class Export:
    """Ask: all keys, as text."""


@dataclass(frozen=True, slots=True)
class Import:
    """Ask: add exported keys, and give them to the other voters.  Answer: how many keys there are."""

    text: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class HandOver:
    """Request that all keys of a leaving member are stored by its ``successors``. It fails if one does not answer."""

    member: str
    successors: tuple[str, ...]


class SecretKeys(StoreClient):
    """Encrypts and decrypts secrets with this voter's keyring, which it keeps in sync with the other voters'."""

    def __init__(self, machine: str, rng: Rng, file: PrivateFile, raft_ref: Any, router: Router) -> None:
        super().__init__(raft_ref)
        self._machine = machine
        self._rng = rng
        self._file = file
        self._router = router
        self._keyring = Keyring()
        self._spare: Keyring | None = None  # a new key that could not be made current yet
        self._current = ""
        self._asking = False

    def on_start(self) -> None:
        """Read the keys of this host; get those it lacks from the others."""
        try:
            self._keyring = Keyring(self._file.read().decode("utf-8", "replace"))
        except ValueError as error:
            hint = "remove identity/keyring, and the keys come from another voter"
            raise Failed(f"the keyring of this host is damaged: {error}; {hint}") from None
        self.mirror(
            CURRENT_KEY, lambda items: self._follow(items.get(CURRENT_KEY)), lambda _, item, __: self._follow(item)
        )
        self.every(AGAIN_S, self._fetch_current_key)

    def _follow(self, item: Item | None) -> None:
        self._current = CurrentKey.load(item.value).key if item is not None else ""
        self.start_task(self._fetch_current_key())

    async def _fetch_current_key(self) -> None:
        """Get the current key: a voter that has just joined, or was away during a rotation, lacks it."""
        if self._current and self._current not in self._keyring.keys and not self._asking:
            self._asking = True
            await self._gather()
            self._asking = False

    # -- encryption ------------------------------------------------------------------------------

    @handles(Encrypt)
    async def _on_encrypt(self, message: Encrypt) -> bytes:
        key = await self._current_key()
        return self._keyring.encrypt(key, message.name, message.value, self._nonce())

    @handles(Fingerprint)
    async def _on_fingerprint(self, message: Fingerprint) -> str:
        key = await self._current_key()
        return self._keyring.fingerprint(key, message.name, message.value)

    @handles(Decrypt)
    async def _on_decrypt(self, message: Decrypt) -> dict[str, bytes]:
        if any(map(self._keyring.lacks, message.stored.values())):
            await self._gather()
        return {name: self._keyring.decrypt(name, stored) for name, stored in message.stored.items()}

    @handles(EncryptPiece)
    async def _on_encrypt_piece(self, message: EncryptPiece) -> bytes:
        return await self._on_encrypt(Encrypt(message.key.decode(), message.data))  # no secret's name has a slash first

    @handles(DecryptPiece)
    async def _on_decrypt_piece(self, message: DecryptPiece) -> bytes:
        name = message.key.decode()
        try:
            return (await self._on_decrypt(Decrypt({name: message.stored})))[name]
        except SecretError as error:
            remedy = "restore the keys of the secrets (argosy secret recover FILE), or deploy the file again"
            raise SecretError(error.code, f"it is encrypted, and cannot be decrypted; {remedy}") from None

    def _nonce(self) -> bytes:
        return bytes.fromhex(self._rng.token())[:NONCE_BYTES]

    async def _read_current(self) -> tuple[str, int]:
        """The id of the current key and the revision of its record; empty and 0 if there is none."""
        _, found = await self.ask(self.raft_ref, Range(CURRENT_KEY, linearizable=True), 6.0)
        return (CurrentKey.load(found[0][1].value).key, found[0][1].mod) if found else ("", 0)

    async def _current_key(self) -> str:
        """The id of a key that this host has; the first secret of a cluster makes its first key."""
        key, revision = await self._read_current()
        if key and key not in self._keyring.keys:
            await self._gather()
        return key if key in self._keyring.keys else await self._renew(revision)

    async def _renew(self, revision: int) -> str:
        """Make a new key, let more than half of the voters keep it, and make it current.

        ``revision``: of the current key's record.  If another voter is faster, its key is used.
        """
        draw = self._rng.token
        spare = self._spare = self._spare or Keyring(f"{draw()[:16]} {(draw() + draw())[: 2 * KEY_BYTES]}")
        [key] = spare.keys
        voters, answers = await self._ask_others(Command(_KEEP, {"keys": spare.text()}))
        holders = {self._machine, *answers} & set(voters)
        if 2 * len(holders) <= len(voters):
            text = f"only {len(holders)} of {len(voters)} voters could take the new key of the secrets"
            raise Failed(f"{text}; more than half must have it, and nothing was changed")
        self._learn(spare)
        is_unchanged = commands.modified_at(CURRENT_KEY, revision)
        result = await self.change(commands.txn([is_unchanged], [commands.put(CURRENT_KEY, CurrentKey(key).dump())]))
        self._spare = None
        return key if result["succeeded"] else await self._current_key()

    # -- rotation --------------------------------------------------------------------------------

    @handles(Rotate)
    async def _on_rotate(self, message: Rotate) -> Rotated:
        """Encrypt all secrets and private files anew, until none has another key: some may be written meanwhile."""
        _, revision = await self._read_current()
        await self._gather()
        current = await self._renew(revision)
        count = 0
        unreadable: list[str] = []

        def read(store: Store) -> list[tuple[bytes, str, Item]]:
            found = []
            for key, item in store.range(SECRETS, prefix_end(SECRETS)):
                secret = EncryptedSecret.load(item.value)
                name = name_in(SECRETS, key)
                if (secret is None or secret.key != current) and name not in unreadable:
                    found.append((key, name, item))
            for key, item in store.range(PIECES, prefix_end(PIECES)):
                if key_of_piece(item.value) not in ("", current) and key.decode() not in unreadable:
                    found.append((key, key.decode(), item))
            return found

        while found := await self.ask(self.raft_ref, Query(read, True), 6.0):
            for key, name, item in found:
                try:
                    value = self._keyring.decrypt(name, item.value)
                except SecretError:
                    unreadable.append(name)
                    continue
                stored = self._keyring.encrypt(current, name, value, self._nonce())
                result = await self.change(
                    commands.txn([commands.modified_at(key, item.mod)], [commands.put(key, stored)])
                )
                count += result["succeeded"] and key.startswith(SECRETS)
        return Rotated(current, count, [name for name in unreadable if not name.startswith(PIECES.decode())])

    # -- sharing ---------------------------------------------------------------------------------

    @handles(Export)
    async def _on_export(self, _: Export) -> str:
        await self._gather()
        await self._current_key()
        return self._keyring.text()

    @handles(Import)
    async def _on_import(self, message: Import) -> int:
        self._learn(Keyring(message.text))
        await self._ask_others(Command(_KEEP, {"keys": message.text}))
        return len(self._keyring.keys)

    @handles(HandOver)
    async def _on_hand_over(self, message: HandOver) -> None:
        if message.member != self._machine:
            keys = await self.ask(self._router.ref(message.member, "secret-keys"), Command(_SHARE, {}), ANSWER_S)
            self._learn(Keyring(keys))
        request = Command(_KEEP, {"keys": self._keyring.text()})
        for successor in message.successors:
            if successor != self._machine:
                await self.ask(self._router.ref(successor, "secret-keys"), request, ANSWER_S)

    @handles(Command)
    def _on_command(self, command: Command) -> Any:
        """Another voter gives keys, or asks for them."""
        if command.verb == _KEEP:
            self._learn(Keyring(str(command.args["keys"])))
            return True
        if command.verb == _SHARE:
            return self._keyring.text()
        raise Failed(f"unknown request {command.verb!r} for the secret keys")

    def _learn(self, keys: Keyring) -> None:
        if self._keyring.add(keys):
            self._file.write(self._keyring.text().encode())

    async def _gather(self) -> None:
        """Add the keys that the other voters have."""
        _, answers = await self._ask_others(Command(_SHARE, {}))
        for text in answers.values():
            self._learn(Keyring(text))

    async def _ask_others(self, message: Command) -> tuple[list[str], dict[str, Any]]:
        """Ask all other members; returns the voters, and the answers that arrived."""
        try:
            status: ReplicaStatus = await self.ask(self.raft_ref, Status(), 6.0)
        except Exception as error:  # as if no other member answered
            report_if_defect(error)
            logger.info("the other voters are not known: %s", error)
            return [], {}
        others = sorted({*status.voters, *status.learners} - {self._machine})
        refs = [self._router.ref(machine, "secret-keys") for machine in others]
        answers = await self.ask_all([(ref, message) for ref in refs], ANSWER_S)
        given = {m: answer for m, answer in zip(others, answers, strict=True) if not isinstance(answer, Exception)}
        return status.voters, given
