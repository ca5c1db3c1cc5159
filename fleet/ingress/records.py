"""The stored records that the ingress, its certificates and stopping units share."""

from __future__ import annotations

from enum import StrEnum

from ..records import Record

INGRESS = b"/_argosy/ingress/"
#: :class:`IngressConfig`; it exists while the ingress is enabled.
CONFIG = INGRESS + b"config"
#: :class:`RouteRecord` by host name and path: ``shop.example.com/api``.
ROUTES = INGRESS + b"routes/"
#: A key for each machine whose ingress may be sending requests, bound to its lease.
SERVING = INGRESS + b"serving/"
#: :class:`Confirmation` by the machine of a unit, the unit, and the machine of the ingress that writes it.
CONFIRMATIONS = INGRESS + b"confirmations/"


class Tls(StrEnum):
    """Where the certificate of a route comes from, unless the operator has added one for its host name."""

    DEFAULT = ""  # ACME if the ingress has a directory URL, else internal
    ACME = "acme"
    INTERNAL = "internal"
    NONE = "none"


class IngressConfig(Record, frozen=True):
    """The settings of ``argosy ingress enable``."""

    acme: str = ""  # the URL of the ACME directory
    acme_email: str = ""
    acme_authority: str = ""  # PEM certificates that the ACME server's own is checked against; empty: the system's


class RouteRecord(Record, frozen=True):
    """The service that gets the requests for a host name and path."""

    service: str
    port: str = ""  # a name or a number; empty: the service's first
    tls: Tls = Tls.DEFAULT


class Confirmation(Record, frozen=True):
    """An ingress sends no more requests to a withdrawn instance, and those that it has sent have ended."""

    withdrawal: int  # as in the instance's endpoint record
