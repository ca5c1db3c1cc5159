"""Runs the health check of a unit while the unit is up."""

from __future__ import annotations

import shlex
from collections.abc import Callable

from argosy_core.rules.unitfile.spec import HealthCheck, UnitSpec
from argosy_core.rules.workloads import Probe
from kernel.turns import Turns

from ..ports import Ports
from .commands import Commands

#: Seconds between checks during HealthStartPeriod=, while the unit is not healthy yet.
STARTING_PROBE_S = 0.1


class Health:
    """The health of one unit; ``status`` is none, passing or failing."""

    def __init__(self, turns: Turns, ports: Ports, commands: Commands, on_result: Callable[[], None]) -> None:
        self.status = "none"
        self.detail = ""
        #: not healthy yet since the unit came up, and HealthStartPeriod= is not over
        self.starting = False
        #: the unit was found running: its last reported health holds until the first check
        self.unchecked = False
        #: the result of the check for which the current run is ended (HealthOnFailure=); empty if it is not
        self.fatal = ""
        self._turns = turns
        self._ports = ports
        self._commands = commands
        self._on_result = on_result
        self._since = 0.0
        self._failures = 0
        self._is_checking = False
        self._round = 0  # grows when checks begin and end: results of an earlier round are ignored
        self._environment: dict[str, str] = {}

    def follow(self, spec: UnitSpec, is_up: bool, since: float) -> None:
        """Check the unit while it is up; ``since``: when its sub-state changed, in seconds since 1970."""
        self._since = since
        self.unchecked = self.unchecked and is_up
        self.fatal = "" if is_up else self.fatal
        if not is_up and self.status != "none":
            self.status = "none"
            self._is_checking = False
            self._round += 1
        if is_up and not self._is_checking and spec.health is not None:
            self._is_checking = True
            self.status = "failing"
            self.detail = "not checked yet"
            self.starting = True
            self._failures = spec.health.retries  # until the first check that passes
            self._environment = {}  # read once for each run, like that of its processes
            self._round += 1
            self._turns.start_task(self._check(spec, spec.health, self._round))

    def on_engine_check(self, status: str, detail: str) -> None:
        """Take a container's status: healthy, unhealthy, starting, unreachable, or none without a check."""
        self.status = {"healthy": "passing", "none": "none"}.get(status, "failing")
        self.detail = detail or status
        self.starting = status == "starting"

    async def _check(self, spec: UnitSpec, check: HealthCheck, round_: int) -> None:
        while round_ == self._round:
            began = self._turns.now()
            passed, detail = await self._probe(spec, check)
            if round_ != self._round:
                return
            if not passed and self._ports.paused_within(self._turns.now() - began):  # it, or a service that it asks
                await self._turns.sleep(min(check.interval, check.timeout))
                continue
            self._failures = 0 if passed else self._failures + 1
            if passed or self._failures >= check.retries:
                self.status = "passing" if passed else "failing"
            self.detail = detail
            is_young = self._ports.clock.wall() - self._since < check.start_period
            self.starting = self.starting and is_young and not passed
            self.unchecked = False
            self._on_result()
            # a unit that comes up is checked often, so that it is announced as soon as it can be
            await self._turns.sleep(
                min(check.interval, STARTING_PROBE_S) if is_young and not passed else check.interval
            )

    async def _probe(self, spec: UnitSpec, check: HealthCheck) -> tuple[bool, str]:
        """Run one check; returns whether it passed, and a description of the result."""
        try:
            self._environment = self._environment or self._commands.environment(spec)
            target = check.target if check.command is None else shlex.join(check.command.expand(self._environment))
        except (OSError, ValueError) as error:
            return False, str(error)
        probe = Probe(
            kind=check.kind,
            target=target,
            environment=self._environment,
            timeout=check.timeout,
            # as the unit's user: the environment is the unit's, and could make root run arbitrary code
            user=spec.user,
            group=spec.group,
            instance=self._commands.instance(spec),
        )
        found: tuple[bool, str] = await self._turns.outcome(
            lambda done: self._ports.processes.probe(probe, lambda passed, detail: done((passed, detail), None))
        )
        return found
