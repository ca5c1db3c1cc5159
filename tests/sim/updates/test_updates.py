"""Machines that update themselves, with every actor of a host, in the simulator."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec import to_builtins
from msgspec.structs import replace

from actors.operator.command import Command
from actors.replica.messages import Propose
from actors.store_client import to_json
from argosy.drivers import boot
from argosy_core.rules.records import RELEASES, ROLLOUTS_OF_RELEASES, TRUST, UPDATES
from argosy_core.rules.updates import release
from kernel.sim import Faults, World
from metrics.exporter import Exporter

from ..fleet import FleetFailure
from ..slots import Publisher
from ..stage import Stage

FAST = {"soak": 1.0, "waves": [50, 100], "canaries": 1}
WEB = "Restart=always\n[X-Argosy]\nHealthCheck=tcp://:PORT\nPort=http\n"


def updatable(world: World, folder: Path, size: int = 3) -> tuple[Stage, Publisher]:
    """Machines with slots, and units that run on them."""
    made: list[Publisher] = []
    stage = Stage(world, 1, size, before=lambda fleet: made.append(Publisher(fleet, folder)))
    [publisher] = made
    stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * size)
    stage.put(web_=WEB, agent="[X-Fleet]\nGlobal=yes")
    stage.fleet.do("unit.start", units=["web@{1..6}", "agent"])
    stage.fleet.do("release.policy", policy={"commit_after": 2.0, "drain_limit": 30.0, "trial_limit": 20.0})
    return stage, publisher


def rolling(world: World, folder: Path) -> tuple[Stage, Publisher]:
    """The same, and version 2.0 is being rolled out."""
    stage, publisher = updatable(world, folder)
    publisher.publish("2.0", 1)
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    return stage, publisher


@pytest.fixture
def world() -> Iterator[World]:
    with World(3, Faults()) as world:
        yield world


def states(stage: Stage) -> dict[str, Any]:
    return {row["machine"]: row["state"] for row in stage.fleet.do("release.status")["machines"]}


def test_a_version_reaches_one_machine_at_a_time_without_downtime(world: World, tmp_path: Path) -> None:
    """At most one is away, five of six instances always run, the lock is free at the end."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    world.run(5)
    assert set(publisher.versions().values()) == {"factory"}, "published is not rolled out"
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    fewest, most = [6], [0]
    seen: set[str] = set()

    def note() -> None:
        fewest.append(sum(unit.startswith("web@") for unit in stage.running()))
        most.append(sum(not machine.alive for machine in stage.fleet.machines))

    def over() -> bool:
        if all(machine.alive for machine in stage.fleet.machines):
            seen.update(states(stage).values())
        return set(publisher.versions().values()) == {"2.0"} and set(states(stage).values()) == {"idle"}

    stage.wait(over, 300, note)
    assert min(fewest) >= 5 and max(most) == 1
    assert {"wait-permit", "draining", "trial"} <= seen
    [lock] = stage.fleet.do("lock.status")
    assert not lock["holders"] and not lock["queue"]
    assert [row["event"] for row in lock["history"] if row["event"] != "phase"] == ["granted", "released"] * 3
    assert {row["state"] for row in stage.fleet.do("machine.list")} == {"ready"}
    stage.wait(lambda: stage.where("agent") == "m1m2m3")
    world.run(10)
    assert sum(" loses power" in line for line in world.log) == 3


def test_agents_update_themselves(world: World, tmp_path: Path) -> None:
    """They order their own drain and reboot, get the chunks from voters and from each other, and come back."""
    made: list[Publisher] = []
    stage = Stage(world, 1, 3, before=lambda fleet: made.append(Publisher(fleet, tmp_path)), agents=2)
    stage.fleet.do("release.policy", policy={"commit_after": 2.0, "drain_limit": 30.0, "trial_limit": 20.0})
    made[0].publish("2.0", 1)
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: set(made[0].versions().values()) == {"2.0"} and set(states(stage).values()) == {"idle"}, 300)
    assert [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * 5


@pytest.mark.parametrize("version", ["crash", "sick"])
def test_a_broken_version_rolls_back_once_and_a_newer_one_is_installed(
    world: World, tmp_path: Path, version: str
) -> None:
    """After a crash at the start or a failed required check it rolls back, is not retried, and halts the rollout."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish(version, 1)
    stage.fleet.do("release.rollout", version=version, plan={**FAST, "failures_max": 1})
    stage.wait(lambda: stage.fleet.do("release.status").get("halted"), 300)
    stage.wait(
        lambda: set(publisher.versions().values()) == {"factory"} and not stage.fleet.do("lock.status")[0]["holders"],
        120,
    )
    tried = [line for line in world.log if f"runs version {version}" in line]
    assert len({line.split()[1] for line in tried}) == 1, "only the canary"
    assert len(tried) == (3 if version == "crash" else 1)
    world.run(60)
    assert len([line for line in world.log if f"runs version {version}" in line]) == len(tried)
    canary = tried[0].split()[1]
    row = next(row for row in stage.fleet.do("release.status")["machines"] if row["machine"] == canary)
    assert row["failed"] == [version] and row["state"] in ("refused", "halted") and "did not work here" in row["reason"]
    assert {row["state"] for row in stage.fleet.do("machine.list")} == {"ready"}
    publisher.publish("3.0", 2)
    stage.fleet.do("release.rollout", version="3.0", plan=FAST)
    stage.wait(lambda: set(publisher.versions().values()) == {"3.0"}, 300)


def test_a_floor_is_never_skipped(world: World, tmp_path: Path) -> None:
    """From the first version through the second to the third, though the third was asked for."""
    stage, publisher = updatable(world, tmp_path)
    for number, floor in ((1, 0), (2, 1), (3, 2)):
        publisher.publish(f"v{number}", number, floor)
    stage.fleet.do("release.rollout", version="v3", plan={**FAST, "soak": 0.0})
    stage.wait(lambda: set(publisher.versions().values()) == {"v3"}, 900)
    for machine in ("m1", "m2", "m3"):
        runs = [line.split()[-1] for line in world.log if f" {machine} runs version" in line]
        assert runs == ["factory", "v1", "v2", "v3"]


def test_no_lock_is_taken_outside_the_window_or_while_blocked(world: World, tmp_path: Path) -> None:
    """A blocker that appears after the grant releases the lock, and the units return."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    stage.fleet.do("release.policy", policy={"windows": ["2031-01-01 00:00 UTC for 1h"]})
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: "wait-window" in states(stage).values(), 60)
    world.run(10)
    assert not stage.fleet.do("lock.status")[0]["history"]
    stage.put(backup="[X-Fleet]\nGlobal=yes")
    stage.fleet.do("unit.start", units=["backup"])
    stage.fleet.do("release.policy", policy={"windows": [], "block_units": ["backup.service"]})
    stage.wait(lambda: "wait-blocker" in states(stage).values(), 60)
    world.run(10)
    assert not stage.fleet.do("lock.status")[0]["history"]
    stage.fleet.do("release.policy", policy={"block_units": [], "drain_limit": 3000.0})
    stage.put(pinned="[X-Fleet]\nMachineMetadata=nobody=1")
    stage.wait(lambda: "draining" in states(stage).values(), 60)
    stage.fleet.do("release.policy", policy={"windows": ["2031-01-01 00:00 UTC for 1h"]})
    stage.wait(
        lambda: (
            not stage.fleet.do("lock.status")[0]["holders"]
            and {r["state"] for r in stage.fleet.do("machine.list")} == {"ready"}
        ),
        60,
    )
    assert set(publisher.versions().values()) == {"factory"}
    stage.wait(lambda: len(stage.running()) == 8)


def test_a_machine_whose_lock_was_revoked_does_not_reboot(world: World, tmp_path: Path) -> None:
    """An operator releases it by force in the middle of the drain."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    stage.put(slow="[X-Fleet]\nGlobal=yes\n[Service]\nTimeoutStopSec=60s")
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: bool(stage.fleet.do("lock.status")[0]["holders"]), 120)
    [holder] = stage.fleet.do("lock.status")[0]["holders"]
    stage.fleet.do("lock.set-max", max=0)
    stage.fleet.do("lock.release", machine=holder["machine"], force=True)
    stage.wait(
        lambda: {r["state"] for r in stage.fleet.do("machine.list")} == {"ready"} and len(stage.running()) == 7, 60
    )
    assert set(publisher.versions().values()) == {"factory"}
    stage.wait(lambda: set(states(stage).values()) == {"wait-lock", "wait-permit"}, 60)
    stage.fleet.do("lock.set-max", max=1)
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"}, 300)


def test_an_updater_that_is_killed_at_any_moment_resumes(world: World, tmp_path: Path) -> None:
    """The same holds when the whole host process is killed."""
    stage, publisher = rolling(world, tmp_path)
    crashes: Counter[str] = Counter()  # a version that crashes three times on a machine rightly counts as bad there

    def disturb() -> bool:
        machine = world.random.choice([m for m in stage.fleet.machines if m.alive] or [None])
        if machine is not None and world.random.random() < 0.7:
            for box in machine.host.system.mailboxes():
                if box.path.endswith("updater"):
                    box.ref.kill()
        elif (
            machine is not None
            and crashes[machine.name] < boot.TRIES - 1
            and sum(m.alive for m in stage.fleet.machines) == 3
        ):
            crashes[machine.name] += 1
            machine.crash(power=False)
            world.call_later(1.0, lambda: machine.alive or machine.start())
        return set(publisher.versions().values()) == {"2.0"} and len(publisher.versions()) == 3

    for _ in range(200):
        world.run(1.7)
        if disturb():
            break
    stage.wait(
        lambda: set(publisher.versions().values()) == {"2.0"} and not stage.fleet.do("lock.status")[0]["holders"], 200
    )
    stage.wait(lambda: {r["state"] for r in stage.fleet.do("machine.list")} == {"ready"}, 60)


def _holders(stage: Stage) -> list[dict[str, Any]]:
    holders: list[dict[str, Any]] = stage.fleet.do("lock.status")[0]["holders"]
    return holders


def _page(stage: Stage) -> str:
    """What the metrics of the machines say, without their comments."""
    pages = [_page_of(machine) for machine in stage.fleet.machines if machine.alive]
    return "\n".join(line for page in pages for line in page.splitlines() if not line.startswith("#"))


def test_a_holder_that_never_returns_is_overdue_and_keeps_the_lock(world: World, tmp_path: Path) -> None:
    """Its machine is lost; the page and the status say so; nobody else is granted the lock."""
    stage, _ = updatable(world, tmp_path)
    stage.fleet.do("lock.acquire", machine="m3", reason="by hand", wait=0.0)
    stage.fleet.machines[2].crash()
    world.run(60)
    assert not _holders(stage)[0]["overdue"] and 'argosy_lock_overdue{group="default"} 0' in _page(stage)
    world.run(900)
    [holder] = _holders(stage)
    assert holder["overdue"] and holder["machine"] == "m3"
    assert 'argosy_lock_overdue{group="default"} 1' in _page(stage)
    assert not stage.fleet.do("lock.acquire", machine="m1", reason="update", wait=0.0)["granted"]


def test_the_lock_is_kept_until_the_machine_is_healthy(world: World, tmp_path: Path) -> None:
    """A required check fails for half a minute after the reboot; the version is kept all the same."""
    stage, publisher = updatable(world, tmp_path)
    stage.fleet.do("release.policy", policy={"trial_limit": 120.0})
    publisher.sick = {"m1", "m2", "m3"}
    publisher.publish("2.0", 1)
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: "trial" in states(stage).values(), 120)
    [holder] = _holders(stage)
    for _ in range(30):
        world.run(1.0)
        assert [h["machine"] for h in _holders(stage)] == [holder["machine"]] and states(stage)[
            holder["machine"]
        ] == "trial"
    publisher.sick = set()
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"} and not _holders(stage), 300)


def test_a_machine_that_stays_unhealthy_keeps_the_lock(world: World, tmp_path: Path) -> None:
    """This holds after a rollback too: the next machine to update would fail the same way."""
    stage, publisher = rolling(world, tmp_path)
    stage.wait(lambda: bool(_holders(stage)), 120)
    publisher.sick = {"m1", "m2", "m3"}
    stage.wait(lambda: "settling" in states(stage).values(), 200)
    [holder] = _holders(stage)
    world.run(60)
    assert [h["machine"] for h in _holders(stage)] == [holder["machine"]]
    row = next(r for r in stage.fleet.do("release.status")["machines"] if r["machine"] == holder["machine"])
    assert "keeping the lock until the machine is healthy" in row["reason"]
    assert 'argosy_update_bad_versions{found="unwell"} 1' in _page(stage)
    publisher.sick = set()
    stage.wait(lambda: not _holders(stage), 60)


def test_an_update_that_is_pending_at_boot_does_not_pin_the_lock(world: World, tmp_path: Path) -> None:
    """The machine loses power in its drain, the window closes meanwhile: its lock is free soon after it is back."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    stage.put(pinned="[X-Fleet]\nGlobal=yes\n[Service]\nTimeoutStopSec=60s\nExecStop=/bin/slow")
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: "draining" in states(stage).values(), 120)
    [holder] = _holders(stage)
    victim = next(m for m in stage.fleet.machines if m.name == holder["machine"])
    victim.crash()
    stage.fleet.do("release.policy", policy={"windows": ["2031-01-01 00:00 UTC for 1h"]})
    world.run(8)
    assert [h["machine"] for h in _holders(stage)] == [victim.name], "its lock was freed while it was away"
    victim.start()
    stage.wait(lambda: not _holders(stage), 15)
    stage.wait(lambda: {r["state"] for r in stage.fleet.do("machine.list")} == {"ready"}, 15)
    assert set(publisher.versions().values()) == {"factory"}


def test_a_drain_that_does_not_finish_is_canceled(
    world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The machine accepts units again before the lock is released; nothing reboots, and it retries later."""
    from ..ports.processes import SimHandle

    stage, publisher = updatable(world, tmp_path)
    original = SimHandle.kill
    stuck = True

    def kill(self: SimHandle, number: int, whole: bool) -> None:
        if not (stuck and self._unit == "stuck.service"):
            original(self, number, whole)

    monkeypatch.setattr(SimHandle, "kill", kill)
    publisher.publish("2.0", 1)
    stage.put(stuck="[X-Fleet]\nGlobal=yes")
    stage.fleet.do("unit.start", units=["stuck"])
    stage.fleet.do("release.policy", policy={"drain_limit": 5.0})
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: bool(_holders(stage)), 120)
    stage.wait(lambda: not _holders(stage), 120)
    assert {r["state"] for r in stage.fleet.do("machine.list")} == {"ready"}, (
        "the lock was free before units could come back"
    )
    assert set(publisher.versions().values()) == {"factory"}

    def told() -> bool:
        reasons = [row["reason"] for row in stage.fleet.do("release.status")["machines"]]
        return any("the last drain did not finish; trying again in" in reason for reason in reasons)

    stage.wait(told, 5)
    stuck = False
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"} and not _holders(stage), 2000)


def test_a_machine_that_an_operator_drained_stays_drained(world: World, tmp_path: Path) -> None:
    """The machine is updated as well, and is as empty afterwards."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    stage.fleet.do("machine.drain", machine="m2", reason="by hand", deadline_s=20, no_block=True)
    stage.wait(lambda: not [u for u, where in stage.fleet.books.running.items() if "m2" in where], 60)
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"} and not _holders(stage), 400)
    assert {r["name"]: r["state"] for r in stage.fleet.do("machine.list")}["m2"] in ("draining", "drained")
    assert not [u for u, where in stage.fleet.books.running.items() if "m2" in where]


def test_every_machine_is_counted_in_exactly_one_state(world: World, tmp_path: Path) -> None:
    """One label of the metric is 1 at any moment, and it is the one that the status shows."""
    stage, publisher = rolling(world, tmp_path)
    seen: set[str] = set()

    def over() -> bool:
        for machine in stage.fleet.machines:
            if machine.alive:
                lines = _lines_of(machine, "argosy_update_state")
                ones = [line for line in lines if float(line.split()[-1]) == 1]
                assert len(ones) == 1 and len(lines) > 10, lines
                seen.add(ones[0].split('"')[1])
        return set(publisher.versions().values()) == {"2.0"} and not _holders(stage)

    stage.wait(over, 300)
    assert {"idle", "wait-permit", "draining", "trial"} <= seen


def _lines_of(machine: Any, metric: str) -> list[str]:
    """Render only one metric, which costs much less than the whole page."""
    samples = [sample for sample in machine.host.system.metrics() if sample.name == metric]
    return [line for line in Exporter(lambda: samples).render().decode().splitlines() if line.startswith(metric + "{")]


def _page_of(machine: Any) -> str:
    return Exporter(machine.host.system.metrics).render().decode()


# -- edge cases ------------------------------------------------------------------------------------------


def test_an_invalid_plan_is_refused_and_a_stored_one_crashes_no_host(world: World, tmp_path: Path) -> None:
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    for plan in ({"canaries": 1.5}, {"waves": [50.5, 100]}, {"canaries": True}, {"waves": "100"}, {"soak": "1"}):
        with pytest.raises(FleetFailure):
            stage.fleet.do("release.rollout", version="2.0", plan=plan, seconds=2.0)
    record = {
        "sequence": 1,
        "version": "2.0",
        "plan": {"canaries": 1.5},
        "state": "running",
        "reason": "",
        "began": 0.0,
    }
    stage.fleet.machines[0].host.raft.ask(
        Propose(["put", ROLLOUTS_OF_RELEASES + b"stable", to_json(record)]), block=False
    )
    world.run(20)
    assert all(machine.failure is None for machine in stage.fleet.machines)
    assert set(states(stage).values()) == {"halted"}


def test_a_version_that_never_started_is_not_kept(world: World, tmp_path: Path) -> None:
    """The updater dies between the order and the reboot; without a launcher that switches slots, nothing is done."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("crash", 1)
    [port] = [publisher.ports["m1"]]
    port.write(_statement(stage))
    port.change_record(lambda record: record.begin_trial("A", 60.0))
    for box in stage.fleet.machines[0].host.system.mailboxes():
        if box.path.endswith("updater"):
            box.ref.kill()
    world.run(30)
    record = port.record()
    assert not record.trial and not record.active and not record.last and not record.bad
    for other in publisher.ports.values():
        other.running = ""
    stage.fleet.do("release.rollout", version="crash", plan=FAST)
    world.run(30)
    assert set(states(stage).values()) == {"refused"} and not stage.fleet.do("lock.status")[0]["history"]


def _statement(stage: Stage) -> Any:
    store = stage.fleet.machines[0].host.raft.view.store
    [item] = [item for key, item in store.live.items() if key.startswith(RELEASES)]
    return release.statement(json.loads(item.value)["signed"])


def test_the_updater_does_not_adopt_a_foreign_lock(world: World, tmp_path: Path) -> None:
    """An operator holds it for the canary: it is neither released nor used."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    token = stage.fleet.do("lock.acquire", machine="m2", reason="by hand", wait=0.0)["token"]
    stage.fleet.do("release.rollout", version="2.0", plan={**FAST, "canaries": 0, "waves": [100]})
    world.run(40)
    [holder] = _holders(stage)
    assert (holder["machine"], holder["token"]) == ("m2", token)
    assert set(publisher.versions().values()) == {"factory"}
    row = next(r for r in stage.fleet.do("release.status")["machines"] if r["machine"] == "m2")
    assert row["state"] == "wait-lock" and "held for this machine by operator" in row["reason"]
    stage.fleet.do("lock.release", machine="m2", token=token)
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"}, 300)


def test_only_the_release_that_was_named_is_taken(world: World, tmp_path: Path) -> None:
    """It expires before a machine has it: an older one that nobody rolled out is not taken in its place."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("withdrawn", 1)
    publisher.publish("2.0", 2)
    stage.fleet.do("lock.set-max", max=0)
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    world.run(10)
    for machine in stage.fleet.machines:
        machine.offset += 86400 * 400
    stage.fleet.do("lock.set-max", max=1)
    world.run(60)
    assert set(publisher.versions().values()) == {"factory"}
    assert set(states(stage).values()) == {"refused"}
    assert all("expired" in row["reason"] for row in stage.fleet.do("release.status")["machines"])


def test_an_acknowledged_or_forgotten_failure_blocks_no_machine(world: World, tmp_path: Path) -> None:
    """resume skips the machines that failed; forget lets one try again; a removed machine does not count."""
    stage, publisher = updatable(world, tmp_path)
    publisher.sick = {"m1", "m2", "m3"}
    publisher.publish("2.0", 1)
    stage.fleet.do("release.rollout", version="2.0", plan={**FAST, "failures_max": 1})
    stage.wait(lambda: stage.fleet.do("release.status").get("halted"), 300)
    publisher.sick = set()
    stage.wait(lambda: not _holders(stage), 200)
    [failed] = [row["machine"] for row in stage.fleet.do("release.status")["machines"] if row["failed"]]
    stage.fleet.do("release.halt")
    stage.fleet.do("release.resume")
    stage.wait(lambda: sorted(publisher.versions().values()) == ["2.0", "2.0", "factory"], 300)
    assert publisher.versions()[failed] == "factory"
    stage.fleet.do("release.forget", machine=failed)
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"}, 300)


def test_keys_that_changed_twice_while_a_machine_was_away_reach_it(world: World, tmp_path: Path) -> None:
    from argosy.drivers.slots import artefact
    from argosy_core.rules.updates import release

    stage, publisher = updatable(world, tmp_path)
    publisher.publish("1.0", 1)
    world.run(5)
    stage.fleet.machines[2].crash()
    private = publisher.private
    for version in (2, 3):
        fresh, public = artefact.make_key()
        signed = release.sign(release.unsigned(release.Trust(version, 1, (public,))), private)
        stage.fleet.do("release.trust", envelope=to_builtins(release.sign(signed, fresh)))
        private = fresh
    publisher.private = private
    stage.fleet.machines[2].start()
    world.run(15)
    publisher.publish("2.0", 2)
    stage.fleet.do("release.rollout", version="2.0", plan=FAST)
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"}, 400)


def test_the_quorum_is_checked_again_before_the_reboot(world: World, tmp_path: Path) -> None:
    """Another voter is lost during the drain: the update is canceled, and the majority remains."""
    stage, publisher = rolling(world, tmp_path)
    stage.wait(lambda: bool(_holders(stage)), 120)
    [holder] = _holders(stage)
    other = next(m for m in stage.fleet.machines if m.name != holder["machine"])
    other.crash()
    for _ in range(40):
        world.run(1.0)
        assert sum(machine.alive for machine in stage.fleet.machines) == 2
    other.start()
    stage.wait(lambda: set(publisher.versions().values()) == {"2.0"}, 600)


def test_a_release_is_offered_when_all_of_it_can_be_fetched(world: World, tmp_path: Path) -> None:
    """Chunks are stored first, and a reused name refers to the newest release."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    first = _statement(stage)
    made = replace(first, sequence=2, manifest="ab" * 32)
    envelope = to_builtins(release.sign(release.unsigned(made), publisher.private))
    with pytest.raises(FleetFailure, match="1 pieces of version 2.0 are missing on this machine"):
        stage.fleet.do("release.publish", envelope=envelope, seconds=2.0)
    with pytest.raises(FleetFailure, match="is not a hash"):
        stage.fleet.do("release.missing", manifest="zz", seconds=2.0)
    again = replace(first, sequence=2)
    envelope = to_builtins(release.sign(release.unsigned(again), publisher.private))
    stage.fleet.do("release.publish", envelope=envelope)
    assert stage.fleet.do("release.rollout", version="2.0", plan=FAST)["sequence"] == 2


def test_waiting_for_a_lock_has_a_timeout(world: World, tmp_path: Path) -> None:
    """A timeout that is not a number is refused."""
    stage, _ = updatable(world, tmp_path)
    for wait in (float("nan"), -1.0, 1e9):
        with pytest.raises(FleetFailure, match="seconds from 0 to 86400"):
            stage.fleet.do("lock.acquire", machine="x", wait=wait, seconds=2.0)


def test_lost_signing_keys_stop_updates_with_a_message(world: World, tmp_path: Path) -> None:
    """Nothing else stops, and the machine stays visible."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    world.run(5)
    machine = stage.fleet.machines[1]
    (tmp_path / machine.name / "slots" / "trust.json").write_text("")
    machine.crash(power=False)
    machine.start()
    stage.fleet.do("release.rollout", version="2.0", plan={**FAST, "canaries": 3})

    def row() -> Any:
        return next(row for row in stage.fleet.do("release.status")["machines"] if row["machine"] == machine.name)

    stage.wait(lambda: "trust.json is damaged" in row()["reason"], 120)
    stage.wait(lambda: sorted(publisher.versions().values()) == ["2.0", "2.0", "factory"], 300)


def test_two_machines_never_reboot_at_once_even_if_they_crash(world: World, tmp_path: Path) -> None:
    """A holder that died is overdue and keeps the lock, until an operator removes the machine."""
    stage, publisher = updatable(world, tmp_path, size=5)
    publisher.publish("2.0", 1)
    publisher.lost = True  # no machine comes back from a reboot
    stage.fleet.do("release.rollout", version="2.0", plan={**FAST, "canaries": 5, "failures_max": 5})
    removed: set[str] = set()
    for _ in range(3):
        stage.wait(lambda: any(not m.alive and m.name not in removed for m in stage.fleet.machines), 300)
        for _ in range(50):
            world.run(5.0)
            assert sum(not m.alive and m.name not in removed for m in stage.fleet.machines) == 1
        [holder] = _holders(stage)
        assert holder["overdue"]
        stage.fleet.do("lock.acquire", machine="x", wait=0.0)
        assert 'argosy_lock_refusals_total{kind="held"} 0' not in _page_of(
            next(m for m in stage.fleet.machines if m.alive)
        )
        stage.fleet.do("machine.remove", machine=holder["machine"])
        removed.add(holder["machine"])


def test_users_and_metrics_block_only_their_machine(world: World, tmp_path: Path) -> None:
    """A login blocks one machine, and a query with a result blocks all; after the grant it releases the lock."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("2.0", 1)
    stage.fleet.do("release.policy", policy={"block_queries": ["http://prometheus:9090 bad"]})
    stage.fleet.do("release.rollout", version="2.0", plan={**FAST, "canaries": 3})
    stage.wait(lambda: set(states(stage).values()) == {"wait-blocker"}, 60)
    world.run(10)
    assert not stage.fleet.do("lock.status")[0]["history"]
    where = stage.fleet.machines[1].place
    where.users.append("alice on tty1")
    stage.fleet.do("release.policy", policy={"block_queries": ["http://prometheus:9090 good"], "block_users": True})
    stage.wait(lambda: sorted(publisher.versions().values()) == ["2.0", "2.0", "factory"], 300)
    world.run(10)
    row = next(row for row in stage.fleet.do("release.status")["machines"] if row["machine"] == "m2")
    assert row["state"] == "wait-blocker" and row["reason"].endswith("logged in: alice on tty1")
    where.users.clear()
    stage.fleet.do("release.policy", policy={"drain_limit": 3000.0})
    stage.put(pinned="[X-Fleet]\nMachineMetadata=nobody=1")
    stage.wait(lambda: states(stage)["m2"] == "draining", 60)
    where.users.append("bob on pts/0")
    stage.wait(lambda: not _holders(stage) and {r["state"] for r in stage.fleet.do("machine.list")} == {"ready"}, 60)
    assert publisher.versions()["m2"] == "factory"
    where.users.clear()
    stage.wait(lambda: publisher.versions()["m2"] == "2.0", 300)


def test_without_a_quorum_no_lock_is_granted_and_no_machine_reboots(world: World, tmp_path: Path) -> None:
    """Requests time out, the status is marked as stale, and an update in progress does not advance."""
    stage, publisher = rolling(world, tmp_path)
    stage.wait(lambda: "draining" in states(stage).values(), 60)
    [holder] = _holders(stage)
    machine = stage.machine(holder["machine"])
    for other in stage.fleet.machines:
        if other is not machine:
            other.crash()
    reboots = sum(f"{machine.name} loses power" in line for line in world.log)
    world.run(10)
    asked = machine.host.control.ask(Command("lock.acquire", {"machine": "x"}), block=False)
    told = machine.host.control.ask(Command("lock.status", {}), block=False)
    world.run(20)
    assert asked.error is not None and told.value[0]["stale"]
    world.run(120)
    assert sum(f"{machine.name} loses power" in line for line in world.log) == reboots and machine.alive
    assert publisher.versions()[machine.name] == "factory"


@pytest.mark.parametrize(
    ("code", "change"),
    [
        ("no-key", {}),
        ("forged", {"manifest": "cd" * 32}),
        ("threshold", {}),
        ("expired", {"expires": 1_600_000_000}),
        ("product", {"product": "other"}),
        ("floor", {"sequence": 5, "floor": 3}),
        ("malformed", {"size": -1}),
        ("damaged", {}),
    ],
)
def test_a_tampered_release_changes_no_slot(world: World, tmp_path: Path, code: str, change: dict[str, Any]) -> None:
    """The release bypasses the API's checks and is written to the store: each machine refuses it with the reason."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("1.0", 1)
    signed = {**to_builtins(_statement(stage)), "sequence": 2, "version": "2.0", **change}
    if signed["expires"] < signed["created"]:
        signed["created"] = signed["expires"] - 1000
    envelope = to_builtins(release.sign(release.Envelope(signed, {}), publisher.private))
    if code == "forged":
        envelope["signed"]["manifest"] = "ab" * 32
    elif code == "threshold":
        envelope["signatures"] = {}
    elif code == "damaged":
        bad = tmp_path / "m1" / "releases"
        path = next(bad.glob(f"??/{signed['manifest']}"))
        path.write_bytes(path.read_bytes()[:-1] + b"!")
    number = signed["sequence"]
    record = {
        "sequence": number,
        "version": "2.0",
        "plan": {**FAST, "canaries": 3, "failures_max": 2, "failure_percent": 10},
        "state": "running",
        "reason": "",
        "began": 0.0,
    }
    puts = [
        ["put", RELEASES + b"stable/%016d" % number, to_json(envelope)],
        ["put", ROLLOUTS_OF_RELEASES + b"stable", to_json(record)],
    ]
    if code == "floor":  # nor does another lead to it
        puts.append(["delete", RELEASES + b"stable/%016d" % 1])
    if code == "no-key":
        # The keys go first: a machine that starts would copy them from the store again.
        no_keys = Propose(["txn", [], [["delete", TRUST]], []])
        stage.fleet._until(lambda m: m.host.raft.ask(no_keys, block=False), 30.0, "the removal of the keys")
        world.run(1)
        for machine in stage.fleet.machines:
            (tmp_path / machine.name / "slots" / "trust.json").unlink(missing_ok=True)
            machine.crash()
    before = {m.name: _slots_of(tmp_path / m.name) for m in stage.fleet.machines}
    for machine in stage.fleet.machines:
        machine.alive or machine.start()
    stage.wait(lambda: stage.fleet.do("cluster.status")["leader"])
    stage.fleet._until(
        lambda m: m.host.raft.ask(Propose(["txn", [], puts, []]), block=False), 30.0, "the tampered release"
    )
    world.run(30)
    assert {m.name: _slots_of(tmp_path / m.name) for m in stage.fleet.machines} == before
    assert not stage.fleet.do("lock.status")[0]["history"]
    [reason] = {row["reason"] for row in stage.fleet.do("release.status")["machines"]}
    assert reason.startswith(
        {"floor": "no published release leads", "damaged": "version 2.0: 1 pieces"}.get(code, f"{code}: ")
    ), reason


def _slots_of(home: Path) -> dict[str, bytes]:
    """Every file of both slots."""
    return {
        str(path): path.read_bytes()
        for slot in boot.SLOTS
        for path in sorted((home / "slots" / slot).rglob("*"))
        if path.is_file()
    }


def test_machines_follow_channels_and_locks_of_their_own(world: World, tmp_path: Path) -> None:
    """Their metadata selects them, also after a change; machines of another channel are not waited for."""
    stage, publisher = updatable(world, tmp_path)
    publisher.publish("1.0", 1)
    publisher.publish("9.0", 9, channel="beta")
    stage.fleet.do("machine.metadata", machine="m3", metadata={"update-channel": "beta", "reboot-group": "rack2"})
    stage.wait(
        lambda: {row["machine"] for row in stage.fleet.do("release.status", channel="beta")["machines"]} == {"m3"}
    )
    stage.fleet.do("release.rollout", version="1.0", plan={**FAST, "canaries": 2, "waves": [100]})
    stage.wait(lambda: [publisher.versions()[name] for name in ("m1", "m2", "m3")] == ["1.0", "1.0", "factory"], 300)
    stage.fleet.do("lock.acquire", machine="somebody")  # of the default group, to which m3 does not belong
    stage.fleet.do("release.rollout", version="9.0", channel="beta", plan=FAST)
    stage.wait(lambda: publisher.versions()["m3"] == "9.0", 300)
    stage.wait(lambda: states_of(stage, "beta") == {"m3": "idle"}, 60)
    rows = {row["group"]: row for row in stage.fleet.do("lock.status")}
    assert [(e["event"], e["machine"]) for e in rows["rack2"]["history"] if e["event"] != "phase"] == [
        ("granted", "m3"),
        ("released", "m3"),
    ]
    assert "m3" not in {entry["machine"] for entry in rows["default"]["history"]}
    stage.fleet.do("machine.metadata", machine="m2", metadata={"update-channel": "No Such"})
    stage.wait(
        lambda: any(
            "metadata update-channel: 'No Such' is not a channel" in row["reason"] for row in _rows(stage, "No Such")
        ),
        10,
    )
    stage.fleet.do("machine.metadata", machine="m2", metadata={"update-channel": ""})
    stage.wait(lambda: states(stage) == {"m1": "idle", "m2": "idle"}, 10)


def states_of(stage: Stage, channel: str) -> dict[str, Any]:
    return {row["machine"]: row["state"] for row in stage.fleet.do("release.status", channel=channel)["machines"]}


def _rows(stage: Stage, channel: str) -> list[dict[str, Any]]:
    """The rows of machines that name a channel, whether or not it is valid."""
    store = stage.fleet.machines[0].host.raft.view.store
    said = [json.loads(item.value) for key, item in store.live.items() if key.startswith(UPDATES)]
    return [row for row in said if row["channel"] == channel]
