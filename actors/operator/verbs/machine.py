"""Verbs about machines."""

from __future__ import annotations

from msgspec import Struct

from fleet.records import DistributionState
from fleet.updates.probes import MachineProbe

from ..arguments import Arguments, MachineArguments, PageArguments
from ..verb import Verb

#: Seconds after which a drain stops the remaining units, by default.
DRAIN_DEADLINE_S = 3600.0


class RemoveArguments(MachineArguments, frozen=True):
    """``force``: also a machine that is alive."""

    force: bool = False


class DrainArguments(MachineArguments, frozen=True):
    """``deadline_s``: when the remaining units are stopped, even if they can run nowhere else.

    ``within``: seconds to wait until the machine is empty; ``no_block``: do not wait.
    """

    deadline_s: float = DRAIN_DEADLINE_S
    reason: str = ""
    within: float = 60.0
    no_block: bool = False


class EndGraceArguments(MachineArguments, frozen=True):
    """``within``: seconds to wait until the lease has run out."""

    within: float = 30.0


class MetadataArguments(MachineArguments, frozen=True):
    """``metadata``: keys to set over those of the machine's configuration; an empty value removes one."""

    metadata: dict[str, str]


class RebootArguments(Arguments, frozen=True):
    """Machines in the order of their reboots, or ``all``."""

    machines: list[str] = []
    all: bool = False
    is_automatic: bool = False  # for ``machine.outages``: the question is about reboots that wait for work


class RoundStatus(Struct):
    """The current or last round."""

    number: int
    subject: str
    state: str  # running, halted, canceled or done
    left: list[str]  # it is the turn of the first
    reason: str


class SystemRow(Struct):
    """A machine's system; ``distribution`` is None if its host cannot reboot it."""

    machine: str
    engine: str
    distribution: DistributionState | None


class Updates(Struct):
    """The distributions' updates."""

    enabled: bool
    round: RoundStatus
    machines: list[SystemRow]
    alike: list[list[str]] = []  # the groups of machines with the same packages, the largest first


class ProbeArguments(Arguments, frozen=True):
    """``suspect``: the id of the updated machine on which the probe has failed, if this one is asked as a witness."""

    probe: MachineProbe
    suspect: str = ""


class ProbeResult(Struct):
    """``applies``: whether the machine has what the probe tests."""

    applies: bool
    failure: str


LIST = Verb("machine.list", Arguments)
PAGE = Verb("machine.page", PageArguments)
SHOW = Verb("machine.show", MachineArguments)
DRAIN = Verb("machine.drain", DrainArguments)
UNDRAIN = Verb("machine.undrain", MachineArguments)
END_GRACE = Verb("machine.end-grace", EndGraceArguments)
METADATA = Verb("machine.metadata", MetadataArguments)
REBOOT = Verb("machine.reboot", RebootArguments).answering(RoundStatus)
OUTAGES = Verb("machine.outages", RebootArguments)
REBOOT_OUTAGE_HERE = Verb("host.reboot-outage", MachineArguments).answering(str)
CANCEL_REBOOTS = Verb("machine.cancel-reboots", Arguments).answering(RoundStatus)
UPDATES = Verb("machine.updates", Arguments).answering(Updates)
SELF_TEST_HERE = Verb("host.self-test", ProbeArguments).answering(ProbeResult)
REMOVE = Verb("machine.remove", RemoveArguments)
