"""The input of the check."""

from __future__ import annotations

from msgspec import Struct

from ..records import AppRecord, Checkout, Contents, Reading
from ..service_names import ServiceNames, recorded_in
from .evidence import Evidence


class Comparison(Struct, frozen=True):
    """A new release beside the live one."""

    name: str
    new: Contents
    #: It has no parts before the first release.
    live: Contents = Contents()
    record: AppRecord | None = None
    #: Where the new release was read.
    checkout: Checkout | None = None
    #: How its Compose file was translated, if it has one.
    reading: Reading | None = None
    evidence: Evidence = Evidence()
    is_clone: bool = False
    is_administrator: bool = True

    def names(self) -> ServiceNames:
        """Return the names of the services of both releases."""
        return ServiceNames(self.name, self.live.by_name() | self.new.by_name(), recorded_in(self.record))
