"""Planted defects, each of which takes one safeguard out of the product. A random journey must notice every one."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pkgutil import resolve_name
from typing import Any, NamedTuple

import pytest
from msgspec import structs

from argosy_core.rules.apps.exposure.transfer import Occasion
from argosy_core.rules.apps.records import Contents
from kernel.errors import Failed

from .rules import Rule

_COMMANDS = "argosy.control.handlers"
_TROUBLES = "argosy.control.troubles"
_EXPOSURE = "argosy_core.rules.apps.exposure"


class Mutant(NamedTuple):
    """Replaces a function. ``defect`` is called with the real function, followed by the arguments."""

    function: str
    defect: Callable[..., Any]
    rule: Rule  # that it breaks
    seed: int  # of a journey that has caught it


def _nothing(*_: object) -> None:
    return None


async def _empty(*_: object) -> list[object]:
    return []


def _refuse(real: object, routing: object, group: object, why: str) -> None:
    raise Failed(why)


def _with_old_routes(old_routes: bool) -> Callable[..., Any]:
    return lambda real, call, name, release, _: real(call, name, release, old_routes)


def _rebuilt_with(**changes: object) -> Callable[..., Any]:
    return lambda real, *args: {name: structs.replace(record, **changes) for name, record in real(*args).items()}


def _removed_with(**changes: object) -> Callable[..., Any]:
    return lambda real, *args: (record := real(*args)) and structs.replace(record, **changes)


def _forget_choices(kind: str) -> Callable[..., Any]:
    def carry(real, transfer):
        if transfer.occasion is Occasion.RESTORE:
            transfer.chosen = [choice for choice in transfer.chosen if choice.kind != kind]
        real(transfer)

    return carry


async def _without_notes(real, *args):
    return (await real(*args))._replace(notes=[])


def _ignore_rights(real, transfer):
    transfer.refusal = ""
    real(transfer)


def _without_number(real, *args):
    sentence, command = real(*args)
    return sentence, command.partition(" --before")[0]


MUTANTS = {
    # Going back in time removes no protection.
    "restore_returns_to_old_routes": Mutant(
        f"{_COMMANDS}.deployment.app_exposure.for_restore", _with_old_routes(True), Rule.ANSWERS, 24
    ),
    "restore_drops_stored_routes": Mutant(f"{_EXPOSURE}.carrying.carry", _forget_choices("route"), Rule.PROTECTION, 30),
    "restore_drops_omissions": Mutant(f"{_EXPOSURE}.carrying.carry", _forget_choices("omission"), Rule.SERVICES, 30),
    "rebuild_drops_choices": Mutant(
        "argosy_core.rules.rebuild.contents.SavedState._remembered",
        _rebuilt_with(contents=Contents()),
        Rule.PROTECTION,
        85,
    ),
    "rebuild_drops_window": Mutant(
        "argosy_core.rules.rebuild.contents.SavedState._remembered", _rebuilt_with(window=None), Rule.WINDOW, 46
    ),
    "rollback_drops_protections": Mutant(
        f"{_COMMANDS}.deployment.app_exposure.for_rollback", _with_old_routes(True), Rule.PROTECTION, 28
    ),
    "rollback_is_silent": Mutant(f"{_COMMANDS}.deployment.app_exposure.for_rollback", _without_notes, Rule.TELLING, 29),
    "old_routes_is_ignored": Mutant(
        f"{_COMMANDS}.deployment.app_exposure.for_rollback", _with_old_routes(False), Rule.ANSWERS, 26
    ),
    "protections_of_the_file_are_dropped": Mutant(
        f"{_EXPOSURE}.routing._is_protected",
        lambda real, group: real(group) and group[0].choice is not None,
        Rule.ANSWERS,
        28,
    ),
    "old_password_returns": Mutant(
        f"{_EXPOSURE}.protections.protected_like",
        lambda real, old, new: replace(real(old, new), password=old.password or new.password),
        Rule.PROTECTION,
        34,
    ),
    "former_name_is_a_bypass": Mutant(f"{_EXPOSURE}.protections._without_bypass", lambda *_: [], Rule.PROTECTION, 39),
    "port_is_published_again": Mutant(f"{_EXPOSURE}.transfer.Transfer.close", _nothing, Rule.PROTECTION, 28),
    "removal_drops_choices": Mutant(
        "argosy_core.rules.apps.remembered.at_removal", _removed_with(contents=Contents()), Rule.TELLING, 22
    ),
    "removal_drops_window": Mutant(
        "argosy_core.rules.apps.remembered.at_removal", _removed_with(window=None), Rule.WINDOW, 32
    ),
    "remembering_is_silent": Mutant(
        f"{_COMMANDS}.deployment.app_exposure.for_deployment", _without_notes, Rule.TELLING, 22
    ),
    "remembering_ignores_rights": Mutant(f"{_EXPOSURE}.carrying.carry", _ignore_rights, Rule.COMMAND, 32),
    "taken_route_blocks_recovery": Mutant(
        f"{_COMMANDS}.deployment.app_exposure.claims_of_others", _empty, Rule.COMMAND, 50
    ),
    "renamed_service_blocks_recovery": Mutant(f"{_EXPOSURE}.routing._Routing._leave_out", _refuse, Rule.COMMAND, 5741),
    "renamed_service_publishes_its_port": Mutant(
        f"{_EXPOSURE}.transfer.Transfer.counterparts",
        lambda real, transfer, service: real(transfer, service) if service in transfer.target else [],
        Rule.PROTECTION,
        386,
    ),
    "path_falls_to_shorter_route": Mutant(f"{_EXPOSURE}.routing._Routing._guard", _nothing, Rule.PROTECTION, 5741),
    # Every feature respects a failed migration.
    "updates_do_not_wait": Mutant("argosy_core.rules.claims.of_failed_migration", _nothing, Rule.UPDATES, 1333),
    "way_back_expires": Mutant("argosy_core.rules.apps.way_back.held_copies", lambda *_: set(), Rule.ADVICE, 281),
    "last_attempt_is_undone": Mutant(
        "argosy_core.rules.apps.maintenance.with_attempt",
        lambda real, window, release: real(structs.replace(window, migration=0), release),
        Rule.ADVICE,
        40,
    ),
    "backups_are_not_marked": Mutant(
        "argosy_core.rules.backups.catalog.migration_tag", lambda *_: "none", Rule.BACKUPS, 386
    ),
    "marked_backups_push_out_others": Mutant(
        "argosy_core.rules.backups.catalog._candidate",
        lambda real, backup: real(backup)._replace(is_marked=False),
        Rule.BACKUPS,
        60,
    ),
    "marked_backup_is_restored_silently": Mutant(
        "argosy_core.rules.apps.maintenance.about_damaged", lambda *_: "", Rule.TELLING, 26
    ),
    "marked_backup_opens_no_window": Mutant(
        f"{_COMMANDS}.backup.app_restores.window_for_restore",
        lambda real, call, name, saved: real(call, name, None),
        Rule.WINDOW,
        26,
    ),
    "advice_names_no_release": Mutant("argosy_core.rules.apps.way_back.advice", _without_number, Rule.ADVICE, 33),
}


def _by_load(real, ranking):
    return iter(list(ranking._state.by_load()))


async def _absent(*_: object) -> None:
    return None


def _endless(real, excuse):
    object.__setattr__(excuse, "limit_s", 1e9)


def _without_lease(real, healer):
    healer._timer = None
    healer._on_due()


#: Their seeds are those of journeys of the fleet.
POOL_MUTANTS = {
    "ranking_counts_units": Mutant(
        "argosy_core.rules.scheduling.ranking.Ranking.best_first", _by_load, Rule.TIMIDITY, 1112
    ),
    "verdict_ignores_memory": Mutant(
        "argosy_core.rules.troubles.failover.room.Room._overloads", lambda *_: (), Rule.SURVIVAL, 1004
    ),
    "verdict_ignores_images": Mutant(f"{_TROUBLES}.spare_images.missing", _empty, Rule.SURVIVAL, 1107),
    "brake_holds_a_site": Mutant(
        "actors.leader.scheduling.losses.Losses._find_lost_site", _nothing, Rule.SURVIVAL, 2049
    ),
    "cold_start_piles_up": Mutant(
        "actors.leader.scheduling.losses.Losses.is_awaited", lambda *_: False, Rule.REST, 1180
    ),
    "excuses_never_end": Mutant("argosy_core.rules.troubles.excuses.Excuse.__post_init__", _endless, Rule.ALARMS, 1022),
    "host_name_changes": Mutant("argosy_core.rules.apps.data.host_names.keeps_name", lambda *_: False, Rule.DATA, 1060),
    "window_stops_no_writers": Mutant(
        "argosy_core.rules.apps.maintenance.dependents_of", lambda *_: set(), Rule.WINDOW, 1033
    ),
    "restore_overwrites_secret": Mutant(f"{_COMMANDS}.backup.app_restores.read_secret", _absent, Rule.SECRETS, 1071),
    "healing_ignores_lease": Mutant("actors.unit.healer.Healer._replace", _without_lease, Rule.SERVICES, 1036),
}


@contextmanager
def planted(name: str) -> Iterator[None]:
    mutant = (MUTANTS | POOL_MUTANTS)[name]
    real = resolve_name(mutant.function)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(mutant.function, lambda *args: mutant.defect(real, *args))
        yield
