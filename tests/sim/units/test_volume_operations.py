"""Moves and restores of volumes, interrupted at every step: they finish or roll back."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from actors.operator.command import Command
from actors.replica.messages import Propose
from argosy_core.rules.records import VOLUME_OPERATIONS, VOLUMES, VolumeCopy, VolumeOperation, key_of
from argosy_core.store import commands
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError
from kernel.sim import Faults, World

from ..ports.volumes import SimVolumes
from ..seeds import few_of
from ..stage import Stage

VOLUME, DB = "/var/lib/db", "StateDirectory=db\n"
ROWS, BACKUP = b"the rows of today", b"yesterday's rows"
REPOSITORY = "/backups"


class Site(Stage):
    """Three voters and two agents, a database with data, and a backup of it."""

    def __init__(self, world: World, unit: str = DB, home: str = "", **more) -> None:
        super().__init__(world, 1, agents=2, **more)
        self.wait(lambda: [row["state"] for row in self.fleet.do("machine.list")] == ["ready"] * 5)
        self.home = home or "a1"
        self.fleet.do("secret.set", name="restic-password", value=b"hunter2")
        self.fleet.do("machine.metadata", machine=self.home, metadata={"first": "yes"})
        self.put(db=unit + "[X-Argosy]\nLostAfter=1h\nAffinity=first=yes\n")
        self.fleet.do("unit.start", units=["db"])
        assert self.where("db") == self.home
        self.fleet.data[self.home][VOLUME] = ROWS
        self.fleet.repositories[REPOSITORY] = [
            (Snapshot("aaaa1111", VOLUME, 1.0), b"old rows"),
            (Snapshot("bbbb2222", VOLUME, 2.0, unsafe=""), BACKUP),
            (Snapshot("cccc3333", "another", 3.0), b"not these"),
        ]
        #: the machine and its data at each start of the database
        self.starts: list[tuple[str, bytes | None]] = []
        self._seen = (self.home, ROWS)
        world.on_step = self._watch

    def _watch(self) -> None:
        """The database never runs twice, and its data never changes under it."""
        self.fleet._check()
        where = self.where("db")
        now = (where, self.fleet.data[where].get(VOLUME)) if where else ("", None)
        if where and now != self._seen:
            assert where != self._seen[0], self.fleet.report(f"the data changed under the database: {now}")
            self.starts.append(now)
        self._seen = now

    @property
    def leader(self) -> str:
        return self.fleet.do("raft.status")["leader"]

    def operations(self) -> list[VolumeOperation]:
        """As the most recent replica has them."""
        stores = [m.host.raft.view.store for m in self.fleet.machines[:3] if m.alive and m.host.raft.view is not None]
        items = max(stores, key=lambda store: store.revision).range(VOLUME_OPERATIONS, VOLUME_OPERATIONS + b"\xff")
        return sorted((VolumeOperation.load(item.value) for _, item in items), key=lambda one: one.began)

    def move(self, machine: str = "a2") -> None:
        self.fleet.do("volume.start-move", volume=VOLUME, machine=machine)

    def restore(self, **more) -> None:
        self.fleet.do("volume.restore", **{"volume": VOLUME, "repository": REPOSITORY, **more})

    def reach(self, phase: str) -> None:
        assert self.world.run_until(lambda: self.operations()[-1].phase == phase, 60), self.operations()

    def outcome(self) -> VolumeOperation:
        """Wait until nothing is left to do, and the database runs."""
        self.wait(lambda: all(one.phase.is_over and not one.leftovers for one in self.operations()), 180)
        self.wait(lambda: self.where("db"), 60)
        return self.operations()[-1]

    def data(self) -> dict[str, dict[str, bytes]]:
        return {machine: volumes for machine, volumes in self.fleet.data.items() if volumes}

    def refused(self, verb: str, **args) -> str:
        future = self.fleet.machines[0].host.control.ask(Command(verb, {"volume": VOLUME, **args}), block=False)
        assert self.world.run_until(lambda: future.done, 30) and future.error is not None
        return str(future.error)


@contextmanager
def site(seed: int = 1, faults: Faults | None = None, **more) -> Iterator[Site]:
    with World(seed, faults or Faults()) as world:
        yield Site(world, **more)


def fail_in(monkeypatch: pytest.MonkeyPatch, method: str) -> None:
    """A method of the machines' volumes does its work, and then fails."""
    real = getattr(SimVolumes, method)

    def failing(*args):
        real(*args)
        raise VolumeError("No space left on device")

    monkeypatch.setattr(SimVolumes, method, failing)


#: What each operation asks for, and the machine and data that it ends with.
KINDS = {
    "move": (lambda here: here.move(), "a2", ROWS),
    "restore": (lambda here: here.restore(), "a1", BACKUP),
    "restore-elsewhere": (lambda here: here.restore(machine="a2"), "a2", BACKUP),
}


def check_outcome(here: Site, kind: str) -> VolumeOperation:
    """The state is entirely the new or the old one, and the database has never started with other data."""
    _, target, data = KINDS[kind]
    operation = here.outcome()
    end = (target, data) if operation.phase == "done" else ("a1", ROWS)
    kept = {"a1": {VOLUME: ROWS}} if kind == "restore-elsewhere" else {}
    replaced = {f"{operation.id}:{VOLUME}:old": ROWS} if (kind, operation.phase) == ("restore", "done") else {}
    assert here.data() == {**kept, end[0]: {VOLUME: end[1], **replaced}}, operation
    assert here.where("db") == end[0]
    assert set(here.starts) <= {("a1", ROWS), end} and here.starts[-1:] in ([], [end])
    [row] = (row for row in here.fleet.do("volume.list") if row["state"] != "left")
    assert (row["machine"], row["state"], row["units"]) == (end[0], "ready", ["db.service"])
    return operation


def interrupt(here: Site, fault: str) -> None:
    """Each machine is back after a while."""
    whom, _, how = fault.partition("-")
    leader = next(m for m in here.fleet.machines[:3] if m.host.raft.view.raft.leader == m.name)
    machine = {"leader": leader, "source": here.machine("a1"), "target": here.machine("a2")}[whom]
    if how == "actor":
        machine.host.control.ask(
            Command("actor.kill", {"path": f"{machine.name}/{'volume-operations' if whom == 'leader' else 'volumes'}"}),
            block=False,
        )
    elif how == "pause":
        machine.pause(25.0)
    else:
        machine.crash(power=how != "process")
        here.world.call_later({"process": 0.5, "reboot": 8.0, "power": 40.0}[how], machine.start)


FAULTS = [f"{whom}-{how}" for whom in ("leader", "source", "target") for how in ("power", "process", "pause", "actor")]
PHASES = ["checking", "stopping", "copying", "switching", "done"]


@pytest.mark.parametrize("kind", KINDS)
def test_an_operation_needs_no_client(kind: str) -> None:
    with site() as here:
        KINDS[kind][0](here)
        assert check_outcome(here, kind).phase == "done"
        assert len(here.starts) == 1


_FURTHER = pytest.mark.thorough("Each kind meets each phase and most faults before each merge.")
CASES = [
    pytest.param(kind, phase, fault, marks=[_FURTHER] * bool((first + second + third) % len(KINDS)))
    for first, kind in enumerate(KINDS)
    for second, phase in enumerate(PHASES)
    for third, fault in enumerate(FAULTS)
    if kind != "restore" or not fault.startswith("target")
]


@pytest.mark.parametrize(("kind", "phase", "fault"), CASES)
def test_an_interrupted_operation_finishes_or_rolls_back(kind: str, phase: str, fault: str) -> None:
    with site() as here:
        KINDS[kind][0](here)
        here.reach(phase)
        here.world.run(0.04)
        interrupt(here, fault)
        here.wait(lambda: all(machine.alive and not machine.paused for machine in here.fleet.machines), 45)
        here.world.run(5)
        operation = check_outcome(here, kind)
        if fault.startswith("leader") or fault.endswith(("process", "actor")):
            assert operation.phase == "done", operation


@pytest.mark.parametrize("after_s", [0.25, 0.3, 0.35])
def test_a_target_that_falls_silent_during_a_copy_stops_the_database_only_briefly(after_s: float) -> None:
    """A piece may take two minutes, and nothing resets the connection to a machine without power."""
    with site() as here:
        here.move()
        here.reach("copying")
        here.world.run(after_s)
        here.world.partition({"a2"})
        here.wait(lambda: here.where("db") == "a1", 30)
        assert here.starts == [("a1", ROWS)]


@pytest.mark.parametrize("seed", few_of(range(15), 1))
def test_faults_at_any_moment_on_a_bad_network(seed: int) -> None:
    kind = list(KINDS)[seed % len(KINDS)]
    with site(seed, Faults(loss=0.01, duplicate=0.03, reorder=0.05, delay_s_max=0.01)) as here:
        KINDS[kind][0](here)
        here.world.run(here.world.random.random() * 2)
        interrupt(here, here.world.random.choice([*FAULTS, "source-reboot", "target-reboot"]))
        here.world.run(45)
        check_outcome(here, kind)


@pytest.mark.parametrize(
    ("kind", "method"),
    [
        *(("move", method) for method in ("measure", "prepare", "send", "read", "write", "finish", "switch")),
        *((kind, method) for kind in ("restore", "restore-elsewhere") for method in ("snapshots", "fetch", "switch")),
    ],
)
def test_a_step_that_fails_leaves_the_old_data_and_says_why(kind: str, method: str, monkeypatch) -> None:
    with site() as here:
        fail_in(monkeypatch, method)
        KINDS[kind][0](here)
        assert check_outcome(here, kind).phase == "failed"
        for text in (here.fleet.do("volume.list")[0]["operation"], here.why("db")):
            assert "failed: on a" in text and "No space left on device" in text


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"repository": "/bakups"}, "Is there a repository"),
        ({"snapshot": "dddd"}, "the repository has no backup dddd"),
        ({"machine": "a2"}, "there is other data in its place"),
    ],
)
def test_a_restore_that_cannot_work_stops_nothing(change: dict, said: str) -> None:
    with site() as here:
        here.fleet.data["a2"][VOLUME] = b"somebody else's"
        here.restore(**change)
        assert said in here.outcome().reason
        assert here.starts == [] and here.data() == {"a1": {VOLUME: ROWS}, "a2": {VOLUME: b"somebody else's"}}
        here.restore(snapshot="aaaa", machine="a2", overwrite=True)
        assert here.outcome().phase == "done" and here.starts == [("a2", b"old rows")]


def test_a_move_that_cannot_work_stops_nothing() -> None:
    with site() as here:
        here.fleet.data["a2"][VOLUME] = b"somebody else's"
        here.move()
        assert here.outcome().reason.startswith("on a2: volume /var/lib/db: there is other data in its place")
        here.put(web="[X-Fleet]\nConflicts=db.service\nMachineMetadata=machine=m1\n")
        here.fleet.do("unit.start", units=["web"])
        assert "db.service could not run on m1: web.service" in here.refused("volume.start-move", machine="m1")
        assert here.starts == [] and here.data()["a2"] == {VOLUME: b"somebody else's"}


@pytest.mark.parametrize("phase", ["checking", "stopping", "copying"])
@pytest.mark.parametrize("kind", ["move", "restore"])
def test_an_operation_can_be_canceled(kind: str, phase: str) -> None:
    with site() as here:
        KINDS[kind][0](here)
        here.reach(phase)
        here.fleet.do("volume.cancel", volume=VOLUME)
        assert check_outcome(here, kind).reason == "it was canceled"


def test_listings_show_an_operation_and_other_commands_wait_for_it() -> None:
    """The same command finds the operation under way."""
    with site() as here:
        here.fleet.data["a1"][VOLUME] = rows = ROWS * 40
        here._seen = ("a1", rows)
        here.move()
        here.wait(lambda: here.operations()[-1].done_bytes)
        [row] = (row for row in here.fleet.do("volume.list") if row["state"] != "left")
        assert (row["state"], row["moving_to"]) == ("moving", "a2")
        assert re.fullmatch(r"move to a2: copying, \d+B of 680B, \d+B/s, 0:00:\d\d left", row["operation"])
        assert row["copy"]["total_bytes"] == 680 and row["copy"]["rate"] and row["copy"]["seconds_left"]
        assert here.why("db").startswith("it waits for its volume /var/lib/db (move to a2: copying, ")
        here.move()
        assert len(here.operations()) == 1
        for verb, more in (("start-move", {"machine": "m1"}), ("restore", {"repository": REPOSITORY}), ("forget", {})):
            assert "is busy (move to a2" in here.refused(f"volume.{verb}", **more)
        here.move("a1")
        assert here.outcome().reason == "it was canceled" and here.data() == {"a1": {VOLUME: rows}}


def test_the_database_of_a_lost_machine_starts_from_its_backup() -> None:
    """Never with an empty volume, and without waiting for LostAfter=; the machine keeps its data when it returns."""
    with site() as here:
        here.machine("a1").crash(power=True)
        here.wait(lambda: "argosy volume restore /var/lib/db --machine" in here.why("db"))
        assert "--machine names another" in here.refused("volume.restore", repository=REPOSITORY)
        assert [row["id"] for row in here.fleet.do("volume.backups", volume=VOLUME, repository=REPOSITORY)] == [
            "aaaa1111",
            "bbbb2222",
        ]
        here.restore(machine="a2", repository="/bakups")
        here.reach("failed")
        here.world.run(10)
        here.restore(machine="a2")
        assert here.outcome().notes == ("the old data on a1 is not deleted, and no unit uses it",)
        here.machine("a1").start()
        here.world.run(10)
        assert here.starts == [("a2", BACKUP)] and here.data() == {"a1": {VOLUME: ROWS}, "a2": {VOLUME: BACKUP}}


@pytest.mark.parametrize("second", [REPOSITORY, "/bakups"])
def test_a_restore_whose_machine_is_lost_halfway_gives_way_to_another(second: str) -> None:
    """If that fails as well, the first one still holds the volume and finishes when its machine is back."""
    with site() as here:
        here.restore()
        here.reach("switching")
        here.machine("a1").crash(power=True)
        here.world.run(30)
        assert here.operations()[-1].phase == "switching"
        here.restore(machine="a2", repository=second)
        here.world.run(10)
        here.machine("a1").start()
        here.outcome()
        assert here.starts == [("a2" if second == REPOSITORY else "a1", BACKUP)]
        names = [name for volumes in here.data().values() for name in volumes]
        assert all(name == VOLUME or name.endswith(":old") for name in names)


def test_a_volume_is_restored_into_a_cluster_that_does_not_have_it() -> None:
    """A unit that is started meanwhile waits for the data."""
    with site() as here:
        here.fleet.do("unit.unload", units=["db"])
        here.fleet.do("volume.forget", volume=VOLUME)
        here.restore(machine="a2")
        here.fleet.do("unit.start", units=["db"], no_block=True)
        assert here.outcome().phase == "done" and here.starts == [("a2", BACKUP)]


def test_the_volumes_of_a_unit_move_together() -> None:
    """With the other units of those volumes; a restore that would part them is refused."""
    with site(unit=DB + "StateDirectory=logs db/inner\n") as here:
        here.put(shipper="StateDirectory=logs\n")
        here.fleet.do("unit.start", units=["shipper"])
        here.fleet.data["a1"]["/var/lib/logs"] = b"lines"
        said = here.refused("volume.restore", repository=REPOSITORY, machine="a2")
        assert "db.service also uses /var/lib/logs, which is on a1" in said
        here.move()
        assert here.outcome().volumes == (VOLUME, "/var/lib/db/inner", "/var/lib/logs")
        here.until("db", "shipper")
        assert here.homes() == {"db": "a2", "shipper": "a2"}
        assert here.data() == {"a2": {VOLUME: ROWS, "/var/lib/logs": b"lines"}}


def test_a_unit_returns_to_its_drained_machine_after_a_failed_move(monkeypatch) -> None:
    """It may stay there until the deadline of the drain, and no longer."""
    with site() as here:
        here.fleet.do("machine.drain", machine="a1", deadline_s=30, no_block=True)
        fail_in(monkeypatch, "write")
        here.move()
        assert here.outcome().phase == "failed" and here.starts == [("a1", ROWS)]
        here.world.run(40)
        assert not here.running() and len(here.starts) == 1


def test_a_move_that_an_earlier_client_has_left_is_shown_and_can_be_ended() -> None:
    with site() as here:
        raft = here.fleet.machines[0].host.raft
        key = key_of(VOLUMES, "a1", VOLUME)
        marked = replace(VolumeCopy.load(raft.view.store.live[key].value), target="a2")
        raft.ask(Propose(commands.put(key, marked.dump())), block=False)
        here.world.run(5)
        assert "'argosy volume cancel /var/lib/db' ends it" in here.fleet.do("volume.list")[0]["operation"]
        here.fleet.do("volume.cancel", volume=VOLUME)
        here.until("db")
        assert here.starts == [("a1", ROWS)]


def test_a_request_of_a_former_leader_changes_nothing() -> None:
    """Its ticket was replaced by the next leader's."""
    with site() as here:
        worker = here.machine("a2").host.system.find("volumes")

        def ask(**request):
            future = worker.ask(Command("volumes", {"volume": VOLUME, **request}), block=False)
            assert here.world.run_until(lambda: future.done, 5)
            return future

        stale = ask(type="TakeTicket").value
        here.move()
        here.outcome()
        assert "out of date" in str(ask(type="Step", operation="x", action="delete", ticket=stale).error)
        fresh = ask(type="TakeTicket").value
        late = ask(type="Step", operation="x", action="delete", units=["db.service"], ticket=fresh)
        assert "db.service has not ended" in str(late.error) and here.data() == {"a2": {VOLUME: ROWS}}


def test_a_restore_does_not_replace_the_data_of_another_instance() -> None:
    with site() as here:
        here.put(pg_="StateDirectory=pg\n[X-Argosy]\nMaxPerMachine=1\n")
        here.fleet.do("unit.start", units=["pg@1", "pg@2"])
        request = {"volume": "/var/lib/pg", "repository": REPOSITORY, "machine": here.where("pg@2")}
        assert "--from names the one whose data" in here.refused("volume.restore", **request)
        assert "has a volume /var/lib/pg of its own" in here.refused(
            "volume.restore", source=here.where("pg@1"), **request
        )


@pytest.mark.parametrize("kind", ["move", "restore"])
def test_no_unit_displaces_the_stopped_database(kind: str) -> None:
    """Neither where it was nor where it goes."""
    with site() as here:
        KINDS[kind][0](here)
        here.put(rival=f"[X-Fleet]\nConflicts=db.service\nMachineMetadata=machine={KINDS[kind][1]}\n")
        here.fleet.do("unit.start", units=["rival"], no_block=True)
        assert check_outcome(here, kind).phase == "done" and here.running() == {"db"}


def test_a_directory_inside_the_volume_is_not_taken_from_its_unit() -> None:
    with site() as here:
        here.put(
            inner="StateDirectory=db/inner\n[X-Fleet]\nMachineID=m1\n",
            everywhere="StateDirectory=db/g\n[X-Fleet]\nGlobal=yes\n",
            late="StateDirectory=db/late\n[X-Fleet]\nMachineID=a1\n",
        )
        here.fleet.do("unit.start", units=["inner"])
        said = here.refused("volume.restore", repository=REPOSITORY, machine="m1", overwrite=True)
        assert "m1 has a volume /var/lib/db/inner of its own" in said
        here.fleet.do("unit.start", units=["everywhere"])
        assert "everywhere.service uses /var/lib/db/g on a1" in here.refused("volume.start-move", machine="a2")
        here.fleet.do("unit.unload", units=["everywhere"])
        here.move()
        here.fleet.do("unit.start", units=["late"], no_block=True)
        assert here.world.run_until(lambda: "late" in here.running(), 30)
        assert here.operations()[-1].phase == "done" and "a1" not in here.operations()[-1].leftovers


def test_a_unit_waits_for_a_volume_that_could_not_be_restored() -> None:
    """It starts with an empty one only when the operator says so."""
    with site() as here:
        here.fleet.do("unit.unload", units=["db"])
        here.fleet.do("volume.forget", volume=VOLUME)
        here.restore(machine="a2", repository="/bakups")
        here.fleet.do("unit.start", units=["db"], no_block=True)
        here.world.run(10)
        assert here.starts == [] and "could not be restored (on a2: restic" in here.why("db")
        assert [row["state"] for row in here.fleet.do("volume.list")] == ["missing"]
        here.fleet.do("volume.forget", volume=VOLUME)
        here.until("db")


def test_a_unit_returns_to_a_drained_machine_that_was_away() -> None:
    with site() as here:
        here.fleet.do("machine.drain", machine="a1", deadline_s=3600, no_block=True)
        here.move()
        here.reach("copying")
        here.machine("a1").crash(power=True)
        here.world.run(100)
        here.machine("a1").start()
        assert check_outcome(here, "move").reason == "a1 was lost"


def test_the_first_of_two_lost_volumes_is_restored_without_an_error() -> None:
    with site(unit=DB + "StateDirectory=logs\n") as here:
        here.machine("a1").crash(power=True)
        here.wait(lambda: here.state("a1") == "lost")
        here.restore(machine="a2")
        here.reach("done")
        row = here.fleet.do("volume.operation", id=here.operations()[-1].id)
        assert not row["failing"] and "db.service waits for /var/lib/logs" in row["notes"][-1]
        here.restore(volume="/var/lib/logs", snapshot="cccc", machine="a2")
        here.outcome()
        assert here.starts == [("a2", BACKUP)]


def test_an_unsafe_backup_is_restored_only_by_choice_and_with_a_warning() -> None:
    with site() as here:
        here.fleet.repositories[REPOSITORY].append((Snapshot("dddd4444", VOLUME, 4.0, unsafe="no room"), b"torn"))
        here.restore()
        assert "--snapshot bbbb2222 restores the last safe one" in here.outcome().reason
        assert here.data() == {"a1": {VOLUME: ROWS}}
        here.restore(snapshot="dddd", machine="a2")
        assert here.outcome().notes[0].startswith("backup dddd4444 is unsafe (no room)")
        assert here.data()["a2"] == {VOLUME: b"torn"}


def test_a_move_waits_for_a_long_grace_period(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy_core.rules.volumes.operations.STOP_WAIT_S", 5.0)
    with World(1, Faults()) as world:
        site = Site(world, f"{DB}TimeoutStopSec=100\n")
        site.machine(site.home).place.stop_s = 10
        site.move()
        site.wait(lambda: site.starts)
        assert site.starts == [("a2", ROWS)]


def test_an_operation_right_after_a_restore_waits_for_its_cleanup(monkeypatch: pytest.MonkeyPatch) -> None:
    with site() as here:
        with monkeypatch.context() as slow_disk:
            slow_disk.setattr("tests.sim.ports.volumes.STEP_S", 4.0)
            here.restore(no_keep=True)
            here.reach("done")
            assert here.operations()[-1].leftovers
            move = Command("volume.start-move", {"volume": VOLUME, "machine": "a2"})
            answer = here.fleet.machines[0].host.control.ask(move, block=False)
            assert here.world.run_until(lambda: answer.done, 30)
        assert answer.error is None
        assert here.outcome().phase == "done"
        assert here.data()["a2"][VOLUME] == BACKUP
