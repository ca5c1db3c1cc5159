"""What ``network check`` tests, and how it names the broken step from what a machine has observed."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from ..records import Record
from .ranges import MTU_MIN
from .records import Mode, NetworkConfig

#: Machines that one check covers, and the others that each of them tests.
MACHINES_MAX = 50
TARGETS_MAX = 8


class Step(StrEnum):
    """The steps, in the order in which they depend on each other."""

    SETUP = "setup"  # the machine has set up its part
    HANDSHAKE = "handshake"  # WireGuard has a session with the other machine
    PATH = "path"  # packets arrive there over VXLAN or routes
    FIREWALL = "firewall"  # both machines let a connection to a container pass
    MTU = "mtu"  # the largest packets arrive, too
    NAMES = "names"  # the resolver answers containers


class Result(StrEnum):
    """The outcome of a step."""

    OK = "ok"
    FAILED = "failed"
    SKIPPED = "skipped"


class Target(Record, frozen=True):
    """Another machine, to which a path is tested."""

    name: str
    subnet: str
    has_probe: bool


class Finding(Record, frozen=True):
    """The outcome of one step on a machine; ``peer`` is empty if the step concerns no other."""

    step: Step
    result: Result
    peer: str = ""
    detail: str = ""


class Observation(Record, frozen=True):
    """What a machine has seen of the path to another; None for what it could not try."""

    address: str  # of the other machine
    has_handshake: bool  # within the lifetime of a session
    answers_ping: bool  # the other machine itself, at the address of its bridge
    host_connects: bool | None  # to the other machine's probe
    probe_connects: bool | None
    mtu: int  # the size that was tried
    largest: int  # the largest packet that came back; 0 if none did


def pairs(machines: Sequence[str]) -> dict[str, list[str]]:
    """The machines that each one tests: all others in a small cluster, else the next ones in a ring."""
    count = min(len(machines) - 1, TARGETS_MAX)
    return {
        machine: [machines[(index + step) % len(machines)] for step in range(1, count + 1)]
        for index, machine in enumerate(machines)
    }


def diagnose(config: NetworkConfig, peer: str, seen: Observation) -> list[Finding]:
    """The steps on the path to a machine, up to the first that fails."""
    findings = []
    for step, result, detail in (_link(config, seen), _firewall(config, seen), _mtu(seen)):
        findings.append(Finding(step, result, peer, detail))
        if result is Result.FAILED:
            break
    return findings


def _link(config: NetworkConfig, seen: Observation) -> tuple[Step, Result, str]:
    step = Step.HANDSHAKE if config.mode is Mode.WIREGUARD else Step.PATH
    if seen.answers_ping or seen.host_connects:
        return step, Result.OK, ""
    if config.mode is Mode.ROUTES:
        remedy = f"the network between the machines must carry {config.container_range}, or use another --mode"
    else:
        remedy = f"allow UDP port {config.port} between the machines, in both directions"
    if seen.has_handshake:  # the session may be older than what blocks the port
        remedy += f", and packets from {config.container_range} in the peer's firewall"
    return step, Result.FAILED, f"no answer from {seen.address}; {remedy}"


def _firewall(config: NetworkConfig, seen: Observation) -> tuple[Step, Result, str]:
    allow = f"allow forwarding from and to {config.container_range}"
    if seen.host_connects is False:
        return Step.FIREWALL, Result.FAILED, f"the peer's containers cannot be reached; {allow} in the peer's firewall"
    if seen.probe_connects is False:
        detail = f"this machine reaches the peer's containers, but its containers do not; {allow} in its firewall"
        return Step.FIREWALL, Result.FAILED, detail
    if seen.host_connects is None:
        return Step.FIREWALL, Result.SKIPPED, "the peer runs no containers"
    return Step.FIREWALL, Result.OK, ""


def _mtu(seen: Observation) -> tuple[Step, Result, str]:
    if not seen.largest:
        return Step.MTU, Result.SKIPPED, "ping gets no answer"
    if seen.largest == seen.mtu:
        return Step.MTU, Result.OK, f"{seen.mtu} bytes"
    remedy = f"run 'argosy network enable --mtu {seen.largest}'" if seen.largest >= MTU_MIN else "repair the path"
    return Step.MTU, Result.FAILED, f"packets of {seen.mtu} bytes are lost, those of {seen.largest} arrive; {remedy}"
