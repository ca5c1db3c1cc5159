"""Follows the secrets with the passwords of routes.  Agents cannot watch secrets, so they are read again and again."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from argosy_core.rules.unitfile.ingress.passwords import Users, secrets_in, users_or_problem
from argosy_core.rules.unitfile.secrets import is_version, secret_of

from ..store_client import StoreClient
from ..unit.messages import ReadSecrets
from .certificate_mirror import BATCH, READ_S

#: Seconds between two readings.  A version, which never changes, is read until that succeeds.
REFRESH_S = 5.0


class PasswordMirror:
    """A part of an actor.  While the cluster does not answer, a secret keeps its last users."""

    def __init__(self, owner: StoreClient, on_change: Callable[[], None]) -> None:
        self._owner = owner
        self._on_change = on_change
        self._names: set[str] = set()
        self._found: dict[str, Users | str] = {}  # by secret: its users, or why it has none
        self._is_refreshing = False

    @property
    def ready(self) -> bool:
        """Whether each secret has been asked for once."""
        return len(self._found) == len(self._names)

    @property
    def users(self) -> dict[str, Users]:
        """Those of each usable secret."""
        return {name: found for name, found in self._found.items() if not isinstance(found, str)}

    @property
    def problems(self) -> list[str]:
        """What is wrong with the others."""
        return [
            f"a route with passwords answers 503: {found}" for found in self._found.values() if isinstance(found, str)
        ]

    def follow(self, names: set[str]) -> None:
        """Keep exactly these secrets."""
        added = names - self._names
        self._names = names
        self._found = {name: found for name, found in self._found.items() if name in names}
        if added:
            self._owner.start_task(self._read(sorted(added)))
        if added and not self._is_refreshing:
            self._is_refreshing = True
            self._owner.start_task(self._refresh())

    async def _refresh(self) -> None:
        while self._names:
            await self._owner.sleep(REFRESH_S)
            await self._read(sorted(self._names - {name for name in self.users if is_version(name)}))
        self._is_refreshing = False

    async def _read(self, names: list[str]) -> None:
        for start in range(0, len(names), BATCH):
            if (machine := self._owner.system.find("machine")) is None:
                return
            some = names[start : start + BATCH]
            answers = await self._owner.ask_all([(machine, ReadSecrets(secrets_in(name))) for name in some], READ_S)
            for name, answer in zip(some, answers, strict=True):
                if name in self._names and (found := self._judge(name, answer)) != self._found.get(name):
                    self._found[name] = found
                    self._on_change()

    def _judge(self, name: str, answer: Mapping[str, bytes] | BaseException) -> Users | str:
        if isinstance(answer, BaseException):
            return self._found.get(name, f"the secret {secret_of(name)} cannot be read: {answer}")
        return users_or_problem(name, answer)
