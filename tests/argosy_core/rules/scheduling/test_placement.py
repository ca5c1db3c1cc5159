"""Placement: fleet's rules, and the reasons given."""

from __future__ import annotations

import json
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from actors.leader.scheduling import inventory
from argosy_core.rules.network import attachments
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.records import MOVES
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.placement import Candidate, Placements, brake, choose, refusal
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container.section import ContainerSpec
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Item


def spec(name: str, rules: str = "") -> UnitSpec:
    return parser.load(name, f"[Service]\nExecStart=/bin/a\n[X-Fleet]\n{rules}\n")[0]


def cluster(*specs: UnitSpec, machines: int = 3, **metadata: dict[str, str]) -> Placements:
    state = Placements()
    for number in range(1, machines + 1):
        name = f"m{number}"
        known = tuple(sorted(metadata.get(name, {}).items()))
        state.machines[name] = Candidate(name, name, known)
    state.units = {one.name.full: one for one in specs}
    return state


def place(state: Placements, one: UnitSpec) -> str:
    machine = choose(one, state)[0]
    if machine:
        state.place(one.name.full, machine)
    return machine


def test_fewest_units_then_id() -> None:
    """As fleet did."""
    units = [spec(f"u{n}.service") for n in range(6)]
    state = cluster(*units)
    assert [place(state, one) for one in units] == ["m1", "m2", "m3"] * 2


def test_conflicts_bind_both_sides() -> None:
    """A unit without the option is kept away from one that has it."""
    guard = spec("guard.service", "Conflicts=web*")
    web = spec("web.service")
    state = cluster(guard, web, machines=1)
    assert place(state, guard) == "m1"
    machine, why = choose(web, state)
    assert machine == ""
    assert why == {"m1": "guard.service, which is here, has Conflicts=web*"}


def test_five_units_that_conflict_take_three_machines() -> None:
    """fleet's functional test 22."""
    units = [spec(f"x@{n}.service", "Conflicts=x@*.service") for n in range(5)]
    state = cluster(*units)
    assert sorted(filter(None, [place(state, one) for one in units])) == ["m1", "m2", "m3"]


def test_machine_of_follows() -> None:
    """Only where the peer is."""
    peer = spec("peer.service")
    follower = spec("f.service", "MachineOf=peer.service")
    state = cluster(peer, follower)
    assert choose(follower, state)[0] == ""
    state.place("peer.service", "m3")
    assert choose(follower, state)[0] == "m3"


def test_metadata_is_or_within_a_key_and_and_across_keys() -> None:
    """fleet's rule, whatever the grouping of lines."""
    one = spec("a.service", "MachineMetadata=zone=a zone=b\nMachineMetadata=disk=ssd")
    state = cluster(one, m1={"zone": "a"}, m2={"zone": "c", "disk": "ssd"}, m3={"zone": "b", "disk": "ssd"})
    machine, why = choose(one, state)
    assert machine == "m3"
    assert why["m1"] == "MachineMetadata=disk=ssd: it has none"
    assert why["m2"] == "MachineMetadata=zone=a|b: it is c"


def test_machine_id_by_name_or_prefix() -> None:
    """A name, or at least eight digits of the id."""
    state = cluster()
    state.machines = {"abcdef0123456789": Candidate("abcdef0123456789", "alpha")}
    for text, fits in (("alpha", True), ("abcdef01", True), ("abc", False), ("beta", False)):
        one = spec("a.service", f"MachineID={text}")
        assert (refusal(one, state.machines["abcdef0123456789"], state) == "") is fits


def test_the_brake() -> None:
    """More than half lost at once is our fault, not theirs."""
    assert not brake(1, 3)
    assert brake(2, 3)
    assert not brake(1, 2)
    assert not brake(1, 1)


@given(st.permutations(list(range(8))), st.integers(1, 4))
def test_the_same_input_gives_the_same_placement(order: list[int], machines: int) -> None:
    """The order in which machines and units were heard of does not matter."""
    units = [spec(f"u{n}.service", "Conflicts=u0*" if n == 3 else "") for n in range(8)]
    first = cluster(*units, machines=machines)
    second = cluster(*[units[n] for n in order], machines=machines)
    second.machines = dict(reversed(list(second.machines.items())))
    assert [place(first, one) for one in units] == [place(second, one) for one in units]


def preference(name: str, rules: str) -> UnitSpec:
    return parser.load(name, f"[Service]\nExecStart=/bin/a\n[X-Argosy]\n{rules}\n")[0]


def test_preferences_choose_among_the_machines_that_qualify() -> None:
    """Affinity by metadata and by neighbours, spread over a key, and the fullest machine first."""
    zones = {"m1": {"zone": "a"}, "m2": {"zone": "a"}, "m3": {"zone": "b"}}
    db, near, far = (
        spec("db.service"),
        preference("n.service", "Affinity=unit=db*:90"),
        preference("f.service", "Affinity=unit=db*:-90 zone=a:10"),
    )
    state = cluster(db, near, far, **zones)
    state.place("db.service", "m1")
    assert choose(near, state)[0] == "m1" and choose(far, state)[0] == "m2"
    spread = [preference(f"s@{n}.service", "Spread=zone") for n in range(4)]
    state = cluster(*spread, **zones)
    assert [place(state, one) for one in spread] == ["m1", "m3", "m2", "m3"]
    packed = [preference(f"p{n}.service", "Placement=pack") for n in range(3)]
    state = cluster(*packed)
    assert len({place(state, one) for one in packed}) == 1


def test_stopping_units_still_use_capacity() -> None:
    """And instances of one template on a machine."""
    one, two = preference("a@1.service", "MaxPerMachine=1"), preference("a@2.service", "MaxPerMachine=1")
    state = cluster(one, two, machines=1)
    place(state, one)
    assert choose(two, state)[1] == {"m1": "MaxPerMachine=1: a@1.service is here"}
    big = [preference(f"b{n}.service", "Cpu=1500m\nMemory=1G") for n in range(2)]
    state = cluster(*big, machines=1)
    state.machines = {"m1": Candidate("m1", "m1", cpus=2.0, memory=4 * 1024**3)}
    place(state, big[0])
    assert choose(big[1], state)[1] == {"m1": "Cpu=1.5: 0.5 of 2 are free"}
    state.remove("b0.service", "m1")
    state.leaving = {"m1": {"b0.service"}}
    assert choose(big[1], state)[0] == "", "it has not ended yet"
    state.leaving = {}
    assert choose(big[1], state)[0] == "m1"


def publishing(name: str, *ports: str) -> UnitSpec:
    lines = "\n".join(f"PublishPort={port}" for port in ports)
    return parser.load(name, f"[Container]\nImage=a\n{lines}\n[X-Argosy]\nPort=http:8088\n")[0]


def test_a_fixed_port_is_given_once_on_a_machine() -> None:
    """Also while the unit that has it is ending; a port that the machine chooses is never refused."""
    units = [preference(f"web@{n}.service", "Port=http:8088") for n in range(4)]
    free = preference("free.service", "Port=http")
    state = cluster(*units, free)
    assert [place(state, one) for one in units] == ["m1", "m2", "m3", ""]
    assert choose(units[3], state)[1] == {f"m{n + 1}": f"port 8088 is used by web@{n}.service" for n in range(3)}
    assert place(state, free) == "m1"
    state.remove("web@1.service", "m2")
    state.leaving = {"m2": {"web@1.service"}}
    assert place(state, units[3]) == ""
    state.leaving = {}
    assert place(state, units[3]) == "m2"


@pytest.mark.parametrize(
    ("first", "second", "clash"),
    [
        (["8088:80"], ["http:81"], "8088"),
        (["80"], ["80"], ""),
        (["53:53/udp"], ["53:53"], ""),
        (["50-60:50-60/udp"], ["53:53/udp"], "53/udp"),
        (["127.0.0.1:80:80"], ["10.0.0.1:80:80"], ""),
        (["127.0.0.1:80:80"], ["0.0.0.0:80:80"], "80"),
    ],
)
def test_published_ports_are_taken_by_protocol_and_address(first: list[str], second: list[str], clash: str) -> None:
    """PublishPort= names a port of the machine by number, or by the name of a Port=."""
    one, two = publishing("one.service", *first), publishing("two.service", *second)
    state = cluster(one, two, machines=1)
    place(state, one)
    assert choose(two, state)[1] == ({"m1": f"port {clash} is used by one.service"} if clash else {})


def test_a_container_needs_an_engine_that_answers() -> None:
    """One that is there already stays while its engine is away: it may run on, and nobody could tell."""
    box = publishing("box.service")
    state = cluster(box)
    state.machines = {
        "m1": Candidate("m1", "m1", has_engine=False, engine_version=""),
        "m2": Candidate("m2", "m2", engine_version=""),
        "m3": Candidate("m3", "m3", engine_version="20.10.24"),
        "old": Candidate("old", "old"),
    }
    assert {name: refusal(box, machine, state) for name, machine in state.machines.items()} == {
        "m1": placement.NO_ENGINE,
        "m2": "its engine for containers does not answer",
        "m3": "",
        "old": "",
    }
    state.place("box.service", "m1")
    state.place("box.service", "m2")
    assert refusal(box, state.machines["m1"], state) and not refusal(box, state.machines["m2"], state)


@pytest.mark.parametrize(
    ("keys", "key"),
    [
        ("DynamicUser=yes", "DynamicUser"),
        ("DynamicUser=yes\nDynamicUser=no", ""),
        ("LoadCredential=a:/a", "LoadCredential"),
        ("BindPaths=/a", "BindPaths"),
        ("BindPaths=/a\nBindPaths=", ""),
        ("ProtectSystem=strict", ""),
    ],
)
def test_a_unit_that_needs_systemd_runs_only_where_it_runs_the_units(keys: str, key: str) -> None:
    """A host of an earlier version goes on with what it runs already."""
    one = parser.load("a.service", f"[Service]\nExecStart=/bin/a\n{keys}\n")[0]
    state = cluster(one)
    state.machines = {name: Candidate(name, name, supervisor=name) for name in ("systemd", "built-in")}
    state.machines["old"] = Candidate("old", "old")
    why = f"{key}= needs systemd, which does not run the units there" if key else ""
    found = {name: refusal(one, machine, state) for name, machine in state.machines.items()}
    assert found == {"systemd": "", "built-in": why, "old": why}
    state.place("a.service", "built-in")
    state.place("a.service", "old")
    assert refusal(one, state.machines["built-in"], state) == why
    assert refusal(one, state.machines["old"], state) == ""


@pytest.mark.parametrize(
    ("rule", "home"),
    [("architecture=arm64", "m1"), ('"systemd exists"', "m2"), ("engine~=24.*", "m1"), ("machine=m2", "m2")],
)
def test_detected_properties_are_matched_as_metadata(rule: str, home: str) -> None:
    """Metadata of the same name comes first."""
    one = spec("a.service", f"MachineMetadata={rule}")
    state = cluster(one)
    state.machines = {
        "m0": Candidate("m0", "m0", (("architecture", "x"),), architecture="arm64"),
        "m1": Candidate("m1", "m1", architecture="arm64", engine_version="24.0.5"),
        "m2": Candidate("m2", "m2", architecture="x86-64", systemd="252"),
    }
    assert choose(one, state)[0] == home


def test_preemption_evicts_the_fewest_and_least_important_units() -> None:
    """Ten points of priority apart at least."""
    low = [preference(f"l{n}.service", f"Memory=1G\nPriority={20 + n}") for n in range(4)]
    high, close = preference("h.service", "Memory=2G\nPriority=80"), preference("c.service", "Memory=2G\nPriority=29")
    state = cluster(*low, high, close, machines=1)
    state.machines = {"m1": Candidate("m1", "m1", memory=4 * 1024**3)}
    for one in low:
        place(state, one)
    assert placement.preempt(high, state) == ("m1", ["l0.service", "l1.service"])
    assert placement.preempt(close, state) == ("", [])
    state.machines = {"m1": Candidate("m1", "m1", memory=4 * 1024**3, has_engine=False)}
    high.container = ContainerSpec()
    assert placement.preempt(high, state) == ("", []), "nothing makes room where the unit cannot run"


def test_a_flapping_machine_is_chosen_last() -> None:
    """By what is stored of moves; and one on which a unit failed, for that unit."""
    rows = [[100.0 + 5 * n, "m1", "m2", inventory.LOST] for n in range(3)] + [
        [200.0, "m2", "", f"{inventory.FAILED_THERE}: exit-code"]
    ]
    moves = {MOVES + b"u.service": Item(json.dumps(rows).encode(), 1, 1, 1, 0, 0)}
    setbacks = inventory.Setbacks(moves)
    assert setbacks.flapping(300.0) == {"m1"} and not setbacks.flapping(900.0)
    assert setbacks.failed_on(300.0) == {"u.service": {"m2"}} and not setbacks.failed_on(900.0)
    setbacks.update(MOVES + b"u.service", None)
    assert not setbacks.flapping(300.0) and not setbacks.failed_on(300.0)
    one = spec("u.service")
    state = cluster(one)
    state.machines["m1"] = Candidate("m1", "m1", flapping=True)
    state.failed_on = {"u.service": {"m2"}}
    assert choose(one, state)[0] == "m3"


def test_one_loss_whose_units_move_in_several_passes_is_no_flapping() -> None:
    rows = {f"u@{n}.service": [[100.0 + n / 2, "m1", "m2", inventory.LOST]] for n in range(30)}
    moves = {MOVES + unit.encode(): Item(json.dumps(row).encode(), 1, 1, 1, 0, 0) for unit, row in rows.items()}
    assert not inventory.Setbacks(moves).flapping(300.0)


@pytest.mark.parametrize(
    ("text", "machine", "fits"),
    [
        ("zone!=a", {"zone": "a"}, False),
        ("zone!=a", {}, True),
        ("zone~=eu-*", {"zone": "eu-1"}, True),
        ("zone~=eu-*", {}, False),
        ("zone!~eu-*", {"zone": "us"}, True),
        ('"zone in a|b"', {"zone": "b"}, True),
        ('"zone not in a|b"', {"zone": "b"}, False),
        ('"gpu exists"', {}, False),
        ('"gpu absent"', {}, True),
    ],
)
def test_operators_on_metadata(text: str, machine: dict[str, str], fits: bool) -> None:
    """Each rule by itself."""
    one = spec("a.service", f"MachineMetadata={text}")
    state = cluster(one, machines=1, m1=machine)
    assert (choose(one, state)[0] == "m1") is fits


def in_series(state: Placements, units: list[UnitSpec]) -> list[str]:
    series, chosen = placement.Series(state), []
    for number, one in enumerate(units):
        chosen.append(series.choose(one, len(units) - number).machine)
        state.place(one.name.full, chosen[-1])
    return chosen


@pytest.mark.parametrize("loads", [[0] * 7, [0] * 300, [0, 5, 900], list(range(100))])
def test_series_give_each_machine_as_many_instances_as_single_choices(loads: list[int]) -> None:
    units = [spec(f"u@{n}.service") for n in range(2_000)]
    first, second = states = [cluster(*units, machines=len(loads)) for _ in range(2)]
    for state in states:
        state.on = {m: {f"{m}-{n}" for n in range(load)} for m, load in zip(state.machines, loads, strict=True)}
    chosen = in_series(first, units)
    assert len(set(chosen[:6])) == 1
    assert Counter(chosen) == Counter(place(second, one) for one in units)


def test_series_do_not_shrink_while_the_waiting_instances_are_placed() -> None:
    """Each pass of the scheduler makes a new series."""
    units = [spec(f"u@{n}.service") for n in range(2_000)]
    state, chosen = cluster(*units, machines=200), []
    for first in range(0, 1_000, 100):
        series = placement.Series(state)
        for number in range(first, first + 100):
            chosen.append(series.choose(units[number], len(units) - number).machine)
            state.place(units[number].name.full, chosen[-1])
    assert set(Counter(chosen).values()) == {10}


@pytest.mark.parametrize(
    ("name", "count", "rules"),
    [("u@", 999, ""), ("u", 1_010, ""), ("u@", 1_010, "Conflicts=u@*"), ("u@", 1_010, "[X-Argosy]\nSpread=machine")],
)
def test_series_are_only_for_many_instances_that_may_run_together(name: str, count: int, rules: str) -> None:
    units = [spec(f"{name}{n}.service", rules) for n in range(count)]
    assert in_series(cluster(*units), units)[:3] == ["m1", "m2", "m3"]


def _container(name: str, more: str = "") -> UnitSpec:
    return parser.load(name, f"[Network a.network]\n[Container]\nImage=web:1\nNetwork=a.network\n{more}")[0]


def test_a_machine_takes_no_more_containers_than_it_has_addresses() -> None:
    services = [_container(f"web{number}.service") for number in range(5)]
    job = _container("migrate.service", "[Service]\nType=oneshot\n")
    state = cluster(*services, job)
    state.machines = {name: Candidate(name, name, addresses=2) for name in ("m1", "m2")}
    assert [place(state, unit) for unit in (job, *services)] == ["m1", "m2", "m1", "m2", "m1", ""]
    assert "addresses_max" in choose(services[4], state).refusals["m1"]
    assert not placement.room_refusal(services[4], state.machines["m1"], state, without=["web1.service"])
    state.remove("web0.service", "m2")
    assert place(state, services[4]) == "m2"


@pytest.mark.parametrize(("other", "is_evicted"), [("", False), ("Sealed=yes\n[X-Argosy]\nPriority=0\n", True)])
def test_only_a_clone_is_evicted_for_its_address_or_for_an_operators_replica(other: str, is_evicted: bool) -> None:
    old = _container("old.service", f"{other}[X-Argosy]\nMemory=1G\n")
    new = _container("new.service", "[X-Argosy]\nPriority=80\nMemory=1G\n")
    state = cluster(old, new)
    state.machines = {"m1": Candidate("m1", "m1", addresses=1)}
    state.place("old.service", "m1")
    assert bool(placement.preempt(new, state).victims) == is_evicted
    state.machines = {"m1": Candidate("m1", "m1", addresses=1, memory=2**30)}
    assert placement.preempt(new, state).victims == ["old.service"]
    assert bool(placement.preempt(new, state, spares_others=True).victims) == is_evicted


def test_the_scheduler_counts_as_many_addresses_as_a_subnet_has() -> None:
    taken: set[str] = set()
    for _ in range(attachments.ADDRESSES_MAX):
        taken.add(attachments.next_address("10.128.0.0/24", True, taken, ""))
    with pytest.raises(NetworkError, match="addresses_max"):
        attachments.next_address("10.128.0.0/24", True, taken, "")
