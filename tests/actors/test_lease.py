"""The machine's lease, with a store whose answers the test delivers."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

from actors.local.lease import MachineLease
from kernel.task import Promise, Task


def test_the_end_of_the_old_lease_does_not_disturb_a_planned_restart() -> None:
    """A renewal is answered only after the records have moved to the long lease, and the old one has expired."""
    renewal = Promise()
    store = Mock(grant=AsyncMock(return_value=4.0), write=AsyncMock(return_value=1), renew=lambda *_: renewal)
    ports = Mock(containers=None, processes=Mock(boot_id="b1"), rng=Mock(token=lambda: "8"))
    identity = Mock(id="a1", trial_from="")
    identity.name = "a1"
    record = Mock(dump=lambda: b"record")
    lease = MachineLease(Mock(now=lambda: 100.0), store, ports, identity, lambda: record, lambda: None)
    Task(lease._acquire()).step()
    Task(lease._renew(lease.id, 100.0, 2.0)).step()
    Task(lease.outlast_restart({}, {}, {})).step()
    writes = store.write.await_count

    renewal.reply(0.0)
    assert lease.held and store.write.await_count == writes and not lease.broken_invariant()
