"""A DNS zone at any of Lexicon's providers.

Some providers match names by substring, some misspell the apex, and none passes on flags such as Cloudflare's proxy.
So Argosy selects each record itself, and deletes it by its ID. Where an ID stands for all values of a name, it
deletes by value, once the provider's own search has found nothing else. Write access is proved with a TXT record, so
that a failure halfway affects no site.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from lexicon.interfaces import Provider

from argosy_core.rules.steering.ports import Obstacle, SteeringError
from argosy_core.rules.steering.records import DnsSettings

#: Providers whose ID stands for all values of a name, or is missing, but that can delete a single value.
_DELETING_BY_VALUE = (
    "constellix",
    "gandi",
    "googleclouddns",
    "internetbs",
    "misaka",
    "nsone",
    "online",
    "sakuracloud",
    "yandexcloud",
)
#: Providers that delete all addresses of a name when they are asked for one.
_DELETING_ALL = ("duckdns", "flexibleengine")
#: The label and the text of the TXT record that proves write access.
PROOF = "_argosy-write-test"
#: The pauses in seconds before each look for a change that a provider may apply late.
_LOOKS_S = (0.0, 1.0, 2.0, 4.0)
OVERRIDE = "to accept that risk, run 'argosy ingress dns enable' with --trust-provider"


class Entry(NamedTuple):
    """One record.  Its name is complete, in lower case, and has no final dot."""

    name: str
    kind: str
    content: str
    ttl: int = 0
    id: str | None = None
    flags: bytes = b"{}"  # the provider's own settings, as JSON


class Zone:
    """Relies on Lexicon's interface alone, and on none of its filters.  Each tested provider has a subclass."""

    def __init__(self, provider: Provider, settings: DnsSettings) -> None:
        self.origin = provider.domain
        self._provider = provider
        self._settings = settings
        self._apex = self.origin  # as the provider spells it

    def entries(self) -> list[Entry]:
        """List the whole zone.  Not every provider can."""
        return [self._entry(record) for record in self._provider.list_records()]

    def find(self, name: str, *kinds: str) -> list[Entry]:
        """Return the records that have exactly this name, and one of these types."""
        return [entry for kind in kinds for entry in self._search(name, kind) if entry[:2] == (name, kind)]

    def add(self, name: str, kind: str, content: str, siblings: Sequence[Entry] = ()) -> None:
        """Create a record.  ``siblings`` are the present addresses of that name, whose settings it takes on."""
        self._provider.create_record(kind, self._spelled(name), content)

    def delete(self, entry: Entry) -> None:
        """Delete this record and no other, or raise :class:`SteeringError` if that cannot be ensured."""
        value = entry.kind, self._spelled(entry.name), entry.content
        identifier = None
        if self._settings.provider in _DELETING_BY_VALUE:
            is_exact = all(self._entry(record)[:3] == entry[:3] for record in self._provider.list_records(*value))
        elif is_exact := self._has_own_id(entry):
            identifier = entry.id
        if not is_exact:
            self._refuse_inexact(entry.name)
        self._provider.delete_record(identifier, *value)

    def check_safety(self) -> None:
        """Raise :class:`SteeringError` if a failover is known to need a change that is not allowed."""
        if self._settings.provider in _DELETING_ALL:
            self._refuse_inexact(self.origin)

    def prove_access(self, names: Sequence[str]) -> None:
        """Create and delete a record that nobody uses.  That also removes one which an interrupted proof has left."""
        name = f"{PROOF}.{self.origin}"
        if not self.find(name, "TXT"):
            self.add(name, "TXT", PROOF)
        for entry in self._await_proof(name, exists=True):
            self.delete(entry)
        self._await_proof(name, exists=False)

    def _await_proof(self, name: str, exists: bool) -> list[Entry]:
        for pause_s in _LOOKS_S:
            time.sleep(pause_s)
            found = self.find(name, "TXT")
            if bool(found) == exists:
                return found
        action = "created" if exists else "deleted"
        raise SteeringError(Obstacle.INVALID, f"the DNS provider has not {action} the test record {name}")

    def _has_own_id(self, entry: Entry) -> bool:
        if not entry.id or self._settings.provider in _DELETING_ALL:
            return False
        return all(
            other.content == entry.content for other in self.find(entry.name, entry.kind) if other.id == entry.id
        )

    def _refuse_inexact(self, name: str) -> None:
        if not self._settings.trust_provider:
            problem = f"{self._settings.provider} cannot delete one record of {name} without endangering others"
            raise SteeringError(Obstacle.INVALID, f"{problem}, so dead addresses stay; {OVERRIDE}")

    def _search(self, name: str, kind: str) -> list[Entry]:
        """Return at least the records of a name.  Providers know the apex by the zone's name, as "@", or by no name."""
        if name != self.origin:
            return [self._entry(record) for record in self._provider.list_records(kind, name)]
        for spelling in dict.fromkeys((self._apex, "@")):
            found = [self._entry(record) for record in self._provider.list_records(kind, spelling)]
            if any(entry.name == name for entry in found):
                self._apex = spelling
                return found
        try:
            return [self._entry(record) for record in self._provider.list_records(kind)]
        except Exception:  # some providers need a name, and each has its own way to say so
            return []

    def _spelled(self, name: str) -> str:
        return self._apex if name == self.origin else name

    def _entry(self, record: Mapping[str, Any]) -> Entry:
        name = record["name"].lower().removeprefix("@").strip(".") or self.origin
        return Entry(name, record["type"], str(record.get("content")), int(record.get("ttl") or 0), record.get("id"))
