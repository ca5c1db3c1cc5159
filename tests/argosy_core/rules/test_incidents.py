"""One cause is one alert, and planned work on the storage is none."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules.notify.damping import END_S, FLAP_S, GROUP_S, Departures
from argosy_core.rules.notify.messages import compose
from argosy_core.rules.records import Orders
from argosy_core.rules.records.machines import Turn
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.storage.status import Health, MemberStatus, StorageStatus
from argosy_core.rules.troubles import incidents, planned
from argosy_core.rules.troubles.applications import units
from argosy_core.rules.troubles.applications.units import Copy
from argosy_core.rules.troubles.excuses import REGROUP_S
from argosy_core.rules.troubles.incidents import LINKS_MAX, Link
from argosy_core.rules.troubles.infrastructure import ingress, machines
from argosy_core.rules.troubles.trouble import Kind, Severity, Trouble, Troubles

from .test_notify import MAIL, Leader, trouble

NOW = 10_000.0
A1 = machines.lost("1", "a1", Orders())
A2 = machines.lost("2", "a2", Orders())
ROUTE = ingress.route_down("shop.test", Copy("shop-web.service", "shop"))
DEGRADED = replace(trouble("copies", Kind.STORAGE), name="c1", severity=Severity.WARNING)
BLOCKED = replace(trouble("writes", Kind.STORAGE), name="c1")
OSD_LOOP = trouble(Daemon.DISK.unit, Kind.RESTART_LOOP, unit=Daemon.DISK.unit, machine="b1")
HALTED = trouble("round", Kind.REBOOTS_HALTED, fix="argosy machine reboot --cancel")


def storage(*ailing: str, names: tuple[str, ...] = ("a1", "b1", "c1")) -> StorageStatus:
    members = (MemberStatus(name, name, name not in ailing, problem="down" * (name in ailing)) for name in names)
    return StorageStatus(Health.DEGRADED, members=tuple(members))


def see_lost_site(leader: Leader, seconds: float, *troubles: Trouble) -> list[str]:
    incident = incidents.of_site("a", {"a1", "a2"}, {"shop": {"b1"}}, troubles, storage("a1"))
    return leader.see(seconds, *troubles, incidents=[incident])


def last_lines(leader: Leader) -> list[str]:
    return compose(leader.notices[-1:], MAIL, "c1")[0].body.splitlines()[2:]


def test_a_lost_site_is_one_alert_with_one_remedy_and_has_one_end() -> None:
    leader = Leader()
    leader.see(60)
    assert see_lost_site(leader, 60, A1, A2, ROUTE) == ["outage of shop.test; site a is lost"]
    assert last_lines(leader) == [
        "Trouble: site a is lost",
        "Sites: shop.test",
        "Details: argosy machine list",
        "Reason: none of its machines answers: a1, a2; shop is moving to b1",
        (
            "Remedy: Restore the site's power or network. If it is permanently lost, remove each of its machines: "
            "argosy machine remove MACHINE"
        ),
        "Consequence: the route shop.test answers 503",
        "Consequence: a1 is lost",
        "Consequence: a2 is lost",
    ]
    assert see_lost_site(leader, 100, A1, A2, DEGRADED) == ["resolved: outage of shop.test"]
    assert leader.see(END_S + GROUP_S, A2) == ["resolved: site a is lost"]
    assert last_lines(leader) == ["Resolved: site a is lost", "Remains: a2 is lost"]
    assert leader.see(100) == ["resolved: lost machine a2"]
    assert [notice.number for notice in leader.notices] == [1, 2, 3, 4]


def test_a_later_consequence_is_reported_only_if_something_stops_working() -> None:
    leader = Leader()
    assert see_lost_site(leader, 100, A1, A2) == ["site a is lost"]
    assert see_lost_site(leader, 100, A1, A2, DEGRADED) == []
    assert see_lost_site(leader, 100, A1, A2, BLOCKED) == ["site a is lost"]
    assert "Consequence: writes is bad" in last_lines(leader)

    waiting = units.unplaced(Copy("shop-db.service", "shop", "a1"), "shop.rows")
    assert see_lost_site(leader, 100, A1, A2, BLOCKED, waiting) == ["site a is lost"]
    assert last_lines(leader)[-1].endswith(waiting.fix)


def test_the_end_of_blocked_writes_is_reported_while_the_site_stays_lost() -> None:
    leader = Leader()
    assert see_lost_site(leader, 100, A1, A2, BLOCKED) == ["site a is lost"]
    assert see_lost_site(leader, 100, A1, A2, DEGRADED) == ["resolved: storage problem in the cluster"]
    assert last_lines(leader) == ["Resolved: writes is bad"]


def test_a_link_that_stays_broken_does_not_silence_the_next_fault_of_the_storage() -> None:
    lasting, passing = Link("x1", "y1"), Link("a1", "b1")
    (tunnel,) = machines.of_problems("9", "y1", ["tunnel broken: x"], False)
    leader = Leader()

    def see(links: list[Link], status: StorageStatus, *troubles: Trouble) -> list[str]:
        return leader.see(100, *troubles, incidents=[incidents.of_links([], links, troubles, status)])

    assert see([lasting, passing], storage("a1", "b1"), tunnel, DEGRADED)
    titles = see([lasting], storage(), tunnel) + see([lasting], storage("c1"), tunnel, DEGRADED)
    assert titles == ["resolved: storage problem in the cluster", "storage problem in the cluster"]


def test_a_site_that_was_rebuilt_is_reported_when_it_is_lost_again() -> None:
    leader = Leader()
    assert see_lost_site(leader, 100, A1, DEGRADED) == ["site a is lost"]
    removal = Departures(removed=frozenset([A1.id]))
    leader.now += FLAP_S
    leader.reported = leader.damper.observe(
        Troubles([DEGRADED]), leader.reported, leader.now, leader.now, removal
    ).reported
    assert see_lost_site(leader, 100, A2, DEGRADED) == ["site a is lost"]


@pytest.mark.parametrize("links", [[Link("a1", "x1")], [Link("a1", "x1"), Link("b1", "y1")]])
def test_a_link_to_a_machine_without_copies_explains_no_fault_of_the_storage(links: list[Link]) -> None:
    assert BLOCKED.id not in incidents.of_links(links, links, [BLOCKED], storage("a1")).consequences


def test_a_link_that_costs_a_member_its_lease_explains_the_storage_and_warns_against_a_removal() -> None:
    troubles = machines.of_problems("1", "a1", ["link broken: x"], False)
    incident = incidents.of_links([Link("a1", "x1")], [], troubles, storage("a1"))
    assert DEGRADED.id in incident.consequences
    assert incident.remedy.startswith("Do not remove")


@pytest.mark.parametrize("problem", ["disk fault", "store damaged", "link broken", "old machine running"])
def test_a_failed_update_does_not_silence_a_later_fault_of_its_machine(problem: str) -> None:
    leader = Leader()

    def see(*problems: str) -> list[str]:
        troubles = [HALTED, *machines.of_problems("2", "b1", problems, False)]
        return leader.see(100, *troubles, incidents=[incidents.of_update(HALTED, "b1", [], troubles, storage())])

    assert see("engine down: x") == ["an update has failed on b1"]
    assert see("engine down: x", f"{problem}: y") == ["problem on b1"]


def test_a_problem_that_may_have_another_cause_is_no_consequence() -> None:
    crash = trouble("shop-web.service", Kind.RESTART_LOOP, app="shop")
    other = machines.lost("3", "b1", Orders())
    troubles = [A1, other, crash, ROUTE, DEGRADED]
    assert incidents.of_site("a", {"a1"}, {"shop": ()}, troubles, storage("a1", "b1")).consequences == (A1.id,)


def test_a_broken_link_explains_the_problems_of_its_ends_and_of_the_storage() -> None:
    tunnel, engine = machines.of_problems("3", "c1", ["tunnel broken: x", "engine down: y"], False)
    link = [Link("a1", "c1")]
    incident = incidents.of_links(link, link, [tunnel, engine], storage("c1"))
    assert incident.summary == "the link between a1 and c1 is broken"
    explained = set(incident.consequences)
    assert explained >= {tunnel.id, DEGRADED.id, "unreachable/c1", "quorum-margin", "private-network/c1//setup"}
    assert engine.id not in explained
    assert incidents.of_links([], link, [], storage()).fix == "argosy network check a1 c1"
    assert incidents.of_links([Link("a1", f"m{n}") for n in range(LINKS_MAX + 1)], [], [], storage()) is None


def test_a_failed_update_is_named_with_its_package_and_its_machine() -> None:
    troubles = [OSD_LOOP, DEGRADED, HALTED]
    incident = incidents.of_update(HALTED, "b1", ["ceph-osd"], troubles, storage("b1"))
    leader = Leader()
    assert leader.see(100, *troubles, incidents=[incident]) == ["the update of ceph-osd has failed on b1"]
    assert [line for line in last_lines(leader) if "Remedy" in line] == [f"Remedy: Do: {HALTED.fix}"]
    assert incidents.of_update(HALTED, "c1", ["ceph-osd"], troubles, storage("b1")) is None


def is_planned(troubles: list[Trouble], status: StorageStatus, deadline: float = NOW + 100, **more) -> bool:
    """Return whether the first trouble is excused during a turn of b1."""
    work = planned.Work(NOW, {"b1": Orders(turn=Turn(1, deadline=deadline))}, {}, status, True, **more)
    return planned.marked(troubles, work)[0].is_planned


def test_a_planned_reboot_excuses_blocked_writes_briefly_and_only_without_another_fault() -> None:
    assert is_planned([BLOCKED], storage("b1"), blocked_since=NOW - 10)
    assert not is_planned([BLOCKED], storage("b1"), blocked_since=NOW - REGROUP_S)
    assert not is_planned([BLOCKED], storage("b1", "c1"), blocked_since=NOW)
    assert not is_planned([BLOCKED], storage("b1"), deadline=NOW, blocked_since=NOW)


def test_a_member_that_replaces_a_retiring_one_does_not_end_the_excuse_of_a_reboot() -> None:
    status = storage("b1", "d1", names=("a1", "b1", "c1", "d1"))
    assert is_planned([DEGRADED], status, joining_members=["d1"])
    assert not is_planned([DEGRADED], status)


def test_a_daemon_that_crashes_in_its_machines_turn_is_reported_when_the_round_halts() -> None:
    assert is_planned([OSD_LOOP], storage("b1"))
    assert not is_planned([OSD_LOOP, HALTED], storage("b1"))
    assert not is_planned([replace(OSD_LOOP, machine="c1")], storage("c1"))
