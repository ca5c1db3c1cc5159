"""Prints the plan of a release: briefly, in full, or as JSON."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto

import click
from msgspec import to_builtins

from actors.operator.verbs.apps.app import AppPlan, ServiceChange
from argosy_core.rules.apps.data.precautions import NO_WAY_BACK
from argosy_core.rules.apps.notes import digest_of, merged, parse_note, true_notes
from argosy_core.rules.apps.project import Note
from argosy_core.rules.apps.wording import summary_lines
from argosy_core.rules.wording import counted

from ..output import show
from ..session import warn
lazy from .status import survival_lines

_PLAN_COLUMNS: show.Columns = [("UNIT", "unit"), ("CHANGE", "change"), ("MACHINE", "machine"), ("DETAIL", "reason")]


class Detail(Enum):
    """How much a command says about a release."""

    BRIEF = auto()
    FULL = auto()
    JSON = auto()

    @classmethod
    def of_options(cls, as_json: bool, verbose: bool = False) -> Detail:
        """Return what ``--json`` and ``--verbose`` ask for."""
        if as_json:
            return cls.JSON
        return cls.FULL if verbose else cls.BRIEF


class PlanReport:
    """A host's plan, together with those of the client's notes that hold for it."""

    def __init__(self, plan: AppPlan, detail: Detail, notes: Iterable[Note] = ()) -> None:
        self.plan = plan
        self.detail = detail
        #: Further keys for the JSON object.
        self.extra: dict[str, object] = {}
        self._notes = [*true_notes(notes, plan.facts), *map(parse_note, plan.notes)]

    def as_json(self) -> dict[str, object]:
        """Return the plan with all its notes, and without the keys that only serve to select them."""
        data: dict[str, object] = to_builtins(self.plan)
        del data["known_notes"], data["facts"]
        return data | {"notes": [note.line for note in self._notes]} | self.extra

    def print_changes(self) -> None:
        """Print what changes, and the notes."""
        if self.detail is Detail.JSON:
            return
        for line in self._summary():
            click.echo(show.cell(line))
        self._print_notes()
        if self.detail is Detail.FULL:
            self._print_units()

    def print_precautions(self) -> None:
        """Say that the data cannot be rolled back, while the release can still be canceled, instead of at its end."""
        if self.detail is Detail.JSON:
            return
        for note in [note for note in self._notes if NO_WAY_BACK in note.line]:
            click.echo(show.cell(note.line))
            self._notes.remove(note)

    def print_warnings(self) -> None:
        """Print all warnings.  Those about data come last, where a reader looks first."""
        if self.detail is Detail.JSON:
            return
        for line in self.plan.warnings:
            warn(show.cell(parse_note(line).line))
        for note in self._notes:
            if note.is_warning:
                click.echo(show.cell(note.line))
        for harm in self.plan.harms:
            click.echo(show.cell(f"{'needs a decision' if harm.stops else 'warning'}: {harm.line}"))

    def totals(self) -> str:
        """Return the last line of a command that does not follow a release."""
        plan = self.plan
        if not plan.changes:
            return f"nothing to change: {plan.app} has release {plan.release}"
        unchanged = len(plan.rows) - plan.changes
        return f"release {plan.release} of {plan.app}: {plan.changes} to change, {unchanged} as they are"

    def print_pull_hint(self) -> None:
        """Tell a person who may have expected a newer image why the plan is empty."""
        if not self.plan.changes and self.detail is not Detail.JSON and show.is_for_person():
            click.echo("if a tag such as latest now points to another image, add --pull")

    def _summary(self) -> list[str]:
        """Return a line for each group of services that change in the same way."""
        changes = self.plan.summary
        if changes is None:
            changes = [ServiceChange(row.unit, [row.change]) for row in self.plan.rows if row.change != "none"]
        return summary_lines((change.service, change.details) for change in changes)

    def _print_notes(self) -> None:
        notes = [note for note in self._notes if not note.is_warning]
        hidden = 0
        if self.detail is Detail.BRIEF:
            known = set(self.plan.known_notes)
            new = [note for note in notes if digest_of(note) not in known]
            hidden = len(notes) - len(new)
            notes = merged(new)
        for note in notes:
            click.echo(show.cell(note.line))
        if hidden and show.is_for_person():
            click.echo(f"{counted(hidden, 'note is', 'notes are')} unchanged; 'argosy app plan' shows all")

    def _print_units(self) -> None:
        plan = self.plan
        # An empty plan stays short in a pipe, because a script may compare its output.
        if plan.survival is not None and (plan.changes or show.is_for_person()):
            for line in survival_lines(plan.survival):
                click.echo(line)
        changed = [row for row in plan.rows if row.change != "none"]
        if changed:
            show.table(to_builtins(changed), _PLAN_COLUMNS)
        for row in (row for row in changed if row.diff):
            click.echo(f"{row.unit}:")
            show.diff(row.diff)
