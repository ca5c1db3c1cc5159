"""The judge of packages and system releases: runs this machine's probes before an update, and again after it."""

from __future__ import annotations

import logging
import math
from collections.abc import Collection, Hashable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import product

import msgspec
from msgspec.structs import replace as changed

from argosy_core.rules.records import BY_UPDATER, UPDATES, UpdateStatus, name_in
from argosy_core.rules.records.machines import Quarantine
from argosy_core.rules.updates import fitness, probes, rounds
from argosy_core.rules.updates.policy import extra_probing_s
from argosy_core.rules.updates.probes import PROBE_S, WITNESSES_MAX, Examination, MachineProbe, Results
from argosy_core.rules.updates.rounds import ROUND, RebootRound
from argosy_core.rules.updates.states import Facts
from kernel.defects import report_if_defect
from transport.router import Router

from ..local.store import StoreAccess
from ..operator.verbs.machine import SELF_TEST_HERE, ProbeResult
from ..replica.messages import ReplicaError
from ..store_client import StoreClient
from .distribution import DistributionWatch
from .mirror import UpdateMirror
from .own_lock import OwnLock

logger = logging.getLogger("argosy.updater")

#: Seconds before probes are repeated, at first and after ``trial_limit``.
_PAUSE_S = 2.0
_LATE_PAUSE_S = 10.0
#: Seconds beyond ``trial_limit`` for probes that hang on a release that cannot be rolled back. All storage may pause.
_HANG_S = 300.0


class Judge:
    """A part of the updater.  The baseline is in the turn or in the boot record, so a restart only repeats probes."""

    def __init__(
        self,
        actor: StoreClient,
        router: Router,
        stored: UpdateMirror,
        lock: OwnLock,
        watch: DistributionWatch | None = None,
    ) -> None:
        self._actor = actor
        self._router = router
        self._stored = stored
        self._lock = lock
        self._watch = watch
        self._occasion: Hashable = None
        self._examination = Examination((), 0.0, 0.0)
        self._has_asked_witnesses = False
        self._unfinished: set[str] = set()  # the probes that gave no answer in the last attempt

    async def baseline(self) -> tuple[str, ...]:
        """Return the probes that must pass after the update: those that pass now, and those behind a quarantine."""
        results = await self._probe_here(list(MachineProbe))
        # A transient fault must not excuse a lasting one.
        results |= await self._probe_here([probe for probe, failure in results.items() if failure])
        quarantine = self._stored.orders()[0].quarantine
        required = set(quarantine.probes if quarantine else ())
        for probe, failure in results.items():
            if failure:
                logger.info("the %s probe fails before the update: %s", probe, failure)
            else:
                required.add(str(probe))
        return tuple(sorted(required))

    def add_facts(self, facts: Facts, occasion: Hashable, required: Collection[str]) -> Facts:
        """Return these facts with the state of the probes.  They begin anew whenever ``occasion`` changes."""
        if not required:
            self._occasion = None
            return facts
        if occasion != self._occasion:
            self._occasion = occasion
            self._has_asked_witnesses = False
            self._examination = Examination(required, facts.trial_limit, facts.commit_after)
        return replace(
            facts,
            probing=", ".join(self._examination.pending or self._recovered_probes()),
            verdict=self._examination.verdict,
            trial_for=facts.trial_for - self._examination.spent_s,  # The probes have a limit of their own.
        )

    def quarantine(self, update: Quarantine | str) -> Quarantine:
        """Add the verdict to the record or the name of an update, or to the record of an earlier quarantine."""
        blame = Quarantine(update, "") if isinstance(update, str) else update
        earlier = self._stored.orders()[0].quarantine
        return changed(earlier or blame, reason=self._examination.verdict, probes=tuple(self._examination.failures))

    async def passes(self, quarantine: Quarantine) -> bool:
        """Return whether the probes behind a quarantine pass, and none of the others fails."""
        results = await self._probe_here([probe.value for probe in MachineProbe if probe in quarantine.required])
        return not any(results.values()) and results.keys() >= set(quarantine.probes)

    async def probe(self, facts: Facts) -> None:
        """Run the pending probes once.  If they have failed for long, find out whether the update is to blame."""
        examination = self._examination
        if examination.is_ready_for_ingress:
            await self._admit_ingress()
            examination.add_ingress()
        began = self._actor.now()
        await self._actor.sleep(_LATE_PAUSE_S if examination.is_overdue else _PAUSE_S)
        results = await self._probe_here(examination.due)
        examination.note(results, self._actor.now() - began)
        is_release = facts.trial or facts.returning
        if examination.is_overdue:
            is_final = self._is_final(facts)
            if is_final or not self._has_asked_witnesses:
                await self._ask_witnesses(examination, is_release)
            if is_final:
                examination.conclude()
        if not is_release and not examination.verdict:
            await self._store_failing(facts)
        if not examination.pending and self._recovered_probes():
            await self._lock.change_orders({"quarantine": msgspec.UNSET})

    def _is_final(self, facts: Facts) -> bool:
        """A release on trial is rolled back at once. Where there is no way back, an early verdict gains nothing."""
        if facts.trial:
            return True
        if facts.returning:
            is_hang = self._unfinished.issuperset(self._examination.failures)
            return not is_hang or self._examination.spent_s > facts.trial_limit + _HANG_S
        turn = self._stored.orders()[0].turn
        return turn is None or (bool(turn.failing) and facts.now >= turn.deadline)

    async def _store_failing(self, facts: Facts) -> None:
        """Let units avoid the machine from ``trial_limit`` on, and set the deadline of the probes.

        Probes that pass only after a person's repair fail the turn, because the next machine would get the same update.
        """
        examination = self._examination
        if examination.pending and not examination.is_overdue:
            return
        fingerprint = await self._watch.fingerprint() if self._watch is not None else ""
        await self._actor.events_taken()
        turn = self._stored.orders()[0].turn
        failing = tuple(examination.failures)
        if turn is None or failing == turn.failing:
            return
        if not turn.failing:
            turn = changed(turn, fingerprint=fingerprint)
        elif not failing and turn.packages and fingerprint != turn.fingerprint:
            why = f"the {turn.failing[0]} probe has passed only with other packages or another kernel"
            turn = changed(turn, failure=turn.failure or why)
        limit_s = rounds.RETURN_S + extra_probing_s(facts.trial_limit, facts.commit_after)
        deadline = min(turn.deadline or math.inf, round(facts.now - examination.spent_s + limit_s, 3))
        deadline = deadline if failing else max(turn.deadline, round(facts.now + rounds.VERDICT_S, 3))
        await self._lock.change_orders({"turn": changed(turn, failing=failing, deadline=deadline)})

    def _recovered_probes(self) -> tuple[str, ...]:
        """Return the probes behind a quarantine if all have passed.  They count as pending until its end is stored.

        Only a person ends a quarantine whose cause no probe can see.
        """
        quarantine = self._stored.orders()[0].quarantine
        if quarantine and self._examination.passed.issuperset(quarantine.probes):
            return quarantine.probes
        return ()

    async def _ask_witnesses(self, examination: Examination, is_release: bool) -> None:
        witnesses = self._without_release() if is_release else await self._later_in_round()
        failed = list(examination.failures)
        excuses = probes.excused(failed, await self._probe_on(witnesses[:WITNESSES_MAX], failed))
        if excuses:
            logger.warning("these probes also fail on machines without the update: %s", ", ".join(excuses))
            if not is_release:
                await self._store_excuses(excuses)
        examination.excuse(excuses)
        self._has_asked_witnesses = True

    async def _admit_ingress(self) -> None:
        drain = self._stored.orders()[0].drain
        if drain is not None and drain.by == BY_UPDATER and not drain.admits_ingress:
            await self._lock.change_orders({"drain": changed(drain, admits_ingress=True)})

    async def _store_excuses(self, excuses: Collection[str]) -> None:
        turn = self._stored.orders()[0].turn
        if turn is not None and turn.before is not None:
            await self._lock.change_orders({"turn": changed(turn, before=fitness.excuse(turn.before, excuses))})

    def _without_release(self) -> list[str]:
        """Return the live machines that run another system than this one."""
        statuses = self._stored.items(UPDATES).items()
        versions = {name_in(UPDATES, key): UpdateStatus.load(item.value).version for key, item in statuses}
        own = versions.get(self._router.machine)
        return sorted(machine for machine in self._stored.alive() if versions.get(machine) != own)

    async def _later_in_round(self) -> list[str]:
        """Return the live machines that have not had their turn.  The last come first, because they are voters."""
        others = self._stored.alive() - {self._router.machine}
        try:
            item = await StoreAccess(self._actor, self._actor.raft_ref).get(ROUND)
        except Exception as error:  # There is no quorum.
            report_if_defect(error)
            logger.info("the machines without the update are not known: %s", error)
            return []
        current = RebootRound.load(item.value) if item is not None else RebootRound()
        later = [machine for machine in reversed(current.left) if machine in others]
        return later if later or current.installs else sorted(others)

    async def _probe_here(self, names: Sequence[str]) -> dict[str, str]:
        """Raise :class:`ReplicaError` without a quorum, which neither excuses a probe nor fails it."""
        control = self._actor.system.find("control")
        questions = [(control, SELF_TEST_HERE(probe=MachineProbe(name))) for name in names]
        results = {}
        self._unfinished.clear()
        for name, answer in zip(names, await self._actor.ask_all(questions, PROBE_S), strict=True):
            if isinstance(answer, ReplicaError):
                raise answer
            if isinstance(answer, Exception):
                results[name] = f"it has not finished: {answer}"
                self._unfinished.add(name)
                continue
            result = msgspec.convert(answer, ProbeResult)
            if result.applies:
                results[name] = result.failure
        return results

    async def _probe_on(self, witnesses: Sequence[str], names: Sequence[str]) -> list[Results]:
        """A machine that gives no answer excuses nothing."""
        pairs = list(product(witnesses, names))
        questions = [
            (
                self._router.ref(machine, "control"),
                SELF_TEST_HERE(probe=MachineProbe(name), suspect=self._router.machine),
            )
            for machine, name in pairs
        ]
        results: dict[str, dict[str, str]] = {machine: {} for machine in witnesses}
        for (machine, name), answer in zip(pairs, await self._actor.ask_all(questions, PROBE_S), strict=True):
            with suppress(msgspec.ValidationError):
                result = msgspec.convert(answer, ProbeResult)
                if result.applies:
                    results[machine][name] = result.failure
        return list(results.values())
