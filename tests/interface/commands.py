"""The commands of ``argosy`` and ``etcd``, with their arguments, flags and defaults."""

from __future__ import annotations

from collections.abc import Iterator
from inspect import Parameter

import click

from argosy.cli.etcd_flags import table
from argosy.cli.main import cli

from .signatures import COMPUTED, render


def collect() -> Iterator[str]:
    for name, command in walk():
        yield f"command {name} {_signature(command)}"
        for parameter in command.params:
            if isinstance(parameter, click.Option):
                yield from _flags(name, parameter)
            elif isinstance(parameter.type, click.Choice):
                yield from (f"command {name} {choice}" for choice in parameter.type.choices if choice)
    accepted = {flag.name for flag in (*table.EFFECTIVE, *table.HARMLESS)}
    aliases = {alias for alias, name in table.ALIASES.items() if name in accepted}
    yield from (f"flag etcd --{name}" for name in (*accepted, *aliases, "version"))
    for flag in table.EFFECTIVE:
        if flag.kind is not table.BOOLEAN:
            yield f"flag etcd --{flag.name} VALUE"
        if flag.default:
            yield f"default etcd --{flag.name} {flag.default}"


def walk(name: str = "argosy", command: click.Command = cli) -> Iterator[tuple[str, click.Command]]:
    """A command and all below it, by their full names."""
    yield name, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for word in command.list_commands(context):
            if below := command.get_command(context, word):
                yield from walk(f"{name} {word}", below)


def _signature(command: click.Command) -> str:
    """Arguments are positional parameters; flags that must be given are keywords."""
    parameters = []
    for at, one in enumerate(command.params):
        if isinstance(one, click.Option):
            if one.required:
                parameters.append(Parameter(one.opts[0].lstrip("-").replace("-", "_"), Parameter.KEYWORD_ONLY))
            continue
        if one.required or one.nargs != -1:
            # Python has no notation for an optional argument before a required one.
            later = (other for other in command.params[at:] if isinstance(other, click.Argument))
            default = Parameter.empty if any(other.required for other in later) else COMPUTED
            parameters.append(Parameter(str(one.name), Parameter.POSITIONAL_ONLY, default=default))
        if one.nargs == -1:
            parameters.append(Parameter("more" if one.required else str(one.name), Parameter.VAR_POSITIONAL))
    return render(sorted(parameters, key=lambda parameter: parameter.kind))


def _flags(command: str, option: click.Option) -> Iterator[str]:
    for spelling in (*option.opts, *option.secondary_opts):
        yield f"flag {command} {spelling}{'' if option.is_flag else ' VALUE'}"
    flag = f"{command} {option.opts[0]}"
    if option.multiple:
        yield f"flag {flag} repeatable"
    if option.envvar:
        yield f"flag {flag} from ${option.envvar}"
    if isinstance(option.type, click.Choice):
        yield from (f"flag {flag}={choice}" for choice in option.type.choices)
    if isinstance(option.default, str | int | float) and option.default:
        yield f"default {flag} {option.default}"
