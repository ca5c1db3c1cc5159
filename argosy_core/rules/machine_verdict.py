"""The one verdict on what a machine that holds its lease can still do.  Without the lease, it can do nothing.

Detectors decide when a fault has lasted long enough, and store their evidence.  This module alone interprets that
evidence, and needs no clock.

If each component read the evidence itself, they would disagree: the scheduler might avoid a stuck machine while the
floating address stays on it. The verdict is computed rather than stored, so it cannot lag. It ends no lease, and so has
no part in the guarantee of one writer.
"""

from __future__ import annotations

from typing import NamedTuple

from .problem_codes import ProblemCode
from .reach.records import INTACT, Reach
from .records import MachineRecord, Orders
from .steering.records import Probe
from .storage.doubts import CUT_OFF


class MachineVerdict(NamedTuple):
    """What the scheduler, the floating address, DNS records and status know about a machine's abilities."""

    #: It is up, but its host process does not renew the lease, so nothing there is supervised or reconfigured.
    is_stalled: bool = False
    #: Its disk is full or failing.
    cannot_write: bool = False
    #: Its container engine does not answer.
    lacks_engine: bool = False
    #: Its container engine answers late, so other machines are preferred.
    engine_is_slow: bool = False
    #: The replicated storage serves other machines, but not this one.
    lacks_storage: bool = False
    is_draining: bool = False
    shuts_down: bool = False
    #: Its host cannot vouch for its HAProxy, so only a probe can tell whether visitors are served.
    needs_probe: bool = False
    #: The result of those probes. It is None until there is one, and while none is needed.
    ingress_answers: bool | None = None
    #: An update has failed on it, so it is the last choice for units and for visitors.
    is_quarantined: bool = False
    #: Its broken paths to voters, to other machines and to instances. This is also known without its lease.
    reach: Reach = INTACT
    #: A program of its private network fails, so it is the last choice for units.
    lacks_programs: bool = False

    @property
    def is_ingress_silent(self) -> bool:
        """Whether its HAProxy is known not to answer."""
        return self.ingress_answers is False

    def inabilities(self) -> list[str]:
        """Return what the machine cannot do, in the stable words of ``argosy machine show``."""
        is_closed = self.is_stalled or self.cannot_write or self.is_draining or self.shuts_down
        is_unable = {
            "take-units": is_closed or self.is_quarantined,
            "supervise": self.is_stalled,
            "write": self.cannot_write,
            "start-containers": self.lacks_engine,
            "change-network": self.lacks_programs,
            "reach-storage": self.lacks_storage,
            "reach-machines": self.reach.is_avoided,
            "reach-instances": bool(self.reach.better_ingresses),
            "serve-visitors": self.is_ingress_silent,
        }
        return [ability for ability, is_lost in is_unable.items() if is_lost]


def judge(
    record: MachineRecord, orders: Orders, is_stalled: bool, probe: Probe | None, reach: Reach = INTACT
) -> MachineVerdict:
    """Combine a machine's own report, the orders for it, and what the leader has observed."""
    codes = [problem.partition(": ")[0] for problem in record.problems]
    needs_probe = is_stalled or ProblemCode.INGRESS_OUTDATED in codes
    return MachineVerdict(
        is_stalled=is_stalled,
        cannot_write=record.cannot_write,
        lacks_engine=is_engine_down(record.engine, record.engine_version),
        engine_is_slow=record.engine_is_slow,
        lacks_storage=is_cut_off(record.cannot_mount),
        is_draining=orders.drain is not None,
        shuts_down=record.shuts_down,
        needs_probe=needs_probe,
        is_quarantined=bool(orders.quarantine),
        ingress_answers=probe.is_answered if needs_probe and probe is not None else None,
        reach=reach,
        lacks_programs=record.lacks_programs,
    )


def is_engine_down(has_engine: bool, engine_version: str | None) -> bool:
    """Return whether a machine that reports this has containers whose engine does not answer."""
    return has_engine and engine_version == ""


def is_cut_off(cannot_mount: str | None) -> bool:
    """Return whether a machine that reports this is the only one that the storage does not serve."""
    return cannot_mount == CUT_OFF
