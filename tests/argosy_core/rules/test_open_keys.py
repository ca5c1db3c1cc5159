"""Which listeners the doctor reports as open."""

from __future__ import annotations

import pytest

from argosy.host.config import HostConfig
from argosy.host.listeners import exposed_listeners
from argosy_core.rules.records import MachineRecord
from argosy_core.rules.troubles.infrastructure.open_keys import of_listeners

ADDRESS = "192.0.2.1:4443"


@pytest.mark.parametrize(
    ("config", "is_exposed"),
    [
        (HostConfig(), False),
        (HostConfig(client=[ADDRESS], insecure=True), True),
        (HostConfig(client_tls=[ADDRESS]), True),
        (HostConfig(client_tls=[ADDRESS], tls_client_ca="ca.pem"), False),
        (HostConfig(client_tls=[ADDRESS], tls_client_ca="ca.pem", tls_client_required=False), True),
    ],
)
def test_a_listener_is_exposed_unless_it_is_local_or_needs_a_certificate(config: HostConfig, is_exposed: bool) -> None:
    assert exposed_listeners(config) == ((ADDRESS,) if is_exposed else ())


@pytest.mark.parametrize("is_closed", [False, True])
def test_the_voters_decide_whether_the_keys_of_an_agent_are_open(is_closed: bool) -> None:
    voter = MachineRecord("m1", "", "", {}, "", closes_keys=is_closed)
    agent = MachineRecord("a1", "", "", {}, "", role="agent", exposed_listeners=(ADDRESS,), closes_keys=not is_closed)
    assert bool(of_listeners([voter, agent])) != is_closed
