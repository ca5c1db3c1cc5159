"""A service without a restart policy that has exited with 0 by itself is not run again by a move."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from argosy_core.rules.workloads import Ended
from kernel.sim import Faults, World

from ....argosy_core.rules.compose.projects import volume
from ...ports.processes import _Shim
from ...stage import Stage
from ...units.test_shutdown import shut_down
from ..test_depends_on import Composed

SEED = "shop-seed.service"
DB = {"restart": "always", "deploy": {"placement": {"constraints": ["node.hostname == m1"]}}}
ON_AGENTS = {"deploy": {"placement": {"constraints": ["node.labels.pool == yes"]}}}


class Seeded(Composed):
    """A database on m1, and a seed that runs on one of two agents."""

    def start_seed(self, **keys: Any) -> str:
        """Deploy, and return the machine on which the seed runs."""
        assert not self.up({"db": DB, "seed": ON_AGENTS | keys})
        self.started.clear()
        return self.stage.where("shop-seed")

    def finish_seed(self, **keys: Any) -> str:
        """Deploy, let the seed exit with 0, and return its machine."""
        home = self.start_seed(**keys)
        self.complete(SEED)
        self.world.run(1)
        return home

    def troubles(self) -> list[str]:
        """Return the kinds of the problems that name the seed."""
        return [one["kind"] for one in self.fleet.do("troubles")["troubles"] if SEED in str(one)]


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Seeded]:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1, agents=3, before=lambda fleet: setattr(fleet, "has_engines", True))
        for machine in ("a1", "a2"):
            stage.fleet.do("machine.metadata", machine=machine, metadata={"pool": "yes"})
        yield Seeded(stage, monkeypatch)


def drain(shop: Seeded, machine: str) -> None:
    shop.fleet.do("machine.drain", machine=machine)


def cut_power(shop: Seeded, machine: str) -> None:
    shop.stage.machine(machine).crash(power=True)


def switch_off(shop: Seeded, machine: str) -> None:
    shut_down(shop.stage, machine)
    shop.world.run(1)
    cut_power(shop, machine)


type Departure = Callable[[Seeded, str], None]
DEPARTURES = pytest.mark.parametrize("leave", [drain, cut_power, switch_off])


@DEPARTURES
@pytest.mark.parametrize("keys", [{}, {"depends_on": {"db": {"condition": "service_started"}}}], ids=["alone", "after"])
def test_it_stays_completed_wherever_it_is_placed(shop: Seeded, leave: Departure, keys: dict[str, Any]) -> None:
    home = shop.finish_seed(**keys)
    shop.world.run(90)
    warnings = shop.troubles()
    leave(shop, home)
    shop.world.run(90)
    assert shop.started == [] and shop.states()["seed"] == "completed"
    assert f"it has done its work on {home}" in shop.stage.why("shop-seed")
    assert shop.troubles() == warnings == ["unit-failed"]  # It may be a server, so the move does not hide its exit.


@DEPARTURES
def test_one_that_is_interrupted_runs_again_although_it_exits_with_0(
    shop: Seeded, leave: Departure, monkeypatch: pytest.MonkeyPatch
) -> None:
    emit = _Shim.emit

    def emit_clean_exit(shim: _Shim, event: Any) -> None:
        emit(shim, Ended(event.step, event.main, 0) if isinstance(event, Ended) else event)

    monkeypatch.setattr(_Shim, "emit", emit_clean_exit)
    home = shop.start_seed()
    leave(shop, home)
    shop.world.run(60)
    assert shop.started == ["seed"] and shop.stage.where("shop-seed") != home


def test_one_that_completes_on_its_next_machine_is_not_sent_back(shop: Seeded) -> None:
    home = shop.start_seed()
    shop.fleet.do("machine.drain", machine=home, no_block=True)
    shop.stage.wait(lambda: shop.started == ["seed"])
    shop.complete(SEED)
    shop.fleet.do("machine.undrain", machine=home)
    shop.world.run(400)
    assert shop.started == ["seed"] and shop.states()["seed"] == "completed"


@pytest.mark.parametrize("is_given_up", [True, False])
def test_one_that_has_filled_a_volume_for_another_runs_again_only_if_that_is_given_up(
    shop: Seeded, is_given_up: bool
) -> None:
    seed = ON_AGENTS | {"volumes": [volume("data", "/assets")]}
    web = seed | {"restart": "always", "depends_on": {"seed": {"condition": "service_started"}}}
    assert not shop.up({"seed": seed, "web": web})
    home = shop.stage.where("shop-seed")
    shop.complete(SEED)
    shop.world.run(1)
    shop.started.clear()
    cut_power(shop, home)
    shop.world.run(60)
    if is_given_up:
        shop.fleet.do("volume.forget", volume="shop.data", machine=home)
    else:
        shop.stage.machine(home).start()
    shop.world.run(60)
    assert sorted(shop.started) == (["seed", "web"] if is_given_up else ["web"])


@pytest.mark.parametrize(("has_finished", "kind"), [(True, "unit-failed"), (False, "unit-unplaced")])
def test_only_an_unfinished_one_is_missed_while_its_volume_is_lost(shop: Seeded, has_finished: bool, kind: str) -> None:
    start = shop.finish_seed if has_finished else shop.start_seed
    cut_power(shop, start(volumes=[volume("data", "/log")]))
    shop.world.run(90)
    assert [found for found in shop.troubles() if found.startswith("unit-")] == [kind]


def test_one_that_has_failed_runs_again(shop: Seeded) -> None:
    home = shop.start_seed()
    shop.stage.end("shop-seed")
    shop.world.run(1)
    cut_power(shop, home)
    shop.stage.wait(lambda: shop.started == ["seed"])


def test_one_that_always_restarts_runs_again(shop: Seeded) -> None:
    home = shop.start_seed(restart="always")
    shop.complete(SEED)
    cut_power(shop, home)
    shop.stage.wait(lambda: shop.stage.homes().get("shop-seed") not in (None, home))


def test_a_file_that_names_no_restart_policy_at_all_is_covered(shop: Seeded) -> None:
    """Such a file may be a stack, so its services restart after a crash."""
    assert not shop.up({"seed": ON_AGENTS})
    home = shop.stage.where("shop-seed")
    assert "Restart=on-failure" in shop.stage.desired("shop-seed")["content"]
    shop.complete(SEED)
    shop.world.run(1)
    drain(shop, home)
    shop.world.run(60)
    assert shop.started == ["seed"] and shop.states()["seed"] == "completed"


@pytest.mark.parametrize("verb", ["app.restart", "app.start"])
def test_a_command_runs_it_again_after_a_move(shop: Seeded, verb: str) -> None:
    drain(shop, shop.finish_seed())
    shop.fleet.do(verb, name="shop")
    shop.stage.wait(lambda: "seed" in shop.started)


def test_only_a_changed_file_runs_it_again_in_a_release(shop: Seeded) -> None:
    drain(shop, shop.finish_seed())
    assert not shop.up({"db": DB, "seed": ON_AGENTS, "web": {}}) and shop.started == ["web"]
    assert not shop.up({"db": DB, "seed": ON_AGENTS | {"image": "app:2"}, "web": {}}) and shop.started == ["seed"]
