"""The stored records of steering.  Agents may read all of them, so none contains a credential."""

from __future__ import annotations

from enum import StrEnum

from ..ingress.records import INGRESS
from ..records import Record

STEERING = INGRESS + b"steering/"
#: :class:`Election`, while the cluster chooses the holder of a floating address.
ELECTION = STEERING + b"election"
#: :class:`Holder`; it exists whenever the election does.
HOLDER = STEERING + b"holder"
#: :class:`Tour`, while ``argosy ingress test`` runs.
TOUR = STEERING + b"tour"
#: :class:`DnsSettings`, while DNS records follow the healthy machines.
DNS_SETTINGS = STEERING + b"dns-settings"
#: :class:`DnsState`; it exists whenever the settings do.
DNS_STATE = STEERING + b"dns-state"
#: :class:`Probe` by machine, bound to its lease, while its host cannot vouch for its HAProxy.
PROBES = STEERING + b"probes/"

#: The names of the secrets.  No unit and no command can name a secret that has a slash.
SECRETS_PREFIX = "steering/"
TOKEN_SECRET = SECRETS_PREFIX + "token"
DNS_SECRET = SECRETS_PREFIX + "dns"

#: Seconds that ``--floating-command`` may take by default, and at most.
COMMAND_S = 90
COMMAND_S_MAX = 600
#: Seconds after which the cluster ends a tour that its client has not renewed.
TOUR_SILENCE_S = 10.0
#: Seconds that are allowed for a move at a cloud provider, and beyond the time limit of a command.
_MOVE_S = 60.0
_COMMAND_MARGIN_S = 15.0
#: The problem of settings that another cluster has stored.
UNCONFIRMED = (
    "this cluster was restored or recovered, and leaves the floating address and the DNS records to the old one; "
    "if it replaces that cluster, run 'argosy ingress confirm'"
)


class Provider(StrEnum):
    """What moves an elected floating address."""

    HETZNER = "hetzner"
    DIGITALOCEAN = "digitalocean"
    COMMAND = "command"


class Election(Record, frozen=True):
    """The settings of a floating address whose holder the leader chooses."""

    provider: Provider
    cluster: str  # the id of the cluster that may use them; a restored cluster has another
    addresses: tuple[str, ...] = ()
    endpoint: str = ""  # the URL of the provider's API; empty for the public one
    command: str = ""
    secret: str = ""  # the name of the secret that the command may read
    command_s: int = COMMAND_S

    @property
    def local_addresses(self) -> tuple[str, ...]:
        """The addresses that each machine must accept as its own.  DigitalOcean translates them instead."""
        return () if self.provider is Provider.DIGITALOCEAN else self.addresses

    @property
    def move_s(self) -> float:
        """For how many seconds a drain or a test waits for a move."""
        return self.command_s + _COMMAND_MARGIN_S if self.provider is Provider.COMMAND else _MOVE_S


class Holder(Record, frozen=True):
    """Where the floating address belongs, and where it was last seen.  Machines are given by id."""

    chosen: str = ""
    arrived: str = ""
    #: the provider's id of each machine's server; empty for a machine that cannot hold the address
    servers: dict[str, str] = {}
    #: further servers from which the address may be taken: it is on them with an administrator's consent, or they
    #: have left the cluster with it
    released_by: tuple[str, ...] = ()
    problem: str = ""
    #: the servers of the machines that a recovery has left behind, which take the address if they return
    lost_servers: dict[str, str] = {}

    @property
    def is_moving(self) -> bool:
        """Whether the address has yet to be seen on the chosen machine."""
        return not self.chosen or self.chosen != self.arrived


class Probe(Record, frozen=True):
    """What the leader has found by sending requests to a machine's HAProxy."""

    is_answered: bool


class Tour(Record, frozen=True):
    """A test that moves the address to each machine in turn."""

    id: str
    origin: str  # the machine to which the address returns
    machine: str  # the machine that is being tested; empty on the way back


class DnsSettings(Record, frozen=True):
    """The names whose A and AAAA records follow the healthy ingress machines."""

    provider: str
    cluster: str  # as in :class:`Election`
    zones: dict[str, str]  # the zone of each name
    ttl: int
    trust_provider: bool = False  # write even where that may affect other records


class DnsState(Record, frozen=True):
    """What the leader has last published."""

    addresses: dict[str, tuple[str, ...]] = {}  # the addresses found on the interfaces of each machine, by its id
    published: tuple[str, ...] = ()
    problem: str = ""
    damage: str = ""  # the first change of other records during an update; kept until the names are handed over again
