"""The conditions under which an operation takes place. Each lasts until the end of its test."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from argosy_core.rules.records.sides import unit_of

from .cluster import SMALLEST, Layout
from .operations import Novelty
from .programs import CHECK_S, RETRIES, Program
from .project import OLD
from .sites import DATABASE
from .visitors import STEP_S

if TYPE_CHECKING:
    from .table import Combination
    from .trial import Trial

MIGRATION_S = 600.0
#: The seconds after the start of the first new instance at which something happens "halfway".
_HALFWAY_S = 1.0
#: The seconds that the database takes to start after a crash.
_RECOVERY_S = 4.0


@dataclass(frozen=True)
class Condition:
    name: str
    #: Returns whether it means anything in a combination.
    applies: Callable[[Combination], bool]
    #: Is called before the command, and for each new instance of the operation's subject.
    begin: Callable[[Trial], None] = lambda trial: None
    afflict: Callable[[Trial, Program], None] = lambda trial, program: None
    #: A pattern for the words in which a command names it, if it is a reason for an operation not to succeed.
    cause: str = ""
    #: Whether no new instance ever works.
    is_fatal: bool = False
    layout: Layout = SMALLEST
    #: The options of the site's route.
    route_options: str = ""
    #: The seconds for which the site works on each request.
    request_s: float = STEP_S


def _has_new_instance(case: Combination) -> bool:
    return case.operation.novelty is not Novelty.NONE and not case.operation.is_loss and not case.leaves_data


def _listens(case: Combination) -> bool:
    return _has_new_instance(case) and bool(case.subject.port)


def _must_listen(case: Combination) -> bool:
    """A version that has been live before, and declares no port, may never have listened."""
    return _listens(case) and (case.subject.is_exposed or case.operation.name != "rollback")


def _migrates(case: Combination) -> bool:
    return _has_new_instance(case) and case.operation.is_forward and case.subject.migrates


def _overlaps(case: Combination) -> bool:
    return _has_new_instance(case) and case.starts_first


def _is_planned(case: Combination) -> bool:
    return not case.operation.is_loss and not case.leaves_data


def _exit_after(seconds: float) -> Callable[[Trial, Program], None]:
    return lambda trial, program: trial.world.call_later(seconds, program.exit)


def _never_listen(trial: Trial, program: Program) -> None:
    program.ready_at = math.inf


def _listen_elsewhere(trial: Trial, program: Program) -> None:
    program.port += 1000


def _migrate(trial: Trial, program: Program) -> None:
    if any(one.activity and one.ready_at < min(one.ended, program.began) for one in trial.new_programs):
        return  # An earlier instance has completed the migration.
    program.activity = "migrates"
    program.ready_at = program.began + MIGRATION_S


def _retry(trial: Trial, program: Program) -> None:
    program.activity = "retries"
    program.ready_at = math.inf


def _idle(trial: Trial, program: Program) -> None:
    """It connects to its database, finds a setting missing, and never listens. Its pool keeps it alive."""
    program.activity = "idles"
    program.ready_at = math.inf


def _lose_database(trial: Trial, program: Program) -> None:
    """The database crashes as the first new instance starts, which exits twice for lack of it."""
    if len(trial.new_programs) <= 2:
        trial.world.call_later(2.0, program.exit)
    if len(trial.new_programs) > 1:
        return

    def recover_slowly(database: Program) -> None:
        if database.service.name == DATABASE:
            trial.programs.observers.remove(recover_slowly)
            database.ready_at = database.began + _RECOVERY_S
            trial.excuse(program.began, database.ready_at)

    for database in trial.programs.running(DATABASE):
        trial.programs.observers.append(recover_slowly)
        database.exit()


def _await_lock(trial: Trial, program: Program) -> None:
    """The old instance's queries queue behind the migration, even if the new instance is stopped."""
    holders = [old for old in trial.old_programs if old.service is program.service]
    program.activity = "awaits a lock"
    program.is_held_up = lambda: any(old.is_alive for old in holders)
    for old in holders:
        old.hangs = lambda: trial.world.now > program.began + _HALFWAY_S


def _spoil_checks(trial: Trial, programs: list[Program]) -> None:
    for program in programs:
        program.fails_check = True
    trial.world.run((RETRIES + 1) * CHECK_S)


def _spoil_database(trial: Trial) -> None:
    """Only a new version of the database repairs its check. It answers all the same."""

    def spoil(program: Program) -> None:
        program.fails_check |= program.service.name == DATABASE and program.version == OLD

    trial.programs.observers.append(spoil)
    _spoil_checks(trial, trial.programs.running(DATABASE))


def _halfway(action: Callable[[Trial, Program], None]) -> Callable[[Trial, Program], None]:
    def afflict(trial: Trial, program: Program) -> None:
        if len(trial.new_programs) == 1:
            trial.world.call_later(_HALFWAY_S, lambda: action(trial, program))

    return afflict


def _lose_leader_at_stop(trial: Trial) -> None:
    """An operation on a volume does most of its work before any new instance starts."""
    if trial.programs.running(DATABASE):
        trial.world.call_later(STEP_S, partial(_lose_leader_at_stop, trial))
    else:
        trial.switch_off(trial.cluster.fleet.leader().name)


def _end_old_instance(trial: Trial, program: Program) -> None:
    olds = [old for old in trial.old_programs if old.service is program.service]
    next((old for old in olds if unit_of(old.shim.unit) == unit_of(program.shim.unit)), olds[0]).exit()


_EXITS = r"exit|status 1"
_SILENT = r"port|listen|health check"

CONDITIONS = (
    Condition("no_fault", lambda case: True, request_s=2.5),
    Condition("exits_at_once", _has_new_instance, afflict=_exit_after(0.3), cause=_EXITS, is_fatal=True),
    Condition("exits_after_5s", _has_new_instance, afflict=_exit_after(5.0), cause=_EXITS, is_fatal=True),
    Condition("never_listens", _must_listen, afflict=_never_listen, cause=_SILENT, is_fatal=True),
    Condition(
        "other_port",
        lambda case: _listens(case) and case.subject.has_check,
        afflict=_listen_elsewhere,
        cause="port",
        is_fatal=True,
    ),
    Condition("migrates", _migrates, afflict=_migrate),
    Condition("retries", _must_listen, afflict=_retry, cause=_SILENT, is_fatal=True),
    Condition("idle_pool", _must_listen, afflict=_idle, cause=_SILENT, is_fatal=True),
    Condition(
        "on_loopback",
        lambda case: _listens(case) and case.subject is not case.site.entry and case.operation.name != "new_port",
        afflict=lambda trial, program: setattr(program, "is_on_loopback", True),
        cause="loopback",
        is_fatal=True,
    ),
    Condition(
        "closed_second_port",
        lambda case: _has_new_instance(case) and bool(case.subject.second_port),
        afflict=lambda trial, program: setattr(program, "other_ports", ()),
        cause="port 3000",
        is_fatal=True,
    ),
    Condition(
        "database_restarts",
        lambda case: _has_new_instance(case) and case.subject.calls == DATABASE and case.subject.restarts,
        afflict=_lose_database,
    ),
    Condition("awaits_lock", lambda case: _migrates(case) and case.starts_first, afflict=_await_lock),
    Condition(
        "old_fails_check",
        lambda case: _is_planned(case) and case.subject.has_check and case.subject is case.site.entry,
        begin=lambda trial: _spoil_checks(trial, trial.programs.running(trial.subject.name)),
        route_options=",fail-open",
    ),
    Condition("old_exits", _overlaps, afflict=_halfway(_end_old_instance)),
    Condition(
        "sick_dependency",
        lambda case: not case.leaves_data and case.site.awaits_database(case.site.main),
        begin=_spoil_database,
        cause=r"\bdb\b",
    ),
    Condition(
        "leader_lost",
        _is_planned,
        afflict=_halfway(lambda trial, program: trial.switch_off(trial.cluster.fleet.leader().name)),
        layout=Layout(voters=3),
    ),
    Condition(
        "leader_lost_in_copy",
        lambda case: case.operation.name.startswith("volume_"),
        begin=_lose_leader_at_stop,
        layout=Layout(voters=3),
    ),
    Condition(
        "destination_lost",
        lambda case: _has_new_instance(case) and case.operation.novelty is Novelty.MACHINE,
        afflict=_halfway(lambda trial, program: trial.switch_off(program.machine)),
        cause=r"lost|no (other |live )?machine",
        layout=Layout(has_spare_agent=True),
    ),
    Condition(
        "client_lost",
        lambda case: _is_planned(case) and case.operation.is_followed,
        afflict=_halfway(lambda trial, program: trial.interrupt()),
    ),
)
