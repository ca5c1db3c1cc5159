"""The certificate manager: signs, orders, renews and removes the certificates of the ingress, on the Raft leader.

``argosy_core/rules/ingress/certificates/plan.py`` decides what is due.  This actor runs a job for each item, so that a
slow ACME server delays no internal certificate.  Without an ingress it only mirrors an empty range.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, ClassVar

from argosy_core.rules.ingress.certificates import orders
from argosy_core.rules.ingress.certificates.plan import Inventory, Plan, make_plan
from argosy_core.rules.ingress.certificates.records import ACCOUNT, AUTHORITY, AUTHORITY_KEY, ORDERS, AuthorityRecord
from argosy_core.rules.ingress.records import CONFIG, INGRESS
from argosy_core.rules.records import key_of
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from metrics.sample import Sample

from ..leader.leader_actor import LeaderActor, NotWritten, Round
from ..ports import Ports
from . import acme_steps
from .certificate_job import Job
from .certificate_metrics import CertificateMetrics
from .certificate_writes import delete_certificate, delete_order, put_certificate, put_secret

logger = logging.getLogger("argosy.certificates")

#: The longest time between two plans, in seconds: the wall clock may be set.
PLAN_S_MAX = 60.0
#: Seconds by which a plan follows a change; longer for each route, so that plans take a small share of the time.
SETTLE_S = 0.02
SETTLE_S_PER_ROUTE = 0.0001
#: Seconds before a job is repeated whose transaction was refused, and one that has failed otherwise.
CONFLICT_S = 0.2
RETRY_S = 5.0
#: Certificates in one transaction, and jobs that talk to the outside at a time.
BATCH = 20
REQUESTS_MAX = 8
_UPKEEP = "upkeep"
_SIGNING = "signing"
_NEW_ACCOUNT = "account"

#: Does a job; returns the seconds before the next one of the same name, or None for no pause.
Work = Callable[[Job], Awaitable[float | None]]


class CertificateManager(LeaderActor):
    """Keeps a valid certificate for the host name of each route, while this host leads."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (INGRESS,)

    def __init__(self, ports: Ports, raft_ref: Any, cluster: str = "") -> None:
        super().__init__(ports, raft_ref)
        self._cluster = cluster
        self._inventory = Inventory()
        self._metrics: CertificateMetrics | None = None  # None after a change of the inventory
        self._running: set[str] = set()  # names of jobs, also those of an earlier term
        self._paused: dict[str, float] = {}  # until when, by the name of a job
        self._failures: dict[str, str] = {}  # the last error of each job that fails

    def metrics(self) -> Iterator[Sample]:
        """The certificates in use, and the host names with a problem; only on the leader."""
        now = self._ports.clock.wall()
        if self._metrics is None or not self._metrics.holds_at(now):
            self._metrics = CertificateMetrics(self._inventory, now)
        return self._metrics.samples(now)

    def on_lead(self) -> None:
        """Forget what was read in the previous term."""
        self._inventory = Inventory()
        self._paused = {}
        self._failures = {}
        self._metrics = None

    def on_mirror_ready(self) -> None:
        """Read all records."""
        self._inventory = Inventory()
        self._metrics = None
        for key, item in self.items(INGRESS).items():
            self.on_change(key, item, None)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Plan again if certificates depend on the key."""
        if self._inventory.put(key, item.value if item is not None else None):
            self._metrics = None
            if key.startswith(ORDERS) or key == CONFIG:  # a command may have ended a back-off
                self._end_pauses(key)
            self.gather_s = SETTLE_S + SETTLE_S_PER_ROUTE * len(self._inventory.routes)
            self.wake()

    def _end_pauses(self, key: bytes) -> None:
        if key == CONFIG:
            self._paused = {}
        else:
            self._paused.pop(_order_job(key.removeprefix(ORDERS).decode()), None)

    async def reconcile(self) -> Round:
        """Start the jobs that are due."""
        plan = make_plan(self._inventory, self._ports.clock.wall())
        self._paused = {name: until for name, until in self._paused.items() if until > self.now()}
        self._start_local_jobs(plan)
        self._start_acme_jobs(plan)
        waits = [plan.wake_at - plan.now, *(until - self.now() for until in self._paused.values())]
        return Round(again_s=min(*waits, PLAN_S_MAX)) if min(waits) < math.inf else Round()

    def _start_local_jobs(self, plan: Plan) -> None:
        updates = plan.updates[:BATCH]
        removals = plan.removals[:BATCH]
        forgotten = plan.forgotten[:BATCH]
        changes = [commands.put(record.key, record.dump()) for record in updates]
        changes += [change for record in removals for change in delete_certificate(record)]
        changes += [change for host in forgotten for change in delete_order(host)]
        if changes:
            keys = [*(record.key for record in (*updates, *removals)), *(key_of(ORDERS, host) for host in forgotten)]
            self._start(_UPKEEP, keys, lambda job: job.write(changes))
        if plan.needs_authority:
            self._start(_SIGNING, [AUTHORITY], _create_authority)
        elif plan.sign and (authority := self._inventory.authority) is not None:
            self._start(
                _SIGNING, [AUTHORITY], partial(_sign, authority=authority, hosts=plan.sign, lasts_until=plan.sign_until)
            )
        if plan.needs_account:
            self._start(_NEW_ACCOUNT, [ACCOUNT], acme_steps.create_account)

    def _start_acme_jobs(self, plan: Plan) -> None:
        """Orders that are under way come first, then those whose turn has come, and last the probes of a back-off."""
        inventory = self._inventory
        config = self._inventory.config

        def urgency(host: str) -> tuple[bool, float]:
            order = inventory.orders.get(host)
            return (not order.url, order.next_at) if order is not None else (True, plan.now)

        for host in sorted(plan.order, key=urgency):
            if self._has_room:
                self._start(_order_job(host), [key_of(ORDERS, host), CONFIG], partial(self._take_step, host=host))
        for record in plan.ask:
            if self._has_room and config is not None:
                self._start(record.id, [record.key], partial(acme_steps.ask_for_window, config=config, record=record))

    @property
    def _has_room(self) -> bool:
        return len(self._running - {_UPKEEP, _SIGNING, _NEW_ACCOUNT}) < REQUESTS_MAX

    def _take_step(self, job: Job, host: str) -> Awaitable[float]:
        return acme_steps.OrderStep(job, self._inventory, host, self._cluster).take()

    def _start(self, name: str, keys: list[bytes], work: Work) -> None:
        """Start a job that relies on these records, unless one of its name runs or pauses."""
        if name not in self._running and name not in self._paused:
            self._running.add(name)
            self.start_task(self._finish(name, work(Job(self, self._ports, keys))))

    async def _finish(self, name: str, work: Awaitable[float | None]) -> None:
        try:
            pause = await work or 0.0
            self._failures.pop(name, None)
        except NotWritten:
            pause = CONFLICT_S
        except Exception as error:  # no quorum, or a lost key: the plan still has this job
            report_if_defect(error)
            if self._failures.get(name) != str(error):
                logger.warning("certificates: %s: %s", name, error)
            self._failures[name] = str(error)
            pause = RETRY_S
        self._running.discard(name)
        if pause:
            self._paused[name] = self.now() + pause
        self.wake()


def _order_job(host: str) -> str:
    return f"order for {host}"


async def _create_authority(job: Job) -> None:
    now = job.now()
    record, key = await job.run(lambda: job.issuer.new_authority(now))
    encrypted = await job.encrypt(AUTHORITY_KEY, key)
    await job.write([put_secret(AUTHORITY_KEY, encrypted), commands.put(AUTHORITY, record.dump())])


async def _sign(job: Job, authority: AuthorityRecord, hosts: list[str], lasts_until: float) -> None:
    key = await job.secret(AUTHORITY_KEY)
    for start in range(0, len(hosts), BATCH):
        changes: list[Operation] = []
        sign = partial(job.issuer.sign, authority, key, hosts[start : start + BATCH], job.now())
        for issued in await job.run(partial(sign, lasts_until) if lasts_until else sign):
            record = orders.scheduled(issued.record, authority.fingerprint, job.now())
            changes += put_certificate(record, await job.encrypt(record.secret, issued.pem))
        await job.write(changes)
