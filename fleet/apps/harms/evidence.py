"""What only the client can know about a project, and sends with its release."""

from __future__ import annotations

from msgspec import Struct


class Evidence(Struct, frozen=True, omit_defaults=True):
    """Facts from the workstation. A release that is derived from the live one, such as an update, has none."""
