"""How long a unit keeps running after it was taken out of the traffic, before a planned stop.

Clients of a virtual address get a fixed delay. Their confirmations would cost thousands of writes, and the kernel
cannot tell an idle connection from an open request. The wait is limited, because a stop must not depend on the quorum
or on the longest download.
"""

from __future__ import annotations

from .unitfile.spec import UnitSpec

#: The default of WithdrawDelay= in seconds, for clients that do not confirm: they must notice, and finish a request.
DELAY_S = 1.0
#: Seconds beyond the delay after which a unit is stopped even if the store or an ingress has not answered.
#: A route's ``finish=`` replaces it for the ingresses.
CONFIRM_S_MAX = 30.0
#: The sub-states of a unit that is out of the traffic, and has not been signalled yet: it waits for its requests,
#: and then for the units that stop before it.
WITHDRAWING = "withdrawing"
WITHDRAWN = "withdrawn"


def may_have_traffic(spec: UnitSpec) -> bool:
    """Whether a unit can have an endpoint record."""
    return bool(spec.ports) or spec.container is not None


def pod_of(spec: UnitSpec) -> str:
    """The unit of the pod that a unit is, or is in; empty for any other."""
    if spec.container is None:
        return ""
    return spec.name.full if spec.container.is_pod else spec.container.pod


def delay_of(spec: UnitSpec, has_network: bool) -> float:
    """Seconds from the stored withdrawal to the stop; ``has_network``: services have virtual addresses."""
    if spec.withdraw_delay is not None:
        return spec.withdraw_delay
    return DELAY_S if spec.announce or has_network else 0.0


def is_needed(spec: UnitSpec, has_network: bool) -> bool:
    """Whether anything sends traffic by the announcement or the endpoint record of a unit."""
    return bool(spec.announce or spec.routes or delay_of(spec, has_network))


def precedes_sidecars(spec: UnitSpec) -> bool:
    """Whether the sidecars of a unit, or the containers of a pod, wait for its withdrawal."""
    return bool(spec.announce or spec.routes or spec.withdraw_delay or pod_of(spec) == spec.name.full)


def is_sidecar(spec: UnitSpec, main: str) -> bool:
    """Whether a unit runs beside another one.  Outside a pod, one with its own traffic may be a client instead."""
    return main in spec.machine_of and (pod_of(spec) == main or not (spec.announce or spec.routes))
