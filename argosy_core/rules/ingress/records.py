"""The stored records that the ingress, its certificates and stopping units share."""

from __future__ import annotations

from ..records import Record, key_of
from ..unitfile.ingress.route_options import NO_OPTIONS, RouteOptions
from ..unitfile.ingress.routes import Tls
from .maintenance_page import MaintenancePage

#: The global unit that runs HAProxy.
UNIT = "argosy-ingress.service"

INGRESS = b"/_argosy/ingress/"
#: :class:`IngressConfig`; it exists while the ingress is enabled.
CONFIG = INGRESS + b"config"
#: :class:`RouteRecord` by host name and path (``shop.example.com/api``), while the ingress is enabled.
ROUTES = INGRESS + b"routes/"
#: Written by every transaction that claims a route, so that two of them cannot both find it free.
LAST_CLAIM = INGRESS + b"last-claim"
#: A key for each machine whose ingress may be sending requests, bound to its lease.
SERVING = INGRESS + b"serving/"
#: :class:`Confirmation` by the machine of a unit, the unit, and the machine of the ingress that writes it.
CONFIRMATIONS = INGRESS + b"confirmations/"


class IngressConfig(Record, frozen=True):
    """The settings of ``argosy ingress enable``."""

    machine_metadata: tuple[str, ...] = ()  # KEY=VALUE of the machines that run HAProxy; empty: all do
    acme: str = ""  # the URL of the ACME directory
    acme_email: str = ""
    acme_authority: str = ""  # PEM certificates that the ACME server's own is checked against; empty: the system's
    acme_eab_id: str = ""  # of the external account that the ACME server requires
    acme_eab_secret: str = ""  # the name of the secret with its key
    acme_dns: str = ""  # lego's code for the provider of the wildcards' DNS
    acme_dns_secret: str = ""  # the name of the secret with that provider's variables
    acme_dns_resolver: str = ""  # which lego asks instead of the zone's servers
    acme_dns_cluster: str = ""  # the id of the cluster that may use that secret; a restored cluster has another


class RouteRecord(Record, frozen=True):
    """The service that gets the requests for a host name and path."""

    service: str
    tls: Tls = Tls.DEFAULT
    #: the services of instances of the same template, while a rollout changes its Service=; and those of the same
    #: application, while a release moves the route
    successors: tuple[str, ...] = ()
    #: none of its units is started, and no release is about to start one
    is_stopped: bool = False
    options: RouteOptions = NO_OPTIONS
    #: the answer to every request while its application is in maintenance
    maintenance: MaintenancePage | None = None

    def admits(self, service: str) -> bool:
        """Whether the instances of a service may get the requests."""
        return service == self.service or service in self.successors


class Confirmation(Record, frozen=True):
    """An ingress sends no more requests to a withdrawn instance, and those that it has sent have ended."""

    withdrawal: int  # as in the instance's endpoint record


def confirmations_prefix(machine: str, unit: str) -> bytes:
    """The prefix of the confirmations for a unit on a machine."""
    return key_of(CONFIRMATIONS, machine, unit, "")


def confirmation_key(machine: str, unit: str, ingress: str) -> bytes:
    """The key under which the machine ``ingress`` confirms; that machine deletes it once the withdrawal is over."""
    return key_of(CONFIRMATIONS, machine, unit, ingress)
