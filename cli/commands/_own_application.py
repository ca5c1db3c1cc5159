"""The argument APP of the commands that work without it in the folder of a project."""

from __future__ import annotations

from pathlib import Path

import click

from . import complete


def _named_or_here(context: click.Context, parameter: click.Parameter, name: str | None) -> str | None:
    if name is not None or context.resilient_parsing:
        return name
    from fleet.apps.project import ProjectError

    from ..apps.compose import application_in  # It is slow to import.

    try:
        found = application_in(Path.cwd())
    except (ProjectError, OSError) as error:
        raise click.UsageError(
            f"name the application, because the project here has no name: {error}", context
        ) from None
    if not found:
        raise click.UsageError("Missing argument 'APP', which only the folder of a project can replace.", context)
    return found


application_argument = click.argument(
    "name", metavar="[APP]", required=False, callback=_named_or_here, shell_complete=complete.applications
)
