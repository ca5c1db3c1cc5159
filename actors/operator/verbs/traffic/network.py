"""Verbs about the private network."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.network.check import Target
from argosy_core.rules.network.records import Mode, NetworkConfig

from ...arguments import Arguments
from ...verb import Verb


class EnableArguments(Arguments, frozen=True):
    """A setting that is not given keeps its value, or gets its default.

    ``within``: seconds to wait until the machines have set it up; ``no_block``: do not wait.
    """

    mode: Mode | None = None
    container_range: str | None = None
    service_range: str | None = None
    port: int | None = None
    mtu: int | None = None
    within: float = 60.0
    no_block: bool = False


class CheckArguments(Arguments, frozen=True):
    """``machines``: those between which the paths are tested; by default all, or a sample of a large fleet."""

    machines: tuple[str, ...] = ()


class SurveyArguments(Arguments, frozen=True):
    """The configuration that is about to be stored."""

    config: NetworkConfig


class TargetsArguments(Arguments, frozen=True):
    """The machines to which this one tests its paths."""

    targets: tuple[Target, ...]


class TunnelsArguments(Arguments, frozen=True):
    """The subnets of the peers whose tunnels this machine tests."""

    subnets: tuple[str, ...]


class NetworkRow(Struct):
    """A machine's part in the network.

    ``state``: ready, pending, failed, off (it takes no part), lost, or unknown while the cluster has no leader.
    """

    machine: str
    id: str
    state: str
    subnet: str
    address: str
    public_key: str
    mode: str
    driver: str
    mtu: int
    port: int
    container_range: str
    service_range: str
    detail: str
    further_subnets: list[str] = []


ENABLE = Verb("network.enable", EnableArguments).answering(list[NetworkRow])
STATUS = Verb("network.status", Arguments)
CHECK = Verb("network.check", CheckArguments)
SURVEY_HERE = Verb("host.network-survey", SurveyArguments)
PREPARE_CHECK_HERE = Verb("host.network-prepare-check", Arguments)
CHECK_HERE = Verb("host.network-check", TargetsArguments)
TUNNELS_HERE = Verb("host.network-tunnels", TunnelsArguments).answering(dict[str, int])
