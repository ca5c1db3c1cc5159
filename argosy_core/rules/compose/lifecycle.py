"""When a service starts, counts as healthy, restarts and stops, and how it is updated."""

from __future__ import annotations

import math
import re
from collections.abc import Collection

from ..records import RolloutPolicy
from ..unitfile import syntax
from ..unitfile.container import compose_starts
from ..unitfile.directives.rollout_policy import PARALLEL_MAX
from ..unitfile.spec import RESTART_WITH, SERVES_WITHOUT, START_AFTER, START_REQUIRES
from .context import COMPLETED, HEALTHY, Context, Unit
from .model import EXTENSION, Dependency, Health, RestartPolicy
from .process import Hider

#: The engine's defaults for a health check: its interval and timeout in seconds, and its retries.
_HEALTH_S = 30.0
_RETRIES = 3
_START_INTERVAL_SINCE = "0.9.0"
_SERVES_WITHOUT_SINCE = "0.9.0"
_CONDITIONS = {"no": "none", "always": "any", "unless-stopped": "any", "on-failure": "on-failure", "false": "none"}
_RESTARTS = {"none": "no", "any": "always", "on-failure": "on-failure"}


def translate(context: Context, unit: Unit, hider: Hider, awaited: Collection[str]) -> None:
    """Add the keys about the life cycle.  ``awaited``: the services for whose health another one waits."""
    service = unit.service
    text = unit.text
    is_awaited = unit.name in awaited
    _dispensable_dependencies(context, unit)
    _dependencies(context, unit, awaited)
    if unit.is_job:
        text.add("", "Service.Type", "oneshot")
    if unit.is_job and not service.extension.schedule:
        text.add_switch("", "Service.RemainAfterExit", True)
        text.note("", "is a job: it runs to completion before the services that depend on it are updated")
    _time_limit(unit)
    _health(context, unit, hider)
    if is_awaited and not unit.is_job:
        _await_health(unit)
    _restart(unit)
    text.add("stop_signal", "StopSignal", service.stop_signal)
    if service.stop_grace_period:
        seconds = _seconds(unit, "stop_grace_period", service.stop_grace_period)
        text.add("stop_grace_period", "StopTimeout", str(math.ceil(seconds)))
    _updates(unit, is_awaited)


def _time_limit(unit: Unit) -> None:
    origin = f"{EXTENSION}.timeout"
    span = str(unit.service.extension.timeout)
    _warn_of_months(unit, origin, span)
    _warn_of_months(unit, f"{EXTENSION}.lost_after", str(unit.service.extension.lost_after))
    if span and not unit.is_job:
        unit.text.refuse(origin, "applies only to jobs, and this is a long-running service")
    elif 0 < (seconds := _seconds(unit, origin, span)) < math.inf:
        unit.text.add(origin, "Service.TimeoutStartSec", _span(seconds))


def _warn_of_months(unit: Unit, origin: str, span: str) -> None:
    if found := re.search(r"(?<![\d.])([\d.]+)\s*M(?![A-Za-z])", span):
        unit.text.warn(origin, f"{found[0]} means {found[1]} months; for minutes, write {found[1]}m")


def _seconds(unit: Unit, origin: str, span: str) -> float:
    try:
        return syntax.duration(span or "0")
    except ValueError as error:
        unit.text.refuse(origin, str(error))
        return 0


def _span(seconds: float) -> str:
    return f"{seconds:.6f}".rstrip("0").rstrip(".") + "s" if seconds else ""


def _is_checked(health: Health | None) -> bool:
    return health is not None and not health.is_disabled


def _dependencies(context: Context, unit: Unit, awaited: Collection[str]) -> None:
    text = unit.text
    origin = "depends_on"
    retries = _restart_value(_restart_policy(unit)) not in (None, "no")
    for name, dependency in unit.service.depends_on.items():
        other = context.units.get(name)
        if other is None:
            text.note(origin, f"{name} is not deployed, so nothing waits for it")
            continue
        is_strict = dependency.condition in (HEALTHY, COMPLETED)
        is_required = is_strict and dependency.required
        if context.source.is_upgraded:
            _add_start_order(context, unit, other, is_required, dependency)
        else:
            _add_systemd_dependency(unit, other, is_required, dependency.restart)
        if not is_strict and other.is_job:
            text.note(origin, f"it waits until {name} has completed, not just started")
        elif not is_strict and _is_checked(other.service.healthcheck):
            if retries and other.is_reached_early and name not in awaited:
                continue
            text.note(origin, f"it waits until {name} is healthy, not just started")


def _add_start_order(context: Context, unit: Unit, other: Unit, is_required: bool, dependency: Dependency) -> None:
    """A template is named as a whole, so that scaling it changes no other file."""
    origin = "depends_on"
    unit.text.add(origin, f"X-Argosy.{START_REQUIRES if is_required else START_AFTER}", _service_of(other))
    if not dependency.required:
        _add_exemption(context, unit, other, origin)
    if dependency.restart:
        unit.text.add(origin, f"X-Argosy.{RESTART_WITH}", _service_of(other))


def _service_of(unit: Unit) -> str:
    return unit.file.removesuffix(".container") + ".service"


def _dispensable_dependencies(context: Context, unit: Unit) -> None:
    """Translate ``serves_without``.

    Its lines precede the dependencies; see ``argosy_core/rules/apps/learned_keys.py``.
    """
    origin = f"{EXTENSION}.serves_without"
    named = unit.service.extension.serves_without
    if named and not context.requires(_SERVES_WITHOUT_SINCE, unit, origin):
        return
    for name in sorted(named):
        if name not in unit.service.depends_on:
            unit.text.refuse(origin, f"{name} is not in this service's depends_on; add it there, or remove it here")
        elif name in context.units:
            _add_exemption(context, unit, context.units[name], origin)


def _add_exemption(context: Context, unit: Unit, other: Unit, origin: str) -> None:
    """Let the ingress hold none of a unit's requests while another one moves."""
    if not other.is_job and context.source.is_since(_SERVES_WITHOUT_SINCE):
        unit.text.add(origin, f"X-Argosy.{SERVES_WITHOUT}", _service_of(other))


def _add_systemd_dependency(unit: Unit, other: Unit, is_required: bool, restarts: bool) -> None:
    """The dependency as the translation of 0.3.0 writes it."""
    keys = ["Requires" if is_required else "Wants", "After"]
    if restarts and not is_required:  # Requires= already passes restarts on
        keys.append("PartOf")
    for key in keys:
        unit.text.add("depends_on", f"Unit.{key}", " ".join(other.instances()))


def _health(context: Context, unit: Unit, hider: Hider) -> None:
    health = unit.service.healthcheck
    text = unit.text
    origin = "healthcheck"
    if health is None:
        return
    if not _is_checked(health):
        text.add(origin, "HealthCmd", "none")
        return
    if health.test:
        text.add_list(origin, "HealthCmd", [health.test[0], *hider.command(origin, health.test[1:])])
    elif health != Health():
        text.note(origin, "the image's health check command is used; its interval is 30 s unless it is set here")
    spans = {"Interval": health.interval, "Timeout": health.timeout, "StartPeriod": health.start_period}
    for key, span in spans.items():
        text.add(origin, f"Health{key}", _span(_seconds(unit, origin, span)))
    text.add(origin, "HealthRetries", min(health.retries, compose_starts.RETRIES_MAX))
    if not health.start_interval:
        return
    if not health.start_period:
        text.note(origin, "start_interval has no effect without start_period")
    elif context.source.is_since(_START_INTERVAL_SINCE):
        text.add(origin, "HealthStartInterval", _span(_seconds(unit, origin, health.start_interval)))
    else:
        text.note(origin, f"start_interval has no effect until all machines have Argosy {_START_INTERVAL_SINCE}")


def _await_health(unit: Unit) -> None:
    """Let the start last until the first check has passed. The timeout only says when a slow start is reported."""
    health = unit.service.healthcheck or Health()
    origin = "healthcheck"
    if not _is_checked(health):
        unit.text.refuse(origin, f"is disabled, but another service depends on this one with {HEALTHY}")
        return
    unit.text.add(origin, "Notify", "healthy")
    unit.text.add(origin, "Service.TimeoutStartSec", _span(_patience(unit, health)))
    if not health.test:
        unit.text.note("", "other services wait until it is healthy, so its image must have a health check")


def _patience(unit: Unit, health: Health) -> int:
    """Seconds after which the engine has found a container either healthy or unhealthy."""
    attempt = sum(_seconds(unit, "healthcheck", span) or _HEALTH_S for span in (health.interval, health.timeout))
    start_period = _seconds(unit, "healthcheck", health.start_period)
    return compose_starts.expected_seconds(start_period, attempt, health.retries or _RETRIES, bool(health.test))


def _restart_policy(unit: Unit) -> RestartPolicy:
    if unit.service.deploy.restart_policy is not None:
        return unit.service.deploy.restart_policy
    word, _, attempts = (unit.service.restart or "no").partition(":")
    return RestartPolicy(_CONDITIONS.get(word, word), max_attempts=int(attempts) if attempts.isdecimal() else 0)


def _restart_value(policy: RestartPolicy) -> str | None:
    """That of ``Restart=``; None if the condition is unknown."""
    return _RESTARTS.get(_CONDITIONS.get(policy.condition, policy.condition))


def _restart(unit: Unit) -> None:
    text = unit.text
    policy = _restart_policy(unit)
    origin = "restart" if unit.service.deploy.restart_policy is None else "deploy.restart_policy"
    restart = _restart_value(policy)
    if restart is None:
        text.refuse(origin, f"{policy.condition!r} is not one of no, always, on-failure, unless-stopped")
    if restart in (None, "no"):
        return
    if unit.service.extension.schedule and restart == "always":
        text.note(origin, "a failed scheduled job is not retried before its next run; use on-failure to retry it")
        return
    if unit.is_job and restart == "always":
        restart = "on-failure"
        text.note(origin, "a job is repeated only if it fails")
    text.add(origin, "Service.Restart", restart or "")
    if delay := _seconds(unit, origin, policy.delay):
        text.add(origin, "Service.RestartSec", _span(delay))
    else:
        text.add(origin, "Service.RestartSteps", 6)
        text.add(origin, "Service.RestartMaxDelaySec", "10s")
    window = _span(_seconds(unit, origin, policy.window)) or "infinity"
    text.add(origin, "Unit.StartLimitIntervalSec", window if policy.max_attempts else "0")
    text.add(origin, "Unit.StartLimitBurst", policy.max_attempts and policy.max_attempts + 1)


def _updates(unit: Unit, is_awaited: bool) -> None:
    config = unit.service.deploy.update_config
    text = unit.text
    origin = "deploy.update_config"
    if unit.replicas is not None:
        text.add("deploy.replicas", "X-Argosy.Replicas", str(unit.replicas))
    parts = [] if config.parallelism is None else [f"parallel {min(config.parallelism or PARALLEL_MAX, PARALLEL_MAX)}"]
    if config.order == "start-first" and unit.replicas is None and (unit.is_job or unit.is_global):
        text.note(origin, "start-first has no effect on a job or a global service")
    elif config.order:
        parts.append(f"order {config.order}")
    if config.monitor:
        parts.append(f"monitor {_span(_seconds(unit, origin, config.monitor)) or '0s'}")
    health = unit.service.healthcheck or (Health() if is_awaited else None)
    if health and _is_checked(health) and (seconds := _patience(unit, health)) > RolloutPolicy().deadline:
        parts.append(f"deadline {_span(seconds)}")  # a slow start that the check allows does not fail the release
    if config.failure_action not in ("", "rollback"):
        text.note(origin, f"failure_action {config.failure_action} has no effect: a failed release is rolled back")
    text.add(origin, "X-Argosy.Update", ", ".join(parts))
