"""Lays out ``--help``: everyday commands first, many options in sections, and every summary in full."""

from __future__ import annotations

import sys
from collections.abc import Mapping

import click

lazy from . import summaries

#: The sections of the large groups. A command that is not named here is listed after them.
COMMAND_SECTIONS = {
    "app": {
        "Everyday commands": "deploy status logs exec restart releases rollback plan list",
        "Services": "start stop scale run cp forward",
        "Releases": "previews clone update rehearsals routes maintenance",
        "Backups": "backup backups restore",
    },
    "machine": {"Everyday commands": "add list show drain undrain reboot"},
    "volume": {"Everyday commands": "list show replicate resize snapshots"},
    "unit": {"Everyday commands": "apply plan list status logs start stop restart why"},
    "cluster": {
        "Everyday commands": "status operations upgrade export apply",
        "Backups and recovery": "backup backups rebuild recover snapshot",
    },
}
_PROJECT_SECTIONS = {
    "The project": "--file --env-file --profile --no-profile --name --cluster --clone --preview --pull --push",
    "Choices that later deployments keep": (
        "--route --no-route --omit --no-omit --heal --no-heal --close-port --no-close-port --adopt-routes "
        "--keep-live --no-keep-live"
    ),
    "Precautions": (
        "--rehearse --test --backup --no-backup --maintenance --no-snapshot --allow-incompatible-data "
        "--allow-shared-data --ignore-obstacles --accept"
    ),
    "Data from Docker Compose": "--adopt-path --adopt-from --adopt-project --adopt-again --no-adopt",
}
#: The same for the commands with many options.
OPTION_SECTIONS = {"app deploy": _PROJECT_SECTIONS, "app plan": _PROJECT_SECTIONS}


class Command(click.Command):
    """A command whose help follows :data:`OPTION_SECTIONS`."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the options by section."""
        options = (one for one in self.get_params(ctx) if isinstance(one, click.Option))
        rows = {max(option.opts, key=len): row for option in options if (row := option.get_help_record(ctx))}
        _write(formatter, "options", OPTION_SECTIONS.get(_path(ctx), {}), rows)


class Group(click.Group):
    """A group whose help follows :data:`COMMAND_SECTIONS`."""

    command_class = Command
    #: Whether this is the root of the commands whose summaries are stored.
    has_stored_summaries = False

    def sections(self, ctx: click.Context) -> Mapping[str, str]:
        """Return the names of the commands in each section, by its title."""
        return COMMAND_SECTIONS.get(_path(ctx), {})

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by section, each with the whole first sentence of its help."""
        root = ctx.find_root().command
        if isinstance(root, Group) and root.has_stored_summaries:
            texts = summaries.commands_of(_path(ctx).split())
        else:
            texts = load_summaries(self, ctx)
        rows = {name: (name, summary) for name, summary in texts.items()}
        _write(formatter, "commands", self.sections(ctx), rows)


def load_summaries(group: click.Group, context: click.Context) -> dict[str, str]:
    """Import the commands of a group, and return the summary of each visible one by its name."""
    commands = {name: group.get_command(context, name) for name in group.list_commands(context)}
    return {
        name: command.get_short_help_str(sys.maxsize)
        for name, command in commands.items()
        if command is not None and not command.hidden
    }


def _path(context: click.Context) -> str:
    """Return a command's full name, without that of the program."""
    return f"{_path(context.parent)} {context.info_name}".strip() if context.parent else ""


def _write(
    formatter: click.HelpFormatter, noun: str, sections: Mapping[str, str], rows: Mapping[str, tuple[str, str]]
) -> None:
    """Write the rows that each section names, and then the others."""
    listed = " ".join(sections.values()).split()
    others = " ".join(name for name in rows if name not in listed)
    last_title = f"Other {noun}" if sections else noun.capitalize()
    for title, names in {**sections, last_title: others}.items():
        if section := [rows[name] for name in names.split() if name in rows]:
            with formatter.section(title):
                formatter.write_dl(section)
