"""Decides which values of ``environment`` readers must not see: all that are not written in the Compose file."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ..store_endpoint import ENDPOINT
from ..unitfile import secrets
from ..unitfile.container.store_access import VARIABLE as ENDPOINT_VARIABLE
from .context import Context, Unit
from .passwords import Span
from .written import WrittenService
lazy from ..unitfile.container import private_values
lazy from ..unitfile.container.inline_secrets import placeholder
lazy from ..volumes import databases

_SINCE = "0.12.0"
#: A private value is also hidden in commands and labels, if it is too distinct to stand there by chance.
_DISTINCT = re.compile(r"\S{8,}")


class PrivateVariables:
    """Knows the private variables of a project.  It must see the services before their templates are expanded."""

    def __init__(self, context: Context) -> None:
        written = context.source.written_services
        self._written = written if context.source.is_since(_SINCE) else None
        self._names: dict[str, set[str]] = {}  # by service
        self._distinct: dict[str, str] = {}  # the name of a variable, by its value
        for service, definition in sorted(context.model.services.items()) if self._written is not None else ():
            own = self._written_of(service)
            for name, value in definition.environment.items():
                if value and not own.states(name, value) and not _is_needed_by_cluster(name, value):
                    self._names.setdefault(service, set()).add(name)
                    if _DISTINCT.fullmatch(value) and not databases.is_server(value):
                        self._distinct.setdefault(value, name)

    def has(self, service: str, name: str) -> bool:
        """Return whether a variable of a service is private."""
        return name in self._names.get(service, ())

    def is_from_outside(self, service: str, value: str) -> bool:
        """Return whether a value has come into a service's definition by interpolation."""
        return self._written is not None and not self._written_of(service).contains(value)

    def copies_in(self, service: str, text: str) -> Iterator[tuple[Span, str]]:
        """Yield where interpolation has put private values into another setting, each with its variable's name."""
        for value, name in self._distinct.items():
            if value in text and self.is_from_outside(service, value):
                yield from ((found.span(), name) for found in re.finditer(re.escape(value), text))

    def _written_of(self, service: str) -> WrittenService:
        return (self._written or {}).get(service, WrittenService())


def _is_needed_by_cluster(name: str, value: str) -> bool:
    """These tell the cluster which mount has a database's files, and that a container wants its access to the store."""
    return (name == "PGDATA" and value.startswith("/")) or (name, value) == (ENDPOINT_VARIABLE, ENDPOINT)


class PrivateSecret:
    """Collects the private values of one service."""

    def __init__(self, context: Context, unit: Unit) -> None:
        self._context = context
        self._unit = unit
        self._values: dict[str, str] = {}

    def placeholder_of(self, name: str, value: str) -> str:
        """Keep a value under a key that resembles the name of its variable, and return what stands for it."""
        key = stem = re.sub(r"\W", "_", name, flags=re.ASCII)
        number = 1
        while self._values.setdefault(key, value) != value:
            number += 1
            key = f"{stem}_{number}"
        return placeholder(f"{private_values.TARGET}.{key}")

    def hidden(self, name: str, value: str) -> str:
        """Return what stands for the value of a variable.  Swarm's templates stay, for the machine to replace."""
        templates = "|".join(map(re.escape, self._unit.text.specifiers))
        pieces = re.split(f"({templates})", value) if templates else [value]
        return "".join(
            piece if not piece or piece in self._unit.text.specifiers else self.placeholder_of(name, piece)
            for piece in pieces
        )

    def write(self) -> None:
        """Add the secret to the project and to the unit, unless it would be empty."""
        if not self._values:
            return
        name = private_values.secret_name(self._unit.stem)
        content = self._context.secrets[name] = private_values.dump(self._values)
        self._unit.text.add("environment", "Secret", private_values.setting(name))
        if len(content) > secrets.SECRET_BYTES_MAX:
            limit = f"the variables of a service have at most {secrets.SECRET_BYTES_MAX} bytes"
            self._unit.text.refuse("environment", f"secret_bytes_max: {limit}; mount large values as files")
