"""The judge of packages and system releases: runs this machine's probes before an update, and again after it."""

from __future__ import annotations

import logging
from collections.abc import Collection, Hashable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import product

import msgspec
from msgspec.structs import replace as changed

from fleet.records import BY_UPDATER, UPDATES, UpdateStatus, name_in
from fleet.records.machines import Quarantine
from fleet.updates import fitness, probes
from fleet.updates.probes import PROBE_S, WITNESSES_MAX, Examination, MachineProbe, Results
from fleet.updates.rounds import ROUND, RebootRound
from fleet.updates.states import Facts
from transport.router import Router

from ..local.store import StoreAccess
from ..operator.verbs.machine import SELF_TEST_HERE, ProbeResult
from ..replica.messages import ReplicaError
from ..store_client import StoreClient
from .mirror import UpdateMirror
from .own_lock import OwnLock

logger = logging.getLogger("argosy.updater")

#: Seconds before probes are repeated.
_PAUSE_S = 2.0


class Judge:
    """A part of the updater.  The baseline is in the turn or in the boot record, so a restart only repeats probes."""

    def __init__(self, actor: StoreClient, router: Router, stored: UpdateMirror, lock: OwnLock) -> None:
        self._actor = actor
        self._router = router
        self._stored = stored
        self._lock = lock
        self._occasion: Hashable = None
        self._examination = Examination((), 0.0, 0.0)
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
            self._examination = Examination(required, facts.trial_limit, facts.commit_after)
        return replace(
            facts,
            probing=", ".join(self._examination.pending or self._recovered_probes()),
            verdict=self._examination.verdict,
            trial_for=facts.trial_for - self._examination.spent_s,  # The probes have a limit of their own.
        )

    def quarantine(self, update: str) -> Quarantine:
        """Return the record that blames the verdict on an update, or on the one behind an earlier quarantine."""
        earlier = self._stored.orders()[0].quarantine
        if earlier:
            update = earlier.update
        return Quarantine(update, self._examination.verdict, tuple(self._examination.failures))

    async def probe(self, facts: Facts) -> None:
        """Run the pending probes once.  If their time is up, find out whether the update is to blame."""
        examination = self._examination
        if examination.is_ready_for_ingress:
            await self._admit_ingress()
            examination.add_ingress()
        began = self._actor.now()
        await self._actor.sleep(_PAUSE_S)
        results = await self._probe_here(examination.due)
        examination.note(results, self._actor.now() - began)
        if examination.is_overdue:
            await self._conclude(examination, facts)
        elif not examination.pending and self._recovered_probes():
            await self._lock.change_orders({"quarantine": msgspec.UNSET})

    def _recovered_probes(self) -> tuple[str, ...]:
        """Return the probes behind a quarantine if all have passed.  They count as pending until its end is stored.

        Only a person ends a quarantine whose cause no probe can see.
        """
        quarantine = self._stored.orders()[0].quarantine
        if quarantine and self._examination.passed.issuperset(quarantine.probes):
            return quarantine.probes
        return ()

    async def _conclude(self, examination: Examination, facts: Facts) -> None:
        is_release = facts.trial or facts.returning
        witnesses = self._without_release() if is_release else await self._later_in_round()
        failed = list(examination.failures)
        answers = await self._probe_on(witnesses[:WITNESSES_MAX], failed)
        excuses = probes.excused(failed, answers)
        hangs_elsewhere = all(results.get(probe) != "" for results in answers for probe in failed)
        # The launcher would not wait for a release on trial, and a rollback is safe.
        if not facts.trial and excuses != failed and examination.postpone(self._unfinished, hangs_elsewhere):
            logger.warning("these probes get more time, since the whole storage may hang: %s", ", ".join(failed))
            return
        if excuses:
            logger.warning("these probes also fail on machines without the update: %s", ", ".join(excuses))
            if not is_release:
                await self._store_excuses(excuses)
        examination.conclude(excuses)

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
        except Exception as error:  # Voters before 0.8.0 refuse it to an agent.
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
