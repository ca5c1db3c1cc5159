"""Seeded faults never give a block volume two writers, and the checks notice a protocol that would."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any

import pytest

from actors.storage import takeover
from actors.storage.link import Link
from argosy_core.rules.records import key_of
from argosy_core.rules.storage.volumes import CLIENTS, Clients
from kernel.sim import Faults, World

from ..fleet import FleetFailure, _disturb, _heal, faults_of
from ..seeds import few_of
from .volume_site import DATA, VolumeSite, unit

FILES = "/var/lib/files"


def _disturb_storage(site: VolumeSite) -> None:
    draw, storage = site.world.random, site.storage
    name = site.where("db") or draw.choice(site.fleet.machines).name
    machine, seconds = site.machine(name), 3 + draw.random() * 6
    kind = draw.choice(("power", "freeze", "cut off", "break", "drain"))
    site.world.note(f"storage: {kind} {name}")
    if kind == "power" and machine.alive:
        machine.crash()
        site.world.call_later(seconds, lambda: machine.alive or machine.start())
    elif kind == "freeze":
        machine.pause(seconds)
    elif kind == "cut off":
        storage.cut_off.add(name)
        site.world.call_later(seconds, lambda: storage.cut_off.discard(name))
    elif kind == "break":
        for client in storage.clients[name].values():
            client.problem = "its client has ended"
    elif kind == "drain":
        site.fleet.command("machine.drain", machine=name)
        site.world.call_later(seconds, lambda: site.fleet.command("machine.undrain", machine=name))


@pytest.mark.parametrize("seed", few_of(range(1, 25), 1))
def test_one_writer_always_and_all_units_in_the_end(seed: int) -> None:
    with World(seed, faults_of(seed)) as world:
        site, again = VolumeSite(world, seed, agents=seed % 2), "Restart=always\n"
        block, shared = again + unit(), again + unit("shared", name="files")
        site.run(db=block, worker=block, web=shared, cron=shared)
        site.fleet.wanted = {f"{name}.service" for name in site.running()}
        volumes = {"db": DATA, "worker": DATA, "web": FILES, "cron": FILES}
        stored = {volume: site.record(volume).stored for volume in (DATA, FILES)}
        for _ in range(14):
            _disturb(site.fleet) if world.random.random() < 0.6 else _disturb_storage(site)
            for _ in range(world.random.randrange(2, 40)):
                world.run(0.1)
                assert sum(site.storage.write(name, stored[DATA], b"") for name in site.storage.clients) <= 1
        _heal(site.fleet)
        for machine in site.fleet.machines:
            site.fleet.do("machine.undrain", machine=machine.name)

        def is_settled(volume: str) -> bool:
            users = sorted({site.where(name) for name in volumes if volumes[name] == volume})
            clients = Clients.load(site.live[key_of(CLIENTS, stored[volume].name)].value).entries
            return users == sorted(site.writers(volume)) == sorted(one.machine for one in clients)

        site.wait(lambda: is_settled(DATA) and is_settled(FILES), 60)
        assert not site.storage.violations and not site.fleet.books.violations


async def _no_fence(*_: object) -> None:
    """A planted fault."""


async def _record_anyway(link: Link, stored: Any, own: Any, *_: object) -> bool:
    """A planted fault."""
    return await link.set_clients(stored, [own], (await link.clients(stored))[1])


@pytest.mark.parametrize("fault", [{}, {"_fence": _no_fence}, {"_record": _record_anyway}], ids=lambda f: "".join(f))
def test_a_machine_that_freezes_in_its_takeover_never_mounts(fault: dict, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, planted in fault.items():
        monkeypatch.setattr(takeover, name, planted)
    with World(1, Faults()) as world:
        site = VolumeSite(world, size=5)
        site.run(db=unit())
        site.machine(site.where("db")).crash()
        assert world.run_until(lambda: site.storage.clients_made == 2, 10)
        (frozen,) = [name for name, clients in site.storage.clients.items() if clients]
        site.machine(frozen).pause(8)
        with pytest.raises(FleetFailure, match="were not fenced") if fault else nullcontext():
            world.run(12)
        assert fault or site.writers() == [site.where("db")] != [frozen]
