"""Endpoint records: machines write them with the states of their units, and agents watch them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from msgspec.structs import replace

from actors.agent.errors import NotAllowed
from actors.local import lease
from actors.local.lease import LEASE_S
from actors.local.store import StoreAccess
from actors.operator.command import Command
from actors.replica.messages import Propose
from actors.store_client import Mirror, StoreClient
from argosy_core.rules.records import (
    ALIVE,
    ENDPOINTS,
    PLACES,
    STATES,
    AliveRecord,
    EndpointRecord,
    NamedPort,
    endpoint_key,
    endpoints_prefix,
    key_of,
)
from kernel.sim import Faults, World

from ..stage import Stage

PORTS = "[X-Argosy]\nPort=web:8080\nPort=admin:81\nAnnounce=/services/%p\n"


def on(machine: str, more: str = PORTS) -> str:
    return f"[X-Fleet]\nMachineID={machine}\n{more}"


class Watcher(StoreClient):
    """Follows the endpoints of the service ``api``."""

    def __init__(self, raft_ref: Any, changes: list[bytes], mirrors: list[Mirror]) -> None:
        super().__init__(raft_ref)
        self._changes, self._shown = changes, mirrors

    def on_start(self) -> None:
        prefix = endpoints_prefix("api")
        self._shown.append(self.mirror(prefix, on_change=lambda key, item, before: self._changes.append(key)))


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        yield Stage(world, 1, size=1, agents=2)


def watch(stage: Stage, machine: str) -> tuple[Mirror, list[bytes]]:
    """A mirror on a machine, and the keys of the changes that it gets."""
    host = stage.machine(machine).host
    changes: list[bytes] = []
    mirrors: list[Mirror] = []
    host.system.spawn(Watcher, host.raft, changes, mirrors, name="watcher")
    stage.wait(lambda: mirrors and mirrors[0].ready)
    return mirrors[0], changes


def live(stage: Stage) -> dict[bytes, Any]:
    return dict(stage.machine("m1").host.raft.view.store.live)


def stored(stage: Stage) -> set[str]:
    """The units that have a record."""
    return {EndpointRecord.load(item.value).unit for key, item in live(stage).items() if key.startswith(ENDPOINTS)}


def start(stage: Stage, **files: str) -> None:
    stage.put(**files)
    stage.do("unit.start", *files)


def test_an_agent_watches_one_service_on_another_machine(stage: Stage) -> None:
    mirror, changes = watch(stage, "a2")
    start(stage, api=on("a1"), api2=on("a1", "[X-Argosy]\nPort=http"), plain=on("a1", ""))
    stage.wait(lambda: mirror.items and stored(stage) == {"api.service", "api2.service"})
    key = b"/_argosy/endpoints/api/a1/api.service"
    record = EndpointRecord.load(mirror.items[key].value)
    ports = (NamedPort("web", 8080), NamedPort("admin", 81))
    assert record == EndpointRecord("api", "api.service", "a1", record.fence, "a1", ports)
    announcement = live(stage)[b"/services/api/api"]
    assert (announcement.value, announcement.mod) == (b"a1:8080", mirror.items[key].mod)
    (row,) = stage.fleet.do("unit.status", unit="api")["rows"]
    assert row["endpoints"] == {"web": "a1:8080", "admin": "a1:81"}

    stage.do("unit.stop", "api", "api2")
    stage.wait(lambda: not mirror.items and not stored(stage))
    assert changes == [key, key, key]  # written, withdrawn, deleted
    assert stage.fleet.do("unit.status", unit="api")["rows"][0]["endpoints"] == {}


def test_a_record_follows_the_service_that_the_file_names(stage: Stage) -> None:
    def keys() -> list[bytes]:
        return [key.removeprefix(ENDPOINTS) for key in live(stage) if key.startswith(ENDPOINTS)]

    start(stage, web=on("a1", PORTS + "Service=shop"))
    stage.wait(lambda: keys() == [b"shop/a1/web.service"])
    stage.do("unit.destroy", "web")
    start(stage, web=on("a1", PORTS + "Service=%p-2"))
    stage.wait(lambda: keys() == [b"web-2/a1/web.service"])


def test_a_record_costs_no_write_of_its_own(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    write = StoreAccess.write
    writes: list[str] = []

    async def noted(store: StoreAccess, steps: Any, conditions: Any = None) -> int:
        writes.append(repr(steps))
        return await write(store, steps, conditions)

    monkeypatch.setattr(StoreAccess, "write", noted)
    start(stage, api=on("a1"), plain=on("a2", ""))
    stage.do("unit.restart", "api", "plain")
    stage.do("unit.destroy", "api", "plain")
    stage.world.run(1)
    with_records = [steps for steps in writes if ENDPOINTS.decode() in steps]
    assert len(with_records) == 6
    assert all("/_argosy/state/a1/api.service" in steps for steps in with_records)


def test_the_records_of_a_lost_machine_end_with_its_lease(stage: Stage) -> None:
    mirror, _ = watch(stage, "a2")
    start(stage, api=on("a1"))
    stage.wait(lambda: mirror.items)
    stage.machine("a1").crash()
    stage.wait(lambda: not mirror.items, LEASE_S + 1)


@pytest.mark.parametrize("is_planned", [True, False])
def test_a_record_outlasts_a_restart_of_the_host(stage: Stage, is_planned: bool) -> None:
    key, host = endpoint_key("api", "a1", "api.service"), stage.machine("a1")
    start(stage, api=on("a1"))
    stage.wait(lambda: stored(stage))
    before = live(stage)[key]
    if is_planned:
        assert stage.fleet.stop_host(host)
        stage.world.run(2 * LEASE_S)
    else:
        host.crash(power=False)
    host.start()
    stage.world.run(LEASE_S + 1)
    after = live(stage)[key]
    assert (after.create, after.value) == (before.create, before.value)
    assert after.lease == live(stage)[key_of(ALIVE, "a1")].lease
    stage.do("unit.stop", "api")
    stage.wait(lambda: not stored(stage), 1)


def test_an_agent_writes_only_valid_records_of_units_that_are_placed_on_it(stage: Stage) -> None:
    start(stage, api=on("a1"))
    own = EndpointRecord("api", "api.service", "a1", 1, "a1", (NamedPort("web", 80),))
    own_key, own_lease = endpoint_key("api", "a1", "api.service"), live(stage)[key_of(ALIVE, "a1")].lease

    def refusal(*command: Any) -> str:
        answer = stage.machine("a1").host.raft.ask(Propose(list(command)), block=False)
        stage.wait(lambda: answer.done)
        return str(getattr(answer.error, "code", answer.error or ""))

    assert refusal("put", own_key, own.dump(), own_lease) == ""
    for command in (
        ("put", own_key, own.dump()),
        ("put", own_key, b"a1:80", own_lease),
        ("put", own_key, replace(own, machine="a2").dump(), own_lease),
        ("put", own_key, replace(own, ports=()).dump(), own_lease),
        ("put", own_key, replace(own, ports=(NamedPort("web", 65_536),)).dump(), own_lease),
        ("put", own_key, replace(own, address="a1\nserver evil").dump(), own_lease),
        ("put", own_key, replace(own, container_address="10.0.0.1; flush").dump(), own_lease),
        ("put", ENDPOINTS + b"db/a1/api.service", own.dump(), own_lease),
        ("put", ENDPOINTS + b"db/a1/api.service", replace(own, service="db").dump(), own_lease),
        (
            "put",
            endpoint_key("db", "a1", "db.service"),
            replace(own, service="db", unit="db.service").dump(),
            own_lease,
        ),
        ("put", endpoint_key("api", "a2", "api.service"), replace(own, machine="a2").dump(), own_lease),
        ("delete", endpoint_key("api", "a2", "api.service")),
        ("delete", ENDPOINTS + b"\xff/a1/\xff"),
    ):
        assert refusal(*command) == NotAllowed.code, command


def test_stale_records_do_not_cost_a_running_unit_its_state(stage: Stage) -> None:
    """The scheduler takes a missing state for proof that the unit has ended, so it must outlast the process."""
    host = stage.machine("a1")
    start(stage, api=on("a1"))
    stage.wait(lambda: stored(stage) == {"api.service"})
    with pytest.MonkeyPatch.context() as older:
        older.setattr(lease, "AliveRecord", _OlderAlive)
        host.crash(power=False)
        host.start()
        stage.world.run(1)
        host.crash(power=False)
    stage.machine("m1").host.control.ask(Command("unit.destroy", {"units": ["api"]}), block=False)
    stage.world.run(0.3)
    list_keys = StoreAccess.list

    async def without_placements(store: StoreAccess, prefix: bytes) -> Any:
        if prefix.startswith(PLACES):
            raise TimeoutError
        return await list_keys(store, prefix)

    with pytest.MonkeyPatch.context() as slow:
        slow.setattr(StoreAccess, "list", without_placements)
        host.start()
        stage.world.run(1)
        assert stage.running() == {"api"} and key_of(STATES, "a1") + b"/api.service" in live(stage)
    stage.wait(lambda: not stored(stage) and not stage.running(), LEASE_S)


class _OlderAlive(AliveRecord, frozen=True):
    def dump(self) -> bytes:
        return AliveRecord(self.name, self.boot_id, self.restarting).dump()
