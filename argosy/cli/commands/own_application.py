"""Lets the ``app`` commands find their application in the folder of a project.

A first word that names an application always means that.

A word that is neither an application nor a service of the project also counts as an application, because the backups of
a removed one can still be read.

A script that has lost a variable must not act on whatever its working directory holds. So a change without the name
needs a terminal, and a loss of data always needs the name.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import Any

import click

lazy from argosy_core.rules.apps.clones.preview_routes import clone_name

from ..session import ClientSession
from ..usage.help import Command
from ..usage.rewriting import HAS_MOVED_OPTIONS, value_counts, values_after
from . import complete
lazy from ..apps.own_project import OwnProject, find_project

_PREVIEW = f"{__name__}.preview"
_PROJECT = f"{__name__}.project"


class Effect(Enum):
    """What a command does to an application, which decides when it may go without its name."""

    READS = auto()
    CHANGES = auto()
    #: It deletes or overwrites data, and so always needs the name.
    DESTROYS = auto()


#: Returns the effect of a command, given its parameters.
Judge = Callable[[Mapping[str, Any]], Effect]


def by_options(usual: Effect, changing: str = "", destroying: str = "") -> Judge:
    """Return the judge of a command whose effect is the ``usual`` one, unless one of the named parameters is given."""

    def judge(values: Mapping[str, Any]) -> Effect:
        given = {name for name, value in values.items() if value or type(value) is int}
        if given.intersection(destroying.split()):
            return Effect.DESTROYS
        return Effect.CHANGES if given.intersection(changing.split()) else usual

    return judge


READS = by_options(Effect.READS)
CHANGES = by_options(Effect.CHANGES)


class ProjectCommand(Command):
    """A command whose first argument, APP, may be left out in the folder of a project."""

    def __init__(self, *args: Any, effect: Judge = CHANGES, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._effect = effect

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Put the application's name in front, if it is left out."""
        options, words = self._split(args)
        session = ctx.find_object(ClientSession)
        if session is not None and not ctx.resilient_parsing and set(options).isdisjoint(ctx.help_option_names):
            for_preview = any(option.partition("=")[0] == "--preview" for option in options)
            project = find_project(session, words[0] if words else None, self._takes(len(words)), for_preview)
            if project is not None:
                if ctx.meta.get(HAS_MOVED_OPTIONS):
                    raise click.UsageError("put -- before the command, which has an option of argosy itself", ctx)
                ctx.meta[_PROJECT] = project
                args = [project.application, *args]
                if "--" not in args and any(word.partition("=")[0] == "--preview" for word in words):
                    raise click.UsageError("put --preview before the command, or -- if the command has it", ctx)
        return super().parse_args(ctx, self.mark_rest(args))

    def mark_rest(self, args: list[str]) -> list[str]:
        """Return the words that click parses, which begin with APP. A subclass may end the options among them."""
        return args

    def invoke(self, ctx: click.Context) -> object:
        """Check that the command may go without the name, and choose the preview."""
        project: OwnProject | None = ctx.meta.pop(_PROJECT, None)
        if (preview := ctx.meta.pop(_PREVIEW, None)) is not None:
            try:
                ctx.params["name"] = clone_name(ctx.params["name"], preview)
            except ValueError as error:
                raise click.UsageError(str(error), ctx) from None
        if project is not None:
            effect = self._effect(ctx.params)
            if effect is Effect.DESTROYS:
                raise click.UsageError("name the application, because this deletes or overwrites data", ctx)
            if effect is Effect.CHANGES:
                project.confirm_change(ctx.params["name"])
            else:
                project.announce(ctx.params["name"])
        return super().invoke(ctx)

    def _split(self, args: list[str]) -> tuple[list[str], list[str]]:
        """Return the options and the arguments among some words."""
        counts = value_counts(self)
        options: list[str] = []
        words: list[str] = []
        unread = iter(args)
        for word in unread:
            if word == "--" or (len(words) > 1 and self._names()[-1] == "command"):
                return options, [*words, *([] if word == "--" else [word]), *unread]
            if word.startswith("-") and word != "-":
                options.append(word)
                for _ in range(values_after(word, counts)):
                    next(unread, None)
            else:
                words.append(word)
        return options, words

    def _names(self) -> list[str | None]:
        return [parameter.name for parameter in self.params if isinstance(parameter, click.Argument)]

    def _takes(self, count: int) -> str:
        """Return what the first of some words may be instead of APP, as :func:`find_project` expects it."""
        _, *others = (parameter for parameter in self.params if isinstance(parameter, click.Argument))
        if not others:
            return "nothing"
        if others[0].name in ("service", "services"):
            return "service"
        return "anything" if count == sum(parameter.required for parameter in others) else "value"


def _require_name(context: click.Context, parameter: click.Parameter, name: str | None) -> str | None:
    if name is None and not context.resilient_parsing:
        raise click.UsageError("Missing argument 'APP', which only the folder of a project can replace.", context)
    return name


def _note_preview(context: click.Context, parameter: click.Parameter, preview: str | None) -> None:
    context.meta[_PREVIEW] = preview


application_argument = click.argument(
    "name", metavar="[APP]", required=False, callback=_require_name, shell_complete=complete.applications
)
preview_option = click.option(
    "--preview", metavar="NAME", expose_value=False, callback=_note_preview, help="Use this preview of the application."
)
