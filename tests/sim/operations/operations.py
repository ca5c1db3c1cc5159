"""The planned operations. Each has a command, and a fact that shows whether it has been carried out."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import TYPE_CHECKING

from ..journeys.containers import REPLICATED
from .cluster import HOME, SMALLEST, Layout
from .project import NEW, OLD
from .sites import APP, DATABASE, Service, Site

if TYPE_CHECKING:
    from .trial import Report, Trial


class Novelty(Enum):
    """What sets a new instance apart from the old one. A condition lasts for all instances that have it."""

    VERSION = auto()
    MACHINE = auto()
    #: It has started later, so there is nothing to go back to once the old one has stopped.
    START = auto()
    #: It has the same version and machine, and only its volume is another.
    NONE = auto()


def _main(site: Site) -> Service | None:
    return site.service(site.main)


def _database(site: Site) -> Service | None:
    return site.service(DATABASE)


def _runs_new(trial: Trial) -> bool:
    running = trial.programs.running(trial.subject.name)
    return bool(running) and all(map(trial.is_new, running))


@dataclass(frozen=True)
class Operation:
    name: str
    novelty: Novelty
    run: Callable[[Trial], Report]
    is_done: Callable[[Trial], bool] = _runs_new
    #: Returns the service whose new instance meets the condition, or None if the operation means nothing on a site.
    subject: Callable[[Site], Service | None] = _main
    prepare: Callable[[Trial], None] = lambda trial: None
    #: Whether the site's volumes are replicated, so that its services can move.
    has_storage: bool = False
    layout: Layout = SMALLEST
    #: Whether it rules out an overlap, even on a site that starts first.
    stops_first: bool = False
    #: Whether it would part a service from a file that this has written.
    leaves_machine: bool = False
    #: Whether the new version is one whose migration has yet to run.
    is_forward: bool = False
    #: Whether it also changes the site's jobs, which must then run before the new version starts.
    changes_jobs: bool = False
    #: Whether the command waits for the result, and states it.
    is_followed: bool = True
    #: Whether it is the loss of a machine, which nobody can prepare.
    is_loss: bool = False
    #: What a person does once it has failed, as the command has told them.
    give_up: Callable[[Trial], None] = lambda trial: None
    #: The names of the only conditions with which it is crossed, if there are any.
    conditions: tuple[str, ...] = ()


def _deploy(edit: Callable[[Trial], None] = lambda trial: None, *options: str) -> Callable[[Trial], Report]:
    def run(trial: Trial) -> Report:
        trial.project.set_variable(trial.subject.name, "VERSION", NEW)
        edit(trial)
        return trial.deploy(*options)

    return run


def _drain_during_release(trial: Trial) -> Report:
    trial.project.set_variable(trial.subject.name, "VERSION", NEW)
    trial.deploy("--no-block").require_success()
    trial.wait_until(lambda: trial.new_programs, 60)
    if trial.new_programs[0].activity:
        trial.world.run(60)
    report = trial.command("machine", "drain", HOME)
    if trial.case.condition.is_fatal:  # The release goes on, and may give a start three deadlines.
        trial.wait_until(lambda: trial.cluster.ask("app.releases", {"name": APP})[-1]["state"] == "failed", 900)
    return report


def _is_released_elsewhere(trial: Trial) -> bool:
    return _runs_new(trial) and _has_left_home(trial)


def _change_jobs(trial: Trial) -> None:
    for service in trial.site.services:
        if service.is_job:
            trial.project.set_variable(service.name, "VERSION", NEW)


def _change_port(trial: Trial) -> None:
    subject = trial.subject
    if subject.is_exposed:
        trial.project.services[subject.name]["expose"] = [subject.port + 1]
    trial.project.set_variable(subject.name, "PORT", subject.port + 1)
    for service in trial.site.services:
        if service.calls == subject.name:
            trial.project.set_variable(service.name, "CALLED_PORT", subject.port + 1)


def _add_volume(trial: Trial) -> None:
    trial.project.services[trial.subject.name].setdefault("volumes", []).append("cache:/cache")


def _change_replicas(trial: Trial) -> None:
    """Stating one replica renames the service's unit."""
    deploy = trial.project.services[trial.subject.name]["deploy"]
    deploy["replicas"] = deploy.get("replicas", 0) + 1


def _constrain(trial: Trial) -> None:
    placement = trial.project.services[trial.subject.name]["deploy"]["placement"]
    placement["constraints"] = [f"node.hostname == {trial.cluster.spare}"]


def _deploy_both_versions(trial: Trial) -> None:
    """Leave the old version live, after a release of the other one."""
    for version in (NEW, OLD):
        trial.project.set_variable(trial.subject.name, "VERSION", version)
        trial.deploy().require_success()


def _close_window(trial: Trial) -> None:
    """The window of a failed release stays open on purpose if a migration has run."""
    if trial.cluster.ask("app.status", {"name": APP}).get("maintenance"):
        trial.typed_remedies.append("app maintenance off")
        trial.command("app", "maintenance", "off", APP).require_success()


def _undrain(trial: Trial) -> None:
    if not trial.works():
        trial.typed_remedies.append("machine undrain")
    trial.command("machine", "undrain", HOME).require_success()


def _runs_on_spare(trial: Trial) -> bool:
    running = trial.programs.running(trial.subject.name)
    return _runs_new(trial) and all(program.machine == trial.cluster.spare for program in running)


def _has_left_home(trial: Trial) -> bool:
    return not any(program.machine == HOME for program in trial.programs.running())


def _has_moved_one(trial: Trial) -> bool:
    running = trial.programs.running(trial.subject.name)
    return len(running) == trial.subject.replicas and any(map(trial.is_new, running))


def _has_rebooted(trial: Trial) -> bool:
    home = trial.cluster.machines[HOME]
    return home.alive and home.place.boots > 0


def _has_retired(trial: Trial) -> bool:
    return _has_left_home(trial) and all(row["name"] != HOME for row in trial.cluster.ask("machine.list", {}))


def _is_replicated(trial: Trial) -> bool:
    return any(REPLICATED.match(program.source) for program in trial.programs.running(DATABASE))


def _cut_power(trial: Trial) -> Report:
    """Switch the home off if the status promises that the site survives. Any other verdict counts as a refusal."""
    report = trial.command("app", "status", APP)
    if json.loads(trial.command("app", "status", APP, "--json").output)["survival"]["answer"] != "yes":
        return report._replace(status=1)
    trial.switch_off(HOME)
    return report._replace(status=0)


def _typed(*words: str) -> Callable[[Trial], Report]:
    return lambda trial: trial.command(*words)


def _release(name: str, edit: Callable[[Trial], None], *options: str, **more) -> Operation:
    return Operation(name, Novelty.VERSION, _deploy(edit, *options), is_forward=True, **more)


def _move(name: str, run: Callable[[Trial], Report], **more) -> Operation:
    return Operation(name, Novelty.MACHINE, run, has_storage=True, leaves_machine=True, **more)


OPERATIONS = (
    _release("release", _change_jobs, changes_jobs=True),
    _release("new_port", _change_port, subject=lambda site: _main(site) if _main(site).port else None),
    _release("new_volume", _add_volume, stops_first=True),
    _release("new_replicas", _change_replicas),
    _release(
        "new_constraint", _constrain, is_done=_runs_on_spare, has_storage=True, stops_first=True, leaves_machine=True
    ),
    _release("new_database", lambda trial: None, subject=_database),
    _release("maintenance", _change_jobs, "--maintenance", changes_jobs=True, stops_first=True, give_up=_close_window),
    Operation(
        "drained_release",
        Novelty.VERSION,
        _drain_during_release,
        is_done=_is_released_elsewhere,
        has_storage=True,
        leaves_machine=True,
        is_forward=True,
        subject=lambda site: None if site.has_written_file else _main(site),
        is_followed=False,  # Nobody follows the release, whose outage the drain cannot state.
        conditions=(
            "no_fault",
            "migrates",
            "exits_at_once",
            "exits_after_5s",
            "never_listens",
            "retries",
            "idle_pool",
            "awaits_lock",
            "old_exits",
            "leader_lost",
            "database_restarts",
        ),
    ),
    Operation("rollback", Novelty.VERSION, _typed("app", "rollback", APP), prepare=_deploy_both_versions),
    Operation("restart", Novelty.START, lambda trial: trial.command("app", "restart", APP, trial.subject.name)),
    _move("drain", _typed("machine", "drain", HOME), is_done=_has_left_home, give_up=_undrain),
    _move("round", _typed("machine", "reboot", HOME), is_done=_has_rebooted),
    _move("retirement", _typed("machine", "retire", HOME, "--yes", "--ignore-dns"), is_done=_has_retired),
    _move(
        "rebalancing",
        _typed("cluster", "rebalance", "--apply"),
        is_done=_has_moved_one,
        subject=lambda site: site.entry if len(site.services) > 1 else None,
        is_followed=False,
    ),
    Operation(
        "volume_move",
        Novelty.MACHINE,
        lambda trial: trial.command("volume", "move", f"{APP}.rows", trial.cluster.spare),
        subject=_database,
    ),
    Operation(
        "volume_replicate",
        Novelty.NONE,
        _typed("volume", "replicate", f"{APP}.rows"),
        is_done=_is_replicated,
        subject=_database,
        prepare=lambda trial: trial.cluster.connect_storage(),
    ),
    _move("power_cut", _cut_power, layout=Layout(voters=3), stops_first=True, is_followed=False, is_loss=True),
)
