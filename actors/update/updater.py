"""The updater: installs this machine's next version, or takes its turn to reboot, while its units run elsewhere.

``argosy_core/rules/updates/states.py`` decides what to do from facts.  This actor collects them, takes one step of an
update at a time, and publishes its state.  Everything that it needs after a restart is in the boot
record, in the store (orders, reboot lock), or checked again.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from msgspec.structs import replace as changed

from argosy_core.rules.records import ORDERS, UPDATES, Orders, UpdateResult, UpdateStatus, key_of
from argosy_core.rules.records.machines import Quarantine
from argosy_core.rules.records.updates import State
from argosy_core.rules.storage.daemons import ROLE_KEY
from argosy_core.rules.updates import probes, states, turns, waves
from argosy_core.rules.updates.policy import extra_probing_s
from argosy_core.rules.updates.release import Statement
from argosy_core.rules.updates.rounds import INSTALL_S, RETURN_S, VERDICT_S
from argosy_core.rules.updates.states import Decision, Facts, Step
from argosy_core.store import commands
from kernel.actor import Ref, handles
from kernel.defects import report_if_defect
from kernel.errors import Failed
from kernel.ports.boot_record import LEFT, BootRecord
from metrics.sample import Sample
from transport.router import Router

from ..leader.cluster.reach_monitor import step_down
from ..lock_manager import Claim
from ..machine import Identity
from ..ports import Ports
from ..replica.messages import ReplicaError
from ..storage.ceph_version import installed_ceph, probes_after_commit, probes_of_trial
from ..store_client import StoreClient
from .chunks import in_slots
from .distribution import DistributionWatch
from .download import Download
from .health import Health
from .judge import Judge
from .lost_secrets import LostSecrets
from .mirror import UpdateMirror, updates_of
from .own_drain import OwnDrain
from .own_lock import BY, OwnLock
from .own_rollback import OwnRollback
from .recovery import Recovery
from .releases import Releases, Target
from .turn import OwnTurn

logger = logging.getLogger("argosy.updater")

_Steps = dict[Step, Callable[[Facts], Awaitable[None]]]
#: Seconds between two polls of the facts.
POLL_S = 0.5
#: Seconds until an unreadable boot record is read again.
READ_RETRY_S = 5.0
#: The number of update results that a machine publishes.
RESULTS_MAX = 10
#: How versions are found to be bad: by the launcher, or by this actor.
FOUND_BAD = ("damaged", "crashed", "hung", "unwell")
#: Seconds for which a machine without slots still polls after its turn: the lock may be granted late.
LINGER_S = 30.0


@dataclass(frozen=True, slots=True)
class ReadRecord:
    """Tell: an operator has changed the boot record."""


class Updater(StoreClient):
    """Stages releases, drains and reboots the machine, then commits or rolls back."""

    def __init__(
        self, identity: Identity, ports: Ports, raft_ref: Ref, router: Router, product: str = "argosy"
    ) -> None:
        super().__init__(raft_ref)
        self.identity = identity
        self.decision = Decision(State.IDLE, "it has just started")
        self._ports = ports
        self._boot = BootRecord()
        self._product = product
        self._router = router
        self._probes_after_commit: tuple[str, ...] = ()
        self._health = Health(self, ports.processes, raft_ref)
        if ports.slots is not None:
            self._slots = ports.slots
            self._download = Download(self, ports.slots, router, sum(identity.id.encode()))
            self._rollback = OwnRollback(self, identity, ports.slots, self._change_record)
        self._steps: set[Step] = set()  # in progress
        self._started = 0.0
        self._publishing = False
        self._watch: DistributionWatch | None = None
        self._turn: OwnTurn | None = None
        self._is_running = False
        self._polls_until = 0.0  # without slots

    @property
    def has_slots(self) -> bool:
        """Whether this machine updates itself."""
        return self._ports.slots is not None

    @property
    def _running(self) -> str:
        return self._slots.running if self.has_slots else ""

    @property
    def bad_versions(self) -> dict[str, int]:
        """The number of versions that failed on this machine, by how the failure was detected."""
        failed = (image for image in self._boot.bad.values() if image.found != LEFT)
        found = [image.found if image.found in FOUND_BAD else "unwell" for image in failed]
        return {how: found.count(how) for how in FOUND_BAD}

    def metrics(self) -> Iterator[Sample]:
        """The state of the update; nothing where another tool updates the machine."""
        if self.has_slots:
            for state in State:
                yield Sample("argosy_update_state", self.decision.state is state, (state.value,))
            for how, count in self.bad_versions.items():
                yield Sample("argosy_update_bad_versions", count, (how,))

    def on_start(self) -> None:
        """Without slots, only wait for a turn."""
        if self._ports.distribution is not None:
            boot_id = self._ports.processes.boot_id
            self._watch = DistributionWatch(self, self._ports.distribution, boot_id, self._ports.clock.wall)
            self._orders = self.mirror(key_of(ORDERS, self.identity.id), self._on_orders, self._on_orders)
        if self.has_slots:
            self._begin()

    def _on_orders(self, *_: object) -> None:
        item = self._orders.items.get(self._orders.prefix)
        orders = Orders.load(item.value) if item is not None else Orders()
        has_turn = orders.turn is not None and not orders.turn.is_over
        self._polls_until = float("inf") if has_turn else min(self._polls_until, self.now() + LINGER_S)
        if (has_turn or orders.quarantine) and not self._is_running:
            self._begin()
        if orders.quarantine:
            self._recovery.start()

    @property
    def _is_polling(self) -> bool:
        return self.has_slots or self.now() < self._polls_until

    def _begin(self) -> None:
        """Mirror the releases, this machine's orders and its units."""
        self._is_running = True
        self._stored = UpdateMirror(self.identity, self.mirror)
        specifiers = self.identity.specifiers(self._ports.processes.boot_id)
        self._secrets = LostSecrets(self, self.system, self._stored, specifiers)
        self._releases = Releases(self._product, self._stored.items)
        self._lock = OwnLock(self, self.identity, self._stored)
        self._drain = OwnDrain(self, self._stored, self._lock)
        self._judge = Judge(self, self._router, self._stored, self._lock, self._watch)
        if self._watch is not None:
            wall = self._ports.clock.wall
            self._recovery = Recovery(self, self._stored, self._lock, self._judge, self._watch, wall)
        self._started = self.now()
        self.start_task(self._run())

    async def _run(self) -> None:
        if self.has_slots:
            await self._read_record()
        if self._running and self._boot.trial not in ("", self._running):
            await self._change_record(BootRecord.cancel_trial)  # the previous incarnation ended before the reboot
        servers = self._ports.storage_servers
        if servers is not None:
            self._probes_after_commit = await probes_after_commit(self, servers, self._boot, self._running)
        self.start_task(self._check_health())
        while True:
            await self._poll()
            await self.sleep(POLL_S)

    @handles(ReadRecord)
    async def _on_read_record(self, _: ReadRecord) -> None:
        if self.has_slots:
            await self._read_record()

    async def _read_record(self) -> None:
        while True:
            try:
                self._boot, keys = await self._in_slots(lambda: (self._slots.record(), self._slots.trusted_keys()))
            except OSError as error:
                logger.error("the boot record cannot be read: %s", error)
                await self.sleep(READ_RETRY_S)
            else:
                self._releases.load_keys(keys)
                return

    async def _change_record(self, change: Callable[[BootRecord], None]) -> None:
        self._boot = await self._in_slots(lambda: self._slots.change_record(change))

    async def _in_slots[T](self, work: Callable[[], T]) -> T:
        return await in_slots(self, self._slots, work)

    async def _check_health(self) -> None:
        while True:
            if self._is_polling:
                has_lease = self.identity.id in self._stored.alive()
                blockers = self._stored.policy().blockers()
                await self._health.check(has_lease, self._slots.check_commands() if self.has_slots else [], blockers)
            await self.sleep(POLL_S)

    # -- deciding ---------------------------------------------------------------------------------

    async def _poll(self) -> None:
        """Decide from the current facts, publish the decision, and take the next step."""
        if not self._is_polling or not self._stored.is_ready or (self._watch and not self._watch.is_ready):
            return
        try:
            claims = await self._lock.claims()
        except Exception as error:  # the lock manager is being restarted
            report_if_defect(error)
            logger.debug("the reboot lock is not known: %s", error)
            return
        keys = self._releases.follow_keys() if self.has_slots else None
        if keys is not None:
            self.start_task(self._save_keys(keys.dump()))
        turn = self._follow_turn()
        facts = self._facts(self._lock.choose(claims, is_busy=bool(self._steps)))
        facts = self._with_probes(facts, turn)
        self.decision = states.decide(facts) if turn is None else turns.decide(facts, turn.facts(facts))
        self.decision = self._drain.with_request(self.decision, facts, turn.record if turn is not None else None)
        if self.has_slots and turn is None:
            self._publish(facts)
        step = self.decision.step
        # another step may be taken while this machine waits for the lock
        if step is not None and step not in self._steps and self._steps <= {Step.ACQUIRE}:
            self.start_task(self._take(step, facts, turn))

    def _follow_turn(self) -> OwnTurn | None:
        """This machine's turn, which comes before a release unless that is on trial or settling."""
        turn = self._stored.orders()[0].turn
        if turn is None or turn.is_over or self._boot.is_updating or self._watch is None:
            self._turn = None
        elif self._turn is None or self._turn.number != turn.round:
            boot_id = self._ports.processes.boot_id
            self._turn = OwnTurn(turn.round, self, self._stored, self._watch, boot_id, self._lock.change_orders)
            self._health = Health(self, self._ports.processes, self.raft_ref)  # its results may be old
            self._drain.again_at = 0.0
        return self._turn

    @property
    def _is_automatic(self) -> bool:
        """Whether the next drain is for an update, and not for a reboot that a person has ordered."""
        return not self._boot.wants_rollback if self._turn is None else self._turn.record.installs

    def _purpose(self, facts: Facts) -> str:
        if facts.is_rollback:
            return f"rollback to {facts.target}"
        return self._turn.record.purpose if self._turn is not None else f"update to {facts.target}"

    async def _save_keys(self, keys: bytes) -> None:
        try:
            await self._in_slots(lambda: self._slots.keep_trusted_keys(keys))
        except OSError as error:
            logger.error("the trusted keys cannot be saved: %s", error)

    def _facts(self, claim: Claim) -> Facts:
        now = self._ports.clock.wall()
        policy = self._stored.policy()
        (orders, _) = self._stored.orders()
        target = self._target()
        running = self._running
        last = self._boot.last
        facts = Facts(
            now=now,
            refused=target.refused,
            window=policy.closed(now),
            blocker=self._stored.blocking_unit(policy.block_units)
            or self._stored.blocking_storage()
            or ("the machine is retiring" if orders.is_retiring else "")
            or (self._secrets.blocker if self._is_automatic else "")
            or self._health.blocker(policy.blockers()),
            no_quorum=self._lock.no_quorum,
            token=claim.token if claim.by == BY else 0,
            lock=claim.place,
            is_queued=Step.ACQUIRE in self._steps,
            foreign=f"the lock is held for this machine by {claim.by or 'somebody else'}: {claim.reason}"
            if claim.token and claim.by != BY
            else "",
            leads=self._health.leads,
            trial=bool(running) and self._boot.trial == running,
            trial_for=self.now() - self._started,
            trial_limit=policy.trial_limit,
            unwell=self._health.unwell,
            well_for=self._health.well_for,
            commit_after=policy.commit_after,
            returning=last is not None and not last.returned,
        )
        facts = self._drain.add_facts(facts)
        if target.release is None:
            order = self._boot.rollback
            return facts if order is None or self._turn is not None else self._rollback.add_facts(facts, order)
        halted, permit = self._permit(target.release, now)
        return replace(
            facts,
            target=target.release.version,
            staged=self._download.staged == target.release.manifest,
            progress=self._download.progress,
            verifying=self._download.verifying,
            halted=halted,
            permit=permit,
        )

    def _with_probes(self, facts: Facts, turn: OwnTurn | None) -> Facts:
        if turn is not None:
            progress = (turn.number, turn.record.is_installed, turn.record.is_restarted)
            return self._judge.add_facts(facts, progress, turn.required_probes)
        if facts.trial:
            required = probes_of_trial(self._boot).difference(self._probes_after_commit)
            return self._judge.add_facts(facts, State.TRIAL, required)
        if facts.returning:
            return self._judge.add_facts(facts, State.SETTLING, self._boot.probes or ())
        return replace(facts, lacks_baseline=self._boot.probes is None)

    def _target(self) -> Target:
        """The release to install next."""
        if not self.has_slots or self._turn is not None or self._boot.wants_rollback:
            return Target()
        wanted = self._stored.subscription()
        running = self._slots.running
        if wanted.problem:
            return Target(refused=wanted.problem)
        if not running:
            return Target(refused="this host was not started by argosy-boot, the launcher that switches slots")
        installed = self._boot.image(running).sequence
        return self._releases.target(wanted.channel, installed, self._boot.bad, self._ports.clock.wall())

    def _permit(self, target: Statement, now: float) -> tuple[str, str]:
        """Why the rollout is halted, and why this machine has to wait for others; each empty if it does not apply."""
        channel = self._stored.subscription().channel
        rollout = self._releases.rollout(channel)
        if rollout is None or rollout.state == "halted":
            return f"the rollout was halted: {rollout.reason if rollout is not None else ''}", ""
        if rollout.state == "paused":
            return "", "the rollout is paused"
        updates = updates_of(channel, self._stored.items(UPDATES))
        verdict = waves.verdict_of(rollout, target, updates, self._stored.alive(), now)
        return verdict.halted, "" if self.identity.id in verdict.permitted else verdict.reason

    # -- the steps of an update, in their order -------------------------------------------------------

    async def _take(self, step: Step, facts: Facts, turn: OwnTurn | None) -> None:
        """Take a step.  If it fails, a later poll decides again."""
        steps: _Steps = {
            Step.STAGE: self._stage,
            Step.ACQUIRE: self._acquire,
            Step.LEAVE_QUEUE: self._lock.leave_queue,
            Step.REQUEST: self._drain.store_request,
            Step.BEGIN: self._record_baseline,
            Step.DRAIN: self._begin_drain,
            Step.AWAIT_IMAGES: self._drain.await_images,
            Step.GIVE_UP: self._give_up,
            Step.TRANSFER: self._transfer,
            Step.REBOOT: self._reboot,
            Step.PROBE: self._judge.probe,
            Step.QUARANTINE: self._quarantine,
            Step.COMMIT: self._commit,
            Step.ROLL_BACK: self._roll_back,
            Step.RETURN: self._return,
        }
        take = (steps if turn is None else steps | self._steps_of(turn))[step]
        self._steps.add(step)
        try:
            await take(facts)
        except Exception as error:
            report_if_defect(error)
            logger.warning("%s: %s", step, error)
        finally:
            self._steps.discard(step)

    async def _stage(self, _: Facts) -> None:
        """Download the target release, which may change meanwhile."""
        while (image := self._target().release) is not None and self._download.staged != image.manifest:
            others = sorted(self._stored.alive() - {self.identity.id})
            await self._download.advance(image, others, self._stored.policy().rate, self._releases.manifests())
        await self._read_record()

    async def _acquire(self, facts: Facts) -> None:
        """Wait for the reboot lock, then continue while holding it."""
        try:
            await self._lock.acquire(self._purpose(facts))
        except ReplicaError:  # this machine left the queue, or there is no leader
            return
        await self._poll()

    async def _record_baseline(self, _: Facts) -> None:
        passed = await self._judge.baseline()
        ceph = 0
        if self._ports.storage_servers is not None and ROLE_KEY in self._stored.orders()[0].metadata:
            with suppress(Failed):
                ceph = await installed_ceph(self, self._ports.storage_servers)
        await self._change_record(lambda record: record.set_baseline(passed, ceph))

    async def _begin_drain(self, facts: Facts) -> None:
        if not self._is_automatic or await self._secrets.allow_drain():
            await self._drain.begin(facts, self._purpose(facts))

    async def _give_up(self, facts: Facts) -> None:
        if facts.is_rollback:
            await self._rollback.call_off(facts)
        self._drain.postpone(facts)
        await self._return(facts)

    async def _transfer(self, _: Facts) -> None:
        step_down(self.system, is_forced=True)

    async def _reboot(self, facts: Facts) -> None:
        """Reboot into the inactive slot."""
        if facts.is_rollback and not await self._rollback.confirm(self._boot.rollback):
            return
        limit = self._stored.policy().trial_limit
        if self._boot.probes:
            limit += probes.longest_s(limit, facts.commit_after)
        if not await self._lock.announce_reboot(facts, limit + 120, {"rebooting": facts.target}):
            return
        try:
            if facts.is_rollback:
                await self._rollback.begin_trial(limit + 60)
            else:
                await self._change_record(lambda record: record.begin_trial(record.other, limit + 60))
        except OSError, ValueError:
            self._download.staged = ""
            raise
        logger.warning("rebooting into version %s", facts.target)
        await self._end_host()

    async def _end_host(self) -> None:
        """Reboot.  This never returns, so that no other step starts before the process exits."""
        await self.outcome(lambda done: self._slots.reboot())

    async def _commit(self, _: Facts) -> None:
        await self._change_record(lambda record: record.commit(self._slots.running, self._probes_after_commit))

    async def _roll_back(self, facts: Facts) -> None:
        reason = facts.verdict or facts.unwell
        await self._change_record(lambda record: record.roll_back(self._slots.running, reason))
        logger.error("rolling back: %s", reason)
        await self._end_host()

    async def _quarantine(self, facts: Facts) -> None:
        assert self._boot.last is not None
        quarantine = self._judge.quarantine(Quarantine(f"the system release {self._boot.last.version}", ""))
        await self._lock.change_orders({"quarantine": quarantine})
        await self._change_record(lambda record: record.fail_after_trial(facts.verdict))

    async def _return(self, facts: Facts) -> None:
        """End the drain, so that units may come back, then release the lock."""
        await self._drain.end(facts)
        await self._lock.release(facts)
        if self.has_slots:
            await self._change_record(BootRecord.end_update)

    # -- the steps of a turn --------------------------------------------------------------------------

    def _steps_of(self, turn: OwnTurn) -> _Steps:
        return {
            Step.REPORT: lambda _: turn.change(reason=self.decision.reason),
            Step.SEARCH: turn.search,
            Step.BEGIN: partial(self._begin_turn, turn),
            Step.QUARANTINE: lambda _: turn.fail(self._judge.quarantine(turn.blame())),
            Step.GIVE_UP: partial(self._call_off, turn),
            Step.INSTALL: partial(self._install, turn),
            Step.RESTART: turn.restart,
            Step.REBOOT: partial(self._reboot_machine, turn),
            Step.UNDRAIN: self._drain.end,
            Step.FINISH: partial(self._finish, turn),
        }

    async def _begin_turn(self, turn: OwnTurn, facts: Facts) -> None:
        await turn.begin(facts, await self._judge.baseline())

    async def _call_off(self, turn: OwnTurn, facts: Facts) -> None:
        """Wait for another chance; but a drain that cannot finish would only stop units again."""
        if turns.has_drain_failed(facts):
            await turn.change(failure=self.decision.reason)
        elif turn.record.deadline:
            await turn.change(deadline=0.0)
        else:
            await self._return(facts)

    async def _install(self, turn: OwnTurn, facts: Facts) -> None:
        limit = INSTALL_S + extra_probing_s(facts.trial_limit, facts.commit_after)
        await self._lock.set_phase(facts, "installing", limit)
        await turn.install(facts)
        self._drain.restart_clock()

    async def _reboot_machine(self, turn: OwnTurn, facts: Facts) -> None:
        limit = RETURN_S + extra_probing_s(facts.trial_limit, facts.commit_after)
        away = turn.rebooting(facts, limit)
        if await self._lock.announce_reboot(
            facts, limit + VERDICT_S, {"rebooting": self.identity.version, "turn": away}
        ):
            await self.outcome(lambda done: turn.watch.port.reboot())  # never returns

    async def _finish(self, turn: OwnTurn, facts: Facts) -> None:
        await self._lock.release(facts)
        await self._lock.change_orders({"rebooting": None, "turn": changed(turn.record, is_over=True)})

    # -- publishing ---------------------------------------------------------------------------------

    def _publish(self, facts: Facts) -> None:
        """Store this machine's status when it has changed."""
        known = self._stored.status()
        running = self._slots.running
        image = self._boot.image(running)
        status = UpdateStatus(
            name=self.identity.name,
            channel=self._stored.subscription().channel,
            slot=running or "-",
            version=image.version or self.identity.version,
            sequence=image.sequence,
            state=self.decision.state,
            reason=self.decision.reason,
            results=self._results(known.results if known is not None else {}),
            drain_failure=facts.last_pull_failure if facts.target else "",
            is_rollback=facts.is_rollback,
        )
        if status != known and not self._publishing:
            self._publishing = True
            self.propose(commands.put(key_of(UPDATES, self.identity.id), status.dump()), self._published)

    def _published(self, *_: object) -> None:
        self._publishing = False

    def _results(self, known: dict[str, UpdateResult]) -> dict[str, UpdateResult]:
        """The results of the last updates; a failure is forgotten when an operator lets the image be tried again."""
        last = self._boot.last
        results = dict(known)
        newest = last.manifest if last is not None else ""
        is_new = last is not None and newest and (newest not in known or known[newest].result != last.result)
        if last is not None and is_new and not self._boot.awaits_probes:
            results[newest] = UpdateResult(last.result, last.version, last.reason, round(self._ports.clock.wall(), 3))
        kept = [
            (manifest, result)
            for manifest, result in results.items()
            if result.result != "failed" or manifest in self._boot.bad or manifest == newest
        ]
        return dict(kept[-RESULTS_MAX:])
