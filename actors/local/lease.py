"""While a machine holds its lease, the cluster treats it as alive.

The machine's states are bound to the lease, so the store deletes them when it expires, and only then may another
machine start their units. The shims of fenced units stop them at a local deadline. That deadline is extended only by
a renewal that the leader has confirmed, and always lies before the expiry in the store.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable
from contextlib import suppress

from argosy_core.rules.cluster.leases import KEEP_ALIVE_S, KEEP_ALIVE_SHARE, LEASE_S, RENEW_SHARE, RESTING_SHARE
from argosy_core.rules.records import ALIVE, MACHINES, AliveRecord, MachineRecord, key_of
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from kernel.defects import report_if_defect
from kernel.turns import Turns
from kernel.util.mutex import mutex

from ..ports import Ports
from .store import StoreAccess, put
lazy from .identity import Identity

logger = logging.getLogger("argosy.machine")

#: Seconds that it lasts during a planned restart of the host process.
RESTART_S = 60.0
#: Renewals that may be in flight: one may wait for a leader that has failed.
KEEP_ALIVES_MAX = 4
#: Shares of the lease after which shims stop, then kill, fenced units; the rest allows for clock drift.
STOP_SHARE = 0.7
KILL_SHARE = 0.9
#: Seconds beyond its end for which a resting lease counts as held, so that slow voters do not make claims fail and be
#: repeated.  No unit stops with such a lease, and the deadlines in the lease file are never extended.
_RESTING_GRACE_S = 8.0
#: Seconds between attempts to read the previous lease.
RETRY_S = 0.2
#: Errors with which a disk refuses the lease file.
_DISK_ERRORS = (errno.EIO, errno.EROFS, errno.ENOSPC, errno.EDQUOT)


class MachineLease:
    """This acquires and renews the machine's lease, and writes its deadline to the lease file.

    The fields change in the machine actor's turns.  The stand-in's thread changes only ``_renewed_meanwhile``,
    ``_pending_renewed_at`` and ``_kill_at``, while it holds ``_writing``.  These invariants hold between turns:

    - While the lease is ``held``, it has an ``id``, and the shims' deadline ``_kill_at`` is not after its end.  So a
      fenced unit is dead before another machine may start it.
    - A lease is not ``held`` if it had run out at ``kept_at``, apart from the grace of a resting one.
    - A lease that ``_is_abandoned`` is not ``held``, because the shims no longer learn of its renewals.
    - While ``_acquiring``, there is no ``id``.  Only then can a lease be ``pending``.
    - Once ``_outlasts_restart``, no lease is acquired: it would take the alive key from the lease of the restart.
    """

    def __init__(
        self,
        turns: Turns,
        store: StoreAccess,
        ports: Ports,
        identity: Identity,
        record: Callable[[], MachineRecord],
        on_change: Callable[[], None],
        on_unregistered: Callable[[], None] = lambda: None,
        on_disk_error: Callable[[OSError], None] | None = None,
        may_rest: Callable[[], bool] = lambda: False,
    ) -> None:
        """Prepare the lease, which :meth:`begin` then acquires.

        ``record`` returns the machine's public record, which is registered with each lease. ``may_rest`` returns
        whether rare renewals are enough for now. ``on_change`` is called when ``held`` changes, and ``on_unregistered``
        when the store may still have the record of the previous host process. ``on_disk_error`` is called when the
        lease file cannot be written, after which the lease is no longer renewed.
        """
        self.id = 0
        self.held = False
        #: the lease that is being acquired after a planned restart, or 0.  Running units depend on it as soon as it is
        #: registered, which a starting host may learn much later, so the stand-in renews it from the beginning.
        self.pending = 0
        #: whether a previous host process held a lease since the machine was booted
        self.resumes = False
        self._turns = turns
        self._store = store
        self._ports = ports
        self._name = identity.name
        self._is_on_trial = bool(identity.trial_from)  # the lease must outlast a crash and the rollback
        self._boot_id = ports.processes.boot_id
        self._machine_key = key_of(MACHINES, identity.id)
        self._alive_key = key_of(ALIVE, identity.id)
        self._record = record
        self._on_change = on_change
        self._on_unregistered = on_unregistered
        self._on_disk_error = on_disk_error
        self._may_rest = may_rest
        self._is_abandoned = False
        self.seconds = LEASE_S  # as last granted
        self.kept_at = turns.now()  # when the timer of renewals last ran
        self._until = 0.0  # the earliest time at which the store may end it
        self._kill_at = 0.0  # the last deadline that this process has written to the lease file
        self._renewed_meanwhile = (0, 0.0)  # by the stand-in: the lease, and its end
        self._writing = mutex()  # the lease file: the stand-in must not overwrite a newer lease
        self._sent_at = self._renew_at = self._rests_until = 0.0
        self._alive_revision = 0  # of this process's latest write to the alive key
        self._placements_known = False  # no lease is acquired before
        self._former_known = False  # whether the previous host process's lease was looked up
        self._acquiring = False
        self._follows_restart = False  # until the first lease after a planned restart is held
        self._pending_renewed_at = 0.0  # when the last successful renewal of the pending lease was sent
        self._renewals = 0  # in flight
        self._outlasts_restart = False

    def broken_invariant(self) -> str:
        """Describe an invariant that the fields break, or return an empty string."""
        if self.held:
            end = self._end()
            if not self.id:
                return "a lease without an id is held"
            if self._kill_at > end:
                return f"the shims' deadline lies {self._kill_at - end:.3f} s after the lease's end"
            if self.kept_at >= end + _RESTING_GRACE_S:
                return "a lease that has run out is held"
            if self._is_abandoned:
                return "an abandoned lease is held"
        if self._acquiring and self.id:
            return "a second lease is being acquired"
        if self._acquiring and self._outlasts_restart:
            return "a lease is being acquired after the records were bound to that of a restart"
        if self.pending and not self._acquiring:
            return "a lease is pending, but is not being acquired"
        return ""

    async def begin(self) -> None:
        """Continue the lease of the previous host process or acquire a new one, and keep renewing it."""
        while True:
            try:
                alive = await self._store.get(self._alive_key)
                break
            except Exception as error:
                report_if_defect(error)
                await self._turns.sleep(RETRY_S)
        if alive is not None:
            former = AliveRecord.load(alive.value)
            self.resumes = former.boot_id == self._boot_id
            self._follows_restart = self.resumes and former.restarting
            # a restart's lease is too long to detect failures
            if self.resumes and not former.restarting and not self._is_on_trial:
                self.id = alive.lease
                self._turns.start_task(self._register_again())
        self._former_known = True
        self._turns.every(KEEP_ALIVE_S, self._keep)
        await self._keep()

    async def placements_known(self) -> None:
        """Note that the machine's placements are known, and acquire a lease if there is none."""
        self._placements_known = True
        if self._former_known and not self.id:
            await self._keep()

    async def _register_again(self) -> None:
        """Write the records again: they may have changed, and late writes of the previous process must fail."""
        try:
            self._alive_revision = await self._register(self.id)
        except Exception as error:
            report_if_defect(error)
            logger.info("machine %s could not be registered again: %s", self._name, error)
            self._on_unregistered()

    async def _register(self, lease: int) -> int:
        guard = self._ports.containers.guard if self._ports.containers is not None else ""
        alive = AliveRecord(self._name, self._boot_id, self._is_on_trial, writes_endpoints=True, guard=guard).dump()
        return await self._store.write(
            [put(self._machine_key, self._record().dump()), put(self._alive_key, alive, lease)]
        )

    async def _keep(self) -> None:
        now = self.kept_at = self._turns.now()
        if self._outlasts_restart or self._is_abandoned:
            return
        is_resting = self._may_rest() and not self._is_on_trial
        self.check_end(_RESTING_GRACE_S if is_resting else 0.0)
        if self._renewals >= KEEP_ALIVES_MAX or self._acquiring:
            return
        if self.id:
            if now >= (self._rests_until if is_resting else self._renew_at):
                await self._renew(self.id, now, _RESTING_GRACE_S if is_resting else self._pace_s * RENEW_SHARE)
        elif self._placements_known:
            await self._acquire()

    def check_end(self, grace_s: float = 0.0) -> None:
        """Stop relying on a lease that has run out."""
        if self.held and not self._outlasts_restart and self._turns.now() >= self._end() + grace_s:
            self.lose("it could not be renewed in time")

    async def _renew(self, lease: int, now: float, patience: float) -> None:
        self._renewals += 1
        self._plan_renewal(now)
        try:
            seconds = await self._store.renew(lease, patience)
        except Exception as error:
            report_if_defect(error)
            return  # the next renewal is sent soon
        finally:
            self._renewals -= 1
        if lease != self.id or self._outlasts_restart:  # the records are bound to another lease now
            return
        if seconds:
            self._extend(now, seconds)
        else:
            self.lose("the store has ended it")
            self.id = 0
            await self._acquire()

    async def _acquire(self) -> None:
        self._acquiring = True
        lease = self._new_id()
        now = self._turns.now()
        with self._writing:
            self.pending = lease if self._follows_restart else 0
            self._pending_renewed_at = now
        try:
            seconds = await self._store.grant(lease, RESTART_S if self._is_on_trial else LEASE_S)
            self._alive_revision = await self._register(lease)
        except Exception as error:
            report_if_defect(error)
            return  # the next attempt follows soon
        finally:
            self._acquiring = False
            self.pending = 0
        self.id = lease
        self._extend(self._pending_renewed_at, seconds)

    def _new_id(self) -> int:
        return int(self._ports.rng.token()[:15], 16) + 1

    def _extend(self, sent: float, seconds: float) -> None:
        """Extend the lease, counted from when the request was sent."""
        if self._outlasts_restart or (self.held and sent + seconds <= self._end()):
            return  # a later request was answered first
        self.seconds, self._until = seconds, sent + seconds
        self._plan_renewal(sent)
        if self._turns.now() - sent >= seconds * STOP_SHARE:
            return
        if self._tell_shims(seconds, sent) and not self.held:
            self.held = True
            self._follows_restart = False
            logger.info("machine %s holds lease %x", self._name, self.id)
            self._on_change()

    def _end(self) -> float:
        lease, until = self._renewed_meanwhile
        return max(self._until, until) if lease == self.id else self._until

    def renewed_meanwhile(self, lease: int, sent: float, seconds: float) -> None:
        """Note that the stand-in has renewed a lease, counted from the time ``sent``. Any thread may call this."""
        with self._writing, suppress(OSError):  # the next renewal of the actor reports it
            if lease == self.pending:
                self._pending_renewed_at = max(self._pending_renewed_at, sent)
            elif lease == self.id and self.held and not self._outlasts_restart and sent + seconds > self._end():
                self._write_deadlines(seconds, sent)
                self._renewed_meanwhile = (lease, sent + seconds)

    def _write_deadlines(self, seconds: float, sent: float) -> None:
        self._ports.processes.set_lease(seconds * STOP_SHARE, seconds * KILL_SHARE, lambda: self._turns.now() - sent)
        self._kill_at = sent + seconds * KILL_SHARE

    @property
    def _pace_s(self) -> float:
        """Return the TTL by which renewals are timed.

        A host version on trial has a long lease, but renews it often to show that it works.
        """
        return 2 * LEASE_S if self._is_on_trial else self.seconds

    def _plan_renewal(self, sent: float) -> None:
        """Set the time of the next renewal. The pace is the same without answers, so that slow voters get no more."""
        sent = self._sent_at = max(self._sent_at, sent)  # a late answer does not bring the next one forward
        self._renew_at = sent + self._pace_s * KEEP_ALIVE_SHARE - KEEP_ALIVE_S / 2  # the tick nearest to the share
        self._rests_until = sent + self.seconds * RESTING_SHARE

    def _tell_shims(self, seconds: float, sent: float) -> bool:
        """Write the deadlines to the lease file, and return whether that worked.

        If the disk refuses, the lease is abandoned, because fenced units will stop and must run elsewhere.
        """
        if self._is_abandoned:
            return False
        try:
            with self._writing:
                self._write_deadlines(seconds, sent)
        except OSError as error:
            if error.errno not in _DISK_ERRORS or self._on_disk_error is None:
                raise
            self._is_abandoned = True
            self.lose("its file cannot be written")
            self._on_disk_error(error)
            return False
        return True

    def lose(self, why: str) -> None:
        """Stop relying on the lease."""
        if self.held:
            self.held = False
            logger.warning("machine %s lost its lease: %s", self._name, why)
            self._on_change()

    async def outlast_restart(
        self, states: dict[bytes, tuple[bytes, int]], others: dict[bytes, bytes], optional: dict[bytes, bytes]
    ) -> bool:
        """Bind this machine's records to a lease that outlasts a restart of the host process.

        Return whether that worked. ``states`` has the value of each key, and the revision at which it must have been
        last written. ``others`` are written without such a condition. A voter may refuse the ``optional`` records
        without harm to the rest.
        """
        lease = self._new_id()
        now = self._turns.now()
        alive = AliveRecord(self._name, self._boot_id, restarting=True, writes_endpoints=True).dump()
        steps = [(put(self._alive_key, alive, lease), [commands.modified_at(self._alive_key, self._alive_revision)])]
        steps += [(put(key, value, lease), [commands.modified_at(key, mod)]) for key, (value, mod) in states.items()]
        steps += [(put(key, value, lease), []) for key, value in others.items()]
        try:
            await self._store.grant(lease, RESTART_S)
            for start in range(0, len(steps), TXN_OPERATIONS_MAX):  # nearly always everything at once
                batch = steps[start : start + TXN_OPERATIONS_MAX]
                conditions = [condition for _, needed in batch for condition in needed]
                revision = await self._store.write([step for step, _ in batch], conditions)
                if not revision:
                    return False
                if not start:
                    self._alive_revision = revision
        except Exception as error:
            report_if_defect(error)
            return False
        self._outlasts_restart = True
        self._until = now + RESTART_S
        is_kept = self._tell_shims(RESTART_S, now)
        await self._bind_optional(optional, lease)
        return is_kept

    async def _bind_optional(self, records: dict[bytes, bytes], lease: int) -> None:
        """Bind records to the lease of a restart.  A write that arrives after the next start has no effect."""
        steps = [put(key, value, lease) for key, value in records.items()]
        is_restarting = commands.modified_at(self._alive_key, self._alive_revision)
        try:
            for start in range(0, len(steps), TXN_OPERATIONS_MAX):
                await self._store.write(steps[start : start + TXN_OPERATIONS_MAX], [is_restarting])
        except Exception as error:
            report_if_defect(error)
            logger.info("machine %s: some records will be missing during the restart: %s", self._name, error)
