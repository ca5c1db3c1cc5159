"""Which containers keep a host name, and which name they get."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.data.host_names import keeps_name, predecessors, substitutes, wanted_by
from argosy_core.rules.container.host_names import HostName, Naming, Store, Traces, choose, generate
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.spec import UnitSpec

OLD = "0123456789ab"
NEW = "ba9876543210"
DEFAULT = "a00000000000"
WANTED = HostName(DEFAULT, (Store("shop.data", "queue@1"),))
VOLUME = "Volume=shop.data:/data"


def spec(unit: str, lines: str = "") -> UnitSpec:
    text = f"[Container]\nImage=r.example/app:1\n{lines}\n[X-Argosy]\nApplication={unit.partition('-')[0]}\n"
    return parser.load(f"{unit}.service", dialect.marked(text))[0]


@pytest.mark.parametrize(
    "line",
    [
        "HostName=box",
        "Network=host",
        "HostNamespace=uts",
        "Volume=/var/run/docker.sock:/var/run/docker.sock:ro",
        "Volume=/var/run/:/host",
        "Environment=DOCKER_HOST=tcp://proxy:2375",
    ],
)
def test_some_containers_get_their_name_elsewhere(line: str) -> None:
    assert keeps_name(spec("shop-web"))
    assert not keeps_name(spec("shop-web", line))


def test_the_mark_from_before_a_rename_does_not_name_a_new_service() -> None:
    inherited = generate("shop-worker.service")
    [substitute] = substitutes(["shop-worker.service", "shop-web.service"], {inherited}).values()
    assert substitute not in substitutes(["shop-worker.service"], {inherited, substitute}).values()
    traces = [Traces({"worker@1": inherited, "thumbnails@1": inherited})]

    def name_of(unit: str, recorded: str) -> str:
        return choose(wanted_by(spec(unit, VOLUME), "m1", recorded, {}), traces, Naming()).name

    assert name_of("shop-worker", substitute) == substitute
    assert name_of("shop-thumbnails", "") == name_of("shop-worker", inherited) == inherited


def test_instances_that_run_together_share_neither_a_name_nor_a_mark() -> None:
    units = ("shop-web@1", "shop-web@2", "shop-web@surge-1", "shop-worker", "staging-web@1")
    wanted = [wanted_by(spec(unit, VOLUME), "m1", "", {}) for unit in units]
    everywhere = spec("shop-agent", f"{VOLUME}\n[X-Fleet]\nGlobal=true")
    wanted += [wanted_by(everywhere, machine, OLD, {}) for machine in ("m1", "m2")]
    marks: dict[str, str] = {}
    names = set()
    for request in wanted:
        naming = choose(request, [Traces(marks) for _ in request.stores], Naming())
        marks |= {store.key: naming.mark for store in request.stores}
        names.add(naming.name)
    assert len(names) == len(wanted)


def test_only_writable_data_is_marked_and_a_replicated_volume_in_its_mount() -> None:
    lines = f"{VOLUME}\nVolume=shop.logs:/logs:ro\nVolume=/dev/dri:/dev/dri\nVolume=/srv/a:/a"
    stores = wanted_by(spec("shop-web", lines), "m1", "", {"shop.data": "/mounts/data"}).stores
    assert set(stores) == {Store("/mounts/data", "web@1"), Store("/srv/a", "web@1/shop")}


CHOICES = {
    "new volume": (Traces(), "", Naming(DEFAULT)),
    "no attributes": (Traces(filed={OLD: 1, NEW: 2}), NEW, Naming(NEW)),
    "restored": (Traces({"queue@1": OLD}), NEW, Naming(OLD)),
    "copy of an external volume": (Traces({"queue@1/shop": OLD}), "", Naming(OLD)),
    "another replica's": (Traces({"queue@10": OLD}, {OLD: 1}), "", Naming(DEFAULT)),
    "forged": (Traces({"queue@1": "database"}), "", Naming(DEFAULT)),
    "Compose has run since": (Traces({"queue@1": OLD}, {OLD: 1, DEFAULT: 2}), "", Naming(DEFAULT)),
    "older backup": (Traces(filed={OLD: 1, NEW: 2}), "", Naming(DEFAULT, NEW)),
    "its next start": (Traces({"queue@1": f"{NEW} {OLD}"}, {OLD: 1, NEW: 2}), "", Naming(NEW, OLD)),
    "its folder deleted": (Traces({"queue@1": f"{NEW} {OLD}"}, {NEW: 2}), "", Naming(NEW)),
}


@pytest.mark.parametrize(("traces", "last", "expected"), CHOICES.values(), ids=CHOICES)
def test_the_name_follows_the_data(traces: Traces, last: str, expected: Naming) -> None:
    assert choose(WANTED, [traces], Naming(last)) == expected


def test_a_name_has_at_most_one_heir_and_none_while_its_service_stays() -> None:
    old, first, second = (spec(f"shop-{name}", VOLUME) for name in ("queue", "broker", "other"))
    assert predecessors([first, second], [old]) == {"shop-broker@1": "shop-queue.service"}
    assert predecessors([old, first], [old]) == {}
