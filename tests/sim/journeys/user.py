"""The person on a journey, who types commands, waits for their end, and reads what Argosy says about them."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from actors.operator.verbs.apps.app import ReleaseRow
from argosy.cli.following import INTERRUPTED

from ..notify.pager import Pager
from . import project, rules
from .model import ORIGINAL, Model, Moment, Release
from .project import APP, NEIGHBOUR
from .rules import Rule, require
from .site import Setting, Site, open_site
from .visitors import password_hash

#: Virtual seconds within which a command, or the operation that it has begun, must end.
_PATIENCE_S = 400
#: Virtual seconds that a cluster gets to recover after a machine has returned.
_RECOVERY_S = 20.0
#: Virtual seconds between two visits in the middle of a step.
_VISIT_S = 0.25
#: Virtual seconds after the end of a problem within which an alarm may still be about it.
_AFTERMATH_S = 60.0
REPOSITORY_PASSWORD = "made-up"


@dataclass(frozen=True)
class CtrlC:
    """Interrupts a step before one of its requests."""

    request: int


@dataclass(frozen=True)
class PowerCut:
    """Switches a machine off before one of a step's requests."""

    request: int
    machine: int
    seconds: int


@dataclass(frozen=True)
class Outcome:
    """What became of a command."""

    status: int
    output: str
    was_struck: bool  # by a fault
    release: ReleaseRow | None  # that it has begun, as ``app releases`` lists it in the end

    @property
    def is_live(self) -> bool:
        return self.release is not None and not self.release.reason

    def require_success(self, rule: Rule = Rule.COMMAND) -> None:
        """Fail unless the command has succeeded, or a fault excuses it."""
        last_line = self.output.strip().rpartition("\n")[2]
        require(self.was_struck or not self.status, rule, f"the command exits with {self.status}: {last_line}")


def advised(text: str, beginning: str) -> tuple[str, ...]:
    """Return the words of the last command in a text that begins like this, or none."""
    found = re.findall(rf"'argosy ({beginning}[^']*)'", text)
    return tuple(shlex.split(found[-1])) if found else ()


class Person(ExitStack):
    """Owns the cluster and the transcript of one journey, and suffers its faults."""

    site: Site
    pager: Pager

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        #: each command or event, with its output
        self.transcript: list[tuple[str, str]] = []
        self.counts: Counter[str] = Counter()
        #: the fault that is still to strike in this step
        self.fault: CtrlC | PowerCut | None = None
        self.step_began = 0.0
        self._deadline = float("inf")

    def cut_power(self, machine: int, seconds: float) -> None:
        raise NotImplementedError

    def finish(self) -> None:
        """Check the rules that hold only at the end of a journey."""

    def note(self, event: str) -> None:
        self.transcript.append((f"# {event}", ""))

    def note_problem(self, seconds: float = 0.0) -> None:
        """Note that this step has a real problem, which justifies alarms, and which lasts for some more seconds."""
        self.pager.note_problem(seconds + _AFTERMATH_S, ago_s=self.site.world.now - self.step_began)

    def enter(self, *words: str, stdin: str = "") -> Outcome:
        """Type a command, and return as soon as it exits."""
        faults = self.counts["faults"]
        line = len(self.transcript)
        command = f"$ argosy {shlex.join(words)}"
        self.transcript.append((command, ""))
        self._deadline = self.site.world.now + _PATIENCE_S
        result = self.site.run(*words, cwd=self.folder, stdin=stdin.encode())
        self._deadline = float("inf")
        status = result.exit_code
        self.transcript[line] = (f"{command}  # exits with {status}" if status else command, result.output)
        self.counts["commands"] += 1
        return Outcome(status, result.output, self.counts["faults"] > faults, release=None)

    def _before_request(self, verb: str) -> None:
        require(self.site.world.now < self._deadline, Rule.COMMAND, f"the command keeps asking for {verb}")
        if (fault := self.fault) is None:
            return
        if fault.request > 1:
            self.fault = replace(fault, request=fault.request - 1)
            return
        self.fault = None
        self.counts["faults"] += 1
        if isinstance(fault, CtrlC):
            self.note(f"Ctrl-C before {verb}")
            raise KeyboardInterrupt
        self.cut_power(fault.machine, fault.seconds)


class User(Person):
    """Looks after the shop, and keeps its model."""

    def __init__(self, folder: Path, setting: Setting) -> None:
        super().__init__(folder)
        self.setting = setting
        self.model = Model(setting.has_storage, setting.has_awkward_files)
        #: the machine that has the host path
        self.home = f"m{min(setting.machines, 2)}"
        #: the release whose protections hold throughout this step, and whether a window does
        self.guarded = Release()
        self.stays_closed = False
        #: whether this step has given the neighbour a reason to restart
        self.has_disturbed = False
        self._recovered_at = 0.0

    def set_up(self) -> None:
        """Start the first cluster, with the neighbour."""
        self._move_in(None)
        site = self.site
        site.fleet.data[self.home][project.HOST_PATH] = ORIGINAL
        site.publish(project.DATABASE)
        site.publish(project.image_of(0))
        site.ask("secret.set", {"name": "restic-password", "value": REPOSITORY_PASSWORD.encode()})
        project.write_neighbour(self.folder, self.setting.has_awkward_files)
        site.ok("app", "deploy", NEIGHBOUR, cwd=self.folder)
        site.containers.write(NEIGHBOUR, rules.NEIGHBOURS_TEXT)

    def lose_cluster(self) -> None:
        """Replace all machines with new ones."""
        self.note("all machines are lost, and new ones form a cluster")
        self.close()
        self._move_in(self.site)
        self.has_disturbed = True

    def _move_in(self, lost: Site | None) -> None:
        self.site = self.enter_context(open_site(self.folder, self.setting, lost))
        self.site.before_request = self._before_request
        self._recovered_at = 0.0
        self.pager = Pager(self.site.fleet, self.site.targets, is_subscribed=lost is not None)
        self.step_began = 0.0
        self._keep_visiting()

    def _keep_visiting(self) -> None:
        rules.check_protections(self.site, self.model, self.guarded)
        if self.stays_closed:
            rules.check_window(self.site, self.model)
        self.pager.note_visit(APP, rules.is_up_or_planned(self.site, self.model))
        self.site.world.call_later(_VISIT_S, self._keep_visiting)

    def run(self, *words: str, stdin: str = "") -> Outcome:
        """Type a command, and wait until the cluster has finished whatever it began."""
        self.model.commands += 1
        before = self.model.moment()
        outcome = replace(self.enter(*words, stdin=stdin), release=self.catch_up(before))
        status = outcome.status
        if status:
            self.counts["interrupted" if outcome.was_struck else "failed" if outcome.release else "refused"] += 1
        if self.model.is_stopped and outcome.release is not None and not outcome.is_live:
            self.insist("app", "stop", APP)  # As with Compose, what a failed deployment has started keeps running.
        if status not in (0, INTERRUPTED):
            self.note_problem()
        return outcome

    def insist(self, *words: str, stdin: str = "") -> Outcome:
        """Run a command that must succeed, and repeat it if a fault gets in its way."""
        outcome = self.run(*words, stdin=stdin)
        if outcome.status and outcome.was_struck and not outcome.is_live:
            outcome = self.run(*words, stdin=stdin)
        outcome.require_success()
        return outcome

    def cut_power(self, machine: int, seconds: float) -> None:
        self.note(f"{self.site.cut_power(machine, seconds)} loses power for {seconds} s")
        self.has_disturbed = True
        self.note_problem(seconds)
        self._recovered_at = self.site.world.now + seconds + _RECOVERY_S

    def catch_up(self, before: Moment) -> ReleaseRow | None:
        """Wait until no operation runs, and note the backups and releases since ``before``; return the last release."""
        self._settle()
        model = self.model
        while self.site.containers.migrations:
            model.data |= self.site.containers.migrations.pop(0)
            self.counts["migrations"] += 1
        self._note_backups(before)
        begun = [row for row in self.releases() if row.release > model.newest]
        for row in begun:
            model.before[row.release] = before
            model.newest = row.release
            model.undo = ()
        if model.failure is not None or any(row.reason for row in begun):
            self.note_problem()
        return begun[-1] if begun else None

    def _settle(self) -> None:
        site = self.site
        site.world.run(max(0.5, self._recovered_at - site.world.now))
        for waited_s in range(0, _PATIENCE_S, 2):
            operations = site.ask("cluster.operations", {})["operations"]
            if not operations and not site.backups.are_running:
                site.world.run(2 if waited_s else 0)
                return
            site.world.run(2)
        require(False, Rule.COMMAND, f"these operations do not end: {operations}")

    def _note_backups(self, moment: Moment) -> None:
        model = self.model
        kept = self.site.backups.ids(APP)
        if model.is_damaged:
            lost = [name for name, saved in model.backups.items() if name not in kept and saved.failure is None]
            if lost:  # Once the user has closed the window, a waiting update makes a backup that is not marked.
                has_closed = not self.stays_closed and not self.has_failed_migration()
                require(has_closed, Rule.BACKUPS, f"the good backups {lost} were deleted")
        model.backups = {name: model.backups.get(name, moment) for name in kept}

    def applications(self) -> list[str]:
        return [row["app"] for row in self.site.ask("app.list", {})]

    def releases(self) -> list[ReleaseRow]:
        if APP not in self.applications():
            return []
        return msgspec.convert(self.site.ask("app.releases", {"name": APP}), list[ReleaseRow])

    def window_advice(self) -> str:
        """Return what ``app status`` says about the window; the text is empty if that is closed."""
        return self.site.ask("app.status", {"name": APP}).get("maintenance_advice", "")

    def has_failed_migration(self) -> bool:
        """Return what ``app status`` says, for the few cases in which both answers are right."""
        return bool((self.site.ask("app.status", {"name": APP}).get("maintenance") or {}).get("migration"))

    def replicated_mounts(self) -> set[str]:
        """Return the mount points with replicated volumes. This decides which steps apply, never what is right."""
        rows = self.site.ask("volume.list", {})
        replicated = {row["volume"] for row in rows if row["kind"] != "local"}
        return {target for target, volume in project.VOLUMES.items() if volume in replicated}

    def set_password(self) -> None:
        self.insist("secret", "set", f"{APP}.{project.STAFF}", stdin=f"staff:{password_hash(self.model.password)}")
