"""The limits of what planned work excuses."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.records import AppRecord, Change, Contents, Deployment, Phase, Release
from argosy_core.rules.notify.patience import Patience
from argosy_core.rules.records import Drain, Orders
from argosy_core.rules.storage.cluster import Phase as StoragePhase
from argosy_core.rules.storage.cluster import StorageCluster
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.status import Health, MemberStatus, StorageStatus
from argosy_core.rules.troubles.applications.units import Copy
from argosy_core.rules.troubles.data import storage
from argosy_core.rules.troubles.excuses import DEGRADED_S, MOVE_S, SERVICE_S, WORK_S, Excuse, excused
from argosy_core.rules.troubles.infrastructure import ingress, machines
from argosy_core.rules.troubles.planned import Application, Work, marked
from argosy_core.rules.troubles.trouble import Troubles

DOWN = ingress.route_down("shop.test", Copy("shop-web.service", "shop"))
DRAINED = {"m1": Orders(drain=Drain(0.0, 3600.0, ""))}


@pytest.mark.parametrize(("now", "lost", "is_planned"), [(1, "m1", True), (1, "m2", False), (MOVE_S, "m1", False)])
def test_a_drain_excuses_a_site_for_a_while_unless_another_machine_is_lost(now, lost, is_planned):
    shop = Application(AppRecord((Release(1, "bob", 0.0, {}),), 1), Contents(), has_pending_service=True)
    work = Work(now, DRAINED, {"shop": shop}, StorageStatus(), has_reboot_round=False)
    assert marked([DOWN, machines.lost(lost, lost, Orders())], work)[0].is_planned is is_planned


@pytest.mark.parametrize("change", [Change.CREATE, Change.UPDATE])
def test_a_long_pull_excuses_only_a_service_that_is_new(change):
    record = AppRecord((Release(2, "bob", 0.0, {DOWN.unit: change}),), 1, Deployment(Phase.FETCHING))
    work = Work(1000.0, {}, {"shop": Application(record, Contents(), False)}, StorageStatus(), has_reboot_round=False)
    assert marked([DOWN], work)[0].is_planned is (change is Change.CREATE)


@pytest.mark.parametrize(
    ("now", "health", "down", "is_planned"),
    [
        (1, Health.DEGRADED, "m1", True),
        (1, Health.REPAIRING, "", True),
        (1, Health.DEGRADED, "m2", False),
        (1, Health.BLOCKED, "m1", False),
        (DEGRADED_S, Health.DEGRADED, "m1", False),
    ],
)
def test_a_drain_excuses_only_the_missing_copies_of_its_machine(now, health, down, is_planned):
    status = StorageStatus(health, members=tuple(MemberStatus(name, name, name != down) for name in ("m1", "m2", "m3")))
    troubles = list(storage.of_storage("c", Ledger(StorageCluster("f", StoragePhase.READY), {}), status))
    assert marked(troubles, Work(now, DRAINED, {}, status, has_reboot_round=False))[0].is_planned is is_planned


@pytest.mark.parametrize("limit_s", [0, SERVICE_S + 1, float("inf"), float("nan")])
def test_an_excuse_needs_a_limit(limit_s):
    with pytest.raises(ValueError, match="needs a limit"):
        Excuse(0.0, limit_s)


@pytest.mark.parametrize("now", [SERVICE_S - 1, SERVICE_S])
def test_a_drained_machine_may_be_off_for_a_day(now):
    work = Work(now, DRAINED, {}, StorageStatus(), has_reboot_round=False)
    assert marked([machines.lost("m1", "m1", DRAINED["m1"])], work)[0].is_planned is (now < SERVICE_S)


@pytest.mark.parametrize("recovers", [True, False])
def test_excuses_in_a_row_share_one_limit_across_elections(recovers):
    patience = Patience({}, 0.0)
    for now in range(0, int(WORK_S) + 1, 10):
        if now % 100 == 0:
            patience = Patience(patience.beginnings, now)
        troubles = [] if recovers and 400 < now < 460 else [excused(DOWN, [Excuse(now, MOVE_S)], now)]
        for trouble in patience.limit(Troubles(troubles), now, now).troubles:
            assert trouble.is_planned is (recovers or now < WORK_S)


@pytest.mark.parametrize(("origins", "is_planned"), [({"m1"}, True), ({"m1", "m2"}, False)])
def test_a_lost_machine_ends_only_the_excuses_of_what_it_has_affected(origins, is_planned):
    shop = Application(AppRecord((Release(1, "bob", 0.0, {}),), 1), Contents(), has_pending_service=True)
    work = Work(1, DRAINED, {"shop": shop}, StorageStatus(), has_reboot_round=False, origins={DOWN.id: origins})
    assert marked([DOWN, machines.lost("m2", "m2", Orders())], work)[0].is_planned is is_planned
