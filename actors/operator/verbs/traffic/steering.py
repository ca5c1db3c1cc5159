"""Verbs about the floating address that the leader moves, and about DNS records that follow the ingress."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.steering.dns import TTL_S
lazy from argosy_core.rules.steering.ports import Obstacle, RecordSet
lazy from argosy_core.rules.steering.records import Election

from ...arguments import Arguments
from ...verb import TypedVerb, Verb


class InspectArguments(Arguments, frozen=True):
    """``election``: the settings that the machine must be able to serve."""

    election: Election | None = None


class Inspection(Struct, frozen=True):
    """A machine's own IP addresses, or why it cannot hold the floating address."""

    addresses: list[str]
    problem: str = ""


class RunCommandArguments(Arguments, frozen=True):
    """``secret``: the value of ``--floating-secret``."""

    secret: bytes = b""


class CommandFailure(Struct, frozen=True):
    """Why ``--floating-command`` has not succeeded."""

    cause: Obstacle
    text: str


class DnsArguments(Arguments, frozen=True):
    """The settings of ``argosy ingress dns enable``.  Empty ``credentials`` keep the stored ones."""

    names: list[str]
    zones: list[str]
    provider: str
    credentials: str = ""
    ttl: int = TTL_S
    dry_run: bool = False
    credentials_secret: str = ""  # the secret that has them, instead of ``credentials``
    trust_provider: bool = False


class DnsChange(Struct, frozen=True):
    """The records before and after ``argosy ingress dns enable``."""

    records: list[RecordSet]
    left_out: list[str]  # the machines without a known public address
    released: list[str]  # the names whose records are no longer maintained
    warnings: list[str] = []


class TourArguments(Arguments, frozen=True):
    """``id``: chosen by the client.  ``machine``: the name of the one to test; empty to end the tour."""

    id: str
    machine: str = ""


class TourPlan(Struct, frozen=True):
    """What ``argosy ingress test`` does."""

    addresses: list[str]
    machines: list[str]  # in the order of the moves; the last one is the present holder
    move_s: float  # how long one move may take


class TourProgress(Struct, frozen=True):
    """Whether the address is on the machine that is being tested."""

    has_arrived: bool
    problem: str


class Approaches(Struct, frozen=True):
    """The ways by which visitors can reach the cluster."""

    hosts: list[str]  # of the first routes
    machines: dict[str, list[str]]  # the known addresses of each ingress machine, by name, with its transport's first
    floating: list[str] = []
    maintained: list[str] = []  # the names whose records follow the machines
    has_command: bool = False  # it may move an address or a record that the cluster does not know
    problems: dict[str, str] = {}  # why the "address" or the "records" would not follow a failover now


INSPECT_HERE = Verb("host.inspect-addresses", InspectArguments)
RUN_COMMAND_HERE = Verb("host.floating-command", RunCommandArguments)
CONFIRM = Verb("ingress.confirm", Arguments)
ENABLE_DNS = TypedVerb("ingress.dns.enable", DnsArguments, DnsChange)
DISABLE_DNS = Verb("ingress.dns.disable", Arguments)
PLAN_TOUR = TypedVerb("ingress.test.plan", Arguments, TourPlan)
BEGIN_TOUR = TypedVerb("ingress.test", TourArguments, TourPlan)
STEP_TOUR = TypedVerb("ingress.test.step", TourArguments, TourProgress)
APPROACHES = TypedVerb("ingress.approaches", Arguments, Approaches)
