"""Tells the machine the state of a unit whenever it has changed."""

from __future__ import annotations

import math

from msgspec.structs import replace

from argosy_core.rules.container.weak_checks import only_connects
from argosy_core.rules.deploy.health import settling_time
from argosy_core.rules.endpoints import Place, fallback_routes, record_of
from argosy_core.rules.records import EndpointRecord, StateRecord
from argosy_core.rules.records.sides import side_of, unit_of
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Sub
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import writes
from argosy_core.rules.withdrawal import WITHDRAWING
from kernel.actor import Ref, Timer
from kernel.turns import Turns

from .health import Health
from .messages import Here, Placement, Report
from .secrets import UnitSecrets
from .workload import Workload

#: Seconds between two reports in which nothing but the service's own status text is new: every report
#: is a write in the store, and a service may change that text often.
STATUS_S_MIN = 5.0


class Reporter:
    """Builds the state records of one unit, and drops or delays those with nothing important in them."""

    def __init__(
        self,
        turns: Turns,
        machine: Ref,
        unit: str,
        here: Here,
        workload: Workload,
        health: Health,
        secrets: UnitSecrets,
    ) -> None:
        self._turns = turns
        self._machine = machine
        self._unit = unit_of(unit)
        self._side = side_of(unit)
        self._here = here
        self._workload = workload
        self._health = health
        self._secrets = secrets
        self._sent: StateRecord | None = None
        self._sent_at = 0.0
        self._latest: StateRecord | None = None
        self._timer: Timer | None = None
        self._settling = self._settled = 0.0  # ``since`` of the last state that was young, and that has lasted

    def state(
        self, service: Service | None, loaded: Placement | None, since: float, problem: str, withdrawal: int
    ) -> StateRecord:
        """The unit's state, in systemd's terms.

        ``service``: None if its file cannot be read.  ``loaded``: the placement that it was made for.
        ``withdrawal``: its number, or 0.
        """
        health = self._health
        workload = self._workload
        is_failing = health.status == "failing"
        state = StateRecord(
            unit=self._unit,
            load_state="bad-setting",
            active="failed",
            sub="failed",
            result="resources",
            health=health.status,
            restarts=0,
            hash=loaded.hash if loaded is not None else "",
            run=loaded.run if loaded is not None else 0,
            fence=loaded.fence if loaded is not None else 0,
            pid=workload.main_pid,
            ports=workload.notes.ports,
            since=round(since, 3),
            token_hash=self._secrets.token_hash,
            container=(workload.container or None) if workload.main_pid else None,
            runs=workload.notes.runs,
            problem=problem or None,
            health_detail=health.detail if is_failing else health.fatal or None,
            starting=health.starting if is_failing else None,
            side=self._side,
        )
        if service is None:
            return state
        is_withdrawn = service.is_up and withdrawal != 0
        is_healthy = service.is_up and not is_failing
        is_running = service.is_up or (service.active == "activating" and bool(workload.main_pid))
        is_listed = is_withdrawn or is_healthy or (is_running and service.spec.reachable == "running")
        endpoint = self.endpoint(service.spec, loaded, withdrawal) if is_listed else None
        if is_running and not is_listed and workload.notes.has_served:
            endpoint = self._fallback_endpoint(service.spec, loaded)
        has_ended = service.is_idle and (workload.empty or service.spec.container is None)  # KillMode= may spare some
        key = service.spec.announcement
        is_announced = key and is_healthy and not is_withdrawn
        has_stop_timeout = service.active == "deactivating" and math.isfinite(service.spec.timeout_stop_sec)
        return replace(
            state,
            load_state="loaded",
            active="deactivating" if is_withdrawn else service.active,
            sub=WITHDRAWING if is_withdrawn else service.sub.value,
            result=service.result,
            restarts=service.restarts,
            last_exit=str(service.last_exit) if service.last_exit is not None else None,
            status=service.status or None,
            announce={key: endpoint.announcement} if is_announced and endpoint is not None else {},
            endpoint=endpoint,
            starts_at=workload.address if is_running and endpoint is None else "",
            began=workload.notes.began if service.sub is Sub.EXITED else 0.0,
            is_young=service.is_up and self._is_young(service.spec, state.since),
            writes=() if has_ended else writes.written(service.spec),
            is_overdue=service.is_overdue,
            stop_timeout=service.spec.timeout_stop_sec if has_stop_timeout else 0.0,
        )

    def _is_young(self, spec: UnitSpec, since: float) -> bool:
        """Whether a release must wait for another report of a unit that is up; if so, that is scheduled."""
        if not spec.application or not spec.update.monitor or spec.type == "oneshot" or since == self._settled:
            return False
        if since != self._settling:
            self._settling = since
            is_checked = spec.is_checked and not only_connects(spec.container)
            self._turns.after(settling_time(is_checked, spec.update.monitor), lambda: self._settle(since))
        return True

    def _settle(self, since: float) -> None:
        if since == self._settling:
            self._settled = since
            if self._latest is not None and self._latest.since == since:
                self.tell(replace(self._latest, is_young=False))

    def endpoint(self, spec: UnitSpec, loaded: Placement | None, withdrawal: int) -> EndpointRecord | None:
        """Where the unit can be reached while it is up; None if there is no way."""
        here = self._here
        workload = self._workload
        fence = loaded.fence if loaded is not None else 0
        notes = workload.notes
        place = Place(
            machine=here.id,
            address=here.host,
            fence=fence,
            ports=notes.ports,
            container_address=workload.address,
            exposed=workload.exposed,
            follows_storage=notes.follows_storage,
            side=self._side,
        )
        return record_of(spec, place, withdrawal)

    def _fallback_endpoint(self, spec: UnitSpec, loaded: Placement | None) -> EndpointRecord | None:
        """Return the endpoint of a unit whose check has begun to fail, or None if none of its routes fails open."""
        routes = fallback_routes(spec)
        endpoint = self.endpoint(spec, loaded, 0) if routes else None
        return replace(endpoint, fallback_for=routes) if endpoint is not None else None

    def forget(self) -> None:
        """Send the next report even if nothing has changed."""
        self._sent = None

    def tell(self, state: StateRecord) -> None:
        """Report this state, unless the machine knows it."""
        self._latest = state
        sent = self._sent
        if sent is not None and replace(state, since=sent.since, status=sent.status) == sent:
            if state.status == sent.status:
                return
            wait = self._sent_at + STATUS_S_MIN - self._turns.now()
            if wait > 0:
                self._timer = self._timer or self._turns.after(wait, self._status_due)
                return
        self._sent, self._sent_at = state, self._turns.now()
        self._machine.offer(Report(state))

    def _status_due(self) -> None:
        self._timer = None
        if self._latest is not None:
            self.tell(self._latest)
