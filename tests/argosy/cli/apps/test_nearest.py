"""Which host carries the data of ``app cp`` and ``app forward``."""

from __future__ import annotations

from actors.operator.verbs.apps.service import Replica
from argosy.cli.apps.containers import nearest
from argosy.cli.session import ClientSession


def test_the_machine_of_the_container_is_preferred_only_if_it_is_an_endpoint() -> None:
    session = ClientSession(endpoints=["a:1", "b:1", "c:1"])
    assert nearest(session, Replica(1, "u", "m", "b:1")).twin().endpoint == "b:1,a:1,c:1"
    assert nearest(session, Replica(1, "u", "m", "agent:1")) is session
