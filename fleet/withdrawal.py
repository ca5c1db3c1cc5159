"""How long a unit keeps running after it was taken out of the traffic, before a planned stop."""

from __future__ import annotations

from .unitfile.spec import UnitSpec

#: The default of WithdrawDelay= in seconds, for clients that do not confirm: they must notice, and finish a request.
DELAY_S = 1.0
#: Seconds beyond the delay after which a unit is stopped even if the store or an ingress has not answered.
CONFIRM_S_MAX = 30.0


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
