"""The commands that plan a standby's takeover, show its progress, and try its failed parts again."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.backups.standby import ChoiceArguments, Lookup
from actors.standby.last_known import StoreView
from actors.standby.messages import COPY_KEEPER, Survey
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.records import MACHINES, VOLUME_OPERATIONS, VolumeOperation
from argosy_core.rules.standby import planning, steps
from argosy_core.rules.standby.planning import LastKnown
from argosy_core.rules.standby.records import Source
from argosy_core.rules.standby.takeover import TAKEOVER, Group, Plan, Progress, Row, Stage, Takeover
from argosy_core.rules.volumes import operations
from argosy_core.store import commands
from argosy_core.store.store import Store
from kernel.errors import Failed, Missing

from ...call import Call
from ...changes.edits import EDIT_TRIES
from ...troubles.availability import standby_images

#: Seconds that the repositories have to answer.
SURVEY_S = 20.0


async def plan(call: Call, args: ChoiceArguments) -> Plan:
    """Plan a takeover by this machine, which must be the standby of an only voter.  It needs no quorum."""
    status = await call.status()
    machine = call.host.machine
    name = status.name_of(machine)
    if machine not in heirs(status.voters, status.learners):
        raise Failed(
            f"{name} is not the standby of an only voter, so it cannot take over; "
            "'argosy cluster recover' repairs a cluster that has lost its quorum"
        )

    def read(store: Store) -> tuple[LastKnown, tuple[str, ...]] | None:
        view = StoreView(store)
        return (view.last_known(machine), view.notes(machine)) if view.has(MACHINES, machine) else None

    sources = await _survey(call)
    if (found := await call.read_last_known(read)) is None:
        raise Failed(
            f"{name} has not received the cluster's state yet, so it cannot take over. If it was upgraded during the "
            "outage, use 'argosy cluster recover' on it, and then 'argosy app restore'"
        )
    (first,) = status.voters
    head = Plan(
        standby=name,
        first=status.name_of(first),
        first_address=status.info[first].address,
        last_contact=call.wall() - call.fleet.last_seen_s,
        complete_at=status.complete_at,
        notes=(*found[1], *await standby_images.notes(call)),
    )
    return planning.plan(head, found[0], sources, args.choices)


async def show_plan(call: Call, args: ChoiceArguments) -> Plan:
    """Return the plan as clients see it."""
    return replace(await plan(call, args), groups=())


async def _survey(call: Call) -> list[Source]:
    keeper = call.actor.system.find(COPY_KEEPER)
    if keeper is None:
        raise Failed("this host cannot list backups, so it cannot tell which volumes would return")
    sources: list[Source] = await call.ask(keeper, Survey(SURVEY_S), SURVEY_S + 5.0)
    return sources


async def show(call: Call, _: Arguments) -> Lookup:
    """Return the progress of the latest takeover, as this host knows it."""
    return Lookup(await call.read(_progress, linearizable=False))


def _progress(store: Store) -> Progress | None:
    view = StoreView(store)
    if (takeover := view.find(Takeover, TAKEOVER)) is None:
        return None
    rows = tuple(_row(view, group) for group in takeover.groups)
    return Progress(takeover.first, takeover.standby, takeover.ordered_at, takeover.ended_at, rows)


def _row(view: StoreView, group: Group) -> Row:
    if group.stage is not Stage.RESTORING:
        return Row(group.name, group.stage, group.detail)
    found = (view.find(VolumeOperation, VOLUME_OPERATIONS, one.operation) for one in group.volumes if one.operation)
    own = [operation for operation in found if operation is not None]
    running = (f"{one.volume}: {operations.activity(one)}" for one in own if not one.phase.is_over)
    detail = next(running, "waiting for its units to stop" if group.has_data else "waiting for its turn")
    done = sum(min(one.done_bytes, one.total_bytes) for one in own)
    return Row(group.name, group.stage, detail, done, sum(one.total_bytes for one in own))


async def retry(call: Call, args: ChoiceArguments) -> Progress:
    """Begin again with each group that has failed or stays stopped."""
    sources: list[Source] = []
    for _ in range(EDIT_TRIES):
        item = await call.read(lambda store: store.live.get(TAKEOVER))
        if item is None:
            raise Missing("this cluster has had no takeover")
        takeover = Takeover.load(item.value)
        again = [group for group in takeover.groups if group.stage in (Stage.FAILED, Stage.STOPPED)]
        if not sources and any(one.source.lack for group in again for one in group.volumes if one.data_time is None):
            sources = await _survey(call)
        now = round(call.wall(), 3)
        for group in again:
            takeover = takeover.with_group(steps.retried(group, args.choices, sources, now), now)
        write = commands.put(TAKEOVER, takeover.dump())
        if not again or await call.transaction([commands.modified_at(TAKEOVER, item.mod)], [write]):
            progress = await call.read(_progress)
            assert progress is not None
            return progress
    raise Failed("the takeover is changing right now; try again")
