"""A group that imports its rarer commands on demand, because imports dominate the time of a short command."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import click

from ..usage.help import Group


class LazyGroup(Group):
    """Calls ``load`` for more commands when all are listed, or when a name is not among those that it has."""

    def __init__(self, *args: Any, load: Callable[[], Iterable[click.Command]], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._load = load

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names of all commands."""
        self._add_the_rest()
        return super().list_commands(ctx)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """The command of a name; None if there is none."""
        if cmd_name not in self.commands:
            self._add_the_rest(until=cmd_name)
        return super().get_command(ctx, cmd_name)

    def _add_the_rest(self, until: str = "") -> None:
        for command in self._load():
            self.add_command(command)
            if command.name == until:
                return
