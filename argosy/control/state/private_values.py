"""Reads the private values of Compose services, for the checks and comparisons that need them.

A caller shows at most what follows from them, such as the name of a variable that has changed.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

import msgspec

from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.unitfile.container import private_values
from argosy_core.rules.unitfile.spec import UnitSpec

from ..call import Call
from .secrets import readable_value


def secret_of(spec: UnitSpec) -> str:
    """Return the name of the secret with a unit's private values, or an empty string if it has none."""
    secrets = spec.container.secrets if spec.container is not None else ()
    return next((secret.name for secret in secrets if private_values.is_their_secret(secret.name)), "")


async def values_of(call: Call, spec: UnitSpec, offered: Mapping[str, bytes] | None = None) -> dict[str, str] | None:
    """Return a unit's private values, or None if they cannot be read.

    ``offered`` has the content of secrets that a plan has not stored, by their names.
    """
    name = secret_of(spec)
    if not name:
        return {}
    content = (offered or {}).get(name)
    if content is None:
        version = spec.secret_versions.get(name, name)
        item = await call.read(lambda store: store.live.get(key_of(SECRETS, version)), linearizable=False)
        content = await readable_value(call, version, item)
    with suppress(ValueError):
        return private_values.load(name, content or b"")
    return None


def revealed(spec: UnitSpec, values: Mapping[str, str] | None) -> UnitSpec:
    """Return a unit with its private values in its variables and its command."""
    container = spec.container
    if container is None or not values:
        return spec
    environment = {name: private_values.filled(value, values) for name, value in container.environment.items()}
    command = [private_values.filled(word, values) for word in container.exec]
    return msgspec.structs.replace(spec, container=replace(container, environment=environment, exec=command))
