"""Lets a plan see the private values of a release, so that it can name what has changed without showing any of them."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from argosy_core.rules.apps import differences
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.replicas import instance_spec
from argosy_core.rules.network import hidden_addresses
from argosy_core.rules.network.records import CONFIG as NETWORK_CONFIG
from argosy_core.rules.network.records import NetworkConfig
from argosy_core.rules.records import Role
from argosy_core.rules.unitfile.container import private_values
from argosy_core.rules.unitfile.dialect import unmarked

from ...access import Forbidden
from ...app_rights import check_secret
from ...call import Call
from ...state.private_values import revealed, secret_of, values_of


class PrivateChanges:
    """Reads the files of one application.  ``offered``: see :func:`values_of`."""

    def __init__(self, call: Call, application: str, offered: Mapping[str, bytes]) -> None:
        self._call = call
        self._application = application
        self._offered = offered
        self._permitted: set[str] = set()

    async def versions(
        self, old: tuple[str, str], new: tuple[str, str], is_compose: bool
    ) -> tuple[differences.Version, differences.Version]:
        """Return two files of a service, each given as its unit and its text, ready to be compared."""
        before = await self._values(*old, is_new=False)
        after = await self._values(*new, is_new=True)
        if before is None or after is None:
            before = after = None
        return self._version(old[1], is_compose, before), self._version(new[1], is_compose, after)

    async def address_warnings(self, texts: Mapping[str, str]) -> list[str]:
        """Return a warning for each private address that the cluster's network hides."""
        network = await self._call.read(lambda store: store.live.get(NETWORK_CONFIG), linearizable=False)
        if network is None:
            return []
        specs = [
            revealed(instance_spec(unit, text), values)
            for unit, text in texts.items()
            if (values := await self._values(unit, text, is_new=True))
        ]
        return hidden_addresses.warnings(NetworkConfig.load(network.value), specs)

    async def _values(self, unit: str, text: str, is_new: bool) -> dict[str, str] | None:
        """Only those who could replace the values may compare them, since that tells whether a guess is right."""
        if private_values.TARGET not in text or not unit.endswith(".service"):
            return {}
        call = self._call
        spec = instance_spec(unit, text)
        secret = secret_of(spec)
        if call.access.role is Role.READER or not secret.startswith(scoped(self._application, "")):
            return None
        if call.keeps_rights and secret not in self._permitted:
            try:
                await check_secret(call, self._application, secret)
            except Forbidden:
                return None
            self._permitted.add(secret)
        return await values_of(call, spec, self._offered if is_new else None)

    def _version(self, text: str, is_compose: bool, values: Mapping[str, str] | None) -> differences.Version:
        digests = {key: hashlib.sha256(value.encode()).hexdigest() for key, value in (values or {}).items()}
        text = private_values.filled(unmarked(text), digests)
        return differences.Version(self._application, text, is_compose, has_private_values=values is not None)
