"""Every pair of operations behaves as the table in ``argosy_core/rules/conflicts.py`` says.

One operation is begun and held in its first stage.  Each other one is then requested by its real command, whose first
write is recorded instead of applied, so that one cluster serves a whole row.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import suppress
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from actors.leader.leader_actor import LeaderActor
from actors.replica.messages import Propose
from argosy.control.call import Call
from argosy.control.handlers.machine import reboots
from argosy.control.rehearsals.work import Interrupted, Work
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS, AppRecord, Deployment, Moment, Monitoring, Phase, Window
from argosy_core.rules.apps.rehearsals.records import REHEARSALS, Outcome, Purpose, Rehearsals, Run, Sponsor
from argosy_core.rules.backups import catalog
from argosy_core.rules.conflicts import TABLE, Conflict, Decision, Kind, Postponed, Scope, rule_for
from argosy_core.rules.deploy.restart import RESTARTS
from argosy_core.rules.ingress.certificates import records
from argosy_core.rules.operations import SOURCES
from argosy_core.rules.records import (
    ORDERS,
    REBALANCE,
    ROLLOUTS,
    UNITS,
    UPDATES,
    VOLUME_OPERATIONS,
    DistributionState,
    PlannedMove,
    UnitRecord,
    UpdateStatus,
    VolumeOperation,
    VolumePhase,
    key_of,
)
from argosy_core.rules.retirement.records import RETIREMENT
from argosy_core.rules.standby.records import Source
from argosy_core.rules.standby.takeover import TAKEOVER, Group, Return, Takeover
from argosy_core.rules.steering.records import TOUR, Tour
from argosy_core.rules.storage.cluster import CLUSTER, Member, StorageCluster
from argosy_core.rules.updates.rounds import ROUND, RebootRound
from argosy_core.store import commands
from kernel.errors import ArgosyError, Missing
from kernel.ports.backups import Snapshot

from ..rehearsals.theatre import Theatre, container, open_theatre

SHOP, WEB, VOLUME, REPOSITORY = {"name": "shop"}, "shop-web.service", "shop.data", "/backups"


class WriteRecorded(ArgosyError):
    """Ends a command at its first write."""


class Scene:
    """An application with a volume, a backup, and a release that can be rolled back with its data."""

    def __init__(self, theatre: Theatre, patch: pytest.MonkeyPatch) -> None:
        self.theatre, self.ask, self._patch = theatre, theatre.ask, patch
        self._edition = 0
        self.ask("secret.set", {"name": "restic-password", "value": b"x"})
        self._deploy()
        theatre.fleet.data[self.home()][VOLUME] = b"present"
        part = Snapshot("aaaa", VOLUME, 1.0, unsafe="", series="app-shop")
        tags = tuple(catalog.manifest_tags(2, [part], False))
        manifest = Snapshot("bbbb", catalog.MANIFEST, 500.0, series="app-shop", tags=tags)
        theatre.fleet.repositories[REPOSITORY] = [(part, b"saved"), (manifest, b"")]
        self.ask("app.backup", SHOP | {"repository": REPOSITORY})
        self.ask("unit.stop", {"units": ["backup.shop.service"]})
        self._deploy(backed_up="bbbb")
        self._pretend_machines_can_reboot()

    def _deploy(self, **more: str) -> None:
        self.ask("app.deploy", self.release() | more)
        self.theatre.wait(lambda: self.app().deployment is None)

    def _pretend_machines_can_reboot(self) -> None:
        cluster_of = reboots.cluster_of

        def with_distributions(*args):
            cluster = cluster_of(*args)
            machines = {
                key: replace(value, distribution=DistributionState()) for key, value in cluster.machines.items()
            }
            return cluster._replace(machines=machines)

        self._patch.setattr(reboots, "cluster_of", with_distributions)

    @property
    def live(self):
        return self.theatre.fleet.leader().host.raft.view.store.live

    def app(self) -> AppRecord:
        return AppRecord.load(self.live[key_of(APPS, "shop")].value)

    def release(self) -> dict:
        """Return the arguments for a release that differs from all earlier ones."""
        self._edition += 1
        more = f"Volume={VOLUME}:/data\nEnvironment=EDITION={self._edition}\n[X-Argosy]\nApplication=shop\n"
        text = container(more=more).replace("monitor 2s", "monitor 0s")
        return SHOP | {"files": [{"name": WEB, "content": text}]}

    def edited_unit(self) -> dict:
        self._edition += 1
        text = UnitRecord.load(self.live[key_of(UNITS, WEB)].value).content
        return {"files": [{"name": WEB, "content": f"{text}\n[Service]\nEnvironment=BY_HAND={self._edition}\n"}]}

    def other_machine(self) -> str:
        return "m2" if self.home() == "m1" else "m1"

    def home(self) -> str:
        return next(row["machine"] for row in self.ask("volume.list", {}) if row["volume"] == VOLUME)

    def hold_operations(self) -> None:
        """Keep the leader and the copies of clones from making progress."""

        async def endless(copy):
            await copy._call.actor.sleep(3600)

        self._patch.setattr(LeaderActor, "may_decide", False)
        self._patch.setattr("argosy.control.handlers.clones.copying.Copy.run", endless)

    def plant(self, key: bytes, record) -> None:
        """Store a stage of an operation that no command leads to directly."""
        self.theatre.fleet.leader().host.raft.ask(Propose(commands.put(key, record.dump())), block=False)
        self.theatre.world.run(0.2)

    def with_scheduled_run(self, purpose: Purpose) -> Rehearsals:
        item = self.live.get(key_of(REHEARSALS, "shop"))
        record = Rehearsals.load(item.value) if item else Rehearsals()
        return record.adding(Run(purpose, Sponsor("root", True, False), 0.0, 3, is_scheduled=True))

    def begin_scheduled_run(self, purpose: Purpose) -> None:
        """Ask for the admission that precedes the leader's write."""

        def items(prefix):
            if prefix == TAKEOVER:
                return self.live
            key = key_of(prefix, "shop")
            return {key: self.live.get(key) or SimpleNamespace(value=b"{}")}

        leader = SimpleNamespace(term=1, active=True, items=items)
        work = Work(leader, "shop", SimpleNamespace(clock=SimpleNamespace(wall=None)))
        try:
            work._admit(self.with_scheduled_run(purpose))
        except Interrupted as error:
            raise Conflict(str(error)) from None

    def rebalance(self) -> None:
        self._patch.setattr(
            "argosy_core.rules.scheduling.placement.rebalancing", lambda _: [PlannedMove(WEB, "1", "2")]
        )
        self.ask("cluster.rebalance", {"apply": True})

    def delete_snapshot(self) -> None:
        """The command looks for the snapshot only once it is admitted."""
        with suppress(Missing):
            self.ask("volume.delete-snapshot", {"volume": VOLUME, "snapshot": "@absent"})

    def attempt(self, request: Callable[[Scene], object]) -> dict[bytes, bytes] | Decision:
        """Return what a command would write first, or the decision that keeps it from writing."""
        written: dict[bytes, bytes] = {}

        async def record(call, command):
            for step in commands.TxnView(command).success if commands.name_of(command) == commands.TXN else ():
                if commands.name_of(step) == commands.PUT:
                    written[commands.PutView(step).key] = commands.PutView(step).value
            raise WriteRecorded("recorded")

        with pytest.MonkeyPatch.context() as patch, suppress(WriteRecorded):
            patch.setattr(Call, "change", record)
            patch.setattr("argosy.control.changes.admission.WAIT_S_MAX", 0.0)
            try:
                request(self)
            except Conflict as conflict:
                return Decision.WAIT if isinstance(conflict, Postponed) else Decision.REFUSE
        return written


def _sending(verb: str, **args: object) -> Callable[[Scene], object]:
    return lambda scene: scene.ask(verb, args)


#: How each kind is requested.  The kinds that are missing here are stages, or begin by themselves.
REQUESTS: dict[Kind, Callable[[Scene], object]] = {
    Kind.DEPLOYMENT: lambda scene: scene.ask("app.deploy", scene.release()),
    Kind.DATA_ROLLBACK: _sending("app.data-rollback", **SHOP, before=3),
    Kind.REMOVAL: _sending("app.remove", **SHOP, no_block=True),
    Kind.REHEARSAL: lambda scene: scene.ask("app.rehearse", scene.release()),
    Kind.DRILL: _sending("app.verify", **SHOP),
    Kind.SCHEDULED_UPDATE: lambda scene: scene.begin_scheduled_run(Purpose.UPDATE),
    Kind.SCHEDULED_DRILL: lambda scene: scene.begin_scheduled_run(Purpose.DRILL),
    Kind.CLONE: lambda scene: scene.ask("app.clone", SHOP | {"clone": f"trial{len(scene.live)}"}),
    Kind.BACKUP_CLONE: lambda scene: scene.ask(
        "app.clone", SHOP | {"clone": f"old{len(scene.live)}", "backup": "bbbb", "repository": REPOSITORY}
    ),
    Kind.BACKUP: _sending("app.backup", **SHOP, repository=REPOSITORY),
    Kind.RESTORE: _sending("app.restore", **SHOP, repository=REPOSITORY, snapshot="bbbb"),
    Kind.START: _sending("app.start", **SHOP, no_block=True),
    Kind.STOP: _sending("app.stop", **SHOP, services=["web"], no_block=True),
    Kind.RESTART: _sending("app.restart", **SHOP, no_block=True),
    Kind.ROLLOUT: lambda scene: scene.ask("unit.update", scene.edited_unit()),
    Kind.REPLACEMENT: lambda scene: scene.ask("unit.submit", scene.edited_unit() | {"replace": True}),
    Kind.VOLUME_RESTORE: _sending("volume.restore", volume=VOLUME, repository=REPOSITORY, snapshot="aaaa"),
    Kind.VOLUME_MOVE: lambda scene: scene.ask(
        "volume.start-move", {"volume": VOLUME, "machine": scene.other_machine()}
    ),
    Kind.VOLUME_MAINTENANCE: Scene.delete_snapshot,
    Kind.DRAIN: lambda scene: scene.ask("machine.drain", {"machine": scene.home(), "no_block": True}),
    Kind.REBALANCE: Scene.rebalance,
    Kind.REBOOT: _sending("machine.reboot", machines=["m2"]),
}
#: Repeating these finds the running operation, and is no second one.
JOINED = {Kind.RESTORE, Kind.VOLUME_RESTORE, Kind.VOLUME_MOVE}
#: The second command fails for a reason of its own: no service is started, no backup is set up, or there is no room.
IMPOSSIBLE = {(Kind.STOP, Kind.RESTART), (Kind.REMOVAL, Kind.DRILL), (Kind.DRAIN, Kind.CLONE)}


def _failed_release(scene: Scene) -> None:
    REQUESTS[Kind.DEPLOYMENT](scene)
    scene.ask("app.rollback", SHOP)


def _failed_rollout(scene: Scene) -> None:
    REQUESTS[Kind.ROLLOUT](scene)
    scene.ask("unit.rollback", {"unit": WEB})


def _rehearsed_release(scene: Scene) -> None:
    REQUESTS[Kind.REHEARSAL](scene)
    *earlier, newest = (app := scene.app()).releases
    scene.plant(key_of(APPS, "shop"), replace(app, releases=(*earlier, replace(newest, rehearsal=1))))


def _stranded_restore(scene: Scene) -> None:
    key = key_of(VOLUME_OPERATIONS, REQUESTS[Kind.VOLUME_RESTORE](scene)["id"])
    operation = VolumeOperation.load(scene.live[key].value)
    scene.plant(key, replace(operation, phase=VolumePhase.SWITCHING, source="lost", target="lost", snapshot="cccc"))


#: How the stages are reached, and the kinds that no command of their own begins.
STAGES: dict[Kind, Callable[[Scene], object]] = {
    Kind.MONITORED_ROLLBACK: lambda scene: scene.plant(
        key_of(APPS, "shop"), replace(scene.app(), monitoring=Monitoring(2, Deployment(Phase.ROLLING), 0.0))
    ),
    Kind.FAILED_RELEASE: _failed_release,
    Kind.FAILED_ROLLOUT: _failed_rollout,
    Kind.REHEARSED_RELEASE: _rehearsed_release,
    Kind.STRANDED_RESTORE: _stranded_restore,
    Kind.FAILED_MIGRATION: lambda scene: scene.plant(
        key_of(APPS, "shop"), replace(scene.app(), window=Window("root", 0.0, release=2, migration=2))
    ),
    Kind.PARTIAL_ROLLBACK: lambda scene: scene.plant(
        key_of(APPS, "shop"), replace(scene.app(), half_restored=Moment(copies={VOLUME: "kept"}))
    ),
    Kind.SCHEDULED_UPDATE: lambda scene: scene.plant(REHEARSALS + b"shop", scene.with_scheduled_run(Purpose.UPDATE)),
    Kind.SCHEDULED_DRILL: lambda scene: scene.plant(REHEARSALS + b"shop", scene.with_scheduled_run(Purpose.DRILL)),
    Kind.PENDING_UPDATES: lambda scene: scene.plant(ROUND, RebootRound(1, ("2",), installs=True)),
    Kind.SYSTEM_UPDATE: lambda scene: scene.plant(
        UPDATES + b"2", UpdateStatus("m2", "beta", "a", "1", 1, "draining", "", {})
    ),
    Kind.STORAGE_CHANGE: lambda scene: scene.plant(
        CLUSTER, StorageCluster("id", members=(Member("9", "m9", "10.0.0.9", 1, 2**30),))
    ),
    Kind.TAKEOVER: lambda scene: scene.plant(
        TAKEOVER, Takeover("m0", "root", 0.0, groups=(Group("shop", 2, volumes=(Return(Source(VOLUME, "lost")),)),))
    ),
    Kind.INGRESS_TEST: lambda scene: scene.plant(TOUR, Tour("id", "1", "2")),
    Kind.CERTIFICATE_ORDER: lambda scene: scene.plant(records.ORDERS + b"shop.example", records.OrderRecord("", "")),
}
#: The kind of each record that ``cluster operations`` lists.
LISTED = {
    APPS: Kind.DEPLOYMENT,
    REHEARSALS: Kind.REHEARSAL,
    CLONES: Kind.CLONE,
    ROLLOUTS: Kind.ROLLOUT,
    RESTARTS: Kind.RESTART,
    VOLUME_OPERATIONS: Kind.VOLUME_MOVE,
    CLUSTER: Kind.STORAGE_CHANGE,
    ORDERS: Kind.DRAIN,
    RETIREMENT: Kind.DRAIN,
    REBALANCE: Kind.REBALANCE,
    records.ORDERS: Kind.CERTIFICATE_ORDER,
    UPDATES: Kind.SYSTEM_UPDATE,
    ROUND: Kind.REBOOT,
    TAKEOVER: Kind.TAKEOVER,
    TOUR: Kind.INGRESS_TEST,
}


@pytest.fixture
def scene(tmp_path, monkeypatch) -> Iterator[Scene]:
    with open_theatre(tmp_path, 2) as theatre:
        yield Scene(theatre, monkeypatch)


def test_every_kind_has_a_row_and_is_run():
    assert set(TABLE) == set(Kind) == {*REQUESTS, *STAGES}
    assert set(SOURCES) == set(LISTED), "a listed operation needs a kind in argosy_core/rules/conflicts.py"
    assert {kind for row in TABLE.values() for kind in row.rules} <= set(REQUESTS)


@pytest.mark.parametrize("kind", [Kind.CERTIFICATE_ORDER, Kind.SYSTEM_UPDATE, Kind.STORAGE_CHANGE])
def test_kinds_that_are_not_admitted_have_no_rule_in_either_direction(kind):
    decisions = {rule_for(*pair).decision for other in Kind for pair in ((kind, other), (other, kind))}
    assert decisions == {Decision.ALLOW}, "call admit() where this operation begins, and read its claims"


def test_the_scheduler_sees_every_operation_that_concerns_its_automatic_moves():
    """It knows only the operations on volumes, and cannot cancel any."""
    rules = {kind: row.rules[Kind.VOLUME_MOVE] for kind, row in TABLE.items() if Kind.VOLUME_MOVE in row.rules}
    assert set(rules) <= {Kind.VOLUME_RESTORE, Kind.VOLUME_MOVE, Kind.STRANDED_RESTORE}
    assert {(rule.decision, rule.scope) for rule in rules.values()} == {(Decision.REFUSE, Scope.VOLUME)}


def _expected(running: Kind, requested: Kind) -> Decision:
    if running is requested and running in JOINED:
        return Decision.ALLOW
    if running is Kind.DATA_ROLLBACK and rule_for(Kind.VOLUME_RESTORE, requested).decision is Decision.REFUSE:
        return Decision.REFUSE
    return rule_for(running, requested).decision


def _observed(running: Kind, written: dict[bytes, bytes] | Decision) -> Decision:
    if isinstance(written, Decision):
        return written
    runs = Rehearsals.load(written.get(key_of(REHEARSALS, "shop"), b"{}")).runs
    ends = {
        Kind.DEPLOYMENT: key_of(APPS, "shop"),
        Kind.MONITORED_ROLLBACK: key_of(APPS, "shop"),
        Kind.DATA_ROLLBACK: key_of(APPS, "shop"),
        Kind.PENDING_UPDATES: ROUND,
    }
    app = AppRecord.load(written[key_of(APPS, "shop")]) if key_of(APPS, "shop") in written else None
    removes = running is Kind.FAILED_RELEASE and app is not None and app.deployment.phase == "removing"
    is_canceled = removes or ends.get(running) in written or any(run.outcome is Outcome.CANCELED for run in runs)
    return Decision.CANCEL if is_canceled else Decision.ALLOW


@pytest.mark.parametrize("running", Kind, ids=lambda kind: kind.name.lower())
def test_every_request_is_decided_as_the_table_says(scene, running):
    scene.hold_operations()
    (STAGES.get(running) or REQUESTS[running])(scene)
    observed = {}
    for requested, request in REQUESTS.items():
        try:
            observed[requested] = _observed(running, scene.attempt(request))
        except ArgosyError as error:
            if (running, requested) not in IMPOSSIBLE:
                observed[requested] = str(error)
    wrong = {kind.name: seen for kind, seen in observed.items() if seen != _expected(running, kind)}
    assert not wrong, json.dumps(wrong)


_FINISHING = (Kind.DEPLOYMENT, Kind.REHEARSAL, Kind.CLONE, Kind.VOLUME_RESTORE, Kind.VOLUME_MOVE, Kind.RESTART)


@pytest.mark.parametrize(
    ("first", "second"),
    [(a, b) for a in _FINISHING for b in _FINISHING if rule_for(a, b).decision is not Decision.REFUSE],
    ids=lambda kind: kind.name.lower(),
)
def test_operations_that_are_admitted_together_end_and_keep_the_data(scene, first, second):
    theatre = scene.theatre
    REQUESTS[first](scene)
    REQUESTS[second](scene)
    theatre.wait(lambda: not scene.ask("cluster.operations", {})["total"], 200)
    theatre.wait(lambda: scene.ask("app.status", SHOP)["state"] == "running")
    assert theatre.fleet.data[scene.home()][VOLUME] == (
        b"saved" if Kind.VOLUME_RESTORE in (first, second) else b"present"
    )
    assert not scene.app().releases[-1].failure
